//! Large messages, whose memory is reserved before it is allocated. A message that gets none in time, or that stops arriving, is read
//! past and answered with an error, so the connection stays usable.
//!
//! The memory is not that of HTTP requests, because a session may hold it for as long as its statement runs or its portal is open.
//! For the same reason no single role gets all of it.

use super::decoder::Frame;
use super::failure::End;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::budget::{Held, Pressure};
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Sleep, sleep, timeout};

/// A message up to this size is part of what every connection may take.
pub(super) const SMALL_BYTES_MAX: usize = 256 << 10;

/// The most that is read at a time, and the least that must arrive within each `pause_max`.
const STEP_BYTES: usize = 64 << 10;

/// The memory for the large messages of all connections.
pub(super) struct MessageMemory {
    all: Arc<Semaphore>,
    by_role: Mutex<HashMap<String, Weak<Semaphore>>>,
    role_bytes_max: usize,
    pause_max: Duration,
}

/// What the connections of one role may reserve.
#[derive(Clone)]
pub(super) struct Allowance {
    memory: Arc<MessageMemory>,
    role: Arc<Semaphore>,
}

/// Memory that is reserved until this is dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    _permits: [OwnedSemaphorePermit; 2],
    _held: Held,
}

impl MessageMemory {
    pub(super) fn new(bytes: usize, pause_max: Duration) -> Arc<MessageMemory> {
        let (all, role_bytes_max) = (Arc::new(Semaphore::new(bytes)), bytes - bytes / 4);
        Arc::new(MessageMemory { all, by_role: Mutex::default(), role_bytes_max, pause_max })
    }

    pub(super) fn allowance(self: &Arc<Self>, role: &str) -> Allowance {
        let mut by_role = self.by_role.lock();
        let role = by_role.get(role).and_then(Weak::upgrade).unwrap_or_else(|| {
            by_role.retain(|_, permits| permits.strong_count() > 0);
            let permits = Arc::new(Semaphore::new(self.role_bytes_max));
            by_role.insert(role.to_owned(), Arc::downgrade(&permits));
            permits
        });
        Allowance { memory: Arc::clone(self), role }
    }
}

impl Allowance {
    /// Waits for longer than a stalled message keeps its memory.
    ///
    /// # Errors
    /// `53200` if the memory does not become free by then.
    async fn reserve(self, bytes: u32) -> Result<Reservation> {
        let Allowance { memory, role } = self;
        let (all, wait_max) = (Arc::clone(&memory.all), memory.pause_max * 3 / 2);
        let acquired = async move {
            let of_role = role.acquire_many_owned(bytes).await.ok()?;
            let of_all = all.acquire_many_owned(bytes).await.ok()?;
            Pressure::eased(|| Pressure::of_growth(0, bytes as usize)).await;
            Some(Reservation { _permits: [of_role, of_all], _held: Held::new(bytes as usize) })
        };
        timeout(wait_max, acquired).await.ok().flatten().ok_or_else(|| {
            Error::new(SqlState::OUT_OF_MEMORY, format!("out of memory for a message of {bytes} bytes"))
                .hint("Send fewer large messages at a time, use COPY, or raise --memory.")
        })
    }
}

/// A message whose kind and length have been read.
pub(super) struct LargeMessage {
    kind: u8,
    left_bytes: usize,
    pause_max: Duration,
    state: State,
}

enum State {
    Waiting(BoxFuture<'static, Result<Reservation>>),
    Arriving { body: Vec<u8>, memory: Reservation, stalled: Pin<Box<Sleep>> },
    Refused(Error),
}

impl LargeMessage {
    pub(super) fn new(kind: u8, body_bytes: u32, allowance: &Allowance) -> LargeMessage {
        let state = State::Waiting(allowance.clone().reserve(body_bytes).boxed());
        LargeMessage { kind, left_bytes: body_bytes as usize, pause_max: allowance.memory.pause_max, state }
    }

    /// Reads the body from `input` and then from the socket. It may be dropped at any await and called again, until it has returned.
    pub(super) async fn receive(
        &mut self,
        socket: &mut Box<dyn AsyncRead + Send + Unpin>,
        input: &mut BytesMut,
    ) -> Result<Frame, End> {
        if let State::Waiting(reserved) = &mut self.state {
            let reserved = reserved.await;
            self.state = match reserved {
                Ok(memory) => State::Arriving {
                    body: Vec::with_capacity(self.left_bytes),
                    memory,
                    stalled: Box::pin(sleep(self.pause_max)),
                },
                Err(error) => State::Refused(error),
            };
        }
        self.take_from(input);
        while self.left_bytes > 0 {
            input.reserve(STEP_BYTES);
            let mut room = (&mut *input).limit(STEP_BYTES);
            tokio::select! {
                biased;
                read = socket.read_buf(&mut room) => {
                    if matches!(read, Ok(0) | Err(_)) {
                        return Err(End::Gone);
                    }
                }
                () = self.state.refuse_when_stalled() => {}
            }
            self.take_from(input);
        }
        let empty = Frame::new(self.kind, Bytes::new());
        Ok(match std::mem::replace(&mut self.state, State::Waiting(std::future::pending().boxed())) {
            State::Arriving { body, memory, .. } => Frame { body: body.into(), memory: Some(memory), ..empty },
            State::Refused(error) => Frame { refusal: Some(Box::new(error)), ..empty },
            State::Waiting(_) => unreachable!("the wait for memory has ended"),
        })
    }

    fn take_from(&mut self, input: &mut BytesMut) {
        let taken_bytes = self.left_bytes.min(input.len());
        if let State::Arriving { body, stalled, .. } = &mut self.state {
            let steps_count = body.len() / STEP_BYTES;
            body.extend_from_slice(&input[..taken_bytes]);
            if body.len() / STEP_BYTES > steps_count {
                stalled.set(sleep(self.pause_max));
            }
        }
        input.advance(taken_bytes);
        self.left_bytes -= taken_bytes;
    }
}

impl State {
    /// Frees the memory of a message that has stopped arriving. It ends only then.
    async fn refuse_when_stalled(&mut self) {
        let State::Arriving { stalled, .. } = self else { return std::future::pending().await };
        stalled.as_mut().await;
        let text = "canceling statement because its message arrived too slowly";
        *self = State::Refused(Error::new(SqlState::QUERY_CANCELED, text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pg::decoder::Frontend;
    use crate::pg::testing::{message, within};
    use crate::pg::wire::Inlet;
    use tokio::io::AsyncWriteExt;

    const BODY_BYTES: usize = 2 * SMALL_BYTES_MAX;

    fn large() -> Vec<u8> {
        message(b'Q', &[vec![b'x'; BODY_BYTES - 1], vec![0]].concat())
    }

    fn inlet(socket: impl AsyncRead + Send + Unpin + 'static, allowance: Allowance) -> Inlet {
        let mut inlet = Inlet::new(socket, BytesMut::new());
        inlet.allowance = Some(allowance);
        inlet
    }

    async fn next(inlet: &mut Inlet) -> Frame {
        within(inlet.frame(usize::MAX)).await.unwrap()
    }

    #[tokio::test]
    async fn a_role_that_holds_its_share_is_refused_and_others_are_not() {
        let memory = MessageMemory::new(2 * BODY_BYTES, Duration::ZERO);
        let script = [large(), large(), message(b'Q', b"small\0"), large()].concat();
        let [mut ann, mut bob] =
            ["ann", "bob"].map(|role| inlet(std::io::Cursor::new(script.clone()), memory.allowance(role)));
        let held = next(&mut ann).await;
        assert_eq!(held.body[..], large()[5..]);
        assert_eq!(Frontend::decode(next(&mut ann).await).unwrap_err().code, SqlState::OUT_OF_MEMORY);
        assert_eq!(Frontend::decode(next(&mut ann).await).unwrap(), Frontend::Query { sql: "small".into() });
        assert!(next(&mut bob).await.memory.is_some());
        drop(held);
        assert!(next(&mut ann).await.memory.is_some());
        assert_eq!(memory.all.available_permits(), 2 * BODY_BYTES);
    }

    #[tokio::test]
    async fn a_message_that_stalls_loses_its_memory_and_keeps_its_connection() {
        let memory = MessageMemory::new(2 * BODY_BYTES, Duration::ZERO);
        let (mut client, socket) = tokio::io::duplex(2 * BODY_BYTES);
        let mut stalling = inlet(socket, memory.allowance("ann"));
        let (sent, all_bytes) = (large(), 2 * BODY_BYTES as u32);
        client.write_all(&sent[..100]).await.unwrap();
        tokio::select! {
            biased;
            _ = next(&mut stalling) => panic!("the message is not complete"),
            all = memory.all.acquire_many(all_bytes) => drop(all.unwrap()),
        }
        client.write_all(&[&sent[100..], &message(b'S', b"")[..]].concat()).await.unwrap();
        assert_eq!(Frontend::decode(next(&mut stalling).await).unwrap_err().code, SqlState::QUERY_CANCELED);
        assert_eq!(next(&mut stalling).await.kind, b'S');
    }
}
