//! The time between SIGTERM and the stop, in which a process takes no new work and lets the open work end.
//!
//! A server first drains its own sessions, then hands over the lead, and last drains its data node, which the sessions of all
//! servers use. `--stop-timeout` bounds all the waiting for transactions together.

use crate::serve::{Stop, notify};
use leader::membership::Coordinator;
use network::tls::Encryption;
use node::Node;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// Within this time the leader has asked a node how it is, and has told the other servers.
const NOTICE_DELAY: Duration = Duration::from_millis(600);
/// Between a server's removal and its stop, so that a `remove_server` in one of its own sessions can return.
const STOP_DELAY: Duration = Duration::from_secs(1);
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, clap::Args)]
pub struct StopTimeout {
    /// How long open transactions may go on after SIGTERM; with 0s it stops at once, as Ctrl-C does
    #[arg(long, default_value = "10s", env = "SERIATIM_STOP_TIMEOUT", value_name = "TIME", value_parser = humantime::parse_duration)]
    stop_timeout: Duration,
}

pub struct Signals {
    pub stop: Stop,
    pub timeout: Duration,
}

impl Signals {
    /// SIGTERM begins the drain. Ctrl-C and a second SIGTERM stop the process without it.
    pub fn listen(StopTimeout { stop_timeout: timeout }: StopTimeout) -> anyhow::Result<Signals> {
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let signals = Signals { stop: Stop::default(), timeout };
        let stop = signals.stop.clone();
        tokio::spawn(async move {
            let insisted = async {
                terminate.recv().await;
                stop.request_drain();
                terminate.recv().await;
            };
            tokio::select! {
                _ = interrupt.recv() => {}
                () = insisted => {}
                () = stop.requested() => {}
            }
            stop.request();
        });
        Ok(signals)
    }

    /// A process that is still starting has nothing to drain, so SIGTERM stops it.
    pub async fn starting<T>(&self, start: impl Future<Output = T>) -> T {
        let mut start = Box::pin(start);
        tokio::select! {
            started = &mut start => return started,
            () = self.stop.drain_requested() => self.stop.request(),
        }
        start.await
    }

    /// Runs `drain` after SIGTERM. On return the stop has been requested.
    pub async fn until_drained(&self, drain: impl Future<Output = ()>) {
        self.stop.0.run_until_cancelled(self.stop.drain_requested()).await;
        notify("STOPPING=1");
        tracing::info!("stopping");
        if !self.timeout.is_zero() {
            self.stop.0.run_until_cancelled(drain).await;
        }
        self.stop.request();
    }
}

/// Has the coordinators turn to other replicas, and waits for the queries and transactions that still use the node.
pub async fn drain_node(node: &Node, patience: Duration) {
    node.announce_stop();
    tokio::time::sleep(NOTICE_DELAY).await;
    let idle = async {
        while !node.is_idle().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(patience.max(NOTICE_DELAY), idle).await.is_err() {
        tracing::warn!("the data node stops although it is still in use");
    }
}

/// Announces this server until the stop, and asks for one when it has been removed from its cluster.
pub async fn stop_when_removed(coordinator: Arc<Coordinator>, encryption: Encryption, stop: Stop) {
    if stop.0.run_until_cancelled(coordinator.announce_until_removed(&encryption)).await.is_some() {
        tracing::warn!("this server was removed from its cluster, and stops");
        tokio::time::sleep(STOP_DELAY).await;
        stop.request_drain();
    }
}
