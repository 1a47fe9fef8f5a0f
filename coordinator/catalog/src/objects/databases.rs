//! Databases, with their schemas and extensions.

use super::privileges::{DefaultGrant, Right, Rights, everybody};
use super::roles::{DATABASE_OWNER, Settings};
use crate::Indexed;
use definitions::{SharedMap, SharedSet};
use proto::TableId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Database {
    pub oid: u32,
    pub name: String,
    pub owner: String,
    pub is_template: bool,
    /// `template0` is the one that nobody may connect to.
    pub allow_connections: bool,
    pub extensions: BTreeMap<String, Extension>,
    pub schemas: Indexed<String, Schema>,
    /// `ALTER DATABASE … SET`.
    pub settings: Settings,
    pub comment: Option<String>,
    /// `None`: see `rights`.
    #[serde(default)]
    pub rights: Option<Rights>,
    #[serde(default)]
    pub default_grants: SharedSet<DefaultGrant>,
    /// The roles whose new functions not everybody may call.
    #[serde(default)]
    pub private_makers: SharedSet<String>,
}

impl Database {
    /// The default privileges for what this role makes in the schema.
    pub(crate) fn defaults_of<'a>(&'a self, maker: &'a str, schema: &'a str) -> impl Iterator<Item = &'a DefaultGrant> {
        [None, Some(schema)].into_iter().flat_map(move |schema| {
            let order =
                move |grant: &DefaultGrant| (grant.maker.as_str(), grant.schema.as_deref()).cmp(&(maker, schema));
            self.default_grants.seek(|grant| order(grant).is_lt()).take_while(move |grant| order(grant).is_eq())
        })
    }

    /// With an empty schema `public`, whose oid is PostgreSQL's in every database.
    pub fn new(oid: u32, name: &str, owner: &str) -> Database {
        let public = Schema {
            oid: 2200,
            owner: DATABASE_OWNER.to_owned(),
            relations: SharedMap::new(),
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
            schemas: Indexed::from_iter([("public".to_owned(), public)]),
            settings: Settings::new(),
            comment: None,
            rights: Some(everybody([Right::Connect, Right::Temporary])),
            default_grants: SharedSet::new(),
            private_makers: SharedSet::new(),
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
    pub relations: SharedMap<String, TableId>,
    pub comment: Option<String>,
    /// `None`: see `rights`.
    #[serde(default)]
    pub rights: Option<Rights>,
}
