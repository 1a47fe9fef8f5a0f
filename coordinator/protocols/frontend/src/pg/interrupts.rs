//! What a connection listens to while it works for its client: the server's shutdown, a cancel request, the statement
//! timeout, and the client going away. Whichever comes first ends the work by dropping its future.

use super::failure::{End, Failure};
use super::wire::Inlet;
use service::cancel::{Cancellation, unless_cancelled};
use std::pin::{Pin, pin};
use std::time::Duration;
use tokio::time::Sleep;
use tokio_util::sync::CancellationToken;

/// For one statement.
pub(super) struct Interrupts {
    shutdown: CancellationToken,
    cancellation: Cancellation,
    /// When `transaction_timeout` ends the connection.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl Interrupts {
    /// The timeout runs from here.
    pub(super) fn start(shutdown: CancellationToken, cancel: CancellationToken, timeout: Option<Duration>) -> Self {
        Interrupts { shutdown, cancellation: Cancellation::start(cancel, timeout), deadline: None }
    }

    pub(super) fn ending_after(self, time_left: Option<Duration>) -> Self {
        Interrupts { deadline: time_left.map(|left| Box::pin(tokio::time::sleep(left))), ..self }
    }

    /// The statement has committed, so a cancel or a timeout must no longer fail it.
    pub(super) fn heed_only_shutdown(&mut self) {
        *self = Interrupts::start(self.shutdown.clone(), CancellationToken::new(), None);
    }

    /// Work that reads the client's messages itself.
    pub(super) async fn guard<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Failure> {
        let guarded = pin!(self.cancellation.guard(work));
        let guarded = unless_cancelled(&self.shutdown, guarded);
        let done = match &mut self.deadline {
            Some(deadline) => tokio::select! {
                biased;
                done = guarded => done,
                () = deadline => return Err(End::transaction_timeout().into()),
            },
            None => guarded.await,
        };
        Ok(done.ok_or_else(End::shutdown)??)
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

/// Without a timeout, it never returns.
pub(super) async fn expiry(timeout: Option<Duration>) {
    match timeout {
        Some(Duration::ZERO) => {}
        Some(timeout) => tokio::time::sleep(timeout).await,
        None => std::future::pending().await,
    }
}
