//! Where a table's replicas may be, and the life of one replica.
//!
//! ```text
//!            Add                  InSync
//! (absent) ───────▶  behind  ────────────────▶  in sync
//!                      │     ◀────────────────     │
//!                      │      Behind, Damaged      │
//!                      └──────▶  garbage  ◀────────┘   Remove; Renew, which adds a new number
//! ```
//! This is also the list of what is to be done: there is no other record of copies and moves under way.
//!
//! Doubtful cases of a removal
//! - The other replicas fell behind after the removal was planned. A change that leaves none in sync is refused in its commit.
//! - A move ends while a third replica is behind. The source stays, because it is the second copy of what that one has missed.

use crate::{CatalogChange, CatalogState, ChunkKey, ReplicaChange, errors};
use definitions::{ChunkDef, Replica, ReplicaState, TableDef};
use proto::failpoint::Bug;
use proto::{CommitSeq, Error, NodeName, ReplicaId, Result, SqlState, TableId};
use std::sync::Arc;

impl ReplicaChange {
    pub fn of(self, chunk: &ChunkDef, replica: ReplicaId) -> CatalogChange {
        CatalogChange::ChangeReplica { chunk: ChunkKey::of(chunk), replica, change: self }
    }
}

/// Whether the commits that another replica has missed would be on one disk without this one.
pub fn is_second_copy(chunk: &ChunkDef, id: ReplicaId) -> bool {
    chunk.replica(id).is_some_and(Replica::is_in_sync)
        && chunk.in_sync().count() == 2
        && chunk.replicas.iter().any(|other| other.state > ReplicaState::EMPTY)
        && !Bug::MoveLeavesOneCopy.is_on()
}

/// Where a table's chunks are to be.
pub struct Placement {
    /// Those that may get replicas, up or not.
    pub nodes: Vec<NodeName>,
    pub factor: usize,
}

impl CatalogState {
    pub fn next_replica(&self) -> u32 {
        self.next_replica.max(ReplicaId::FURTHER.0)
    }

    pub fn default_replication_factor(&self) -> u16 {
        self.replication_factor.unwrap_or(1)
    }

    /// A backup from before it may have commits that the cluster has lost.
    pub fn rewound(&self) -> CommitSeq {
        self.rewound
    }

    pub fn chunk(&self, key: ChunkKey) -> Option<&Arc<ChunkDef>> {
        self.chunks(key.table).by_key(key)
    }

    /// Of all tables.
    pub fn all_chunks(&self) -> impl Iterator<Item = &Arc<ChunkDef>> {
        self.chunks.values().flat_map(|chunks| chunks.iter())
    }

    /// A distributed hypertable has its own nodes and factor. Other tables have the cluster's factor, and all nodes unless
    /// enough were assigned to them.
    pub fn placement(&self, table: &TableDef) -> Placement {
        let takes = |name: &&NodeName| self.node(name).is_ok_and(|node| !node.draining);
        let assigned = table.hypertable.iter().flat_map(|hypertable| &hypertable.data_nodes);
        let mut nodes = assigned.filter(takes).cloned().collect::<Vec<_>>();
        let own =
            table.hypertable.as_ref().filter(|hypertable| hypertable.distributed && !hypertable.data_nodes.is_empty());
        let factor = own.map_or(self.default_replication_factor(), |hypertable| hypertable.replication_factor).into();
        if own.is_none() && nodes.len() < factor {
            nodes = self.nodes.keys().filter(takes).cloned().collect();
        }
        Placement { nodes, factor }
    }

    pub(crate) fn set_replication_factor(&mut self, table: Option<TableId>, factor: u16) -> Result<()> {
        match table {
            Some(table) => self.edit_hypertable(table)?.replication_factor = factor,
            None => self.replication_factor = Some(factor),
        }
        Ok(())
    }

    pub(crate) fn renew_node(&mut self, name: &NodeName, incarnation: u64) -> Result<()> {
        // A replica that this commit has revived is in the new directory.
        let revived = ReplicaState::InSync { since: self.seq };
        if self.all_chunks().filter_map(|chunk| chunk.replica_on(name)).any(|replica| {
            replica.state != ReplicaState::EMPTY && (replica.state != revived || self.rewound != self.seq)
        }) {
            return Err(errors::changed_meanwhile(&format!("data node \"{name}\"")));
        }
        self.end_hints(|_, hints| hints.place.node == *name && !Bug::HintsKeptOnNewDisk.is_on());
        let seq = self.seq;
        let node = self.edit_node(name)?;
        (node.incarnation, node.renewed) = (incarnation, Some(seq));
        Ok(())
    }

    /// Whether the replica is garbage that went with a former directory of its node. Garbage is not copied to the new one.
    pub fn is_lost_garbage(&self, replica: &Replica) -> bool {
        let dropped = self.garbage.get(&replica.node).and_then(|of_node| of_node.get(&replica.id));
        dropped.is_some_and(|dropped| self.node(&replica.node).is_ok_and(|node| Some(*dropped) <= node.renewed))
    }

    pub(crate) fn change_replica(&mut self, key: ChunkKey, id: ReplicaId, change: &ReplicaChange) -> Result<()> {
        match change {
            ReplicaChange::BeginHints(place) => return self.begin_hints(key, place),
            ReplicaChange::EndHints => {
                self.end_hints_of([key.id], |_, hints| hints.place.chunks.rows == id);
                return Ok(());
            }
            _ => {}
        }
        let changed = || errors::changed_meanwhile(&format!("chunk {}", key.id));
        let chunk = Arc::clone(self.chunk(key).ok_or_else(changed)?);
        let position = |id: ReplicaId| chunk.replicas.iter().position(|replica| replica.id == id);
        let (mut replicas, mut gone) = (chunk.replicas.clone(), Vec::new());
        match (change, position(id)) {
            (ReplicaChange::Add { node, instead_of }, None) if chunk.replica_on(node).is_none() => {
                self.node(node)?;
                let staying = |old| position(old).filter(|at| !chunk.is_leaving(&chunk.replicas[*at]));
                let at = instead_of.map_or(Some(replicas.len()), staying).ok_or_else(changed)?;
                replicas.insert(
                    at,
                    Replica { node: node.clone(), id, state: ReplicaState::EMPTY, instead_of: *instead_of },
                );
            }
            (ReplicaChange::Behind, Some(at)) if replicas[at].is_in_sync() => {
                replicas[at].state = ReplicaState::Behind {
                    after: CommitSeq(self.seq.0 - u64::from(!Bug::MarkedOneCommitLate.is_on())),
                };
            }
            (ReplicaChange::Behind, _) => {}
            (ReplicaChange::Damaged, Some(at)) => replicas[at].state = ReplicaState::EMPTY,
            (ReplicaChange::InSync { from }, Some(at)) if replicas[at].state == *from => {
                replicas[at].state = ReplicaState::InSync { since: self.seq };
            }
            (ReplicaChange::InsteadOf(old), Some(at)) if position(*old).is_some() => {
                replicas[at].instead_of = Some(*old)
            }
            (ReplicaChange::Renew(new), Some(at)) => {
                gone.push(replicas[at].clone());
                (replicas[at].id, replicas[at].state) = (*new, ReplicaState::EMPTY);
                replicas
                    .iter_mut()
                    .filter(|other| other.instead_of == Some(id))
                    .for_each(|other| other.instead_of = Some(*new));
            }
            (ReplicaChange::Replaced, _) if is_second_copy(&chunk, id) => {}
            (ReplicaChange::Remove | ReplicaChange::Replaced, Some(at)) => {
                gone.push(replicas.remove(at));
                replicas
                    .iter_mut()
                    .filter(|other| other.instead_of == Some(id))
                    .for_each(|other| other.instead_of = None);
            }
            (ReplicaChange::Rewind, Some(at)) if replicas[at].state != ReplicaState::EMPTY => {
                let only = Replica {
                    state: ReplicaState::InSync { since: self.seq },
                    instead_of: None,
                    ..replicas.remove(at)
                };
                gone = std::mem::replace(&mut replicas, vec![only]);
                self.follow_rewound_chunk(&chunk);
            }
            _ => return Err(changed()),
        }
        if !replicas.iter().any(Replica::is_in_sync) {
            let detail = format!("Chunk {} would be left without a replica that has all its rows.", key.id);
            return Err(
                Error::new(SqlState::INSUFFICIENT_DATA_NODES, "insufficient number of data nodes").detail(detail)
            );
        }
        gone.retain(|_| !Bug::GarbageForgotten.is_on());
        self.add_garbage(&gone);
        self.replica_ids_taken(&replicas);
        let chunk = chunk.with(replicas);
        self.replace_chunk(if *change == ReplicaChange::Rewind { self.with_goal_renewed(chunk) } else { chunk });
        Ok(())
    }

    pub(crate) fn replica_ids_taken(&mut self, replicas: &[Replica]) {
        self.next_replica = replicas.iter().map(|replica| replica.id.0 + 1).fold(self.next_replica, u32::max);
    }

    pub(crate) fn replace_chunk(&mut self, chunk: ChunkDef) {
        let chunks = self.chunks.get_mut(&chunk.table).expect("the table has this chunk");
        Arc::make_mut(chunks).replace(chunk);
    }
}
