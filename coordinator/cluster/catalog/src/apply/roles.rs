//! Changes of roles and their memberships.

use crate::{CatalogState, Grantee, Role, RoleAlteration, Tag, errors};
use proto::{Error, Result, SqlState};
use std::sync::Arc;

/// A server that starts checks its password against each of them.
const CONFIGURED_VERIFIERS_MAX: usize = 8;

impl CatalogState {
    pub(crate) fn edit_role(&mut self, name: &str) -> Result<&mut Role> {
        let role = self.roles.edit().get_mut(name);
        role.map(Arc::make_mut).ok_or_else(|| errors::no_role(name))
    }

    pub(crate) fn check_grantee(&self, grantee: &Grantee) -> Result<()> {
        match grantee {
            Grantee::Public => Ok(()),
            Grantee::Role(name) => self.role(name).map(drop),
        }
    }

    pub(super) fn create_role(&mut self, role: &Role) -> Result<()> {
        if self.roles.contains_key(&role.name) {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "role", &role.name));
        }
        role.member_of.iter().try_for_each(|name| self.role(name).map(drop))?;
        self.roles.edit().insert(role.name.clone(), Arc::new(role.clone()));
        self.oid_taken(role.oid);
        Ok(())
    }

    pub(super) fn alter_role(&mut self, name: &str, alteration: &RoleAlteration) -> Result<()> {
        let role = self.edit_role(name)?;
        let set = |property: &mut bool, value: Option<bool>| *property = value.unwrap_or(*property);
        set(&mut role.login, alteration.login);
        set(&mut role.superuser, alteration.superuser);
        set(&mut role.create_db, alteration.create_db);
        set(&mut role.create_role, alteration.create_role);
        set(&mut role.inherit, alteration.inherit);
        set(&mut role.bypass_rls, alteration.bypass_rls);
        set(&mut role.replication, alteration.replication);
        role.connection_limit = alteration.connection_limit.unwrap_or(role.connection_limit);
        role.valid_until_us = alteration.valid_until_us.unwrap_or(role.valid_until_us);
        if let Some(verifier) = &alteration.configured_verifier {
            role.configured_verifiers.insert(0, verifier.clone());
            role.configured_verifiers.truncate(CONFIGURED_VERIFIERS_MAX);
        }
        if let Some(verifier) = &alteration.verifier {
            role.verifier.clone_from(verifier);
        }
        Ok(())
    }

    pub(super) fn drop_role(&mut self, name: &str) -> Result<()> {
        self.role(name)?;
        let databases = self.databases.values().filter(|database| database.owner == name);
        let mut detail = databases.map(|database| format!("owner of database {}", database.name)).collect::<Vec<_>>();
        for database in self.databases.values() {
            let schemas = database.schemas.with(Tag::Role(name)).filter(|(_, schema)| schema.owner == name);
            detail.extend(schemas.map(|(schema, _)| format!("owner of schema {schema}")));
            detail.extend(database.extensions_of(name).map(|extension| format!("owner of extension {extension}")));
        }
        let nodes = self.nodes.values();
        detail.extend(nodes.filter(|node| node.owner == name).map(|node| format!("owner of server {}", node.name)));
        let grantee = Grantee::Role(name.to_owned());
        let used = self.nodes.values().filter(|node| node.usage.contains(&grantee));
        detail.extend(used.map(|node| format!("privileges for server {}", node.name)));
        let tables = self.tables.values_with(Tag::Role(name)).filter(|table| table.owner == name);
        detail.extend(tables.map(|table| format!("owner of table {}", table.name)));
        let views = self.views.values_with(Tag::Role(name));
        detail.extend(views.map(|view| format!("owner of view {}", view.name)));
        let sequences = self.sequences.values_with(Tag::Role(name));
        detail.extend(sequences.map(|sequence| format!("owner of sequence {}", sequence.name)));
        let types = self.enums.values_with(Tag::Role(name));
        let domains = self.domains.values_with(Tag::Role(name)).map(|own| &own.name);
        detail.extend(types.map(|own| &own.ty.name).chain(domains).map(|own| format!("owner of type {own}")));
        let jobs = self.jobs.values_with(Tag::Role(name));
        detail.extend(jobs.map(|job| format!("owner of job {}", job.id)));
        let functions = self.functions.values_with(Tag::Role(name)).filter(|own| own.owner == name);
        detail.extend(functions.map(|own| format!("owner of function {}", own.signature())));
        detail.extend(self.publications_with(Tag::Role(name)).map(|own| format!("owner of publication {}", own.name)));
        detail.extend(self.rights_held(name));
        if !detail.is_empty() {
            let text = format!("role \"{name}\" cannot be dropped because some objects depend on it");
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text).detail(detail.join("\n")));
        }
        let roles = self.roles.edit();
        roles.remove(name);
        roles.edit_with(Tag::Role(name), |member| {
            member.member_of.remove(name);
            member.admin_of.remove(name);
        });
        Ok(())
    }

    pub(super) fn grant_role(&mut self, role: &str, member: &str) -> Result<()> {
        self.role(role)?;
        self.role(member)?;
        if self.memberships(role).contains(member) {
            let text = format!("role \"{member}\" is a member of role \"{role}\"");
            return Err(Error::new(SqlState::INVALID_GRANT_OPERATION, text));
        }
        self.edit_role(member)?.member_of.insert(role.to_owned());
        Ok(())
    }
}
