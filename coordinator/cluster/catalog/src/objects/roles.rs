//! Roles, and those that every cluster has.

use definitions::SharedSet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// Holds the schema `public` of every database; the database's owner is its only member.
pub const DATABASE_OWNER: &str = "pg_database_owner";
/// Oid, name, and the roles it is a member of.
const PREDEFINED: [(u32, &str, &[&str]); 12] = [
    (6171, DATABASE_OWNER, &[]),
    (6181, "pg_read_all_data", &[]),
    (6182, "pg_write_all_data", &[]),
    (3373, "pg_monitor", &["pg_read_all_settings", "pg_read_all_stats", "pg_stat_scan_tables"]),
    (3374, "pg_read_all_settings", &[]),
    (3375, "pg_read_all_stats", &[]),
    (3377, "pg_stat_scan_tables", &[]),
    (4569, "pg_read_server_files", &[]),
    (4570, "pg_write_server_files", &[]),
    (4571, "pg_execute_server_program", &[]),
    (4200, "pg_signal_backend", &[]),
    (4544, "pg_checkpoint", &[]),
];

pub type Settings = BTreeMap<String, String>;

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
    pub member_of: SharedSet<String>,
    /// Those of them that it may grant to others.
    #[serde(default)]
    pub admin_of: SharedSet<String>,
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
    /// The console's queries, by database and name. Only the console reads their definitions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub saved_queries: BTreeMap<String, BTreeMap<String, String>>,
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
            member_of: SharedSet::new(),
            admin_of: SharedSet::new(),
            bypass_rls: false,
            replication: false,
            settings: Settings::new(),
            database_settings: BTreeMap::new(),
            saved_queries: BTreeMap::new(),
            comment: None,
        }
    }
}

static ROLES: LazyLock<BTreeMap<&'static str, Arc<Role>>> = LazyLock::new(|| {
    let role = |(oid, name, above): (u32, &'static str, &[&str])| {
        let member_of = above.iter().map(|name| (*name).to_owned()).collect();
        (name, Arc::new(Role { member_of, ..Role::new(oid, name) }))
    };
    PREDEFINED.into_iter().map(role).collect()
});

/// Roles that are there and cannot be changed.
pub fn predefined<'a>() -> impl Iterator<Item = &'a Arc<Role>> {
    ROLES.values().map(|role| -> &'a Arc<Role> { role })
}

pub(crate) fn predefined_role(name: &str) -> Option<&'static Arc<Role>> {
    ROLES.get(name)
}
