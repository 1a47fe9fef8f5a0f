//! What a front end needs to pass its clients on to the leader, and to take those that other servers pass on.

use async_trait::async_trait;
use proto::tls::Origin;
use proto::wire::{ClientProtocol, Tunnel, Tunneled};

/// Supplied by the binary, which knows who leads.
#[async_trait]
pub trait Relay: Send + Sync + 'static {
    /// A tunnel to the leader, and the leader's number. `None`: the client is answered here.
    async fn tunnel(&self, origin: &Origin, protocol: ClientProtocol) -> Option<(Tunnel, u64)>;

    /// Returns when another member has taken over from `leader`.
    async fn succeeded(&self, leader: u64);

    /// Whether this server asks for no passwords. Clients of other machines must then not come in through another server either.
    fn loopback_only(&self) -> bool;

    /// The next client that another server passes on.
    async fn next_client(&self) -> Option<Tunneled>;

    /// Waits a limited time for this server to take clients.
    async fn wait_until_open(&self);
}
