//! What a connection listens to while it works for its client: the server's shutdown, a cancel request, the statement
//! timeout, and the client going away. Whichever comes first ends the work by dropping its future.

use super::failure::{End, Failure};
use super::wire::Inlet;
use service::cancel::{Cancellation, unless_cancelled};
use std::pin::pin;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// For one statement.
pub(super) struct Interrupts {
    shutdown: CancellationToken,
    cancellation: Cancellation,
}

impl Interrupts {
    /// The timeout runs from here.
    pub(super) fn start(shutdown: CancellationToken, cancel: CancellationToken, timeout: Option<Duration>) -> Self {
        Interrupts { shutdown, cancellation: Cancellation::start(cancel, timeout) }
    }

    /// Work that reads the client's messages itself.
    pub(super) async fn guard<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Failure> {
        let guarded = pin!(self.cancellation.guard(work));
        Ok(unless_cancelled(&self.shutdown, guarded).await.ok_or_else(End::shutdown)??)
    }

    /// Work during which the client has nothing to say; what it sends is kept for later.
    pub(super) async fn watch<T>(&mut self, inlet: &mut Inlet, work: impl Future<Output = T>) -> Result<T, Failure> {
        let watched = async {
            tokio::select! {
                biased;
                end = inlet.watch() => Err(Failure::End(end)),
                done = work => Ok(done),
            }
        };
        self.guard(pin!(watched)).await?
    }
}
