//! A server's ways to the other hosts, in the place of gRPC. The name of a machine is its index.

use crate::executor::{Host, now, sleep, spawn};
use crate::network::{Trouble, lost};
use crate::node::Connection;
use crate::world::{Server, World};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::NodeConnector;
use cluster::runtime::timeout;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use leader::lease::Dialer;
use leader::membership::{Coordinator, PeerConnection, PeerConnector, PeerMessages};
use proto::frames::{Applicant, FramePipe};
use proto::peer::ClockReading;
use proto::{DataNode, Error, NodeName, Peer, PeerIdentity, Reaction, Result, SqlState};
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Between two readings of another member's clock and health.
const READING_INTERVAL: Duration = Duration::from_millis(250);

pub fn address_of(index: usize) -> String {
    format!("{index}:5434")
}

fn machine_at(address: &str) -> usize {
    address.split_once(':').unwrap().0.parse().unwrap()
}

#[derive(Clone)]
pub struct Lines {
    pub world: Arc<World>,
    pub from: Host,
}

/// A connection to one run of another server.
#[derive(Clone)]
struct Line {
    world: Arc<World>,
    from: Host,
    to: Host,
    server: Weak<Server>,
}

impl Lines {
    async fn open(&self, address: &str) -> Result<Line> {
        let (Lines { world, from }, index) = (self.clone(), machine_at(address));
        let to = Host::Server(index);
        let server = timeout(CONNECT_TIMEOUT, world.network.carry(from, to)).await.ok().and(world.server(index));
        let server = server.ok_or_else(|| Error::new(SqlState::CANNOT_CONNECT, "nobody answers"))?;
        Ok(Line { world, from, to, server: Arc::downgrade(&server) })
    }

    async fn try_share(&self, address: &str, own: &dyn Peer, messages: &mut PeerMessages) -> Result<Infallible> {
        let (line, identity) = (self.open(address).await?, own.introduce());
        let (admitted, other) = line.call(|peer| async move { (peer.admit(&identity), peer.introduce()) }).await?;
        own.found(&other);
        own.admit(&other).and(admitted)?;
        tokio::select! {
            biased;
            () = messages.for_each(|message| async { line.send(message) }) => Err(lost(Reaction::Retry)),
            ended = line.watch(other.member, own) => ended,
        }
    }
}

impl Line {
    async fn call<T: Send + 'static, F: Future<Output = T> + Send>(
        &self,
        work: impl FnOnce(Arc<Coordinator>) -> F + Send + 'static,
    ) -> Result<T> {
        let (Line { world, from, to, server }, (answer, answered)) = (self.clone(), tokio::sync::oneshot::channel());
        let exchange = async move {
            world.network.carry(from, to).await;
            let output = work(Arc::clone(&server.upgrade()?.coordinator)).await;
            world.network.carry(to, from).await;
            answer.send(output).ok()
        };
        spawn(to, exchange.map(drop));
        timeout(KEEPALIVE_TIMEOUT, answered).await.ok().and_then(Result::ok).ok_or_else(|| lost(Reaction::Retry))
    }

    /// The message may be lost or overtaken.
    fn send(&self, message: Bytes) {
        let Line { world, from, to, server } = self.clone();
        spawn(to, async move {
            if world.network.try_carry(from, to).await
                && let Some(server) = server.upgrade()
            {
                Peer::receive(&*server.coordinator, &message);
            }
        });
    }

    /// Reads the member's clock and health until the connection is lost.
    async fn watch(&self, member: u64, own: &dyn Peer) -> Result<Infallible> {
        loop {
            let asked = now();
            let (now_us, health) = self.call(|peer| async move { (peer.clock().now_us(), peer.health()) }).await?;
            own.compare_clock(member, ClockReading { now_us, asked, answered: now() });
            own.note_health(member, asked, health);
            sleep(READING_INTERVAL).await;
        }
    }
}

#[async_trait]
impl PeerConnector for Lines {
    async fn share(&self, address: &str, _: u64, own: &dyn Peer, messages: &mut PeerMessages) -> Error {
        self.try_share(address, own, messages).await.unwrap_err()
    }

    async fn connect(&self, address: &str) -> Result<Box<dyn PeerConnection>> {
        Ok(Box::new(self.open(address).await?))
    }
}

#[async_trait]
impl PeerConnection for Line {
    async fn announce(&mut self, own: PeerIdentity, body: Bytes) -> Result<Bytes> {
        if own.member == 0 {
            [self.from, self.to].into_iter().for_each(|host| self.world.note_critical_step(host));
        }
        self.call(|peer| async move { Peer::hear(&*peer, own, body).await }).await?
    }
}

impl Dialer for Lines {
    fn dial<'a>(&'a self, address: &'a str, identity: PeerIdentity) -> BoxFuture<'a, Result<FramePipe>> {
        Box::pin(async move {
            let Line { world, from, to, server } = self.open(address).await?;
            let server = server.upgrade().filter(|_| !world.network.has(Trouble::NoDialing(from)));
            let grantor = Arc::clone(&server.ok_or_else(|| lost(Reaction::Retry))?.grantor);
            let (own, pipe) = world.network.stream(from, to);
            spawn(to, grantor.serve(Applicant { identity, pipe }));
            Ok(own)
        })
    }
}

impl NodeConnector for Lines {
    fn connect(&self, _: &NodeName, address: &str) -> Result<Arc<dyn DataNode>> {
        Ok(Arc::new(Connection::new(&self.world, self.from, machine_at(address))))
    }
}
