//! How a statement names a relation, and how a stored definition does.

use proto::{ChunkId, ColumnId, TableId};
use serde::{Deserialize, Serialize};

/// A relation as the catalog is asked for it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RelationName {
    /// As a statement wrote it. The session's role reads it.
    Written { schema: Option<String>, name: String },
    /// A table, a view or a sequence, whatever its name is.
    Id { id: TableId, reader: Reader },
    /// One of the system's own relations, as a stored definition names it.
    System { schema: String, name: String, reader: Reader },
    /// A table whose rows are to be changed, with their addresses as further columns.
    Target(TableId),
    /// All rows of a `Target` that row-level policies restrict.
    WholeTarget(TableId),
    /// Rows that the session hands to the statement, under a number of its choice.
    Rows(u32),
    /// The chunks of a table that the planner has chosen for an answer from a continuous aggregate.
    Chunks(TableId),
    /// All rows of these chunks of a table. No privilege or policy applies.
    ListedChunks(TableId, Vec<ChunkId>),
    /// A table with two more columns, the `ctid` and the `tableoid` of its rows.
    WithCtid(Box<RelationName>),
    /// A table or a view whose rows are locked. Three further columns give the address of a row, for each table that it comes from.
    Locked(Box<RelationName>),
    /// A table as it was at an earlier time: a timestamp, or an interval from the start of the reader's transaction.
    AsOf { table: Box<RelationName>, time: String },
    /// The rows that have been added to a table or removed from it since such a time. Three further columns say when and which.
    Changes { table: Box<RelationName>, since: String },
}

/// Whose privileges and row-level policies apply to a relation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reader {
    Session,
    /// The owner of this view or materialized view, or the current role if the view has `security_invoker`.
    OwnerOf(TableId),
    /// Nobody's: the server itself reads all rows, for example to check a constraint.
    System,
}

/// The role with which the body of a routine runs, as it relates to the role that calls the routine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyRole {
    /// The caller's own.
    Same,
    /// Another one, but the caller is a superuser.
    Lesser,
    /// Another one, which may read what the caller may not.
    Foreign,
}

/// A relation and some of its columns, in a form that stays valid when either is renamed or other columns come and go.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum StoredRelation {
    Id {
        id: TableId,
        columns: Vec<ColumnId>,
    },
    /// One of the system's own relations. Their names do not change, but a later release may add columns.
    System {
        schema: String,
        name: String,
        columns: Vec<String>,
    },
}

impl RelationName {
    /// The transition tables of the trigger that is running.
    pub const OLD_TABLE: RelationName = RelationName::Rows(1 << 31);
    pub const NEW_TABLE: RelationName = RelationName::Rows((1 << 31) + 1);

    pub fn written(schema: Option<&str>, name: &str) -> RelationName {
        RelationName::Written { schema: schema.map(str::to_owned), name: name.to_owned() }
    }

    /// The relation as the server itself reads it.
    pub fn unchecked(id: TableId) -> RelationName {
        RelationName::Id { id, reader: Reader::System }
    }

    /// Whether it is read `FOR SYSTEM_TIME`.
    pub fn is_of_past(&self) -> bool {
        matches!(self, RelationName::AsOf { .. } | RelationName::Changes { .. })
    }

    pub fn reader(&self) -> Reader {
        match self {
            RelationName::Id { reader, .. } | RelationName::System { reader, .. } => *reader,
            RelationName::Chunks(_) | RelationName::ListedChunks(..) => Reader::System,
            RelationName::WithCtid(table)
            | RelationName::Locked(table)
            | RelationName::AsOf { table, .. }
            | RelationName::Changes { table, .. } => table.reader(),
            RelationName::Written { .. }
            | RelationName::Target(_)
            | RelationName::WholeTarget(_)
            | RelationName::Rows(_) => Reader::Session,
        }
    }
}
