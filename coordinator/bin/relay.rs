//! Any server takes clients: one that does not lead passes their connections on to the one that does, holds new ones while
//! nobody leads, and cuts them when another takes over.

use async_trait::async_trait;
use cluster::txn::Coordinator;
use frontend::Relay;
use proto::tls::{Encryption, Origin};
use proto::wire::{ClientProtocol, Tunnel, Tunneled};
use session::Gate;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};

/// Longer than a failover takes. Then the client is told that nobody leads.
const HOLD_MAX: Duration = Duration::from_secs(5);
const HOLD_INTERVAL: Duration = Duration::from_millis(50);

pub struct LeaderRelay {
    pub coordinator: Arc<Coordinator>,
    pub gate: Arc<Gate>,
    /// Where the other members listen to each other.
    pub peers: BTreeMap<u64, String>,
    pub encryption: Encryption,
    /// Clients that they pass on.
    pub arriving: Mutex<mpsc::Receiver<Tunneled>>,
    pub loopback_only: bool,
}

#[async_trait]
impl Relay for LeaderRelay {
    async fn tunnel(&self, origin: &Origin, protocol: ClientProtocol) -> Option<(Tunnel, u64)> {
        let found = async {
            while !self.gate.is_open() {
                if let Some((leader, address)) =
                    self.coordinator.reported_leader().and_then(|leader| self.peers.get_key_value(&leader))
                {
                    tokio::select! {
                        opened = Tunnel::open(address, &self.encryption, origin, protocol) => match opened {
                            Ok(tunnel) => return Some((tunnel, *leader)),
                            Err(error) => tracing::debug!(leader, %error, "a client cannot be passed on yet"),
                        },
                        () = self.coordinator.succeeded(*leader) => {}
                    }
                }
                tokio::time::sleep(HOLD_INTERVAL).await;
            }
            None
        };
        tokio::time::timeout(HOLD_MAX, found).await.ok()?
    }

    async fn succeeded(&self, leader: u64) {
        self.coordinator.succeeded(leader).await;
    }

    fn loopback_only(&self) -> bool {
        self.loopback_only
    }

    async fn next_client(&self) -> Option<Tunneled> {
        self.arriving.lock().await.recv().await
    }

    /// Others know of a new leader a moment before it takes clients.
    async fn wait_until_open(&self) {
        let opened = async {
            while !self.gate.is_open()
                && self.coordinator.leader().is_none_or(|leader| !self.peers.contains_key(&leader))
            {
                tokio::time::sleep(HOLD_INTERVAL).await;
            }
        };
        // The gate says why it is closed.
        let _ = tokio::time::timeout(HOLD_MAX, opened).await;
    }
}
