//! What a leadership knows of purges.

use crate::sequencer::log::Purges;
use parking_lot::Mutex;
use proto::purge::Columns;
use proto::{ChunkId, CommitSeq};
use std::collections::BTreeMap;
use std::time::Duration;

/// No other lock is taken under one of these.
pub(crate) struct Purging {
    /// The same as the tip's, for those who must not take the commit lock.
    pub(crate) recorded: Mutex<Purges>,
    /// The chunks whose replicas have been told to ignore columns that they still store. The next leader tells them again.
    pub(crate) ignored: Mutex<BTreeMap<ChunkId, Ignored>>,
    /// When an unfinished round is taken up again, by `Clock::elapsed`.
    pub(crate) retry_at: Mutex<Duration>,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Ignored {
    pub(crate) columns: Columns,
    /// No transaction with this snapshot or a later one names a row by these columns. `None` until all replicas have answered.
    pub(crate) since: Option<CommitSeq>,
}

impl Purging {
    pub(crate) fn new(recorded: Purges) -> Purging {
        Purging { recorded: Mutex::new(recorded), ignored: Mutex::default(), retry_at: Mutex::default() }
    }

    pub(crate) fn ignored_in(&self, chunk: ChunkId) -> Option<Ignored> {
        self.ignored.lock().get(&chunk).cloned()
    }
}
