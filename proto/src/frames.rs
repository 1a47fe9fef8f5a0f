//! The stream of a lease: frames between a gateway and the leader, whose bytes are opaque here. `wire` carries it between
//! processes, and [`FramePipe::pair`] within one.
//!
//! Invariants
//! - Frames arrive in order, and each at most once. After a frame is lost, none arrives.
//! - A sender waits while a few parts are unread. A frame has at most `PEER_MESSAGE_BYTES_MAX` bytes.

use crate::{Error, PEER_MESSAGE_BYTES_MAX, PeerIdentity, Result, SqlState};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Longer frames are sent in parts. Each part is a sign of life, so a slow network must carry one in a second.
const PART_BYTES: usize = 128 << 10;
/// Parts between a sender and its connection.
const PARTS_AHEAD: usize = 2;

/// One end of the stream. Dropping it ends the stream for the other.
pub struct FramePipe {
    pub sender: FrameSender,
    pub receiver: FrameReceiver,
}

/// A gateway that asks for a lease. It has a coordinator's certificate where one is needed; its identity is not checked yet.
pub struct Applicant {
    pub identity: PeerIdentity,
    pub pipe: FramePipe,
}

pub struct FrameSender(mpsc::Sender<Part>);

pub struct FrameReceiver {
    parts: BoxStream<'static, Part>,
    /// The parts of the next frame that have arrived.
    begun: Vec<u8>,
}

/// A piece of a frame, as the network carries it.
pub struct Part {
    pub bytes: Bytes,
    pub continues: bool,
}

impl FramePipe {
    /// Both ends, in this process.
    pub fn pair() -> (FramePipe, FramePipe) {
        let ((first, from_first), (second, from_second)) = (FrameSender::channel(), FrameSender::channel());
        (FramePipe::new(first, from_second), FramePipe::new(second, from_first))
    }

    pub fn new(sender: FrameSender, parts: BoxStream<'static, Part>) -> FramePipe {
        FramePipe { sender, receiver: FrameReceiver { parts, begun: Vec::new() } }
    }
}

impl FrameSender {
    pub fn channel() -> (FrameSender, BoxStream<'static, Part>) {
        let (sender, parts) = mpsc::channel(PARTS_AHEAD);
        (FrameSender(sender), ReceiverStream::new(parts).boxed())
    }

    /// A dropped future may leave half a frame behind, so the sender must be dropped with it.
    ///
    /// # Errors
    /// 08006 when the stream has ended.
    pub async fn send(&mut self, mut frame: Bytes) -> Result<()> {
        while frame.len() > PART_BYTES {
            self.0.send(Part { bytes: frame.split_to(PART_BYTES), continues: true }).await.map_err(|_| closed())?;
        }
        self.0.send(Part { bytes: frame, continues: false }).await.map_err(|_| closed())
    }
}

impl FrameReceiver {
    /// Waits for one part, and gives the frame if that was its last. A dropped future loses nothing.
    ///
    /// # Errors
    /// 08006 when the stream has ended; 54000 for a frame that is too long.
    pub async fn receive_part(&mut self) -> Result<Option<Bytes>> {
        let Part { bytes, continues } = self.parts.next().await.ok_or_else(closed)?;
        if self.begun.is_empty() && !continues {
            return Ok(Some(bytes));
        }
        if self.begun.len() + bytes.len() > PEER_MESSAGE_BYTES_MAX {
            let text = format!("a message between servers is too large, maximum {PEER_MESSAGE_BYTES_MAX} bytes");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        self.begun.extend_from_slice(&bytes);
        Ok((!continues).then(|| std::mem::take(&mut self.begun).into()))
    }

    /// Waits for a whole frame. Fails as [`FrameReceiver::receive_part`] does.
    pub async fn receive(&mut self) -> Result<Bytes> {
        loop {
            if let Some(frame) = self.receive_part().await? {
                return Ok(frame);
            }
        }
    }
}

fn closed() -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, "the connection was closed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn frames_of_any_length_arrive_in_order() {
        let (mut near, mut far) = FramePipe::pair();
        for length in [0, 1, PART_BYTES, PART_BYTES + 1, 5 * PART_BYTES, 2] {
            let frame = (0..length).map(|at| (at % 251) as u8).collect::<Bytes>();
            let (sent, received) = tokio::join!(near.sender.send(frame.clone()), far.receiver.receive());
            assert!(sent.is_ok() && received.unwrap() == frame, "{length} bytes");
        }
    }

    #[tokio::test]
    async fn a_sender_waits_for_its_reader_and_half_a_frame_never_arrives() {
        let (mut near, mut far) = FramePipe::pair();
        assert!(near.sender.send(vec![7; (PARTS_AHEAD + 1) * PART_BYTES].into()).now_or_never().is_none());
        drop(near);
        assert_eq!(far.receiver.receive().await, Err(closed()));
    }
}
