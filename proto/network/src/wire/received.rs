//! The receiving end of `framed`. Each message is copied once, from the frames of HTTP/2 into a buffer of exactly its size, where
//! Arrow's buffers are aligned. The decoder of tonic would move it again as its buffer grows, and keep up to twice the memory.

use bytes::{Buf, Bytes};
use futures::TryFutureExt;
use hyper::body::Body as _;
use parking_lot::Mutex;
use proto::MESSAGE_BYTES_MAX;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// A flag for compression, and the length.
const PREFIX_BYTES: usize = 5;

/// Takes the body of a response before tonic sees it.
#[derive(Clone, Default)]
pub(super) struct Diversion(Arc<Mutex<Option<Body>>>);

impl Diversion {
    /// The request must be sent through a [`DivertingChannel`].
    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.extensions_mut().insert(self.clone());
        request
    }

    /// # Panics
    /// Unless the call has succeeded.
    pub(super) fn messages(self) -> Messages {
        let body = self.0.lock().take().expect("the channel has diverted the response");
        Messages { body, frame: Bytes::new() }
    }
}

#[derive(Clone)]
pub(super) struct DivertingChannel(pub(super) Channel);

impl Service<http::Request<Body>> for DivertingChannel {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let diversion = request.extensions_mut().remove::<Diversion>();
        Box::pin(self.0.call(request).map_ok(move |mut response| {
            if let Some(Diversion(body)) = diversion {
                *body.lock() = Some(std::mem::replace(response.body_mut(), Body::empty()));
            }
            response
        }))
    }
}

/// The gRPC messages of a response.
pub(super) struct Messages {
    body: Body,
    /// The unread part of the latest frame.
    frame: Bytes,
}

impl Messages {
    /// `None` when the call has ended well. A dropped future loses bytes, so the stream must be dropped with it.
    pub(super) async fn receive(&mut self) -> Result<Option<Bytes>, Status> {
        if !self.has_more().await? {
            return Ok(None);
        }
        let mut prefix = self.read(PREFIX_BYTES).await?;
        match (prefix.get_u8(), prefix.get_u32() as usize) {
            (0, length) if length <= MESSAGE_BYTES_MAX => self.read(length).await.map(Some),
            (0, length) => Err(Status::out_of_range(format!("The message has {length} bytes."))),
            _ => Err(Status::internal("a message is compressed")),
        }
    }

    async fn read(&mut self, length: usize) -> Result<Bytes, Status> {
        let mut bytes: Vec<u8> = Vec::with_capacity(length);
        while bytes.len() < length {
            if !self.has_more().await? {
                return Err(Status::internal("the answer ended within a message"));
            }
            let count = self.frame.len().min(length - bytes.len());
            bytes.extend_from_slice(&self.frame.split_to(count));
        }
        Ok(bytes.into())
    }

    async fn has_more(&mut self) -> Result<bool, Status> {
        let cut_short = || Status::unknown("the answer ended without a status");
        while self.frame.is_empty() {
            let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await;
            match frame.ok_or_else(cut_short)??.into_data() {
                Ok(data) => self.frame = data,
                Err(last) => {
                    let status = last.trailers_ref().and_then(Status::from_header_map).ok_or_else(cut_short)?;
                    return if status.code() == Code::Ok { Ok(false) } else { Err(status) };
                }
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::body::Frame;
    use std::collections::VecDeque;

    struct Frames(VecDeque<Frame<Bytes>>);

    impl hyper::body::Body for Frames {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.get_mut().0.pop_front().map(Ok))
        }
    }

    async fn received(bytes: &'static [u8], frame_bytes: usize, end: Option<Code>) -> Result<Vec<Bytes>, Code> {
        let mut frames: VecDeque<_> = bytes.chunks(frame_bytes).map(Bytes::from_static).map(Frame::data).collect();
        if let Some(code) = end {
            let mut trailers = http::HeaderMap::new();
            Status::new(code, "").add_header(&mut trailers).unwrap();
            frames.push_back(Frame::trailers(trailers));
        }
        let (mut messages, mut all) = (Messages { body: Body::new(Frames(frames)), frame: Bytes::new() }, Vec::new());
        while let Some(message) = messages.receive().await.map_err(|status| status.code())? {
            all.push(message);
        }
        Ok(all)
    }

    #[tokio::test]
    async fn frames_may_end_anywhere_but_an_answer_may_not() {
        const SENT: &[u8] = b"\0\0\0\0\x03one\0\0\0\0\0\0\0\0\0\x05three";
        for size in 1..=SENT.len() {
            assert_eq!(received(SENT, size, Some(Code::Ok)).await.unwrap(), ["one", "", "three"]);
            assert_eq!(received(SENT, size, Some(Code::Aborted)).await, Err(Code::Aborted));
            assert_eq!(received(SENT, size, None).await, Err(Code::Unknown));
            assert_eq!(received(&SENT[..20], size, Some(Code::Ok)).await, Err(Code::Internal));
        }
        assert_eq!(received(b"\0\xff\xff\xff\xff", 5, None).await, Err(Code::OutOfRange));
    }
}
