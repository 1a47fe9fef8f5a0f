//! Indexes as a node knows them: without names, and one column at a time.

use crate::{ColumnId, ReplicaId};
use serde::{Deserialize, Serialize};

/// What the Bloom filters of an index hold. Its JSON form is stored in index files.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexKey {
    pub column: ColumnId,
    pub terms: IndexTerms,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum IndexTerms {
    /// The integer or text itself.
    Value,
    /// The member of a `jsonb` value that these names lead to.
    Member(Vec<String>),
    /// All scalars of a `jsonb` value, each with the names that lead to it.
    Scalars,
    /// The text in its [caseless form](crate::letter_case::caseless).
    Caseless,
    /// Short runs of that form's bytes.
    Trigrams,
    /// The lexemes that the text has in the configuration of this name. Without one, the column is a `tsvector`.
    Lexemes(Option<String>),
    /// The labels in the [key of a series](crate::series_key), each with its value.
    Labels,
}

/// The indexes that a node is to have, and the order of its rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexList {
    /// The leader's epoch, and a number that grows within it. A node ignores a list that is older than the one it has.
    pub version: (u64, u64),
    /// The keys of each table, and its replicas on the node.
    pub tables: Vec<(Vec<IndexKey>, Vec<ReplicaId>)>,
    /// The same for the sort columns of each hypertable. Version 24 ignores them.
    #[serde(default)]
    pub orders: Vec<(Vec<ColumnId>, Vec<ReplicaId>)>,
    /// Replicas that it does not name keep their indexes and their order. It is sent only after a complete list.
    #[serde(default)]
    pub is_partial: bool,
}

/// The size of a replica's files for one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexSize {
    pub replica: ReplicaId,
    pub key: IndexKey,
    pub bytes: u64,
}
