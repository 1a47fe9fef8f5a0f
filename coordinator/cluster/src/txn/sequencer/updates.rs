//! Works out what a gateway's mirror lacks.

use crate::txn::InjectedBug;
use crate::txn::Sequencer;
use crate::txn::leader::Update;
use crate::txn::leader::update::{CatalogUpdate, NodeState};
use catalog::CatalogChange;
use proto::{CommitSeq, NodeName};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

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
    pub(crate) fn note(&mut self, seq: CommitSeq, changes: Vec<CatalogChange>, oldest: CommitSeq) {
        self.changes_count += changes.len();
        self.commits.push_back((seq, changes.into()));
        while let Some((seq, changes)) =
            self.commits.pop_front_if(|(seq, _)| *seq <= oldest || self.changes_count > CHANGES_MAX)
        {
            self.base = seq;
            self.changes_count -= changes.len();
        }
    }

    fn between(&self, known: CommitSeq, until: CommitSeq) -> Option<CatalogUpdate> {
        let after = |version: CommitSeq| self.commits.partition_point(|(seq, _)| *seq <= version);
        (known >= self.base)
            .then(|| CatalogUpdate::Commits(self.commits.range(after(known)..after(until)).cloned().collect()))
    }
}

/// What one gateway has been sent.
#[derive(Default)]
pub(crate) struct Sent {
    catalog: Option<CommitSeq>,
    nodes: BTreeMap<NodeName, NodeState>,
    removals: CommitSeq,
}

impl Sent {
    pub(crate) fn advance(&mut self, sequencer: &Sequencer) -> Update {
        // Everything that is read afterwards is at least as new.
        let snapshot = sequencer.snapshot();
        if InjectedBug::LateCatalog.is_on() && self.catalog.is_some() && snapshot.0.is_multiple_of(2) {
            return Update { snapshot, ..Update::default() };
        }
        let states = sequencer.nodes.all().into_iter().map(|link| (link.state(), link)).collect::<Vec<_>>();
        let current = sequencer.catalog();
        let known = self.catalog.replace(current.seq());
        let catalog = (known != Some(current.seq())).then(|| {
            self.nodes.retain(|name, _| current.node(name).is_ok());
            let commits = known.and_then(|known| sequencer.catalog_log.lock().between(known, current.seq()));
            commits.unwrap_or_else(|| CatalogUpdate::Whole(Arc::clone(&current)))
        });
        let mut nodes = Vec::new();
        for (state, link) in states {
            if self.nodes.get(link.name()) != Some(&state) && current.node(link.name()).is_ok() {
                self.nodes.insert(link.name().clone(), state.clone());
                nodes.push((link.name().clone(), state));
            }
        }
        let removals = sequencer.removals.read().since(self.removals);
        self.removals = removals.as_ref().map_or(self.removals, |removals| removals.newest);
        Update {
            snapshot,
            nodes,
            catalog,
            removals,
            is_handing_over: sequencer.is_handing_over.load(Ordering::Relaxed),
        }
    }
}
