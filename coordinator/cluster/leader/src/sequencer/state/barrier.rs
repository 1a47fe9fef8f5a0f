//! A moment without commits on a chunk: those under way end, and new ones wait before they are decided.

use parking_lot::Mutex;
use proto::ChunkId;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Barriers {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// How many commits are under way on each chunk.
    commits: HashMap<ChunkId, usize>,
    closed: HashSet<ChunkId>,
}

/// A commit is under way on these chunks until this is dropped.
pub(crate) struct Passage(Arc<Barriers>, Vec<ChunkId>);

/// No commit begins on the chunk until this is dropped.
pub(crate) struct Barrier(Arc<Barriers>, ChunkId);

impl Barriers {
    pub(crate) async fn pass(self: &Arc<Self>, chunks: Vec<ChunkId>) -> Passage {
        self.until(|state| {
            let is_open = !chunks.iter().any(|chunk| state.closed.contains(chunk));
            if is_open {
                chunks.iter().for_each(|chunk| *state.commits.entry(*chunk).or_default() += 1);
            }
            is_open
        })
        .await;
        Passage(Arc::clone(self), chunks)
    }

    /// Returns when the commits under way have ended. A dropped future opens the barrier again.
    pub(crate) async fn close(self: &Arc<Self>, chunk: ChunkId) -> Barrier {
        self.until(|state| state.closed.insert(chunk)).await;
        let barrier = Barrier(Arc::clone(self), chunk);
        self.until(|state| !state.commits.contains_key(&chunk)).await;
        barrier
    }

    async fn until(&self, succeeds: impl Fn(&mut State) -> bool) {
        loop {
            let changed = self.changed.notified();
            if succeeds(&mut self.state.lock()) {
                return;
            }
            changed.await;
        }
    }
}

impl Drop for Passage {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        for chunk in &self.1 {
            let count = state.commits.get_mut(chunk).expect("it was counted");
            *count -= 1;
            if *count == 0 {
                state.commits.remove(chunk);
            }
        }
        if !state.closed.is_empty() {
            self.0.changed.notify_waiters();
        }
    }
}

impl Drop for Barrier {
    fn drop(&mut self) {
        self.0.state.lock().closed.remove(&self.1);
        self.0.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_barrier_waits_for_commits_under_way_and_holds_up_only_its_own_chunk() {
        let barriers = Arc::<Barriers>::default();
        let pass = |chunks: &[u32]| barriers.pass(chunks.iter().copied().map(ChunkId).collect()).boxed();
        let under_way = pass(&[1, 2]).now_or_never().unwrap();
        assert!(barriers.close(ChunkId(1)).now_or_never().is_none());
        assert!(pass(&[1]).now_or_never().is_some(), "a barrier that was given up is open");
        let (mut closing, mut waiting) = (barriers.close(ChunkId(1)).boxed(), pass(&[3, 1]));
        assert!((&mut closing).now_or_never().is_none() && (&mut waiting).now_or_never().is_none());
        assert!(pass(&[2, 3]).now_or_never().is_some());
        drop(under_way);
        let barrier = closing.now_or_never().unwrap();
        assert!((&mut waiting).now_or_never().is_none());
        drop(barrier);
        assert!(waiting.now_or_never().is_some());
    }
}
