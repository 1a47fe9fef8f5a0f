//! One child process: started, awaited by the line it prints, stopped by its id.

use super::Running;
use std::fs::OpenOptions;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

/// A debug build on a busy machine starts within a second or two; recovery may have a log to replay.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// A server prints a handful of lines; more than this unread ones and it waits for us, which no test lets happen.
const LINES_UNREAD_MAX: usize = 4096;

pub struct Process {
    child: Running,
    lines: Receiver<String>,
    log: PathBuf,
    address: SocketAddr,
}

impl Process {
    /// Returns when the process has printed `ready` and an address. Its stderr is appended to `log`.
    ///
    /// # Errors
    /// What the process left on stderr, when it ended or kept silent instead of getting ready.
    pub fn try_start(mut command: Command, ready: &str, log: &Path) -> Result<Process, String> {
        let stderr = OpenOptions::new().create(true).append(true).open(log).unwrap();
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr);
        // Most tests stop a process to see what that does to open work.
        if command.get_envs().all(|(name, _)| name != "SERIATIM_STOP_TIMEOUT") {
            command.env("SERIATIM_STOP_TIMEOUT", "0s");
        }
        let mut child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
        let stdout = child.stdout.take().expect("stdout is piped");
        let (sender, lines) = sync_channel(LINES_UNREAD_MAX);
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                // When nobody listens any more the pipe must still be drained.
                let _ = sender.send(line);
            }
        });
        let unbound = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut process = Process { child: Running(child), lines, log: log.to_owned(), address: unbound };
        process.address = process.await_address(&command, ready)?;
        Ok(process)
    }

    fn await_address(&mut self, command: &Command, ready: &str) -> Result<SocketAddr, String> {
        loop {
            match self.lines.recv_timeout(START_TIMEOUT) {
                Ok(line) => match line.strip_prefix(ready) {
                    Some(address) => return address.trim().parse().map_err(|e| format!("\"{line}\": {e}")),
                    None => continue,
                },
                Err(RecvTimeoutError::Timeout) => {
                    return Err(format!("{command:?} did not print \"{ready}\"\n{}", self.log_tail()));
                }
                Err(RecvTimeoutError::Disconnected) => {
                    let status = self.child.0.wait().unwrap();
                    return Err(format!("{command:?} ended with {status}\n{}", self.log_tail()));
                }
            }
        }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// SIGKILL.
    pub fn kill(mut self) {
        self.child.0.kill().unwrap();
        self.child.0.wait().unwrap();
    }

    /// Stops it for a while. None of its threads runs any more when this returns, which a signal alone does not promise: on
    /// a busy machine some run on until the thread that was sent it has had its turn.
    pub fn pause(&self) {
        self.signal("-STOP");
        let deadline = Instant::now() + Duration::from_secs(10);
        while !self.is_paused() {
            assert!(Instant::now() < deadline, "process {} does not stop", self.child.0.id());
            std::thread::yield_now();
        }
    }

    pub fn is_paused(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.0.id()));
        !threads.is_ok_and(|mut threads| threads.any(|thread| runs(&thread.unwrap().path())))
    }

    pub fn resume(&self) {
        self.signal("-CONT");
    }

    /// SIGHUP: it reads its files again.
    pub fn hang_up(&self) {
        self.signal("-HUP");
    }

    /// As `kill` spells it.
    fn signal(&self, signal: &str) {
        let id = self.child.0.id();
        assert!(super::send_signal(signal, id), "no process {id}");
    }

    /// SIGTERM; panics unless the process then ends with code 0.
    pub fn terminate(mut self) {
        self.signal("-TERM");
        let status = self.wait();
        assert!(status.success(), "after SIGTERM: {status}\n{}", self.log_tail());
    }

    /// How it ended, if it has.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.0.try_wait().unwrap()
    }

    /// The end of stdout is the end of the process.
    pub fn wait(&mut self) -> ExitStatus {
        loop {
            match self.lines.recv_timeout(STOP_TIMEOUT) {
                Ok(_) => continue,
                Err(RecvTimeoutError::Disconnected) => return self.child.0.wait().unwrap(),
                Err(RecvTimeoutError::Timeout) => panic!("still running\n{}", self.log_tail()),
            }
        }
    }

    /// The most memory it ever had.
    pub fn peak_memory_mib(&self) -> u64 {
        self.status_mib("VmHWM:")
    }

    pub fn memory_mib(&self) -> u64 {
        self.status_mib("VmRSS:")
    }

    pub fn open_files(&self) -> u64 {
        std::fs::read_dir(format!("/proc/{}/fd", self.child.0.id())).unwrap().count() as u64
    }

    /// How often its living threads of this name have slept, and so had to be woken.
    pub fn wake_ups(&self, name: &str) -> u64 {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.0.id())).unwrap().flatten();
        let counts = threads.filter_map(|thread| {
            let status = std::fs::read_to_string(thread.path().join("status")).ok()?;
            let field = |key: &str| status.lines().find_map(|line| line.strip_prefix(key)).map(str::trim);
            field("voluntary_ctxt_switches:").filter(|_| field("Name:") == Some(name))?.parse::<u64>().ok()
        });
        counts.sum()
    }

    fn status_mib(&self, name: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.0.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() >> 10
    }

    /// Of all its threads, as the system counts it: in hundredths of a second.
    pub fn processor_time(&self) -> Duration {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.0.id())).unwrap();
        time_and_nice(&stat).0
    }

    /// That of its living threads of this name whose priority is lowered.
    pub fn low_priority_time(&self, name: &str) -> Duration {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.0.id())).unwrap().flatten();
        let stats = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
        let named = stats.filter(|stat| stat.contains(&format!("({name})"))).map(|stat| time_and_nice(&stat));
        named.filter(|(_, nice)| *nice > 0).map(|(time, _)| time).sum()
    }

    /// The last lines of its stderr.
    pub fn log_tail(&self) -> String {
        let text = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines = text.lines().collect::<Vec<_>>();
        lines[lines.len().saturating_sub(30)..].join("\n")
    }
}

impl Drop for Process {
    /// A failed test shows the last words of a process that has died, before its log is removed.
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Ok(Some(status)) = self.child.0.try_wait()
        {
            println!("the process at {} ended with {status}\n{}\n", self.address, self.log_tail());
        }
    }
}

/// Whether a thread, given by its folder in `/proc`, is neither stopped nor gone.
fn runs(thread: &Path) -> bool {
    // The name before the state is in parentheses, and may have some of its own.
    std::fs::read_to_string(thread.join("stat")).is_ok_and(|stat| !stat[stat.rfind(')').unwrap()..].starts_with(") T"))
}

/// From the file `stat` of a process or a thread.
fn time_and_nice(stat: &str) -> (Duration, i64) {
    // The name may hold blanks, so the fields are counted from the state behind it.
    let (_, fields) = stat.rsplit_once(')').unwrap();
    let field = |at: usize| fields.split_whitespace().nth(at).unwrap().parse::<i64>().unwrap();
    (Duration::from_millis(10 * (field(11) + field(12)) as u64), field(16))
}
