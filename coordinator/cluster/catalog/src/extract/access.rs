//! The roles, schemas, privileges and policies of restored objects. None of them admits a role that it did not admit before.

use super::Extraction;
use crate::temporary::is_temporary;
use crate::{
    CatalogChange, CatalogState, DATABASE_OWNER, Database, Grant, Grantee, Grants, Right, Rights, Role, Schema,
    Securable, SettingScope, errors,
};
use definitions::{SharedMap, TableDef};
use proto::Result;
use std::collections::BTreeSet;

impl Extraction<'_> {
    /// The privileges on an object that goes from one schema to another. A privilege may have been without effect because its
    /// grantee could not enter the schema or the database. It goes if more roles can enter the new ones.
    pub(super) fn grants(&mut self, object: Securable, schema: &str, new_schema: &str) -> Grants {
        let (backup, database) = (self.backup, &self.selection.database);
        let then = admitted(backup, database, schema);
        let now = admitted(self.target, &self.selection.new_database, new_schema);
        let is_wider =
            then.iter().zip(&now).any(|(then, now)| !then.contains(&Grantee::Public) && !now.is_subset(then));
        let had_effect = |grant: &Grant| {
            // No role has the empty name, so that it has the rights of PUBLIC.
            let role = role_of(&grant.grantee).unwrap_or_default();
            backup.may_in_database(&role, database, Right::Connect)
                && backup.may_in_schema(&role, database, schema, Right::Usage)
        };
        let all = backup.grants(object);
        let stays = |grant: &&Grant| !is_wider || grant.is_withheld || had_effect(grant);
        let (kept, _) = Grants::proven(all.0.iter().filter(stays).cloned().collect());
        if kept != *all {
            self.notes.push(format!(
                "some privileges on {} are not restored, because more roles can enter its schema or database than before",
                backup.described(object)
            ));
        }
        self.roles.extend(kept.0.iter().filter_map(|grant| role_of(&grant.grantee)));
        self.roles.extend(backup.owner_of(object).map(str::to_owned));
        kept
    }

    /// As `grants`, for a type. One that everybody could use stays so.
    pub(super) fn type_grants(&mut self, oid: u32, schema: &str, new_schema: &str) -> (u32, Grants) {
        let grants = match self.backup.type_grants.contains_key(&oid) {
            true => self.grants(Securable::Type(oid), schema, new_schema),
            false => Grants::of_new_type(),
        };
        (self.new.oid(oid), grants)
    }

    /// A role that is created anew has no members, so its former members would escape its restrictive policies.
    pub(super) fn keep_restrictions(&mut self, table: &mut TableDef) {
        for policy in &mut table.security.policies {
            if !policy.is_permissive && policy.roles.iter().any(|role| self.target.role(role).is_err()) {
                self.notes.push(format!(
                    "restrictive policy {} on table {} now applies to all roles, because one of its roles did not exist",
                    policy.name, table.name
                ));
                policy.roles.clear();
            }
            self.roles.extend(policy.roles.iter().cloned());
        }
    }

    /// Creates the roles, the database, the schemas and the extensions that the restored objects need and the target lacks.
    pub(super) fn surroundings(&mut self) -> Result<Vec<CatalogChange>> {
        let (former, database) = (self.backup.database(&self.selection.database)?, &self.selection.new_database);
        let mut changes = Vec::new();
        if self.selection.table.is_none() {
            changes.push(CatalogChange::CreateDatabase(self.database(former)));
            changes.extend(self.role_settings());
        } else {
            let existing = &self.target.database(database)?.schemas;
            let extensions =
                former.extensions.iter().filter(|(_, it)| self.taken.contains(&it.oid)).collect::<Vec<_>>();
            let homes = extensions.iter().map(|(_, extension)| &extension.schema);
            self.schemas.extend(homes.filter(|name| former.schemas.contains_key(*name)).cloned());
            for name in std::mem::take(&mut self.schemas).into_iter().filter(|name| !existing.contains_key(name)) {
                let is_moved = self.selection.table.iter().any(|it| it.new_schema == name && it.schema != name);
                let schema = former.schemas.get(&name).filter(|_| !is_moved).ok_or_else(|| errors::no_schema(&name))?;
                self.notes.push(format!("schema {name} is restored too"));
                let schema = self.schema(schema);
                changes.push(CatalogChange::CreateSchema { database: database.clone(), name, schema });
            }
            for (name, former) in extensions {
                self.roles.extend(former.owner.clone());
                let extension = crate::Extension { oid: self.new.oid(former.oid), ..former.clone() };
                changes.push(CatalogChange::CreateExtension {
                    database: database.clone(),
                    name: name.clone(),
                    extension,
                });
            }
        }
        let mut roles = Vec::new();
        for name in self.roles.iter().filter(|name| self.target.role(name).is_err()) {
            self.notes.push(format!("role {name} is created without a login, attributes or members"));
            let known = self.backup.role(name).ok().and_then(|role| self.new.oids.get(&role.oid).copied());
            roles.push(CatalogChange::CreateRole(Role::new(known.unwrap_or_else(|| self.numbers.oid()), name)));
        }
        roles.extend(changes);
        Ok(roles)
    }

    fn database(&mut self, former: &Database) -> Database {
        let schemas = former.schemas.iter().filter(|(name, _)| !is_temporary(name));
        let schemas = schemas.map(|(name, schema)| (name.clone(), self.schema(schema))).collect();
        let (oid, name) = (self.numbers.oid(), self.selection.new_database.clone());
        let mut database = Database { oid, name, schemas, is_template: false, ..former.clone() };
        database.extensions.values_mut().for_each(|extension| extension.oid = self.new.oid(extension.oid));
        self.note_roles(&former.owner, &former.rights);
        self.roles.extend(former.extensions.values().filter_map(|extension| extension.owner.clone()));
        self.roles.extend(former.private_makers.iter().chain(&former.private_type_makers).cloned());
        for grant in former.default_grants.iter() {
            self.roles.extend(role_of(&grant.grantee).into_iter().chain([grant.maker.clone()]));
        }
        database
    }

    /// Those of `ALTER ROLE … IN DATABASE`, and the saved queries.
    fn role_settings(&mut self) -> Vec<CatalogChange> {
        let mut changes = Vec::new();
        for role in self.backup.roles() {
            for (name, value) in role.database_settings.get(&self.selection.database).into_iter().flatten() {
                self.roles.insert(role.name.clone());
                let database = self.selection.new_database.clone();
                let scope = SettingScope::RoleInDatabase { role: role.name.clone(), database };
                changes.push(CatalogChange::SetSetting { scope, name: name.clone(), value: Some(value.clone()) });
            }
            for (name, definition) in role.saved_queries.get(&self.selection.database).cloned().unwrap_or_default() {
                self.roles.insert(role.name.clone());
                let (role, database) = (role.name.clone(), self.selection.new_database.clone());
                changes.push(CatalogChange::SaveQuery { role, database, name, definition: Some(definition) });
            }
        }
        changes
    }

    fn schema(&mut self, former: &Schema) -> Schema {
        self.note_roles(&former.owner, &former.rights);
        Schema { oid: self.new.oid(former.oid), relations: SharedMap::new(), ..former.clone() }
    }

    fn note_roles(&mut self, owner: &str, rights: &Option<Rights>) {
        self.roles.insert(owner.to_owned());
        self.roles.extend(rights.iter().flatten().filter_map(|(grantee, _)| role_of(grantee)));
    }
}

fn role_of(grantee: &Grantee) -> Option<String> {
    match grantee {
        Grantee::Public => None,
        Grantee::Role(name) => Some(name.clone()),
    }
}

/// Who may connect to the database, and who may use the schema. One that does not exist admits nobody.
fn admitted(catalog: &CatalogState, database: &str, schema: &str) -> [BTreeSet<Grantee>; 2] {
    let Ok(database) = catalog.database(database) else { return Default::default() };
    let holders = |owner: &str, rights: &Option<Rights>, wanted: Right| {
        let Some(rights) = rights else { return BTreeSet::from([Grantee::Public]) };
        let owner = if owner == DATABASE_OWNER { database.owner.clone() } else { owner.to_owned() };
        let granted = rights.iter().filter(|(_, right)| *right == wanted).map(|(grantee, _)| grantee.clone());
        granted.chain([Grantee::Role(owner)]).collect()
    };
    let users = database.schemas.get(schema).map(|schema| holders(&schema.owner, &schema.rights, Right::Usage));
    [holders(&database.owner, &database.rights, Right::Connect), users.unwrap_or_default()]
}
