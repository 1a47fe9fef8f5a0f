//! The definitions of one catalog with the rights of a later one, for a transaction that keeps its snapshot. Rights are roles,
//! owners, grants and policies.
//!
//! What has been dropped since keeps the rights that it had, for the roles that still exist. A view or a function with a new owner
//! also gets its later definition, because the former owner's code must not run with the new owner's rights.

use crate::indexed::Tagged;
use crate::{CatalogState, Database, FunctionDef, Grantee, Grants, Indexed, Schema, Securable, Tag, ViewDef};
use definitions::TableDef;
use proto::TableId;
use std::sync::Arc;
use tree::Stored;

impl CatalogState {
    /// The result is for checks and plans. It must not be changed or stored.
    pub fn with_rights_of(&self, later: &CatalogState) -> CatalogState {
        let mut merged = CatalogState { roles: later.roles.clone(), ..self.clone() };
        let owner = |former: &str, now: Option<&String>| match (now, self.role(former)) {
            (Some(now), _) => now.clone(),
            (None, Ok(role)) => later.name_of_held(former, role.oid).into_owned(),
            (None, Err(_)) => former.to_owned(),
        };
        for (name, database, now) in self.databases.differences(&later.databases) {
            if let Some((database, now)) = database.zip(now).filter(|(database, now)| now.oid == database.oid) {
                merged.databases.insert(name.clone(), Arc::new(with_rights_of_database(database, now)));
            }
        }
        for node in Arc::make_mut(&mut merged.nodes).values_mut() {
            if let Some(now) = later.nodes.get(&node.name).filter(|now| now.oid == node.oid && !Arc::ptr_eq(now, node))
            {
                let node = Arc::make_mut(node);
                (node.owner, node.usage) = (now.owner.clone(), now.usage.clone());
            }
        }
        revise(&mut merged.tables, &later.tables, |table, now| {
            let mut table = table.clone();
            table.owner = owner(&table.owner, now.map(|now| &now.owner));
            if let Some(now) = now {
                if self.fits_policies_of(now) {
                    table.security.policies.clone_from(&now.security.policies);
                }
                (table.security.is_enabled, table.security.is_forced) =
                    (now.security.is_enabled, now.security.is_forced);
            }
            table
        });
        revise(&mut merged.views, &later.views, |view, now| {
            let mut view = match now.filter(|now| now.owner != view.owner) {
                Some(now) => ViewDef { schema: view.schema.clone(), name: view.name.clone(), ..now.clone() },
                None => view.clone(),
            };
            view.owner = owner(&view.owner, now.map(|now| &now.owner));
            if let Some(now) = now {
                (view.is_barrier, view.is_invoker) = (now.is_barrier, now.is_invoker);
            }
            view
        });
        revise(&mut merged.sequences, &later.sequences, |sequence, now| {
            let mut sequence = sequence.clone();
            sequence.owner = owner(&sequence.owner, now.map(|now| &now.owner));
            sequence
        });
        revise(&mut merged.functions, &later.functions, |function, now| {
            let mut function = match now.filter(|now| now.owner != function.owner) {
                Some(now) => {
                    FunctionDef { schema: function.schema.clone(), name: function.name.clone(), ..now.clone() }
                }
                None => function.clone(),
            };
            function.owner = owner(&function.owner, now.map(|now| &now.owner));
            function.grants = now.map_or_else(|| self.still_held(&function.grants, later), |now| now.grants.clone());
            function.is_definer &= now.is_none_or(|now| now.is_definer);
            function
        });
        revise(&mut merged.enums, &later.enums, |ty, now| {
            let mut ty = ty.clone();
            ty.owner = owner(&ty.owner, now.map(|now| &now.owner));
            ty
        });
        revise(&mut merged.domains, &later.domains, |domain, now| {
            let mut domain = domain.clone();
            domain.owner = owner(&domain.owner, now.map(|now| &now.owner));
            domain
        });
        revise(&mut merged.publications, &later.publications, |publication, now| {
            let mut publication = publication.clone();
            publication.owner = owner(&publication.owner, now.map(|now| &now.owner));
            publication
        });
        merged.grants = later.grants.clone();
        for (id, grants, _) in self.grants.differences(&later.grants) {
            if let Some(grants) = grants.filter(|_| later.relation_by_id(*id).is_none()) {
                merged.grants.insert(*id, Arc::new(self.still_held(grants, later)));
            }
        }
        merged.type_grants = later.type_grants.clone();
        for (oid, grants, _) in self.type_grants.differences(&later.type_grants) {
            if let Some(grants) = grants.filter(|_| later.owner_of(Securable::Type(*oid)).is_none()) {
                merged.type_grants.insert(*oid, Arc::new(self.still_held(grants, later)));
            }
        }
        let is_outdated = |id: &TableId| match later.tables.get(id) {
            Some(now) => !self.fits_policies_of(now),
            None => self.outdated_policies.contains(id),
        };
        let changed = later.changed_tables(self).into_iter().filter(|id| self.tables.contains_key(id));
        merged.outdated_policies = changed.filter(is_outdated).collect();
        merged
    }

    /// Whether this catalog has everything that the policies of a later version of one of its tables read.
    fn fits_policies_of(&self, later: &TableDef) -> bool {
        let Some(table) = self.tables.get(&later.id) else { return false };
        let has_column = |id| table.column_by_id(id).map(|it| &it.ty) == later.column_by_id(id).map(|it| &it.ty);
        let fits = |condition: &Stored| {
            let needs = condition.dependencies();
            condition.columns().iter().all(|read| has_column(read.id))
                && needs.routines.iter().all(|oid| self.functions.contains_key(oid))
                && needs.named.iter().all(|id| self.relation_by_id(*id).is_some())
                && needs.relations.iter().all(|(id, read)| {
                    let columns = self.relation_by_id(*id).map(|relation| relation.column_names());
                    columns.is_some_and(|columns| read.iter().all(|read| columns.iter().any(|(id, _)| id == read)))
                })
        };
        table.security.policies == later.security.policies
            || later.security.policies.iter().flat_map(|policy| policy.conditions()).all(fits)
    }

    /// The grants without those of roles that have been dropped since, whose names may be those of others now.
    fn still_held(&self, grants: &Grants, later: &CatalogState) -> Grants {
        let mut held = grants.clone();
        held.0.retain(|grant| match &grant.grantee {
            Grantee::Public => true,
            Grantee::Role(name) => self.role(name).is_ok_and(|role| later.has_role(name, role.oid)),
        });
        held
    }
}

/// Calls `revised` for each object that has changed or is gone, with its later version.
fn revise<K: Ord + Clone, V: Tagged + PartialEq>(
    objects: &mut Indexed<K, Arc<V>>,
    later: &Indexed<K, Arc<V>>,
    revised: impl Fn(&V, Option<&V>) -> V,
) {
    for (key, object, now) in objects.clone().differences(later) {
        if let Some(object) = object {
            objects.insert(key.clone(), Arc::new(revised(object, now.map(|now| &**now))));
        }
    }
}

fn with_rights_of_database(database: &Database, later: &Database) -> Database {
    let mut merged = Database { owner: later.owner.clone(), rights: later.rights.clone(), ..database.clone() };
    for (name, schema, _) in database.schemas.differences(&later.schemas) {
        if let Some(schema) = schema
            && let Some(now) = later.schemas.values_with(Tag::Oid(schema.oid)).next()
        {
            merged.schemas.insert(
                name.clone(),
                Schema { owner: now.owner.clone(), rights: now.rights.clone(), ..schema.clone() },
            );
        }
    }
    merged
}
