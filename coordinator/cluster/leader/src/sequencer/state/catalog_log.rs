//! The latest changes to the catalog, from which the mirrors of gateways are updated.

use catalog::CatalogChange;
use cluster::leader::CatalogUpdate;
use proto::CommitSeq;
use std::collections::VecDeque;
use std::sync::Arc;

/// A gateway that lacks more changes than this gets the whole catalog.
const CHANGES_MAX: usize = 16_384;

/// The latest commits that have changed the catalog, durable or not.
pub(crate) struct CatalogLog {
    /// The version that the first of them was applied to.
    base: CommitSeq,
    commits: VecDeque<(CommitSeq, Arc<[CatalogChange]>)>,
    changes_count: usize,
}

impl CatalogLog {
    pub(crate) fn new(base: CommitSeq) -> CatalogLog {
        CatalogLog { base, commits: VecDeque::new(), changes_count: 0 }
    }

    /// Under the commit lock. No mirror is older than the snapshot `oldest`.
    pub(crate) fn note(&mut self, seq: CommitSeq, changes: Arc<[CatalogChange]>, oldest: CommitSeq) {
        self.changes_count += changes.len();
        self.commits.push_back((seq, changes));
        while let Some((seq, changes)) =
            self.commits.pop_front_if(|(seq, _)| *seq <= oldest || self.changes_count > CHANGES_MAX)
        {
            self.base = seq;
            self.changes_count -= changes.len();
        }
    }

    pub(crate) fn between(&self, known: CommitSeq, until: CommitSeq) -> Option<CatalogUpdate> {
        let after = |version: CommitSeq| self.commits.partition_point(|(seq, _)| *seq <= version);
        (known >= self.base)
            .then(|| CatalogUpdate::Commits(self.commits.range(after(known)..after(until)).cloned().collect()))
    }
}
