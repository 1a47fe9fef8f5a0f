//! Tells an open cursor which of the rows and tables that it depends on its own transaction has changed since.

use super::Transaction;
use parking_lot::Mutex;
use proto::{SubTxn, TableId};
use std::collections::HashMap;
use std::sync::{Arc, Weak};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Watched {
    /// Any of its rows.
    Table(TableId),
    /// By its address. The transaction has locked the row, so it moves only if its node runs short of write memory.
    Row((i64, i64, i64)),
}

pub struct Watch(Mutex<State>);

struct State {
    is_changed: HashMap<Watched, bool>,
    /// The first change of each, in their order.
    changes: Vec<(SubTxn, Watched)>,
}

/// Those of one transaction. A watch ends when its cursor drops it.
#[derive(Default)]
pub(super) struct Watches(Vec<Weak<Watch>>);

impl Watch {
    pub fn is_changed(&self, watched: Watched) -> bool {
        self.0.lock().is_changed.get(&watched) == Some(&true)
    }

    pub fn has_changes(&self) -> bool {
        !self.0.lock().changes.is_empty()
    }
}

impl Watches {
    pub(super) fn note(&self, sub: SubTxn, changed: impl IntoIterator<Item = Watched> + Clone) {
        for watch in self.0.iter().filter_map(Weak::upgrade) {
            let mut state = watch.0.lock();
            for watched in changed.clone() {
                if state.is_changed.get(&watched) == Some(&false) {
                    state.is_changed.insert(watched, true);
                    state.changes.push((sub, watched));
                }
            }
        }
    }

    pub(super) fn rollback_to(&self, sub: SubTxn) {
        for watch in self.0.iter().filter_map(Weak::upgrade) {
            let mut state = watch.0.lock();
            while let Some((_, watched)) = state.changes.pop_if(|(own, _)| *own >= sub) {
                state.is_changed.insert(watched, false);
            }
        }
    }
}

impl Transaction {
    /// Records which of these the transaction changes from now on.
    pub fn watch(&mut self, all: Vec<Watched>) -> Arc<Watch> {
        let is_changed = all.into_iter().map(|watched| (watched, false)).collect();
        let watch = Arc::new(Watch(Mutex::new(State { is_changed, changes: Vec::new() })));
        self.watches.0.retain(|other| other.strong_count() > 0);
        self.watches.0.push(Arc::downgrade(&watch));
        watch
    }
}
