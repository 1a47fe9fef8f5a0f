//! Queues at hot rows. Writers that want the same row would each read it, be refused by its node, wait, and begin again; in a
//! queue here each reads it once, when its turn has come. It is an optimization only: the nodes' locks decide, and who waits
//! too long goes on without a turn.

use cluster::runtime::timeout;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Such a wait is no part of the search for deadlocks, and may be for a row that the statement would not see.
const WAIT_MAX: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RowName {
    /// A hash of its table and the values of a unique key.
    Key(u64),
    /// Chunk, part and row of one version.
    Address((i64, i64, i64)),
}

#[derive(Default)]
pub struct RowQueues(Mutex<HashMap<RowName, Queue>>);

struct Queue {
    turn: Arc<Semaphore>,
    /// Who has the turn, and those who wait.
    members: usize,
}

/// A place in a queue, given up when it is dropped.
pub struct RowTurn {
    queues: Arc<RowQueues>,
    pub row: RowName,
    permit: Option<OwnedSemaphorePermit>,
}

impl RowQueues {
    /// Waits for the turn, first come first served. `None` when that takes too long.
    pub async fn enter(self: &Arc<Self>, row: RowName) -> Option<RowTurn> {
        let (mut place, turn) = self.join(row);
        if place.permit.is_none() {
            place.permit = Some(timeout(WAIT_MAX, turn.acquire_owned()).await.ok()?.ok()?);
        }
        Some(place)
    }

    /// `None` when somebody has the turn.
    pub fn try_enter(self: &Arc<Self>, row: RowName) -> Option<RowTurn> {
        Some(self.join(row).0).filter(|place| place.permit.is_some())
    }

    /// The rows at which somebody has the turn now.
    pub fn taken(&self) -> HashSet<RowName> {
        self.0.lock().keys().copied().collect()
    }

    fn join(self: &Arc<Self>, row: RowName) -> (RowTurn, Arc<Semaphore>) {
        let mut queues = self.0.lock();
        let queue = queues.entry(row).or_insert_with(|| Queue { turn: Arc::new(Semaphore::new(1)), members: 0 });
        queue.members += 1;
        let permit = Arc::clone(&queue.turn).try_acquire_owned().ok();
        (RowTurn { queues: Arc::clone(self), row, permit }, Arc::clone(&queue.turn))
    }
}

impl Drop for RowTurn {
    fn drop(&mut self) {
        let mut queues = self.queues.0.lock();
        let queue = queues.get_mut(&self.row).expect("it is a member");
        queue.members -= 1;
        if queue.members == 0 {
            queues.remove(&self.row);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn a_turn_goes_to_who_came_first_and_nobody_waits_for_ever() {
        let (queues, row) = (Arc::<RowQueues>::default(), RowName::Key(7));
        let first = queues.enter(row).await.unwrap();
        let (mut second, mut third) = (Box::pin(queues.enter(row)), Box::pin(queues.enter(row)));
        assert!((&mut second).now_or_never().is_none() && (&mut third).now_or_never().is_none());
        assert!(queues.try_enter(RowName::Key(8)).is_some());
        drop(first);
        assert!(queues.try_enter(row).is_none(), "those who wait come first");
        let second = second.await.unwrap();
        assert!(third.await.is_none());
        assert_eq!(queues.taken(), HashSet::from([row]));
        drop(second);
        assert!(queues.taken().is_empty());
    }
}
