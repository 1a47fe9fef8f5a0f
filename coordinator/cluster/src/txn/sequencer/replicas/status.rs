//! How replicas are, for people: in a view, and for a statement that waits for a copy, a move or a drain.

use crate::txn::Sequencer;
use catalog::{CatalogState, ChunkKey, errors};
use definitions::{ChunkDef, Replica, ReplicaState};
use proto::{Error, NodeName, ReplicaId, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A statement stops waiting for a copy that has failed so often.
const FAILURES_MAX: u32 = 5;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ListedReplica {
    pub state: String,
    pub node_up: bool,
    /// In this try; `None` unless it is behind.
    pub copied_bytes: Option<u64>,
    /// Why its last try failed.
    pub error: Option<String>,
    /// The node whose hints have what it lacks.
    pub hints_on: Option<NodeName>,
}

/// The replicas of all databases. A healthy one is in sync, undamaged, not garbage, and on a node that is up.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub chunks: usize,
    /// They have fewer healthy replicas than their table wants.
    pub chunks_under_replicated: usize,
    /// They have no healthy replica.
    pub chunks_unavailable: usize,
    pub chunks_diverged: usize,
    /// Their table is replicated, but their new commits go to one disk.
    #[serde(default)]
    pub chunks_single_copy: usize,
    #[serde(default)]
    pub chunks_hinted: usize,
    #[serde(default)]
    pub hint_bytes: u64,
    pub behind: usize,
    /// The longest time for which a replica has been behind in this leadership.
    pub behind_seconds: f64,
}

/// What a statement waits for. The work goes on without the statement.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ReplicaGoal {
    /// It is in sync, and what it replaces has left.
    Arrived(ChunkKey, ReplicaId),
    /// It has no replicas.
    Drained(NodeName),
    /// This server has left the cluster.
    Removed(u64),
    /// These servers vote, and no others. Ascending.
    Voters(Vec<u64>),
}

impl Sequencer {
    pub fn replica_status(&self, chunk: &ChunkDef, replica: &Replica) -> ListedReplica {
        let progress = self.replication.progress.lock().get(&replica.id).cloned();
        let progress = (!replica.is_in_sync()).then(|| progress.unwrap_or_default());
        let is_running = progress.as_ref().is_some_and(|progress| progress.is_running);
        let catalog = self.catalog();
        let state = match replica.state {
            ReplicaState::EMPTY if is_running => "copying",
            _ if self.nodes.link(&replica.node).is_ok_and(|link| link.is_damaged(replica.id)) => "damaged",
            _ if is_garbage(&catalog, replica) => "damaged",
            ReplicaState::EMPTY => "empty",
            ReplicaState::Behind { .. } if is_running => "catching up",
            ReplicaState::Behind { .. } => "behind",
            _ if self.replication.diverged.lock().contains(&chunk.id) => "diverged",
            _ if chunk.is_leaving(replica) => "leaving",
            _ => "in sync",
        };
        let copied_bytes = progress.as_ref().map(|progress| progress.copied_bytes);
        let error = progress.and_then(|progress| Some(progress.error?.message));
        let hints_on =
            catalog.hints(chunk.id).filter(|hints| hints.complete(replica)).map(|hints| hints.place.node.clone());
        ListedReplica { state: state.to_owned(), node_up: self.node_up(&replica.node), copied_bytes, error, hints_on }
    }

    pub fn replica_report(&self) -> ReplicaReport {
        let (catalog, diverged) = (self.catalog(), self.replication.diverged.lock().clone());
        let (behind, longest) = self.note_behind();
        let mut report = ReplicaReport { behind, behind_seconds: longest.as_secs_f64(), ..ReplicaReport::default() };
        for table in catalog.tables() {
            let factor = catalog.due_factor(table);
            for chunk in catalog.chunks(table.id).iter() {
                let stored = chunk.in_sync().filter(|replica| !is_garbage(&catalog, replica));
                let healthy = stored.filter(|replica| self.nodes.is_sound(replica)).count();
                let is_hinted = catalog.hints(chunk.id).is_some();
                report.chunks += 1;
                report.chunks_hinted += usize::from(is_hinted);
                report.chunks_single_copy += usize::from(factor > 1 && chunk.in_sync().count() == 1 && !is_hinted);
                report.chunks_under_replicated += usize::from(healthy < factor);
                report.chunks_unavailable += usize::from(healthy == 0);
                report.chunks_diverged += usize::from(diverged.contains(&chunk.id));
            }
        }
        report.hint_bytes = self.replication.hints.bytes.load(Ordering::Relaxed);
        report
    }

    /// Notes which replicas are behind. Returns their number, and the longest time for which one has been.
    pub(super) fn note_behind(&self) -> (usize, Duration) {
        let mut since = self.replication.behind_since.lock();
        let (catalog, now) = (self.catalog(), self.clock.elapsed());
        let behind = catalog.all_chunks().flat_map(|chunk| &chunk.replicas).filter(|replica| !replica.is_in_sync());
        let noted = behind.map(|replica| (replica.id, since.get(&replica.id).copied().unwrap_or(now)));
        let noted = noted.collect::<BTreeMap<_, _>>();
        *since = noted;
        (since.len(), now.saturating_sub(since.values().copied().min().unwrap_or(now)))
    }

    /// # Errors
    /// Why it will not be reached for the time being.
    pub fn has_reached(&self, goal: &ReplicaGoal) -> Result<bool> {
        self.check()?;
        let catalog = self.catalog();
        match goal {
            ReplicaGoal::Removed(server) => self.has_removed(*server),
            ReplicaGoal::Voters(voters) => {
                let servers = catalog.servers();
                let stays = |number: &u64| servers.get(*number).is_some_and(|server| !server.is_leaving);
                if servers.chosen() != voters || !voters.iter().all(stays) {
                    return Err(errors::changed_meanwhile("the choice of voters"));
                }
                Ok(servers.voters() == *voters)
            }
            ReplicaGoal::Arrived(chunk, id) => {
                let found = catalog.chunk(*chunk).and_then(|chunk| Some((chunk, chunk.replica(*id)?)));
                let (chunk, replica) = found.ok_or_else(|| errors::changed_meanwhile("the chunk"))?;
                if replica.is_in_sync() && replica.instead_of.is_none() {
                    return Ok(true);
                }
                let is_held_up = replica.instead_of.is_some_and(|old| catalog::is_second_copy(chunk, old));
                let needed = chunk.replicas.iter().filter(|other| other.id == *id || is_held_up && !other.is_in_sync());
                self.check_progress(chunk, &needed.map(|other| other.node.clone()).collect::<Vec<_>>()).map(|()| false)
            }
            ReplicaGoal::Drained(node) if !catalog.node(node)?.draining => {
                Err(errors::changed_meanwhile("the data node"))
            }
            ReplicaGoal::Drained(node) => {
                let Some(chunk) = self.chunk_left_on(&catalog, node) else {
                    return Ok(true);
                };
                let placement = catalog.placement(catalog.table_by_id(chunk.table).expect("a chunk has a table"));
                if placement.nodes.iter().filter(|node| self.node_up(node)).count() < placement.factor {
                    return Err(stalled("too few of the other data nodes are available"));
                }
                self.check_progress(&chunk, &[]).map(|()| false)
            }
        }
    }

    /// A chunk that keeps the node from being empty. Hints count while they can be read, because they may be the last copy.
    pub(crate) fn chunk_left_on(&self, catalog: &CatalogState, node: &NodeName) -> Option<Arc<ChunkDef>> {
        let hinted = catalog.hinted_on(node).next().filter(|_| self.node_up(node));
        catalog.all_chunks().find(|chunk| chunk.replica_on(node).is_some()).or(hinted).cloned()
    }

    fn check_progress(&self, chunk: &ChunkDef, needed: &[NodeName]) -> Result<()> {
        if let Some(node) = needed.iter().find(|node| !self.node_up(node)) {
            return Err(stalled(&format!("data node \"{node}\" is not available")));
        }
        if !chunk.in_sync().any(|replica| self.nodes.is_sound(replica)) {
            return Err(stalled(&format!("no replica of chunk {} can be read", chunk.id)));
        }
        let progress = self.replication.progress.lock();
        let mut tries = chunk.replicas.iter().filter_map(|replica| progress.get(&replica.id));
        let failed = tries.find_map(|progress| progress.error.as_ref().filter(|_| progress.failures >= FAILURES_MAX));
        failed.map_or(Ok(()), |error| Err(stalled(&error.message)))
    }
}

/// Its node is about to drop it, although a chunk lists it.
fn is_garbage(catalog: &CatalogState, replica: &Replica) -> bool {
    catalog.garbage().get(&replica.node).is_some_and(|of_node| of_node.contains_key(&replica.id))
}

fn stalled(reason: &str) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("the copy cannot go on now: {reason}"))
        .hint("It goes on by itself when it can. See seriatim_information.replicas.")
}
