//! Counts the system calls of running processes, with `strace`.

use crate::process::Process;
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

pub const NAMES: [&str; 3] = ["system calls", "fsyncs", "writes to sockets, with the answer"];

/// What the processes call during `work`, in the order of [`NAMES`].
pub fn count(ids: &[u32], work: impl FnOnce() -> Result<()>) -> Result<[f64; 3]> {
    let trace = tempfile::NamedTempFile::new()?;
    let mut command = Command::new("strace");
    command.args(["-f", "-y", "-s0", "-o"]).arg(trace.path());
    let mut strace = Process::spawn(command.args(ids.iter().map(|id| format!("-p{id}"))).stderr(Stdio::piped()))?;
    let mut notices = BufReader::new(strace.0.stderr.take().expect("it is piped")).lines();
    for _ in ids {
        let notice = notices.next().context("strace has ended")??;
        ensure!(notice.contains("attached"), "{notice}");
    }
    work()?;
    Command::new("sh").args(["-c", &format!("kill -INT {}", strace.0.id())]).status()?;
    notices.for_each(drop);
    strace.0.wait()?;
    Ok(totals(&std::fs::read_to_string(trace.path())?))
}

fn totals(trace: &str) -> [f64; 3] {
    // After the thread's id comes a call, or the end of an interrupted one, or a signal.
    let calls = trace.lines().filter_map(|line| line.split_once(' ')?.1.trim_start().split_once('('));
    let mut totals = [0.0; 3];
    for (name, arguments) in calls.filter(|(name, _)| !name.contains(' ')) {
        let sends = (name.starts_with("send") || name.starts_with("write")) && arguments.contains("<socket:");
        for (total, counts) in totals.iter_mut().zip([true, matches!(name, "fsync" | "fdatasync"), sends]) {
            *total += f64::from(u8::from(counts));
        }
    }
    totals
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_interrupted_call_counts_once_and_a_file_is_no_socket() {
        let trace = "7 writev(13</data/log>, [...], 1) = 56\n8  fdatasync(13</data/log> <unfinished ...>\n\
                     7 writev(45<socket:[9]>, [...], 1) = 20\n8  <... fdatasync resumed>) = -1 EIO (Input/output error)";
        assert_eq!(super::totals(trace), [3.0, 1.0, 1.0]);
    }
}
