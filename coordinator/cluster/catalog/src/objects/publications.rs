//! Publications. The tables that one names are found by their own `definitions::Membership`.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Publication {
    pub oid: u32,
    pub database: String,
    pub name: String,
    pub owner: String,
    pub all_tables: bool,
    /// The oids of its `TABLES IN SCHEMA`, each with that of its row in `pg_publication_namespace`.
    pub schemas: BTreeMap<u32, u32>,
    pub actions: BTreeSet<PublishedAction>,
    /// `publish_via_partition_root`.
    pub via_root: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PublishedAction {
    Insert,
    Update,
    Delete,
    Truncate,
}

impl PublishedAction {
    /// With their names in the option `publish`.
    pub const ALL: [(&str, PublishedAction); 4] =
        [("insert", Self::Insert), ("update", Self::Update), ("delete", Self::Delete), ("truncate", Self::Truncate)];
}

impl Publication {
    /// It has no tables yet, and publishes all actions.
    pub fn new(oid: u32, database: &str, name: &str, owner: &str) -> Publication {
        Publication {
            oid,
            database: database.to_owned(),
            name: name.to_owned(),
            owner: owner.to_owned(),
            all_tables: false,
            schemas: BTreeMap::new(),
            actions: PublishedAction::ALL.into_iter().map(|(_, action)| action).collect(),
            via_root: false,
        }
    }
}
