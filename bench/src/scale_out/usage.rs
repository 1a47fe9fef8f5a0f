//! The processor time, messages and fsyncs that a cluster uses for some work.

use crate::relay::Relay;
use crate::servers::Servers;
use anyhow::{Result, ensure};
use std::time::Instant;

const FSYNCS: &str = "seriatim_log_syncs_total";

pub struct Usage {
    pub elapsed_s: f64,
    /// This is the time of all servers. It includes the leader's, which includes that of its raft thread.
    pub processor_ms: f64,
    pub leader_ms: f64,
    pub raft_ms: f64,
    pub messages: f64,
    pub fsyncs: f64,
}

impl Usage {
    /// # Errors
    /// When `work` fails, or the leader changes meanwhile.
    pub async fn of(servers: &Servers, relay: &Relay, work: impl Future<Output = Result<()>>) -> Result<Usage> {
        let leader = servers.leader().await?;
        let read = || {
            let (seconds, raft_s) = (servers.seconds()?, servers.all[leader].raft_seconds()?);
            anyhow::Ok([seconds.iter().sum::<f64>(), seconds[leader], raft_s, relay.messages_count() as f64])
        };
        // The page of metrics costs processor time, so it is read outside of the measurement.
        let fsyncs_before = servers.gauge(FSYNCS).await?;
        let (before, started) = (read()?, Instant::now());
        work.await?;
        let (after, elapsed_s) = (read()?, started.elapsed().as_secs_f64());
        let fsyncs = servers.gauge(FSYNCS).await? - fsyncs_before;
        ensure!(servers.leader().await? == leader, "the leader changed during a measurement");
        let [all_s, leader_s, raft_s, messages] = [0_usize, 1, 2, 3].map(|at| after[at] - before[at]);
        let [processor_ms, leader_ms, raft_ms] = [all_s * 1e3, leader_s * 1e3, raft_s * 1e3];
        Ok(Usage { elapsed_s, processor_ms, leader_ms, raft_ms, messages, fsyncs })
    }

    /// Subtracts what the idle cluster uses in the same time, because that does not grow with the load.
    pub fn without(&self, idle_second: &Usage) -> Usage {
        let net = |used: f64, idle: f64| (used - idle * self.elapsed_s).max(0.0);
        Usage {
            elapsed_s: self.elapsed_s,
            processor_ms: net(self.processor_ms, idle_second.processor_ms),
            leader_ms: net(self.leader_ms, idle_second.leader_ms),
            raft_ms: net(self.raft_ms, idle_second.raft_ms),
            messages: net(self.messages, idle_second.messages),
            fsyncs: net(self.fsyncs, idle_second.fsyncs),
        }
    }

    pub fn per(&self, units: f64) -> Usage {
        Usage {
            elapsed_s: self.elapsed_s / units,
            processor_ms: self.processor_ms / units,
            leader_ms: self.leader_ms / units,
            raft_ms: self.raft_ms / units,
            messages: self.messages / units,
            fsyncs: self.fsyncs / units,
        }
    }

    pub fn per_second(&self) -> Usage {
        self.per(self.elapsed_s)
    }
}
