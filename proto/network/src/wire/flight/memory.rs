//! The memory of the messages that clients send. Tonic allocates a message's buffer when it sees the length, so each length is charged
//! on its way there. Tonic keeps that buffer for the next message, so a call stays charged for its largest message until it ends.
//!
//! ```text
//! compressed u8 | length u32, big-endian | protobuf fields
//! ```
//!
//! A client may pause for as long as it likes, unless it holds memory that another call is refused.

use super::status::to_status;
use bytes::Bytes;
use futures::FutureExt;
use hyper::body::Frame;
use parking_lot::Mutex;
use proto::budget::{Charge, Pool};
use proto::{Error, Result, SqlState};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Sleep, sleep};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

/// `DoPut` reads its messages after its caller was admitted.
static UPLOADS: Share = Share::new(Pool::new("Flight uploads", 2, 128 << 20..=usize::MAX / 2));
/// The other calls read theirs before, so strangers can fill this share. It is apart so that they cannot keep writers out.
static CALLS: Share = Share::new(Pool::new("Flight calls", 16, 64 << 20..=512 << 20));

const HEADER_BYTES: usize = 5;
/// A message up to this size is part of what every call may take.
const SMALL_BYTES_MAX: usize = 32 << 10;
/// A call that holds no more than this is never ended between two messages.
const RESTING_BYTES_MAX: usize = 1 << 20;
/// A client that sends less than `STEP_BYTES` within `PAUSE_MAX` has stalled.
const STEP_BYTES: usize = 64 << 10;
const PAUSE_MAX: Duration = Duration::from_secs(20);

struct Share {
    pool: Pool,
    /// Messages that were refused because others held the memory.
    refusals_count: AtomicU64,
}

impl Share {
    const fn new(pool: Pool) -> Share {
        Share { pool, refusals_count: AtomicU64::new(0) }
    }
}

/// A Flight service whose requests are charged.
#[derive(Clone)]
pub(super) struct Charged<S>(pub(super) S);

impl<S: NamedService> NamedService for Charged<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Charged<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<Self::Response, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let share = if request.uri().path().ends_with("/DoPut") { &UPLOADS } else { &CALLS };
        let (head, body) = request.into_parts();
        let body = ChargedBody::new(body, share, PAUSE_MAX);
        // A call with a single message drops its body before it works on the message.
        let memory = Arc::clone(&body.memory);
        Box::pin(self.0.call(http::Request::from_parts(head, Body::new(body))).map(move |response| {
            drop(memory);
            response
        }))
    }
}

struct ChargedBody {
    body: Body,
    share: &'static Share,
    memory: Arc<Mutex<Charge>>,
    charged_bytes: usize,
    /// The next message's header, of which `header_bytes` have come.
    header: [u8; HEADER_BYTES],
    header_bytes: usize,
    /// What is missing of the current message.
    left_bytes: usize,
    pause_max: Duration,
    pause: Option<Pause>,
}

/// A wait for the client.
struct Pause {
    over: Pin<Box<Sleep>>,
    /// The share's count of refusals when the wait began.
    refusals_count: u64,
    received_bytes: usize,
}

impl ChargedBody {
    fn new(body: Body, share: &'static Share, pause_max: Duration) -> ChargedBody {
        ChargedBody {
            body,
            share,
            memory: Arc::new(Mutex::new(share.pool.empty_charge())),
            charged_bytes: 0,
            header: [0; HEADER_BYTES],
            header_bytes: 0,
            left_bytes: 0,
            pause_max,
            pause: None,
        }
    }

    /// Charges the messages that begin in `data`.
    fn receive(&mut self, mut data: &[u8]) -> Result<()> {
        self.pause.take_if(|pause| {
            pause.received_bytes += data.len();
            pause.received_bytes >= STEP_BYTES
        });
        loop {
            let skipped_bytes = self.left_bytes.min(data.len());
            self.left_bytes -= skipped_bytes;
            let Some((byte, rest)) = data[skipped_bytes..].split_first() else { return Ok(()) };
            data = rest;
            self.header[self.header_bytes] = *byte;
            self.header_bytes = (self.header_bytes + 1) % HEADER_BYTES;
            if self.header_bytes == 0 {
                let [_, length @ ..] = self.header;
                self.left_bytes = u32::from_be_bytes(length) as usize;
                self.charge(self.left_bytes)?;
            }
        }
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        if bytes > self.charged_bytes.max(SMALL_BYTES_MAX) {
            self.memory.lock().grow(bytes - self.charged_bytes).inspect_err(|error| {
                if error.code == SqlState::OUT_OF_MEMORY {
                    self.share.refusals_count.fetch_add(1, Ordering::Relaxed);
                }
            })?;
            self.charged_bytes = bytes;
        }
        Ok(())
    }

    /// Ready when the client has stalled while another call was refused.
    fn poll_stalled(&mut self, context: &mut Context<'_>) -> Poll<Error> {
        let harmless_bytes = if self.left_bytes > 0 { 0 } else { RESTING_BYTES_MAX };
        if self.charged_bytes <= harmless_bytes {
            self.pause = None;
            return Poll::Pending;
        }
        let (refusals_count, pause_max) = (self.share.refusals_count.load(Ordering::Relaxed), self.pause_max);
        loop {
            let begin = || Pause { over: Box::pin(sleep(pause_max)), refusals_count, received_bytes: 0 };
            let pause = self.pause.get_or_insert_with(begin);
            ready!(pause.over.poll_unpin(context));
            if pause.refusals_count != refusals_count {
                let text = "the client has stopped sending, and other calls need the memory that it holds";
                return Poll::Ready(Error::new(SqlState::OUT_OF_MEMORY, text));
            }
            self.pause = None;
        }
    }
}

impl hyper::body::Body for ChargedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let error = match hyper::body::Body::poll_frame(Pin::new(&mut this.body), context) {
            Poll::Ready(Some(Ok(frame))) => {
                let received = frame.data_ref().map_or(Ok(()), |data| this.receive(data));
                let Err(error) = received else { return Poll::Ready(Some(Ok(frame))) };
                error
            }
            Poll::Ready(end) => return Poll::Ready(end),
            Poll::Pending => ready!(this.poll_stalled(context)),
        };
        let mut status = to_status(error.clone());
        status.set_source(Arc::new(error));
        Poll::Ready(Some(Err(status)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::status::from_client;
    use super::*;
    use arrow_flight::error::FlightError;
    use std::future::poll_fn;

    const POOL_BYTES: usize = 8 << 20;

    /// A client that sends these pieces and then nothing.
    struct Stalling(std::vec::IntoIter<Vec<u8>>);

    impl hyper::body::Body for Stalling {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            let piece = self.get_mut().0.next();
            piece.map_or(Poll::Pending, |piece| Poll::Ready(Some(Ok(Frame::data(Bytes::from(piece))))))
        }
    }

    fn call(share: &'static Share, pieces: Vec<Vec<u8>>) -> ChargedBody {
        ChargedBody::new(Body::new(Stalling(pieces.into_iter())), share, Duration::from_millis(1))
    }

    fn header(bytes: usize) -> Vec<u8> {
        [&[0_u8][..], &(bytes as u32).to_be_bytes()[..]].concat()
    }

    async fn next(body: &mut ChargedBody) -> Result<(), SqlState> {
        let frame = poll_fn(|context| hyper::body::Body::poll_frame(Pin::new(&mut *body), context)).await;
        frame.unwrap().map(drop).map_err(|status| from_client(FlightError::Tonic(Box::new(status))).code)
    }

    #[tokio::test]
    async fn a_call_is_charged_for_its_largest_message_however_its_bytes_are_cut() {
        static SHARE: Share = Share::new(Pool::new("tests", 1, POOL_BYTES..=POOL_BYTES));
        let sent = [10, 0, 40_000, 50_000, 45_000].map(|bytes| [header(bytes), vec![0xff; bytes]].concat()).concat();
        for piece_bytes in [1, 3, 4096, sent.len()] {
            let mut body = call(&SHARE, Vec::new());
            sent.chunks(piece_bytes).for_each(|piece| body.receive(piece).unwrap());
            assert_eq!((body.charged_bytes, body.left_bytes), (50_000, 0));
        }
        let mut too_large = call(&SHARE, vec![header(POOL_BYTES + 1)]);
        assert_eq!(next(&mut too_large).await, Err(SqlState::PROGRAM_LIMIT_EXCEEDED));
    }

    #[tokio::test]
    async fn a_call_that_stalls_is_ended_when_another_is_refused() {
        static SHARE: Share = Share::new(Pool::new("tests", 1, POOL_BYTES..=POOL_BYTES));
        let large = || call(&SHARE, vec![header(POOL_BYTES)]);
        let mut stalling = large();
        assert_eq!(next(&mut stalling).await, Ok(()));
        assert_eq!(next(&mut stalling).now_or_never(), None);
        assert_eq!(next(&mut large()).await, Err(SqlState::OUT_OF_MEMORY));
        assert_eq!(next(&mut call(&SHARE, vec![header(SMALL_BYTES_MAX)])).await, Ok(()));
        assert_eq!(next(&mut stalling).await, Err(SqlState::OUT_OF_MEMORY));
        drop(stalling);
        assert_eq!(next(&mut large()).await, Ok(()));
    }
}
