//! A purge takes deleted rows and dropped columns out of a node's files: its steps, and what the node reports.

use crate::{ColumnId, CommitSeq, ReplicaId, TableId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

pub type Columns = BTreeSet<ColumnId>;

/// Each step is durable on return, and may be repeated.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PurgeStep {
    /// Changes nothing. Each replica comes with the columns to look for.
    Survey(Vec<(ReplicaId, Columns)>),
    /// Seals all committed rows, and removes the log that was written so far.
    CutLog,
    /// Adds to `DroppedColumns::ignored`.
    IgnoreColumns(ReplicaId, Columns),
    /// Adds to `DroppedColumns::erased`. Snapshots before `horizon` are refused from then on.
    EraseColumns { replica: ReplicaId, columns: Columns, horizon: CommitSeq },
    /// Rewrites the local segments that have an erased column, or a row that was removed up to `due`. They lose all rows that were
    /// removed up to `horizon`, and so do tiered segments at their next move.
    Rewrite { replica: ReplicaId, due: CommitSeq, horizon: CommitSeq },
    /// Removes what describes former segments: their index files, their records in the manifest, and their cached objects.
    Sweep,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PurgeAnswer {
    /// The result of a survey. Replicas that the node does not have are left out.
    pub remains: Vec<Remains>,
    /// The step has more to do, and should be repeated.
    pub is_unfinished: bool,
}

/// What a replica still stores of deleted data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remains {
    pub replica: ReplicaId,
    pub table: TableId,
    /// The removed rows in segments and in memory.
    pub removed_count: u64,
    /// The first commit that has removed one of those outside of the tier, and one within it.
    pub first_local: Option<CommitSeq>,
    pub first_tiered: Option<CommitSeq>,
    /// The first commit in the log that has removed rows. The log may have the rows too.
    pub first_logged: Option<CommitSeq>,
    /// The columns that were asked for, as far as rows have them.
    pub columns: Columns,
}

/// The dropped columns of a replica. They leave in two steps, because replicas name a row to each other by a hash of all its values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedColumns {
    /// The replica leaves them out of those hashes.
    pub ignored: Columns,
    /// All replicas do so. A segment therefore loses them when it is rewritten.
    pub erased: Columns,
}

impl DroppedColumns {
    pub fn is_empty(&self) -> bool {
        self.ignored.is_empty()
    }

    pub fn add(&mut self, other: &DroppedColumns) {
        self.ignored.extend(&other.ignored);
        self.erased.extend(&other.erased);
    }
}
