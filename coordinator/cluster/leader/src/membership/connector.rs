//! How a server reaches the other members: over gRPC, or through the network of a simulation.

use async_trait::async_trait;
use bytes::Bytes;
use futures::Stream;
use network::tls::Encryption;
use network::wire::PeerClient;
use proto::{Error, Peer, PeerIdentity, Result};
use std::sync::LazyLock;
use tokio::runtime::{Builder, Handle, Runtime};

/// What the log has to say to one member.
pub type PeerMessages = dyn Stream<Item = Bytes> + Send + Unpin;

#[async_trait]
pub trait PeerConnector: Send + Sync + 'static {
    /// Where `share` runs.
    fn runtime(&self) -> Handle {
        Handle::current()
    }

    /// As [`network::wire::share`].
    async fn share(&self, address: &str, member: u64, own: &dyn Peer, messages: &mut PeerMessages) -> Error;

    /// As [`PeerClient::connect`].
    async fn connect(&self, address: &str) -> Result<Box<dyn PeerConnection>>;
}

#[async_trait]
pub trait PeerConnection: Send {
    /// As [`PeerClient::announce`].
    async fn announce(&mut self, own: PeerIdentity, body: Bytes) -> Result<Bytes>;
}

/// Over gRPC, with this encryption.
#[async_trait]
impl PeerConnector for Encryption {
    /// The raft thread wakes it for each message. In a runtime with several threads, that would wake two of them.
    fn runtime(&self) -> Handle {
        static SENDER: LazyLock<Runtime> = LazyLock::new(|| {
            let built = Builder::new_multi_thread().worker_threads(1).thread_name("raft-sender").enable_all().build();
            built.expect("the system has a thread for it")
        });
        SENDER.handle().clone()
    }

    async fn share(&self, address: &str, member: u64, own: &dyn Peer, mut messages: &mut PeerMessages) -> Error {
        network::wire::share(address, member, self, own, &mut messages).await
    }

    async fn connect(&self, address: &str) -> Result<Box<dyn PeerConnection>> {
        Ok(Box::new(PeerClient::connect(address, self).await?))
    }
}

#[async_trait]
impl PeerConnection for PeerClient {
    async fn announce(&mut self, own: PeerIdentity, body: Bytes) -> Result<Bytes> {
        PeerClient::announce(self, own, body).await
    }
}
