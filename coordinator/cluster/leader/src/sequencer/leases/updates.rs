//! Works out what a gateway's mirror lacks.

use crate::sequencer::Sequencer;
use cluster::leader::{CatalogUpdate, NodeState, Update};
use proto::failpoint::Bug;
use proto::{CommitSeq, NodeName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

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
        if Bug::LateCatalog.is_on() && self.catalog.is_some() && snapshot.0.is_multiple_of(2) {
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
