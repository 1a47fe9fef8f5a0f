//! What a table's own definition says about logical replication: its replica identity, and the publications that name it.

use proto::ColumnId;
use serde::{Deserialize, Serialize};
use tree::Stored;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Publishing {
    pub identity: ReplicaIdentity,
    pub memberships: Vec<Membership>,
}

/// The columns by which a subscriber finds the row that was updated or deleted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaIdentity {
    /// Those of the primary key.
    #[default]
    Default,
    Full,
    Nothing,
    /// Those of the unique key with this oid, which may have been dropped since.
    Index(u32),
}

/// A table's entry in one publication.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Membership {
    pub oid: u32,
    /// The oid of the publication.
    pub publication: u32,
    /// In the table's order. It is empty without a column list.
    pub columns: Vec<ColumnId>,
    pub filter: Option<Stored>,
}

impl Publishing {
    pub fn is_default(&self) -> bool {
        *self == Publishing::default()
    }
}

impl ReplicaIdentity {
    /// As in `pg_class.relreplident`.
    pub fn letter(self) -> char {
        match self {
            ReplicaIdentity::Default => 'd',
            ReplicaIdentity::Full => 'f',
            ReplicaIdentity::Nothing => 'n',
            ReplicaIdentity::Index(_) => 'i',
        }
    }
}

impl Membership {
    /// Whether its column list, if it has one, has the column.
    pub fn allows(&self, column: ColumnId) -> bool {
        self.columns.is_empty() || self.columns.contains(&column)
    }

    /// Whether its column list or its filter has the column.
    pub fn names(&self, column: ColumnId) -> bool {
        self.columns.contains(&column) || self.filter.iter().any(|filter| filter.names(column))
    }
}
