//! The stream of a slot. A task reads ahead, and keeps the connection alive while the follower writes or copies.
//!
//! ```text
//! from the source   'w' position:u64 end:u64 time:i64 text      'k' position:u64 time:i64 wants_answer:u8
//! to the source     'r' written:u64 flushed:u64 applied:u64 time:i64 wants_answer:u8
//! ```

use super::slot::Slot;
use crate::client::connection::{Connection, Event};
use anyhow::{Context, bail, ensure};
use futures::FutureExt;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_postgres::types::PgLsn;

/// Of each of three queues: the task's, the channel's and the follower's.
const QUEUE_BYTES_MAX: usize = 8 << 20;
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

pub struct Frame {
    /// For a commit, and for a keepalive between transactions, every commit up to here has been sent.
    pub position: u64,
    /// A keepalive has none.
    pub text: Option<String>,
}

pub struct Stream {
    pub frames: VecDeque<Frame>,
    received: mpsc::Receiver<VecDeque<Frame>>,
    confirmed: watch::Sender<u64>,
    reader: JoinSet<anyhow::Result<()>>,
}

impl Stream {
    /// It has the commits after the position.
    pub async fn open(slot: &Slot<'_>, position: u64) -> anyhow::Result<Stream> {
        slot.release().await?;
        ensure!(slot.reaches(position).await?, "the slot is lost");
        let (mut connection, start) = (slot.server.replication().await?, PgLsn::from(position));
        let options = "\"include-timestamp\" 'on', \"skip-empty-xacts\" 'off'";
        connection.query(&format!("START_REPLICATION SLOT {} LOGICAL {start} ({options})", slot.name)).await?;
        loop {
            match connection.next().await? {
                Event::CopyOut { .. } => break,
                event => _ = frame(event).with_context(|| slot.place())?,
            }
        }
        let ((sender, received), (confirmed, watched)) = (mpsc::channel(1), watch::channel(position));
        let mut reader = JoinSet::new();
        let place = slot.place();
        reader.spawn(async move { read(connection, sender, watched).await.context(place) });
        Ok(Stream { frames: VecDeque::new(), received, confirmed, reader })
    }

    /// Waits for frames, if there are none, for at most this time.
    pub async fn fill(&mut self, patience: Duration) -> anyhow::Result<()> {
        if !self.frames.is_empty() {
            return Ok(());
        }
        match tokio::time::timeout(patience, self.received.recv()).await {
            Ok(Some(frames)) => self.frames = frames,
            Ok(None) => self.reader.join_next().await.context("the stream has ended")???,
            Err(_) => {}
        }
        Ok(())
    }

    /// Lets the source forget the commits up to this position.
    pub fn confirm(&self, position: u64) {
        self.confirmed.send_replace(position);
    }
}

async fn read(
    mut connection: Connection,
    sender: mpsc::Sender<VecDeque<Frame>>,
    confirmed: watch::Receiver<u64>,
) -> anyhow::Result<()> {
    let (mut frames, mut bytes) = (VecDeque::<Frame>::new(), 0);
    let mut ticks = tokio::time::interval(STATUS_INTERVAL);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                let position = confirmed.borrow().to_be_bytes();
                let status: [&[u8]; 6] = [b"r", &position, &position, &position, &[0; 8], &[1]];
                connection.copy(Ok(status.concat())).await?;
            }
            permit = sender.reserve(), if !frames.is_empty() => {
                permit?.send(std::mem::take(&mut frames));
                bytes = 0;
            }
            event = connection.next(), if bytes < QUEUE_BYTES_MAX => {
                let mut next = Some(event);
                while let Some(event) = next {
                    if let Some(frame) = frame(event?)? {
                        bytes += size_of::<Frame>() + frame.text.as_ref().map_or(0, String::len);
                        frames.push_back(frame);
                    }
                    next = if bytes < QUEUE_BYTES_MAX { connection.next().now_or_never() } else { None };
                }
            }
        }
    }
}

fn frame(event: Event) -> anyhow::Result<Option<Frame>> {
    let data = match event {
        Event::CopyData(data) => data,
        Event::Notice(_) => return Ok(None),
        Event::Error(error) => return Err(error.into()),
        _ => bail!("the stream has ended"),
    };
    let text = match (data.first(), data.get(25..)) {
        (Some(b'k'), _) if data.len() > 8 => None,
        // What `pg_logical_emit_message` has written need not be text.
        (Some(b'w'), Some(text)) if text.starts_with(b"message:") => return Ok(None),
        (Some(b'w'), Some(text)) => Some(String::from_utf8(text.to_vec())?),
        _ => bail!("the stream has a message of an unknown kind"),
    };
    Ok(Some(Frame { position: u64::from_be_bytes(data[1..9].try_into()?), text }))
}
