//! The votes that sessions of this process ask for. Those that arrive during an fsync share the next one, and its thread. Other
//! processes group theirs before they send them.

use parking_lot::Mutex;
use proto::{Error, Result, TxnId, TxnStep};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use storage::{StorageError, Store};
use tokio::sync::oneshot;

#[derive(Default)]
pub(crate) struct Votes(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    has_thread: bool,
    steps: Vec<(TxnId, TxnStep)>,
    answers: Vec<oneshot::Sender<Result<(), StorageError>>>,
}

impl Votes {
    /// As `Store::prepare`. A caller that goes away does not stop it.
    pub(crate) async fn prepare(self: &Arc<Self>, store: &Arc<Store>, txn: TxnId) -> Result<()> {
        let (answer, answered) = oneshot::channel();
        let has_thread = {
            let mut queue = self.0.lock();
            queue.steps.push((txn, TxnStep::Prepare));
            queue.answers.push(answer);
            std::mem::replace(&mut queue.has_thread, true)
        };
        if !has_thread {
            let (votes, store) = (Arc::clone(self), Arc::clone(store));
            tokio::task::spawn_blocking(move || votes.take_all(&store));
        }
        answered.await.map_err(|_| Error::internal("a call of the store stopped in a panic"))?.map_err(Error::from)
    }

    fn take_all(&self, store: &Store) {
        while let Some(Queue { steps, answers, .. }) = self.next_group() {
            let outcomes = catch_unwind(AssertUnwindSafe(|| store.step_all(&steps))).unwrap_or_default();
            answers.into_iter().zip(outcomes).for_each(|(answer, outcome)| drop(answer.send(outcome)));
        }
    }

    fn next_group(&self) -> Option<Queue> {
        let mut queue = self.0.lock();
        let group = std::mem::take(&mut *queue);
        queue.has_thread = !group.steps.is_empty();
        queue.has_thread.then_some(group)
    }
}
