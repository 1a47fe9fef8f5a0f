//! How each side of a lease shows that it is alive, and finds out that the other is not.

use bytes::Bytes;
use cluster::runtime::timeout;
use proto::frames::{FrameReceiver, FrameSender};
use proto::{Error, Result, SqlState};
use std::pin::pin;
use std::time::Duration;

/// For so long the clients of a server that hangs keep their locks.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The same while the whole catalog is encoded and decoded. The gateway has no locks yet.
pub(crate) const JOINING_SILENCE_MAX: Duration = Duration::from_secs(15);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// The next frame. Silence is counted in steps, so that a pause of this process is not blamed on the other.
///
/// # Errors
/// 08006 when the stream has ended, or nothing has arrived for `limit`.
pub(crate) async fn receive(receiver: &mut FrameReceiver, limit: Duration) -> Result<Bytes> {
    let mut silence = Duration::ZERO;
    while silence < limit {
        match timeout(HEARTBEAT_INTERVAL, receiver.receive_part()).await {
            Ok(Ok(Some(frame))) => return Ok(frame),
            Ok(Ok(None)) => silence = Duration::ZERO,
            Ok(Err(error)) => return Err(error),
            Err(_) => silence += HEARTBEAT_INTERVAL,
        }
    }
    Err(no_answer(limit))
}

/// Sends empty frames until `work` is done.
pub(crate) async fn with_heartbeats<T>(sender: &mut FrameSender, work: impl Future<Output = T>) -> Result<T> {
    let mut work = pin!(work);
    loop {
        if let Ok(done) = timeout(HEARTBEAT_INTERVAL, &mut work).await {
            return Ok(done);
        }
        sender.send(Bytes::new()).await?;
    }
}

pub(crate) fn no_answer(limit: Duration) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, format!("no message within {} seconds", limit.as_secs()))
}
