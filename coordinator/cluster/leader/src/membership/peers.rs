//! The lines to the other coordinators of the group: one queue and one connection each way. Whatever does not get
//! through is lost; the algorithm behind says it again. Voters keep their lines to each other. Any other line is made
//! for a message, and ends when it is idle.

use crate::membership::{Coordinator, PeerConnector};
use bytes::Bytes;
use cluster::runtime::{sleep, task};
use consensus::Outbox;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use proto::health::{MemberHealth, StopTarget};
use proto::peer::ClockReading;
use proto::{Clock, Error, PEER_MESSAGE_BYTES_MAX, Peer, PeerIdentity, Result, SqlState, boxed};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

/// Messages to one coordinator that wait for its connection.
const QUEUE_MAX: usize = 1024;
/// What they add up to; the algorithm keeps no more under way. A snapshot that is longer takes all of it for itself.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// Between two attempts to connect.
const CONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// Between two looks at which lines are needed.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_REVIEWS_MAX: u32 = 50;

/// The ends into which the log speaks.
pub struct Peers {
    queues: Mutex<BTreeMap<u64, Queue>>,
    connector: Arc<dyn PeerConnector>,
}

/// A message with the room it takes.
type Waiting = (Bytes, OwnedSemaphorePermit);

struct Queue {
    messages: mpsc::Sender<Waiting>,
    room_bytes: Arc<Semaphore>,
    idle_reviews: u32,
    /// Until its task takes it.
    line: Option<mpsc::Receiver<Waiting>>,
    task: Option<AbortHandle>,
}

impl Default for Queue {
    fn default() -> Queue {
        let (messages, line) = mpsc::channel(QUEUE_MAX);
        Queue {
            messages,
            room_bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
            idle_reviews: 0,
            line: Some(line),
            task: None,
        }
    }
}

impl Peers {
    pub fn new(connector: impl PeerConnector) -> Peers {
        Peers { queues: Mutex::default(), connector: Arc::new(connector) }
    }

    /// Carries messages until `stop`. Once.
    #[boxed]
    pub async fn run(&self, coordinator: Arc<Coordinator>, stop: CancellationToken) {
        let mut tasks = JoinSet::new();
        while !stop.is_cancelled() {
            self.review(&coordinator, &mut tasks);
            stop.run_until_cancelled(sleep(REVIEW_INTERVAL)).await;
        }
        tasks.shutdown().await;
    }

    fn review(&self, coordinator: &Arc<Coordinator>, tasks: &mut JoinSet<()>) {
        while tasks.try_join_next().is_some() {}
        let needed = coordinator.lines_needed();
        let mut queues = self.queues.lock();
        needed.into_iter().for_each(|member| queues.entry(member).or_default().idle_reviews = 0);
        queues.retain(|member, queue| {
            if let Some(line) = queue.line.take() {
                let speaking = speak(*member, line, Arc::clone(&self.connector), Arc::clone(coordinator));
                queue.task = Some(tasks.spawn_on(task(speaking), &self.connector.runtime()));
            }
            queue.idle_reviews += 1;
            let is_idle = queue.idle_reviews > IDLE_REVIEWS_MAX;
            if is_idle {
                queue.task.iter().for_each(AbortHandle::abort);
                coordinator.lost(*member);
            }
            !is_idle
        });
    }
}

impl Outbox for Peers {
    fn send(&self, to: u64, message: Bytes) {
        let mut queues = self.queues.lock();
        let queue = queues.entry(to).or_default();
        queue.idle_reviews = 0;
        if message.len() > PEER_MESSAGE_BYTES_MAX {
            tracing::error!(member = to, bytes = message.len(), "a snapshot of the log is too long to be sent");
            return;
        }
        let bytes = u32::try_from(message.len().min(QUEUE_BYTES_MAX)).expect("a limit of 64 MiB");
        // A full queue is a network that loses.
        if let Ok(room) = Arc::clone(&queue.room_bytes).try_acquire_many_owned(bytes) {
            let _ = queue.messages.try_send((message, room));
        }
    }
}

async fn speak(
    member: u64,
    mut line: mpsc::Receiver<Waiting>,
    connector: Arc<dyn PeerConnector>,
    coordinator: Arc<Coordinator>,
) {
    let mut messages = stream::poll_fn(move |context| line.poll_recv(context)).map(|(message, _)| message);
    let mut told: Option<Error> = None;
    loop {
        // What waited for a connection is out of date.
        while let Some(Some(_)) = messages.next().now_or_never() {}
        let address = coordinator.address_of(member);
        let error = match &address {
            Some(address) => connector.share(address, member, coordinator.as_ref(), &mut messages).await,
            None => Error::new(SqlState::CANNOT_CONNECT, "its address is not known yet"),
        };
        coordinator.roster().note_contact(member, Some(&error));
        if error.code == SqlState::CANNOT_CONNECT {
            coordinator.lost(member);
        }
        let is_removed = coordinator.look_at_servers(|servers| servers.was_removed(member)) == Some(true);
        if !is_removed && told.as_ref().is_none_or(|told| told.message != error.message) {
            tracing::warn!(member, address, %error, "no connection to another coordinator");
            told = Some(error);
        }
        sleep(CONNECT_INTERVAL).await;
    }
}

impl Peer for Coordinator {
    fn introduce(&self) -> PeerIdentity {
        Coordinator::introduce(self)
    }

    fn found(&self, peer: &PeerIdentity) {
        self.roster().note_version(peer.member, &peer.build, peer.protocol);
        self.found.lock().insert(peer.member, peer.clone());
    }

    fn admit(&self, peer: &PeerIdentity) -> Result<()> {
        Coordinator::admit(self, peer)
    }

    fn receive(&self, message: &[u8]) {
        if let Err(error) = self.driver.receive(message) {
            tracing::warn!(%error, "a coordinator said something that is not understood");
        }
    }

    fn health(&self) -> MemberHealth {
        self.health.own()
    }

    fn note_health(&self, member: u64, asked: Duration, health: MemberHealth) {
        self.health.note(member, asked, health);
    }

    fn check_stop(&self, target: StopTarget) -> BoxFuture<'_, Result<()>> {
        Box::pin(Coordinator::check_stop(self, target))
    }

    fn hear(&self, peer: PeerIdentity, announcement: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(Coordinator::hear(self, peer, announcement))
    }

    fn clock(&self) -> &dyn Clock {
        self.clock.as_ref()
    }

    fn compare_clock(&self, member: u64, reading: ClockReading) {
        Coordinator::compare_clock(self, member, reading);
        self.roster().note_contact(member, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_waits_for_a_connection_is_bounded_by_its_bytes() {
        let peers = Peers::new(network::tls::Encryption::default());
        let mut line = peers.queues.lock().entry(2).or_default().line.take().unwrap();
        let waiting = |line: &mut mpsc::Receiver<Waiting>| {
            std::iter::from_fn(|| line.try_recv().ok()).map(|(m, _)| m.len()).sum::<usize>()
        };
        let message = Bytes::from(vec![7; 1 << 20]);
        (0..QUEUE_MAX).for_each(|_| peers.send(2, message.clone()));
        assert_eq!(waiting(&mut line), QUEUE_BYTES_MAX);
        let snapshot = Bytes::from(vec![7; 2 * QUEUE_BYTES_MAX]);
        (0..2).for_each(|_| peers.send(2, snapshot.clone()));
        peers.send(2, message.clone());
        assert_eq!(waiting(&mut line), snapshot.len(), "longer than the queue, and alone in it");
        peers.send(2, message.clone());
        assert_eq!(waiting(&mut line), message.len(), "there is room again");
    }
}
