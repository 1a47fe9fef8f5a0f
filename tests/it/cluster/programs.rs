//! Running clients and other programs, and reading what they print.

use std::io::Write;
use std::process::{Child, Command, Output, Stdio};

/// A program that is killed when dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        // Both fail only when it has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn python() -> Command {
    let mut command = Command::new(std::env::var("SERIATIM_PYTHON").unwrap_or_else(|_| "python3".to_owned()));
    command.env("PYTHONIOENCODING", "utf-8");
    command
}

pub fn run_with_input(command: &mut Command, input: &[u8]) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    child.stdin.take().expect("stdin is piped").write_all(input).unwrap();
    child.wait_with_output().unwrap()
}

/// Runs a program that must succeed.
pub fn stdout_of(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [said, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{command:?}\n{said}{errors}");
    said.into_owned()
}

/// Returns whether the program succeeded, and what it printed on both streams.
pub fn outcome_of(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Returns stdout after a success, and stderr after a failure.
pub fn result_of(output: Output) -> Result<String, String> {
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}
