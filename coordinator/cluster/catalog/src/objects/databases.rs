//! Databases, with their schemas and extensions.

use super::privileges::{DefaultGrant, Grantee, Right, Rights, everybody};
use super::roles::{DATABASE_OWNER, Settings};
use crate::{Indexed, Tag};
use definitions::{SharedMap, SharedSet};
use proto::TableId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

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
    pub default_grants: DefaultGrants,
    /// The roles whose new functions not everybody may call.
    #[serde(default)]
    pub private_makers: SharedSet<String>,
    /// The roles whose new types not everybody may use.
    #[serde(default, skip_serializing_if = "SharedSet::is_empty")]
    pub private_type_makers: SharedSet<String>,
}

/// A set in which each is also found by its roles, and by the `Tag::Name` of its schema.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<DefaultGrant>", into = "Vec<DefaultGrant>")]
pub struct DefaultGrants(pub(crate) Indexed<Arc<DefaultGrant>, Arc<DefaultGrant>>);

impl DefaultGrants {
    pub fn iter(&self) -> impl Iterator<Item = &DefaultGrant> {
        self.0.values().map(Arc::as_ref)
    }

    /// Those that have the role as their maker or their grantee.
    pub fn naming(&self, role: &str) -> impl Iterator<Item = &DefaultGrant> {
        self.0.values_with(Tag::Role(role)).map(Arc::as_ref)
    }

    pub(crate) fn set(&mut self, grant: DefaultGrant, held: bool) {
        let grant = Arc::new(grant);
        match held {
            true => self.0.insert(Arc::clone(&grant), grant),
            false => drop(self.0.remove(&grant)),
        }
    }
}

impl From<Vec<DefaultGrant>> for DefaultGrants {
    fn from(all: Vec<DefaultGrant>) -> DefaultGrants {
        DefaultGrants(all.into_iter().map(Arc::new).map(|grant| (Arc::clone(&grant), grant)).collect())
    }
}

impl From<DefaultGrants> for Vec<DefaultGrant> {
    fn from(all: DefaultGrants) -> Vec<DefaultGrant> {
        all.iter().cloned().collect()
    }
}

impl Database {
    /// The roles whose new functions, or else types, are not for everybody.
    pub fn private_makers_of(&self, of_types: bool) -> &SharedSet<String> {
        if of_types { &self.private_type_makers } else { &self.private_makers }
    }

    /// The names of the extensions that belong to the role.
    pub fn extensions_of<'a>(&'a self, role: &'a str) -> impl Iterator<Item = &'a String> {
        self.extensions.iter().filter(move |(_, own)| own.owner.as_deref() == Some(role)).map(|(name, _)| name)
    }

    /// Whether every role may create objects in the schema `public`.
    pub fn is_open(&self) -> bool {
        let is_for_all = |rights: &Rights| rights.contains(&(Grantee::Public, Right::Create));
        self.schemas.get("public").is_some_and(|public| public.rights.as_ref().is_none_or(is_for_all))
    }

    /// The same database, in which every role may create objects in the schema `public`, or in which that is revoked.
    pub fn with_open(mut self, is_open: bool) -> Database {
        if let Some(public) = self.schemas.get_mut("public") {
            let rights = public.rights.get_or_insert_with(|| everybody([Right::Usage]));
            match is_open {
                true => rights.insert((Grantee::Public, Right::Create)),
                false => rights.remove(&(Grantee::Public, Right::Create)),
            };
        }
        self.schemas.settle();
        self
    }

    /// The default privileges for what this role makes in the schema.
    pub(crate) fn defaults_of<'a>(&'a self, maker: &'a str, schema: &'a str) -> impl Iterator<Item = &'a DefaultGrant> {
        [None, Some(schema)].into_iter().flat_map(move |schema| {
            let order =
                move |grant: &DefaultGrant| (grant.maker.as_str(), grant.schema.as_deref()).cmp(&(maker, schema));
            self.default_grants
                .0
                .seek(|grant| order(grant).is_lt())
                .map(|(grant, _)| &**grant)
                .take_while(move |grant| order(grant).is_eq())
        })
    }

    /// With an empty schema `public`, whose oid is PostgreSQL's in every database. Only the database's owner may create in it.
    pub fn new(oid: u32, name: &str, owner: &str) -> Database {
        let public = Schema {
            oid: 2200,
            owner: DATABASE_OWNER.to_owned(),
            relations: SharedMap::new(),
            comment: Some("standard public schema".to_owned()),
            rights: Some(everybody([Right::Usage])),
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
            default_grants: DefaultGrants::default(),
            private_makers: SharedSet::new(),
            private_type_makers: SharedSet::new(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Extension {
    pub oid: u32,
    pub version: String,
    pub schema: String,
    /// The role that has created it, and may move or drop it. Without one, only superusers may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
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
