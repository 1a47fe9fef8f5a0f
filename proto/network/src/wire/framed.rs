//! Streams of rows whose gRPC messages are framed here rather than by tonic, which would copy each batch into an IPC buffer
//! and then into its own. Large Arrow buffers go to the socket as they are. Small ones are copied once, so that they share a write.
//!
//! ```text
//! compressed u8 = 0 | length u32, big-endian | protobuf fields
//! ```
//!
//! A method answers with [`reply`], and its service is wrapped in [`Framed`], which makes those messages the response's body.

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt};
use hyper::body::Frame;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;
use tonic::{Response, Status};

/// The largest frame of HTTP/2 that we take. The sender makes a system call for each, and the default is 16 KiB.
pub(super) const FRAME_BYTES_MAX: u32 = 256 << 10;
/// Each piece costs a system call of its own, which takes longer than copying fewer bytes than these.
const SHARED_BYTES_MIN: usize = 64 << 10;
/// Messages that are ready at the same time are sent together, until they have so many bytes.
const GATHERED_BYTES: usize = 32 << 10;

/// A sequence of bytes that lie in several buffers.
#[derive(Debug, Default)]
pub(super) struct Pieces {
    pieces: VecDeque<Bytes>,
    len: usize,
}

impl Pieces {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn push(&mut self, piece: Bytes) {
        self.len += piece.len();
        self.pieces.push_back(piece);
    }

    /// Appends a gRPC message that consists of `head` and `rest`.
    ///
    /// # Panics
    /// If they have 4 GiB or more.
    pub(super) fn push_message(&mut self, head: &[u8], rest: Pieces) {
        let length = u32::try_from(head.len() + rest.len).expect("the caller has bounded the message");
        self.push([&[0_u8][..], &length.to_be_bytes()[..], head].concat().into());
        self.append(rest);
    }

    fn append(&mut self, mut other: Pieces) {
        self.len += other.len;
        self.pieces.append(&mut other.pieces);
    }

    /// Removes the first `count` bytes, or all if there are fewer.
    pub(super) fn split_to(&mut self, count: usize) -> Pieces {
        let mut taken = Pieces::default();
        while taken.len < count
            && let Some(mut piece) = self.pieces.pop_front()
        {
            if piece.len() > count - taken.len {
                self.pieces.push_front(piece.split_off(count - taken.len));
            }
            taken.push(piece);
        }
        self.len -= taken.len;
        taken
    }

    pub(super) fn joined(mut self) -> Bytes {
        if self.pieces.len() < 2 {
            return self.pieces.pop_front().unwrap_or_default();
        }
        let mut joined = BytesMut::with_capacity(self.len);
        self.pieces.iter().for_each(|piece| joined.extend_from_slice(piece));
        joined.freeze()
    }

    /// Removes the first piece if it is large, and otherwise the small ones up to the next large one.
    fn next_write(&mut self) -> Bytes {
        while self.pieces.front().is_some_and(Bytes::is_empty) {
            self.pieces.pop_front();
        }
        let small: usize = self.pieces.iter().map(Bytes::len).take_while(|len| *len < SHARED_BYTES_MIN).sum();
        let first = self.pieces.front().map_or(0, Bytes::len);
        self.split_to(small.max(first)).joined()
    }

    /// The messages as their receiver gets them.
    #[cfg(test)]
    pub(super) fn decoded<M: prost::Message + Default>(mut self) -> Vec<M> {
        let mut messages = Vec::new();
        while !self.is_empty() {
            let length = u32::from_be_bytes(self.split_to(5).joined()[1..].try_into().unwrap());
            messages.push(M::decode(self.split_to(length as usize).joined()).unwrap());
        }
        messages
    }
}

impl From<Vec<Bytes>> for Pieces {
    fn from(pieces: Vec<Bytes>) -> Pieces {
        Pieces { len: pieces.iter().map(Bytes::len).sum(), pieces: pieces.into() }
    }
}

/// Each item has any number of whole messages. An error ends the call.
pub(super) type FramedStream = BoxStream<'static, Result<Pieces, Status>>;

/// The messages, on their way from [`reply`] to [`Framed`]. An extension of a response must be `Clone` and `Sync`.
#[derive(Clone)]
struct Handover(Arc<Mutex<Option<FramedStream>>>);

pub(super) fn reply<T: Send + 'static>(messages: FramedStream) -> Response<BoxStream<'static, Result<T, Status>>> {
    let unused = stream::once(async { Err(Status::internal("this service cannot send framed messages")) });
    let mut response = Response::new(unused.boxed());
    response.extensions_mut().insert(Handover(Arc::new(Mutex::new(Some(messages)))));
    response
}

/// A gRPC service whose methods may use [`reply`].
#[derive(Clone)]
pub(super) struct Framed<S>(pub(super) S);

impl<S: NamedService> NamedService for Framed<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Framed<S>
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
        Box::pin(self.0.call(request).map_ok(with_messages))
    }
}

fn with_messages(mut response: http::Response<Body>) -> http::Response<Body> {
    if let Some(Handover(messages)) = response.extensions_mut().remove::<Handover>() {
        let messages = messages.lock().take();
        *response.body_mut() = Body::new(FramedBody { messages, ready: Pieces::default(), status: None });
    }
    response
}

struct FramedBody {
    /// `None` after their end.
    messages: Option<FramedStream>,
    ready: Pieces,
    /// How the messages have ended. It is sent after `ready`.
    status: Option<Status>,
}

impl hyper::body::Body for FramedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        while this.ready.len() < GATHERED_BYTES {
            match this.messages.as_mut().map(|messages| messages.poll_next_unpin(context)) {
                Some(Poll::Ready(Some(Ok(pieces)))) => this.ready.append(pieces),
                Some(Poll::Ready(Some(Err(status)))) => (this.messages, this.status) = (None, Some(status)),
                Some(Poll::Ready(None)) => (this.messages, this.status) = (None, Some(Status::ok(""))),
                Some(Poll::Pending) if this.ready.is_empty() => return Poll::Pending,
                Some(Poll::Pending) | None => break,
            }
        }
        if !this.ready.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(this.ready.next_write()))));
        }
        Poll::Ready(this.status.take().map(|status| {
            let mut trailers = http::HeaderMap::new();
            status.add_header(&mut trailers)?;
            Ok(Frame::trailers(trailers))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_pieces_share_a_write_and_large_ones_are_not_copied() {
        let large = Bytes::from(vec![7_u8; SHARED_BYTES_MIN]);
        let mut pieces = Pieces::from(vec!["a".into(), "b".into(), large.clone(), Bytes::new(), large.clone()]);
        assert_eq!(pieces.next_write(), "ab");
        assert_eq!([pieces.next_write().as_ptr(), pieces.next_write().as_ptr()], [large.as_ptr(); 2]);
        assert!(pieces.is_empty());
    }
}
