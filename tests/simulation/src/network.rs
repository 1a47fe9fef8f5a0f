//! The lines between hosts, and the streams of leases over them.

use crate::executor::{Host, between, now, percent, sleep, sleep_ms, spawn};
use cluster::runtime::timeout;
use futures::FutureExt;
use parking_lot::Mutex;
use proto::failpoint::Bug;
use proto::frames::{FramePipe, FrameReceiver, FrameSender};
use proto::{Error, Reaction, Result, SqlState};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A gateway's frame of this size most likely has a commit.
const COMMIT_BYTES_MIN: usize = 200;

/// A condition that lasts for some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// Nothing gets from the first host to the second.
    Cut(Host, Host),
    /// Many of the messages to the host are late.
    Lag(Host),
    /// Calls to the node fail for the caller, although they may still arrive.
    BrokenCalls(Host),
    /// The streams of leases break while they carry a commit.
    Resets,
    /// The server cannot open a new stream.
    NoDialing(Host),
    /// Each round of raft waits for its disk.
    SlowLogs,
}

/// When each trouble ends.
#[derive(Default)]
pub struct Network(Mutex<BTreeMap<Trouble, Duration>>);

impl Network {
    pub fn begin(&self, trouble: Trouble, length: Duration) {
        self.0.lock().insert(trouble, now() + length);
    }

    pub fn has(&self, trouble: Trouble) -> bool {
        self.0.lock().get(&trouble).is_some_and(|end| now() < *end)
    }

    pub fn cut(&self, a: Host, b: Host, length: Duration) {
        self.begin(Trouble::Cut(a, b), length);
        self.begin(Trouble::Cut(b, a), length);
    }

    /// Takes as long as a message does. `false`: it is lost.
    pub async fn try_carry(&self, from: Host, to: Host) -> bool {
        let is_cut = self.has(Trouble::Cut(from, to));
        sleep_ms(if self.has(Trouble::Lag(to)) && percent(30) { 20..200 } else { 1..4 }).await;
        !is_cut
    }

    /// Sends the message again until it arrives, as TCP does.
    pub async fn carry(&self, from: Host, to: Host) {
        while !self.try_carry(from, to).await {
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Returns the gateway's end and the leader's.
    pub fn stream(self: &Arc<Self>, gateway: Host, leader: Host) -> (FramePipe, FramePipe) {
        let ((gateways, near), (far, leaders)) = (FramePipe::pair(), FramePipe::pair());
        let stream = Stream { network: Arc::clone(self), gateway, leader, reset: CancellationToken::new() };
        spawn(Host::Outside, stream.clone().carry_requests(near.receiver, far.sender).map(drop));
        spawn(Host::Outside, async move {
            let mut answers = far.receiver;
            stream.reset.run_until_cancelled(stream.carry_answers(&mut answers, near.sender)).await;
            // The leader learns of the end only after the last request.
            while answers.receive().await.is_ok() {}
        });
        (gateways, leaders)
    }
}

#[derive(Clone)]
struct Stream {
    network: Arc<Network>,
    gateway: Host,
    leader: Host,
    /// Ends the stream for the gateway.
    reset: CancellationToken,
}

impl Stream {
    async fn carry_requests(self, mut from: FrameReceiver, mut to: FrameSender) -> Result<()> {
        while !self.reset.is_cancelled() {
            let frame = from.receive().await;
            self.network.carry(self.gateway, self.leader).await;
            let frame = frame?;
            if frame.len() >= COMMIT_BYTES_MIN && self.network.has(Trouble::Resets) && percent(50) {
                self.reset.cancel();
                match between(0..3) {
                    0 => sleep_ms(30..150).await,
                    1 => self.network.begin(Trouble::NoDialing(self.gateway), Duration::from_millis(500)),
                    _ => {}
                }
            }
            to.send(frame).await?;
        }
        Ok(())
    }

    async fn carry_answers(&self, from: &mut FrameReceiver, mut to: FrameSender) -> Result<()> {
        loop {
            let frame = from.receive().await;
            self.network.carry(self.leader, self.gateway).await;
            if Bug::UnorderedUpdates.is_on()
                && let Ok(Ok(next)) = timeout(Duration::from_millis(20), from.receive()).await
            {
                to.send(next).await?;
                sleep_ms(1..20).await;
            }
            to.send(frame?).await?;
        }
    }
}

pub fn lost(reaction: Reaction) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, "the connection was lost").reaction(reaction)
}
