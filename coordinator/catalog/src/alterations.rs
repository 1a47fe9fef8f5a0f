//! The parts of a `CatalogChange` that say what it alters, and how. They are stored with it, as JSON in the two-phase log.

use definitions::ColumnDomain;
use proto::{ColumnId, TableId};
use serde::{Deserialize, Serialize};
use tree::Stored;
use types::PgType;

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
    #[serde(default, with = "present")]
    pub default: Option<Option<Stored>>,
    pub ty: Option<PgType>,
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
