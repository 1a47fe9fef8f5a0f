//! The things a catalog holds besides tables and chunks, which are the engine's words.

use super::rights::{DATABASE_OWNER, DefaultGrant, Right, Rights, everybody};
use proto::{ColumnId, CommitSeq, NodeName, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub type Settings = BTreeMap<String, String>;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Database {
    pub oid: u32,
    pub name: String,
    pub owner: String,
    pub is_template: bool,
    /// `template0` is the one that nobody may connect to.
    pub allow_connections: bool,
    pub extensions: BTreeMap<String, Extension>,
    pub schemas: BTreeMap<String, Schema>,
    /// `ALTER DATABASE … SET`.
    pub settings: Settings,
    pub comment: Option<String>,
    /// `None`: see `rights`.
    #[serde(default)]
    pub rights: Option<Rights>,
    #[serde(default)]
    pub default_grants: BTreeSet<DefaultGrant>,
    /// The roles whose new functions not everybody may call.
    #[serde(default)]
    pub private_makers: BTreeSet<String>,
}

impl Database {
    /// With an empty schema `public`, whose oid is PostgreSQL's in every database.
    pub fn new(oid: u32, name: &str, owner: &str) -> Database {
        let public = Schema {
            oid: 2200,
            owner: DATABASE_OWNER.to_owned(),
            relations: BTreeMap::new(),
            comment: Some("standard public schema".to_owned()),
            // As before PostgreSQL 15.
            rights: Some(everybody([Right::Usage, Right::Create])),
        };
        Database {
            oid,
            name: name.to_owned(),
            owner: owner.to_owned(),
            is_template: false,
            allow_connections: true,
            extensions: BTreeMap::new(),
            schemas: [("public".to_owned(), public)].into(),
            settings: Settings::new(),
            comment: None,
            rights: Some(everybody([Right::Connect, Right::Temporary])),
            default_grants: BTreeSet::new(),
            private_makers: BTreeSet::new(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Extension {
    pub oid: u32,
    pub version: String,
    pub schema: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Schema {
    pub oid: u32,
    pub owner: String,
    /// Tables and views share one name space. Kept by `apply`; empty in a `CreateSchema`.
    pub relations: BTreeMap<String, TableId>,
    pub comment: Option<String>,
    /// `None`: see `rights`.
    #[serde(default)]
    pub rights: Option<Rights>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Role {
    pub oid: u32,
    pub name: String,
    /// SCRAM-SHA-256 verifier text, never a password.
    pub verifier: Option<String>,
    /// Of `postgres`: the verifiers of the last few passwords that servers were started with, the newest first. `ALTER ROLE` leaves
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub configured_verifiers: Vec<String>,
    pub login: bool,
    pub superuser: bool,
    pub create_db: bool,
    pub create_role: bool,
    pub inherit: bool,
    /// -1: no limit.
    pub connection_limit: i32,
    /// Microseconds since 1970-01-01 UTC.
    pub valid_until_us: Option<i64>,
    pub member_of: BTreeSet<String>,
    /// Those of them that it may grant to others.
    #[serde(default)]
    pub admin_of: BTreeSet<String>,
    /// Row-level policies do not apply to it.
    #[serde(default)]
    pub bypass_rls: bool,
    /// Only shown: there is no replication protocol.
    #[serde(default)]
    pub replication: bool,
    /// `ALTER ROLE … SET`.
    pub settings: Settings,
    /// `ALTER ROLE … IN DATABASE … SET`, by database.
    pub database_settings: BTreeMap<String, Settings>,
    pub comment: Option<String>,
}

impl Role {
    /// As `CREATE ROLE name` makes it: no login, no rights, inherits.
    pub fn new(oid: u32, name: &str) -> Role {
        Role {
            oid,
            name: name.to_owned(),
            verifier: None,
            configured_verifiers: Vec::new(),
            login: false,
            superuser: false,
            create_db: false,
            create_role: false,
            inherit: true,
            connection_limit: -1,
            valid_until_us: None,
            member_of: BTreeSet::new(),
            admin_of: BTreeSet::new(),
            bypass_rls: false,
            replication: false,
            settings: Settings::new(),
            database_settings: BTreeMap::new(),
            comment: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeDef {
    pub oid: u32,
    pub name: NodeName,
    pub owner: String,
    /// As the user gave it.
    pub host: String,
    pub port: u16,
    pub database: String,
    /// What the node said of its directory when it was added; another one means that it lost its disk.
    pub incarnation: u64,
    /// The commit that last gave it an empty directory.
    #[serde(default)]
    pub renewed: Option<CommitSeq>,
    /// `alter_data_node(available => …)`.
    pub available: bool,
    /// It gets no new replicas, and those that it has move away.
    #[serde(default)]
    pub draining: bool,
    /// `GRANT USAGE ON FOREIGN SERVER`.
    pub usage: BTreeSet<Grantee>,
}

impl NodeDef {
    pub fn address(&self) -> String {
        format!("{}:{}", self.host_in_address(), self.port)
    }

    fn host_in_address(&self) -> String {
        match self.host.contains(':') && !self.host.starts_with('[') {
            true => format!("[{}]", self.host),
            false => self.host.clone(),
        }
    }

    /// Where clients fetch rows, by what the node says of it.
    pub fn flight_addr(&self, said: &str) -> Option<String> {
        match said.strip_prefix(':') {
            Some(port) => Some(format!("{}:{port}", self.host_in_address())),
            None => (!said.is_empty()).then(|| said.to_owned()),
        }
    }
}

/// The columns of a relation at one time.
pub type ColumnNames = Vec<(ColumnId, String)>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grantee {
    Public,
    Role(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Privilege {
    Select,
    Insert,
    Update,
    Delete,
    Truncate,
    References,
    Trigger,
    /// Of a sequence.
    Usage,
    /// Of a function.
    Execute,
}

impl Privilege {
    pub const OF_TABLES: [Privilege; 7] = [
        Privilege::Select,
        Privilege::Insert,
        Privilege::Update,
        Privilege::Delete,
        Privilege::Truncate,
        Privilege::References,
        Privilege::Trigger,
    ];
    pub const OF_COLUMNS: [Privilege; 4] =
        [Privilege::Select, Privilege::Insert, Privilege::Update, Privilege::References];
    pub const OF_SEQUENCES: [Privilege; 3] = [Privilege::Select, Privilege::Update, Privilege::Usage];

    /// As GRANT names it.
    pub fn name(self) -> &'static str {
        match self {
            Privilege::Select => "select",
            Privilege::Insert => "insert",
            Privilege::Update => "update",
            Privilege::Delete => "delete",
            Privilege::Truncate => "truncate",
            Privilege::References => "references",
            Privilege::Trigger => "trigger",
            Privilege::Usage => "usage",
            Privilege::Execute => "execute",
        }
    }

    /// In any case.
    pub fn named(name: &str) -> Option<Privilege> {
        let mut all = Privilege::OF_TABLES.into_iter().chain([Privilege::Usage, Privilege::Execute]);
        all.find(|privilege| privilege.name().eq_ignore_ascii_case(name))
    }
}
