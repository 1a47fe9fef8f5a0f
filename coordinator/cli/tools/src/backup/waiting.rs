//! Ends the wait for work that was stopped, or for a server that hangs.

use anyhow::{Context, anyhow};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A server that only helps is given up after so long a silence. If it was merely slow, its last chunks are handled twice.
pub const SILENCE_MAX: Duration = Duration::from_secs(60);

pub async fn unless_stopped<T>(
    stop: &CancellationToken,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        outcome = work => outcome,
        () = stop.cancelled() => Err(anyhow!("stopped by a signal")),
    }
}

pub async fn within<T, E>(limit: Duration, work: impl Future<Output = Result<T, E>>) -> anyhow::Result<T>
where
    E: Into<anyhow::Error>,
{
    tokio::time::timeout(limit, work).await.context("the server does not answer")?.map_err(Into::into)
}
