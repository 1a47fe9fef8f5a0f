//! The exact processor time of other processes.
//!
//! `/proc` does not have it. It counts a process in steps of 10 ms, and forgets a thread that ends, as a server's idle threads do after
//! 20 ms. The standard library cannot call `clock_gettime` for another process, so Python does.

use anyhow::{Context, Result};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

/// The id of a clock is the one that `clock_getcpuclockid` returns on Linux.
const SCRIPT: &str = "import sys, time
for ids in sys.stdin: print(sum(time.clock_gettime(~int(id) << 3 | 2) for id in ids.split()) * 1e3, flush=True)";

pub struct ProcessorClock(Child);

impl ProcessorClock {
    pub fn start() -> Result<ProcessorClock> {
        let python = Command::new("python3").args(["-c", SCRIPT]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        python.map(ProcessorClock).context("python3")
    }

    /// What these processes have used so far.
    pub fn used_ms(&mut self, ids: &[u32]) -> Result<f64> {
        let (request, mut answer) =
            (ids.iter().map(u32::to_string).collect::<Vec<_>>().join(" ") + "\n", String::new());
        self.0.stdin.as_mut().expect("stdin is piped").write_all(request.as_bytes())?;
        BufReader::new(self.0.stdout.as_mut().expect("stdout is piped")).read_line(&mut answer)?;
        answer.trim().parse().context("the processor time of a server cannot be read")
    }
}

impl Drop for ProcessorClock {
    fn drop(&mut self) {
        // This closes its input, which ends it.
        let _ = self.0.wait();
    }
}
