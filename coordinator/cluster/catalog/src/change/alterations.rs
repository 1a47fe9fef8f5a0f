//! The parts of a `CatalogChange` that say what it alters, and how. They are stored with it, as JSON in the two-phase log.

use crate::{Grants, HintPlace, Publication, SequenceDef, ServerDef, ViewDef};
use definitions::continuous::ContinuousDef;
use definitions::partition::Bound;
use definitions::{ColumnDomain, Membership, ReplicaIdentity, ReplicaState, TableDef};
use proto::{ColumnId, NodeName, ReplicaId, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tree::{Renumbering, Stored};
use types::{Collation, PgType, UserType};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum SettingScope {
    /// `ALTER SYSTEM`.
    System,
    Database(String),
    Role(String),
    RoleInDatabase {
        role: String,
        database: String,
    },
}

/// `None` leaves a property as it is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RoleAlteration {
    /// `Some(None)` is `PASSWORD NULL`.
    #[serde(default, with = "present")]
    pub verifier: Option<Option<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configured_verifier: Option<String>,
    pub login: Option<bool>,
    pub superuser: Option<bool>,
    pub create_db: Option<bool>,
    pub create_role: Option<bool>,
    pub inherit: Option<bool>,
    pub bypass_rls: Option<bool>,
    pub replication: Option<bool>,
    pub connection_limit: Option<i32>,
    #[serde(default, with = "present")]
    pub valid_until_us: Option<Option<i64>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeAlteration {
    pub host: Option<String>,
    pub port: Option<u16>,
    pub database: Option<String>,
    pub available: Option<bool>,
    #[serde(default)]
    pub draining: Option<bool>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ColumnAlteration {
    pub nullable: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_null_name: Option<String>,
    #[serde(default, with = "present")]
    pub default: Option<Option<Stored>>,
    pub ty: Option<PgType>,
    /// That of the new type, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<Collation>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<ColumnDomain>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum CommentTarget {
    Database(String),
    Schema {
        database: String,
        name: String,
    },
    Role(String),
    Relation(TableId),
    Column {
        table: TableId,
        column: ColumnId,
    },
    /// Anything else, as `pg_description` names it.
    Object {
        class: String,
        oid: u32,
        part: u32,
    },
}

/// JSON has one null, an `Option` of an `Option` two: the outer one is written as an array of none or one.
mod present {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<T: Serialize, S: Serializer>(value: &Option<Option<T>>, to: S) -> Result<S::Ok, S::Error> {
        value.iter().collect::<Vec<_>>().serialize(to)
    }

    pub fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<Option<Option<T>>, D::Error> {
        Ok(Vec::<Option<T>>::deserialize(from)?.pop())
    }
}

/// Stored as JSON: a variant may be added, never changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ReplicaChange {
    /// A new one, which needs a whole copy.
    Add {
        node: NodeName,
        instead_of: Option<ReplicaId>,
    },
    /// This commit is the first that it lacks.
    Behind,
    /// It needs a whole copy.
    Damaged,
    /// It has caught up from this state.
    InSync {
        from: ReplicaState,
    },
    /// Its disk is lost: it begins again under a new number.
    Renew(ReplicaId),
    Remove,
    /// It counts as in sync although it lacks commits, and the others go: what it lacks is lost.
    Rewind,
    /// The end of a move: as `Remove`, but it stays while it `is_second_copy`.
    Replaced,
    /// It takes the place of this replica, and no longer of the one that it was added for.
    InsteadOf(ReplicaId),
    /// These two are about the chunk's hints, which go by the number of their rows.
    BeginHints(HintPlace),
    EndHints,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum PartitionChange {
    /// The caller checks the rows, and lets nobody write until this is committed.
    Attach {
        parent: TableId,
        bound: Bound,
    },
    /// What the table has inherited becomes its own.
    Detach,
    /// Gives the table and its partitions the column ids of a future parent. They must have no rows.
    Renumber {
        like: TableId,
    },
    /// Says which part of the parent a constraint, index or trigger is a copy of. Both are oids.
    Inherit {
        own: u32,
        original: Option<u32>,
    },
    SetValid {
        index: u32,
        is_valid: bool,
    },
}

/// Stored as JSON: a variant may be added, never changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ServerChange {
    /// The first servers, numbered from 1.
    Found(Vec<ServerDef>),
    /// With the incarnation of its directory.
    Add(ServerDef, u64),
    SetAddress {
        number: u64,
        address: String,
    },
    /// The server's data node has just been added. Tables that use all other nodes use it too.
    Attach(u64),
    SetLeaving {
        number: u64,
        is_leaving: bool,
    },
    /// Its data nodes must have been dropped.
    Drop(u64),
    ChooseVoters(Vec<u64>),
    NoteVoters(Vec<u64>),
    SetZone {
        number: u64,
        zone: Option<String>,
    },
}

/// Stored as JSON: a variant may be added, never changed. The numbers are the oids of publications.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum PublicationChange {
    /// Adds it, or replaces the one with its oid.
    Put(Publication),
    /// Its tables leave it.
    Drop(u32),
    AddTable(TableId, Membership),
    DropTable(TableId, u32),
    SetIdentity(TableId, ReplicaIdentity),
}

/// A part of a table's definition that may have expressions. The numbers are oids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    Default(ColumnId),
    Generated(ColumnId),
    Check(u32),
    Index(u32),
    Key(u32),
    Trigger(u32),
    Policy(u32),
    /// Its membership in this publication.
    Publication(u32),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Restored {
    pub(crate) tables: Vec<TableDef>,
    pub(crate) views: Vec<ViewDef>,
    pub(crate) sequences: Vec<SequenceDef>,
    pub(crate) aggregates: Vec<ContinuousDef>,
    pub(crate) grants: BTreeMap<TableId, Grants>,
    /// They replace the default privileges that the restored types got when they were created.
    #[serde(default)]
    pub(crate) type_grants: BTreeMap<u32, Grants>,
    /// The types that the relations have copies of. They must still be the same.
    pub(crate) types: Vec<UserType>,
    /// They must still exist.
    pub(crate) roles: BTreeSet<String>,
    /// Above all oids that the restore has given.
    pub(crate) next_oid: u32,
    /// The ids of the tables, by those that they have in the backup.
    #[serde(skip)]
    pub new_ids: BTreeMap<TableId, TableId>,
    /// What becomes of the values of `regclass` and its relatives.
    #[serde(skip)]
    pub new_oids: Renumbering,
    /// Tells the operator what came along, and what differs from the backup.
    #[serde(skip)]
    pub notes: Vec<String>,
}
