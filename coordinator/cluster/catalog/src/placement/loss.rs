//! Going on without replicas that are lost for good.

use crate::{CatalogChange, CatalogState, ChunkMove, ReplicaChange};
use definitions::{ChunkDef, Replica, ReplicaState};
use proto::{NodeName, ReplicaId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The incarnation of a member or data node whose directory was given up. Only an empty one can take its place.
pub const VACANT: u64 = 0;
/// More chunks, replicas and objects than a lost end of the log can plausibly have created.
const ID_MARGIN: u32 = 10_000;

#[derive(Debug, Default)]
pub struct Loss {
    /// They take the lost replicas out of the catalog.
    pub changes: Vec<CatalogChange>,
    /// Chunks that go on with a replica that has missed commits.
    pub outdated: Vec<Arc<ChunkDef>>,
    /// Chunks of which only a set in the bucket is left. Each keeps a replica on a lost node, whose next directory is let in only
    /// when it has adopted the set.
    pub tiered: Vec<Arc<ChunkDef>>,
    /// Chunks of which nothing is left.
    pub dropped: Vec<Arc<ChunkDef>>,
}

impl CatalogState {
    /// What it costs to give up these data nodes' directories, and the further replicas that `is_gone` names.
    pub fn loss_of(&self, nodes: &BTreeSet<NodeName>, is_gone: impl Fn(&Replica) -> bool) -> Loss {
        let is_lost = |replica: &&Replica| nodes.contains(&replica.node) || is_gone(replica);
        let mut loss = Loss::default();
        for chunk in self.all_chunks() {
            let (lost, kept): (Vec<&Replica>, Vec<&Replica>) = chunk.replicas.iter().partition(is_lost);
            let latest = kept.iter().filter(|kept| kept.state > ReplicaState::EMPTY).max_by_key(|kept| kept.state);
            if kept.iter().any(|kept| kept.is_in_sync()) {
                loss.changes.extend(lost.iter().map(|lost| ReplicaChange::Remove.of(chunk, lost.id)));
            } else if let Some(latest) = latest {
                loss.changes.push(ReplicaChange::Rewind.of(chunk, latest.id));
                loss.outdated.push(Arc::clone(chunk));
            } else if let Some(heir) = lost.iter().find(|lost| nodes.contains(&lost.node) && chunk.has_settled_set()) {
                loss.changes.push(ChunkMove::Revive { node: heir.node.clone(), replica: heir.id }.of(chunk));
                loss.tiered.push(Arc::clone(chunk));
            } else {
                loss.changes.push(CatalogChange::DropChunk { table: chunk.table, chunk: chunk.id });
                loss.dropped.push(Arc::clone(chunk));
            }
        }
        loss.changes
            .extend(nodes.iter().map(|name| CatalogChange::RenewNode { name: name.clone(), incarnation: VACANT }));
        loss
    }

    /// For a catalog whose log may have lost its end. Data nodes and backups may then know commits and ids that it does not.
    /// `held` are the replicas that `node` has files of, and `untouched` those of them that have no commit from the lost end.
    pub fn follow_lost_log(&mut self, node: &NodeName, held: &[ReplicaId], untouched: &BTreeSet<ReplicaId>) {
        let listed = self.all_chunks().filter_map(|chunk| Some(chunk.replica_on(node)?.id)).collect::<BTreeSet<_>>();
        // A lost commit may have ended them.
        self.end_hints(|_, _| true);
        self.next_replica = self.next_replica();
        for id in held.iter().filter(|id| !listed.contains(*id)) {
            let next = if *id < ReplicaId::FURTHER { &mut self.next_chunk } else { &mut self.next_replica };
            *next = (*next).max(id.0 + 1);
            self.add_garbage(&[Replica::new(node.clone(), *id)]);
        }
        self.next_chunk += ID_MARGIN;
        self.next_replica += ID_MARGIN;
        self.next_oid += ID_MARGIN;
        self.rewound = self.seq;
        // Raw rows tell by their commits that they are newer than a refresh. A lost refresh may have counted rows that are lost too.
        let is_touched = |replica: &Replica| replica.node != *node || !untouched.contains(&replica.id);
        let stored = self.aggregates.values().flat_map(|aggregate| self.chunks(aggregate.partials).iter());
        let doubtful = stored.filter(|chunk| chunk.in_sync().any(is_touched)).cloned().collect::<Vec<_>>();
        doubtful.iter().for_each(|chunk| self.follow_lost_rows(chunk));
    }
}
