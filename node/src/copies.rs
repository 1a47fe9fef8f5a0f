//! A node's part in copies from node to node: the exports that it has published, and those that it fetches.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::copies::{CopyBudget, CopyRequest, Publication, SMALL_COPY_BYTES};
use proto::{Clock, Error, FrameStream, Publishers, Reaction, Result, Rng, SqlState};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{OnceCell, OwnedMutexGuard, watch};

pub(crate) struct Copies {
    clock: Arc<dyn Clock>,
    rng: Arc<dyn Rng>,
    publishers: Arc<dyn Publishers>,
    /// By their tickets. Each belongs to a call of the leader that is still open, which bounds their number.
    unfetched: Mutex<HashMap<u64, FrameStream>>,
    sent: CopyBudget,
    received: CopyBudget,
    /// For copies without a budget, and for those with one. So a replica that lacks a few commits does not wait for gigabytes.
    large_copy: [Arc<tokio::sync::Mutex<()>>; 2],
}

/// It outlives the frames of a copy, as the import's memory does.
#[derive(Default)]
pub(crate) struct Receipt {
    bytes: AtomicU64,
    turn: OnceCell<OwnedMutexGuard<()>>,
}

/// Takes an export away that nobody has fetched.
struct Withdrawal(Arc<Copies>, u64);

impl Drop for Withdrawal {
    fn drop(&mut self) {
        let _unfetched = self.0.unfetched.lock().remove(&self.1);
    }
}

impl Receipt {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Copies {
    pub(crate) fn new(clock: Arc<dyn Clock>, rng: Arc<dyn Rng>, publishers: Arc<dyn Publishers>) -> Copies {
        let (unfetched, sent, received, large_copy) = Default::default();
        Copies { clock, rng, publishers, unfetched, sent, received, large_copy }
    }

    pub(crate) fn publish(self: &Arc<Self>, frames: FrameStream, bytes_per_second: Option<u64>) -> Publication {
        let (ticket, (reporter, reports), mut bytes) = (self.rng.next_u64(), watch::channel(0), 0);
        let frames = self.paced(frames, bytes_per_second, |copies| &copies.sent).map(move |frame| {
            let frame = frame?;
            bytes += frame.len() as u64;
            reporter.send(bytes).map_or_else(|_| Err(withdrawn()), |()| Ok(frame))
        });
        self.unfetched.lock().insert(ticket, frames.boxed());
        let start = (reports, Withdrawal(Arc::clone(self), ticket));
        let progress = stream::unfold(start, |(mut reports, withdrawal)| async move {
            reports.changed().await.ok()?;
            let bytes = *reports.borrow_and_update();
            Some((Ok(bytes), (reports, withdrawal)))
        });
        Publication { ticket, progress: progress.boxed() }
    }

    pub(crate) fn take(&self, ticket: u64) -> Result<FrameStream> {
        self.unfetched.lock().remove(&ticket).ok_or_else(withdrawn)
    }

    /// # Errors
    /// Those of the source. They name it, so that the leader does not take this node for lost.
    pub(crate) async fn fetch(self: &Arc<Self>, request: &CopyRequest, receipt: Arc<Receipt>) -> Result<FrameStream> {
        let source = request.source.identity.name.clone();
        let of_source = move |error: Error| Error { names_node: true, ..error.on_node(&source) };
        let fetched = async { self.publishers.publisher(&request.source)?.fetch_copy(request.ticket).await };
        let frames = fetched.await.map_err(&of_source)?.map_err(of_source).boxed();
        let large_copy = Arc::clone(&self.large_copy[usize::from(request.bytes_per_second.is_some())]);
        let frames = self.paced(frames, request.bytes_per_second, |copies| &copies.received).and_then(move |frame| {
            let (receipt, large_copy, bytes) = (Arc::clone(&receipt), Arc::clone(&large_copy), frame.len() as u64);
            async move {
                if receipt.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > SMALL_COPY_BYTES {
                    receipt.turn.get_or_init(|| large_copy.lock_owned()).await;
                }
                Ok(frame)
            }
        });
        Ok(frames.boxed())
    }

    fn paced(
        self: &Arc<Self>,
        frames: FrameStream,
        rate: Option<u64>,
        budget: fn(&Copies) -> &CopyBudget,
    ) -> FrameStream {
        let (Some(rate), copies) = (rate, Arc::clone(self)) else { return frames };
        let paid = move |frame: Bytes| {
            let pause = budget(&copies).pause(frame.len() as u64, rate, copies.clock.elapsed());
            async move {
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
                Ok(frame)
            }
        };
        frames.and_then(paid).boxed()
    }
}

fn withdrawn() -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, "the copy of a replica is no longer offered").reaction(Reaction::Retry)
}
