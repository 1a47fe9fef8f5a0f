//! Which commits in the log have removed rows. The log may have those rows long after memory and segments have lost them.

use proto::{CommitSeq, ReplicaId};
use std::collections::{BTreeMap, HashMap};
use wal::Lsn;

/// The commits within so many bytes of the log share one entry for each chunk.
const SPAN_BYTES: u64 = 16 << 20;

#[derive(Default)]
pub(in crate::store) struct LoggedRemovals {
    /// By the start of their span: the first commit, and the position of the last.
    spans: BTreeMap<(Lsn, ReplicaId), (CommitSeq, Lsn)>,
    /// A span also begins here, where a purge cuts the log.
    pub(in crate::store) cut: Lsn,
}

impl LoggedRemovals {
    pub(in crate::store) fn note(&mut self, id: ReplicaId, seq: CommitSeq, lsn: Lsn) {
        let start = Lsn(lsn.0 - lsn.0 % SPAN_BYTES);
        let start = if lsn >= self.cut { start.max(self.cut) } else { start };
        let (first, last) = self.spans.entry((start, id)).or_insert((seq, lsn));
        (*first, *last) = (seq.min(*first), lsn.max(*last));
    }

    /// The log now begins at `start`.
    pub(in crate::store) fn forget_before(&mut self, start: Lsn) {
        while let Some(span) = self.spans.first_entry().filter(|span| span.get().1 < start) {
            span.remove();
        }
    }

    /// For each chunk, in a log that begins at `start`.
    pub(in crate::store) fn first_commits(&self, start: Lsn) -> HashMap<ReplicaId, CommitSeq> {
        let mut commits = HashMap::new();
        for ((_, id), (seq, _)) in self.spans.iter().filter(|(_, (_, last))| *last >= start) {
            let first = commits.entry(*id).or_insert(*seq);
            *first = CommitSeq::min(*first, *seq);
        }
        commits
    }
}
