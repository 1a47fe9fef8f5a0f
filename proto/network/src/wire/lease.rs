//! A [`FramePipe`] over gRPC, on the peers' port. Each has a connection of its own, so it never waits for the replicated log.

use super::{convert, error, peers, v1};
use crate::tls::Encryption;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use proto::frames::{Applicant, FramePipe, FrameSender, Part};
use proto::{Error, PeerIdentity, Result, SqlState, boxed};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

/// Opens a stream to the coordinator at `address` (`host:port`). Its first frame says whether it grants a lease.
///
/// # Errors
/// When it cannot be reached, or refuses this process's certificate.
#[boxed]
pub async fn open_lease(address: &str, encryption: &Encryption, identity: PeerIdentity) -> Result<FramePipe> {
    let mut client = peers::connect(address, encryption).await?;
    let (sender, parts) = FrameSender::channel();
    let hello = v1::LeaseMessage { identity: Some(convert::peer_to(identity)), ..v1::LeaseMessage::default() };
    let answer = client.lease(Outgoing { hello: Some(hello), parts }).await;
    let answer = answer.map_err(|status| Error::new(SqlState::CONNECTION_FAILURE, status.message()))?;
    Ok(FramePipe::new(sender, parts_of(answer.into_inner())))
}

pub(super) async fn accept(
    mut incoming: Streaming<v1::LeaseMessage>,
    applicants: &mpsc::Sender<Applicant>,
) -> Result<BoxStream<'static, Result<v1::LeaseMessage, Status>>, Status> {
    let identity = incoming.message().await?.and_then(|first| first.identity);
    let identity = identity.ok_or_else(|| Status::invalid_argument("a gateway introduces itself first"))?;
    let identity = convert::peer_from(identity).map_err(error::to_status)?;
    let (sender, parts) = FrameSender::channel();
    let applicant = Applicant { identity, pipe: FramePipe::new(sender, parts_of(incoming)) };
    applicants.try_send(applicant).map_err(|_| Status::unavailable("this coordinator grants no leases now"))?;
    Ok(Outgoing { hello: None, parts }.map(Ok).boxed())
}

/// The messages of one direction.
struct Outgoing {
    hello: Option<v1::LeaseMessage>,
    parts: BoxStream<'static, Part>,
}

impl futures::Stream for Outgoing {
    type Item = v1::LeaseMessage;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<v1::LeaseMessage>> {
        if let Some(hello) = self.hello.take() {
            return Poll::Ready(Some(hello));
        }
        let part = std::task::ready!(self.parts.poll_next_unpin(context));
        Poll::Ready(part.map(|Part { bytes, continues }| v1::LeaseMessage { identity: None, bytes, continues }))
    }
}

/// Ends with the first error.
fn parts_of(messages: Streaming<v1::LeaseMessage>) -> BoxStream<'static, Part> {
    let parts = stream::unfold(messages, |mut messages| async move {
        let v1::LeaseMessage { bytes, continues, .. } = messages.message().await.ok()??;
        Some((Part { bytes, continues }, messages))
    });
    parts.fuse().boxed()
}
