//! The records of the two-phase log, and the state they add up to. No I/O: the same records give the same state on every
//! coordinator, and a record applied twice counts once.

mod entry;
mod recent;

pub use recent::Logged;

use super::groups::Groups;
use super::holds::Holds;
use super::purges::Purges;
use super::recorded_history::RecordedHistory;
use super::repeats::Repeats;
use catalog::{CatalogChange, CatalogState, ServerChange, VACANT};
use proto::{ClusterId, CommitSeq, NodeName, Result, TxnId};
use recent::RecentCommits;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Stored as `entry` says: a variant may be added, never changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Record {
    /// The first coordinator that led gave the cluster its identity, and the version of its build.
    Found {
        cluster: ClusterId,
        #[serde(default)]
        version: u32,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        reports_new_versions: bool,
        /// Releases up to 0.5 let every role create in the schema `public`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        closes_public: bool,
        /// The version of TimescaleDB that the cluster reports. Releases up to 0.5 did not record it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timescaledb: Option<String>,
    },
    /// This member of the coordinators' group has this data directory, and may vote with no other.
    Member { member: u64, incarnation: u64 },
    /// The commit point: once durable, the transaction has happened on all participants and in the catalog.
    Commit {
        txn: TxnId,
        seq: CommitSeq,
        participants: Vec<NodeName>,
        changes: Vec<CatalogChange>,
        /// The client's name for it, under which it happens once.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<String>,
        /// The writes that it has, if it is a group. Otherwise 0.
        #[serde(default, skip_serializing_if = "is_zero")]
        members_count: u32,
    },
    /// A `Commit`, which also decides the transactions that hold its hints on these nodes.
    Hinted { commit: Box<Record>, companions: Vec<(TxnId, NodeName)> },
    /// All participants have acknowledged these commits.
    Finished { txns: Vec<TxnId> },
    /// The same for one commit, in logs before format 20.
    Done { txn: TxnId },
    /// The member has lost its data directory, and has this one from now on.
    Replace { member: u64, incarnation: u64 },
    /// The data node has made the commit with this sequence durable. `Finished` says the same of its participants.
    Acknowledged { node: NodeName, seq: CommitSeq },
    /// The data node has lost commits, and the catalog no longer counts on any that it took part in up to `until`.
    Forget { node: NodeName, until: CommitSeq },
    /// These snapshots became the newest at these times. Those before `oldest` may no longer be read, and with `None` no past is kept.
    History { moments: Vec<(i64, CommitSeq)>, oldest: Option<CommitSeq> },
    /// Lower ids may have been given, even if no commit has them.
    ReserveIds(NextIds),
    /// These are all holds from now on.
    Holds(Holds),
    /// The commits of this epoch may take so many numbers in the stream of changes.
    ReservePositions { epoch: u64, count: u64 },
    /// It replaces all that was known about purges.
    Purges(Purges),
}

impl Record {
    /// Whether it is a commit that drops chunks.
    pub(crate) fn frees_space(&self) -> bool {
        use CatalogChange::{DropChunk, DropDatabase, DropSchema, DropTable, Truncate};
        match self {
            Record::Hinted { commit, .. } => commit.frees_space(),
            Record::Commit { changes, .. } => changes.iter().any(|change| {
                matches!(change, DropChunk { .. } | DropTable(_) | Truncate(_) | DropSchema { .. } | DropDatabase(_))
            }),
            _ => false,
        }
    }
}

/// For each kind, the lowest id that nobody has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextIds {
    pub(crate) oid: u32,
    pub(crate) hypertable: u32,
    pub(crate) job: u32,
    pub(crate) chunk: u32,
    pub(crate) replica: u32,
}

/// A commit that participants may still have to be told of.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    pub seq: CommitSeq,
    pub participants: Vec<NodeName>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    /// Of the last `Commit`.
    pub seq: CommitSeq,
    pub catalog: Arc<CatalogState>,
    /// The incarnation of each coordinator that was met.
    pub members: BTreeMap<u64, u64>,
    pub repeats: Repeats,
    /// Without `Finished` yet.
    #[serde(with = "pairs")]
    pub undone: BTreeMap<TxnId, Decision>,
    /// For each data node, the highest commit that it is known to have made durable.
    #[serde(default)]
    pub acknowledged: BTreeMap<NodeName, CommitSeq>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<RecordedHistory>,
    #[serde(default, skip_serializing_if = "Holds::is_empty")]
    pub holds: Holds,
    #[serde(default, skip_serializing_if = "Purges::is_empty")]
    pub purges: Purges,
    #[serde(default, skip_serializing_if = "Groups::is_empty")]
    pub groups: Groups,
    /// Of the last `ReserveIds`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved_ids: Option<NextIds>,
    /// For each epoch with a `ReservePositions`, the highest count.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reserved_positions: BTreeMap<u64, u64>,
    /// How often the cluster has gone on from one surviving server.
    #[serde(default)]
    pub recoveries: u64,
    /// Format 19 said so that a survivor votes alone. `Coordinator::open` turns it into a configuration of the log.
    #[serde(default)]
    pub has_sole_voter: bool,
    #[serde(skip)]
    pub recent: RecentCommits,
}

impl Machine {
    pub fn new(catalog: CatalogState) -> Machine {
        Machine {
            seq: CommitSeq::ZERO,
            catalog: Arc::new(catalog),
            members: BTreeMap::new(),
            repeats: Repeats::default(),
            undone: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            history: None,
            holds: Holds::default(),
            purges: Purges::default(),
            groups: Groups::default(),
            reserved_ids: None,
            reserved_positions: BTreeMap::new(),
            recoveries: 0,
            has_sole_voter: false,
            recent: RecentCommits::default(),
        }
    }

    /// # Errors
    /// When the record's catalog changes are refused: nothing is changed. Never for a record that was logged, because
    /// it passed here first.
    pub fn apply(&mut self, record: &Record) -> Result<()> {
        self.apply_once(record, || Ok(()))
    }

    /// Applies the record if `append` takes it, in place: what it costs does not grow with the state.
    ///
    /// # Errors
    /// Those of `apply`, before `append` was called, and `append`'s: nothing is changed.
    pub(crate) fn apply_once<T>(&mut self, record: &Record, append: impl FnOnce() -> Result<T>) -> Result<T> {
        let catalog = self.catalog_with(record)?;
        let appended = append()?;
        self.take(record, catalog);
        Ok(appended)
    }

    /// What the catalog becomes, if it changes.
    fn catalog_with(&self, record: &Record) -> Result<Option<Arc<CatalogState>>> {
        match record {
            Record::Commit { seq, changes, .. } if *seq > self.seq && !changes.is_empty() => {
                let mut catalog = CatalogState::clone(&self.catalog);
                catalog.apply_commit(*seq, changes)?;
                Ok(Some(Arc::new(catalog)))
            }
            Record::Hinted { commit, .. } => self.catalog_with(commit),
            Record::Found { version, reports_new_versions, closes_public, timescaledb, .. }
                if self.catalog.cluster() == ClusterId::NONE =>
            {
                let mut catalog = CatalogState::clone(&self.catalog);
                catalog.set_first_version(*version, *reports_new_versions, timescaledb.as_deref())?;
                if *closes_public {
                    catalog.close_databases();
                }
                Ok(Some(Arc::new(catalog)))
            }
            _ => Ok(None),
        }
    }

    fn take(&mut self, record: &Record, catalog: Option<Arc<CatalogState>>) {
        if let Some(catalog) = catalog {
            self.catalog = catalog;
        }
        match record {
            Record::Found { cluster, .. } => {
                if self.catalog.cluster() == ClusterId::NONE {
                    Arc::make_mut(&mut self.catalog).found(*cluster);
                }
            }
            Record::Member { member, incarnation } => {
                self.members.entry(*member).or_insert(*incarnation);
            }
            Record::Replace { member, incarnation } => {
                self.members.insert(*member, *incarnation);
                // With five members, the first new one is no majority with the survivor.
                let vacant = self.members.values().filter(|incarnation| **incarnation == VACANT).count();
                self.has_sole_voter &= 2 * vacant > self.members.len();
            }
            Record::Commit { seq, .. } if *seq <= self.seq => {}
            Record::Commit { txn, seq, participants, changes, key, members_count } => {
                for change in changes {
                    // From now on the name stands for another data directory, or for none.
                    if let CatalogChange::DropNode(name) | CatalogChange::RenewNode { name, .. } = change {
                        self.forget(name, *seq);
                    }
                    if let CatalogChange::Server(ServerChange::Add(server, incarnation)) = change {
                        self.members.insert(server.number, *incarnation);
                    }
                }
                if !participants.is_empty() {
                    let decision = Decision { seq: *seq, participants: participants.clone() };
                    self.undone.insert(*txn, decision);
                }
                if let Some(key) = key {
                    self.repeats.add(key, *seq);
                }
                if let Some(history) = &mut self.history {
                    history.note_commit(*seq, changes);
                }
                if *members_count > 0 {
                    self.groups.add(*seq, *members_count);
                }
                self.recent.add(self.seq, *seq, txn);
                self.seq = *seq;
            }
            Record::Hinted { commit, companions } => {
                let before = self.seq;
                self.take(commit, None);
                let seq = self.seq;
                for (txn, node) in companions.iter().filter(|_| seq > before) {
                    self.undone.insert(*txn, Decision { seq, participants: vec![node.clone()] });
                }
            }
            Record::Finished { txns } => txns.iter().for_each(|txn| self.finish(txn)),
            Record::Done { txn } => self.finish(txn),
            Record::Acknowledged { node, seq } => self.acknowledge(node, *seq),
            Record::History { moments, oldest } => {
                self.groups.forget_until(oldest.unwrap_or(self.seq));
                let history = self.history.take().unwrap_or_else(|| RecordedHistory::new(&self.catalog));
                self.history = oldest.and_then(|oldest| history.advanced(moments, oldest));
            }
            Record::Forget { node, until } => self.forget(node, *until),
            Record::ReserveIds(until) => self.reserved_ids = Some(*until),
            Record::Holds(holds) => self.holds.clone_from(holds),
            Record::Purges(purges) => self.purges.clone_from(purges),
            Record::ReservePositions { epoch, count } => {
                let reserved = self.reserved_positions.entry(*epoch).or_default();
                *reserved = (*reserved).max(*count);
            }
        }
    }

    pub fn acknowledged_by(&self, node: &NodeName) -> CommitSeq {
        self.acknowledged.get(node).copied().unwrap_or_default()
    }

    fn finish(&mut self, txn: &TxnId) {
        if let Some(Decision { seq, participants }) = self.undone.remove(txn) {
            participants.iter().for_each(|node| self.acknowledge(node, seq));
        }
    }

    fn acknowledge(&mut self, node: &NodeName, seq: CommitSeq) {
        if let Some(acknowledged) = self.acknowledged.get_mut(node) {
            *acknowledged = seq.max(*acknowledged);
        } else if seq > CommitSeq::ZERO && self.catalog.node(node).is_ok() {
            self.acknowledged.insert(node.clone(), seq);
        }
    }

    fn forget(&mut self, node: &NodeName, until: CommitSeq) {
        self.acknowledged.remove(node);
        for decision in self.undone.values_mut().filter(|decision| decision.seq <= until) {
            decision.participants.retain(|participant| participant != node);
        }
    }
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// JSON's maps have text keys only.
mod pairs {
    use super::{BTreeMap, Decision, TxnId};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(map: &BTreeMap<TxnId, Decision>, to: S) -> Result<S::Ok, S::Error> {
        map.iter().collect::<Vec<_>>().serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<TxnId, Decision>, D::Error> {
        Ok(Vec::deserialize(from)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sequencer::log::repeats::KEYS_MAX;
    use proto::{Error, SqlState};

    pub(crate) fn commit(number: u64) -> Record {
        let txn = TxnId { cluster: ClusterId::NONE, epoch: 1, number };
        let key = Some(format!("key {number}"));
        Record::Commit {
            txn,
            seq: CommitSeq(number),
            participants: Vec::new(),
            changes: Vec::new(),
            key,
            members_count: 0,
        }
    }

    /// Were they copied for each commit, it would take an hour.
    #[test]
    fn a_commit_with_a_key_does_not_pay_for_all_keys_that_are_remembered() {
        let mut machine = Machine::new(CatalogState::new(ClusterId::NONE));
        let count = 2 * KEYS_MAX as u64;
        (1..=count).for_each(|number| machine.apply_once(&commit(number), || Ok(())).unwrap());
        assert_eq!(machine.seq, CommitSeq(count));
        assert_eq!(machine.repeats.of(&format!("key {count}")), Some(CommitSeq(count)));
        assert_eq!(machine.repeats.of("key 1"), None);
    }

    #[test]
    fn what_the_log_does_not_take_leaves_no_trace() {
        let mut machine = Machine::new(CatalogState::new(ClusterId::NONE));
        machine.apply(&commit(1)).unwrap();
        let before = machine.clone();
        let full = || Err::<(), _>(Error::new(SqlState::DISK_FULL, "the disk is full"));
        assert_eq!(machine.apply_once(&commit(2), full).unwrap_err().code, SqlState::DISK_FULL);
        assert_eq!(machine, before);
    }
}
