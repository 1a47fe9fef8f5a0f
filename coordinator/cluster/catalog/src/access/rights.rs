//! What roles may do with databases and schemas, and what relations are granted when they are made.
//!
//! A database or schema that was made before these rights were kept has none: everybody may do everything with it, as then,
//! until somebody grants or revokes.

use crate::objects::{is_granted, predefined_role, rights_of};
use crate::{
    CatalogState, DATABASE_OWNER, DefaultGrant, Grant, Grantee, Grants, HeldRoles, Privilege, Right, Rights, Tag,
    errors, everybody,
};
use proto::{Result, TableId};
use std::borrow::Cow;
use std::sync::Arc;

impl CatalogState {
    /// Whether the role with this name is the one with this oid, and no earlier or later one.
    pub fn has_role(&self, name: &str, oid: u32) -> bool {
        self.roles.get(name).or_else(|| predefined_role(name)).is_some_and(|role| role.oid == oid)
    }

    /// The name by which rights are looked up for somebody who became this role earlier. If the role has been dropped, it is a
    /// reserved name that no role can get, and that so has only the rights of everybody.
    pub fn name_of_held<'a>(&self, name: &'a str, oid: u32) -> Cow<'a, str> {
        if self.has_role(name, oid) { Cow::Borrowed(name) } else { Cow::Owned(format!("pg_dropped_role_{oid}")) }
    }

    /// As [`CatalogState::inherited`], with [`crate::DATABASE_OWNER`] for those who inherit from the owner of this database.
    pub fn inherited_in(&self, role: &str, database: &str) -> HeldRoles {
        let mut held = self.inherited(role);
        let owner = self.databases.get(database).and_then(|database| self.roles.get(&database.owner));
        held.owns_database = owner.is_some_and(|owner| owner.inherit && held.contains(&owner.name));
        held
    }

    fn holds(&self, role: &str, owner: &str, database: &str, rights: Option<&Rights>, wanted: Right) -> bool {
        let Some(rights) = rights else { return true };
        if rights.contains(&(Grantee::Public, wanted)) || self.role(role).is_ok_and(|role| role.superuser) {
            return true;
        }
        let held = self.inherited_in(role, database);
        (self.is_owner(&held, owner, database) && !wanted.is_withheld_in(rights))
            || is_granted(rights, |(grantee, _)| grantee, &held, |(_, right)| *right == wanted)
    }

    fn is_owner(&self, held: &HeldRoles, owner: &str, database: &str) -> bool {
        let owner = match owner {
            DATABASE_OWNER => self.databases.get(database).map_or(owner, |database| database.owner.as_str()),
            owner => owner,
        };
        held.contains(owner)
    }

    /// Whether a role may do this with a database; not so with one that is not there.
    pub fn may_in_database(&self, role: &str, database: &str, wanted: Right) -> bool {
        let Ok(found) = self.database(database) else { return false };
        self.holds(role, &found.owner, database, found.rights.as_ref(), wanted)
    }

    /// Whether a role may do this with a schema. One that is not there keeps nobody out.
    pub fn may_in_schema(&self, role: &str, database: &str, schema: &str, wanted: Right) -> bool {
        let found = self.databases.get(database).and_then(|database| database.schemas.get(schema));
        let Some(found) = found else { return true };
        let reads_all = || {
            let held = self.inherited(role);
            wanted == Right::Usage && (held.contains("pg_read_all_data") || held.contains("pg_write_all_data"))
        };
        self.holds(role, &found.owner, database, found.rights.as_ref(), wanted) || reads_all()
    }

    /// # Errors
    /// `42501` unless the role may look up names in the schema.
    pub fn check_usage(&self, role: &str, database: &str, schema: &str) -> proto::Result<()> {
        if self.may_in_schema(role, database, schema, Right::Usage) {
            return Ok(());
        }
        Err(proto::Error::new(
            proto::SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied for schema {schema}"),
        ))
    }

    /// A search path without the schemas that the role may not use.
    pub fn usable_path(&self, role: &str, database: &str, mut path: Vec<String>) -> Vec<String> {
        path.retain(|schema| self.may_in_schema(role, database, schema, Right::Usage));
        path
    }

    /// Whether a role may use the schema that a relation is in.
    pub fn may_reach(&self, role: &str, relation: TableId) -> bool {
        let Some(found) = self.relation_by_id(relation) else { return true };
        let (database, schema, _) = found.place();
        self.may_in_schema(role, database, schema, Right::Usage)
    }

    /// Whether a role may grant and revoke there.
    pub fn owns_schema(&self, role: &str, database: &str, schema: &str) -> bool {
        let found = self.databases.get(database).and_then(|database| database.schemas.get(schema));
        let held = self.inherited(role);
        found.is_some_and(|schema| self.is_owner(&held, &schema.owner, database))
            || self.role(role).is_ok_and(|role| role.superuser)
    }

    fn rights_of(&mut self, database: &str, schema: Option<&str>) -> Result<&mut Rights> {
        let found = self.edit_database(database)?;
        Ok(match schema {
            None => found.rights.get_or_insert_with(|| everybody([Right::Connect, Right::Temporary, Right::Create])),
            Some(name) => {
                let schema = found.schemas.get_mut(name).ok_or_else(|| errors::no_schema(name))?;
                schema.rights.get_or_insert_with(|| everybody([Right::Usage, Right::Create]))
            }
        })
    }

    pub(crate) fn grant_right(
        &mut self,
        (database, schema): (&str, Option<&str>),
        grantee: &Grantee,
        right: Right,
        held: bool,
    ) -> Result<()> {
        self.check_grantee(grantee)?;
        let rights = self.rights_of(database, schema)?;
        match held {
            true => rights.insert((grantee.clone(), right)),
            false => rights.remove(&(grantee.clone(), right)),
        };
        Ok(())
    }

    pub(crate) fn set_default_grant(&mut self, database: &str, grant: &DefaultGrant, held: bool) -> Result<()> {
        self.role(&grant.maker)?;
        self.check_grantee(&grant.grantee)?;
        let found = self.edit_database(database)?;
        if *grant == DefaultGrant::for_everybody(&grant.maker, grant.of_types) {
            let makers = if grant.of_types { &mut found.private_type_makers } else { &mut found.private_makers };
            match held {
                true => makers.remove(&grant.maker),
                false => makers.insert(grant.maker.clone()),
            };
            return Ok(());
        }
        found.default_grants.set(grant.clone(), held);
        Ok(())
    }

    /// What a relation that was just made is granted.
    pub(crate) fn grant_defaults(&mut self, relation: TableId, of_sequences: bool) {
        let Some(found) = self.relation_by_id(relation) else { return };
        let ((database, schema, _), owner) = (found.place(), found.owner());
        let Some(database) = self.databases.get(database) else { return };
        let is_meant = |grant: &&DefaultGrant| {
            grant.of_sequences == of_sequences && !grant.of_types && grant.privilege != Privilege::Execute
        };
        let granted = database.defaults_of(owner, schema).filter(is_meant);
        let granted = granted.map(|grant| Grant::plain(grant.grantee.clone(), grant.privilege)).collect::<Vec<_>>();
        if !granted.is_empty() {
            let grants = self.grants.get_or_default(relation);
            Arc::make_mut(grants).0.extend(granted);
        }
    }

    /// What a function that the role makes there is granted.
    pub fn function_defaults(&self, database: &str, schema: &str, maker: &str) -> Result<Grants> {
        self.defaults(database, schema, maker, false)
    }

    /// Gives a type or a domain that is being made its default privileges. As in PostgreSQL, the row types of relations get none.
    pub(crate) fn grant_type_defaults(&mut self, oid: u32, database: &str, schema: &str, maker: &str) -> Result<()> {
        let grants = self.defaults(database, schema, maker, true)?;
        self.set_type_grants(oid, grants);
        self.follow_type_owner(oid, maker);
        Ok(())
    }

    /// Those of a function, or else of a type.
    fn defaults(&self, database: &str, schema: &str, maker: &str, of_types: bool) -> Result<Grants> {
        let (database, privilege) = (self.database(database)?, DefaultGrant::for_everybody(maker, of_types).privilege);
        let is_meant = |grant: &&DefaultGrant| (grant.of_types, grant.privilege) == (of_types, privilege);
        let grantees = database.defaults_of(maker, schema).filter(is_meant).map(|grant| grant.grantee.clone());
        let everybody = (!database.private_makers_of(of_types).contains(maker)).then_some(Grantee::Public);
        Ok(Grants(grantees.chain(everybody).map(|grantee| Grant::plain(grantee, privilege)).collect()))
    }

    /// What keeps a role from being dropped: what it was granted here, or promised.
    pub(crate) fn rights_held(&self, role: &str) -> Vec<String> {
        let has = |rights: &Option<Rights>| rights_of(rights.as_ref(), role).next().is_some();
        let mut held = Vec::new();
        for database in self.databases.values() {
            if has(&database.rights) {
                held.push(format!("privileges for database {}", database.name));
            }
            let schemas = database.schemas.with(Tag::Role(role)).filter(|(_, schema)| has(&schema.rights));
            held.extend(schemas.map(|(name, _)| format!("privileges for schema {name}")));
            let is_private = database.private_makers.contains(role) || database.private_type_makers.contains(role);
            if is_private || database.default_grants.naming(role).next().is_some() {
                held.push(format!("default privileges in database {}", database.name));
            }
            let granted = self.granted(&database.name, role);
            held.extend(granted.map(|object| format!("privileges for {}", self.described(object))));
        }
        let policies = self.policies_for(role);
        held.extend(
            policies.map(|(table, policy)| format!("target of policy {} on table {}", policy.name, table.name)),
        );
        held
    }
}
