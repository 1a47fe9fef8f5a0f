//! What a sender and its client say to each other, as the contents of CopyData messages.
//!
//! ```text
//! to the client:    w | position u64 | position u64 | time i64 | the plugin's message
//!                   k | position u64 | time i64 | wants an answer u8
//! from the client:  r | written u64 | flushed u64 | applied u64 | time i64 | wants an answer u8
//! ```

use bytes::{Buf, BufMut, Bytes};
use gateway::OwnedSlot;
use proto::{Clock, Error, Lsn, Result, SqlState};
use service::CopyBlock;
use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use types::calendar::PG_EPOCH_US;

/// Clients have timeouts too, and the network between may forget a silent connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const BLOCK_BYTES: usize = 64 << 10;
const STATUS_BYTES: usize = 34;

pub struct Conversation<'a> {
    slot: &'a OwnedSlot,
    clock: &'a dyn Clock,
    output: mpsc::Sender<CopyBlock>,
    /// All commits up to this position are in `output`. The slot's own position also counts those in an unfinished block.
    queued: AtomicU64,
    keepalive: Notify,
    wants_answer: AtomicBool,
}

/// Messages that are not queued yet.
pub struct Block {
    time_us: i64,
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Block {
    pub fn push(&mut self, position: Lsn, write: impl FnOnce(&mut Vec<u8>)) {
        self.bytes.put_u8(b'w');
        self.bytes.put_u64(position.0);
        self.bytes.put_u64(position.0);
        self.bytes.put_i64(self.time_us);
        write(&mut self.bytes);
        self.ends.push(self.bytes.len());
    }

    pub fn is_full(&self) -> bool {
        self.bytes.len() >= BLOCK_BYTES
    }
}

impl<'a> Conversation<'a> {
    pub fn new(slot: &'a OwnedSlot, clock: &'a dyn Clock, output: mpsc::Sender<CopyBlock>) -> Conversation<'a> {
        let (keepalive, wants_answer) = Default::default();
        Conversation { slot, clock, output, queued: AtomicU64::new(slot.sent().0), keepalive, wants_answer }
    }

    pub fn block(&self) -> Block {
        Block { time_us: self.clock.now_us() - PG_EPOCH_US, bytes: Vec::new(), ends: Vec::new() }
    }

    /// Waits while the client is behind.
    pub async fn send(&self, block: Block) {
        if self
            .output
            .send(CopyBlock { bytes: block.bytes.into(), message_ends: block.ends, rows_count: 0 })
            .await
            .is_err()
        {
            // The client has ended the stream, which `listen` is about to find.
            pending::<()>().await;
        }
    }

    /// All blocks of a window have been sent. A subscriber's initial copy waits to hear of that, even if there were none.
    pub fn end_window(&self) {
        let sent = self.slot.sent().0;
        if self.queued.swap(sent, Ordering::Relaxed) != sent {
            self.keepalive.notify_one();
        }
    }

    /// Never ends.
    pub async fn keep_alive(&self) -> Result<()> {
        loop {
            let mut block = self.block();
            block.bytes.put_u8(b'k');
            block.bytes.put_u64(self.queued.load(Ordering::Relaxed));
            block.bytes.put_i64(block.time_us);
            block.bytes.put_u8(self.wants_answer.swap(false, Ordering::Relaxed).into());
            block.ends.push(block.bytes.len());
            self.send(block).await;
            let _ = timeout(KEEPALIVE_INTERVAL, self.keepalive.notified()).await;
        }
    }

    /// Takes the client's messages until it ends the stream.
    ///
    /// # Errors
    /// `08006` if it is silent for `silence_max`, although it was asked to answer halfway through. `08P01` for an unknown message.
    pub async fn listen(&self, mut input: mpsc::Receiver<Bytes>, silence_max: Option<Duration>) -> Result<()> {
        let half = silence_max.map_or(Duration::MAX, |limit| limit / 2);
        loop {
            let mut heard = timeout(half, input.recv()).await;
            if heard.is_err() {
                self.wants_answer.store(true, Ordering::Relaxed);
                self.keepalive.notify_one();
                heard = timeout(half, input.recv()).await;
            }
            let silent =
                |_| Error::new(SqlState::CONNECTION_FAILURE, "terminating connection due to replication timeout");
            let Some(message) = heard.map_err(silent)? else { return Ok(()) };
            match message.first() {
                Some(b'r') if message.len() >= STATUS_BYTES => {
                    self.slot.confirm(Lsn((&message[9..]).get_u64()));
                    if message[STATUS_BYTES - 1] != 0 {
                        self.keepalive.notify_one();
                    }
                }
                // The feedback of a hot standby means nothing to a logical slot.
                Some(b'h') => {}
                _ => return Err(Error::new(SqlState::PROTOCOL_VIOLATION, "invalid standby message")),
            }
        }
    }
}
