//! The definitions of one catalog with the rights of a later one, for a transaction that keeps its snapshot. Rights are roles,
//! owners, grants and policies.
//!
//! What has been dropped since keeps the rights that it had, for the roles that still exist. A view or a function with a new owner
//! also gets its later definition, because the former owner's code must not run with the new owner's rights.

use crate::{CatalogState, Database, FunctionDef, Grantee, Grants, ViewDef};
use definitions::TableDef;
use proto::TableId;
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::Stored;

impl CatalogState {
    /// The result is for checks and plans. It must not be changed or stored.
    pub fn with_rights_of(&self, later: &CatalogState) -> CatalogState {
        let mut merged = CatalogState { roles: Arc::clone(&later.roles), ..self.clone() };
        let owner = |former: &str, now: Option<&String>| match (now, self.role(former)) {
            (Some(now), _) => now.clone(),
            (None, Ok(role)) => later.name_of_held(former, role.oid).into_owned(),
            (None, Err(_)) => former.to_owned(),
        };
        revise(&mut merged.databases, &later.databases, |database, now| {
            now.filter(|now| now.oid == database.oid).map(|now| with_rights_of_database(database, now))
        });
        revise(&mut merged.nodes, &later.nodes, |node, now| {
            let (mut node, now) = (node.clone(), now.filter(|now| now.oid == node.oid)?);
            (node.owner, node.usage) = (now.owner.clone(), now.usage.clone());
            Some(node)
        });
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
            Some(table)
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
            Some(view)
        });
        revise(&mut merged.sequences, &later.sequences, |sequence, now| {
            let mut sequence = sequence.clone();
            sequence.owner = owner(&sequence.owner, now.map(|now| &now.owner));
            Some(sequence)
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
            Some(function)
        });
        revise(&mut merged.enums, &later.enums, |ty, now| {
            let mut ty = ty.clone();
            ty.owner = owner(&ty.owner, now.map(|now| &now.owner));
            Some(ty)
        });
        revise(&mut merged.domains, &later.domains, |domain, now| {
            let mut domain = domain.clone();
            domain.owner = owner(&domain.owner, now.map(|now| &now.owner));
            Some(domain)
        });
        merged.grants = Arc::clone(&later.grants);
        for (id, grants) in self.grants.iter().filter(|(id, _)| later.relation_by_id(**id).is_none()) {
            Arc::make_mut(&mut merged.grants).insert(*id, Arc::new(self.still_held(grants, later)));
        }
        let is_outdated = |id: &TableId| match later.tables.get(id) {
            Some(now) => !self.fits_policies_of(now),
            None => self.outdated_policies.contains(id),
        };
        merged.outdated_policies = self.tables.keys().copied().filter(is_outdated).collect();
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

/// Calls `revised` for each object that has changed or is gone, with its later version. `None` leaves the object as it is.
fn revise<K: Ord + Clone, V>(
    objects: &mut Arc<BTreeMap<K, Arc<V>>>,
    later: &Arc<BTreeMap<K, Arc<V>>>,
    revised: impl Fn(&V, Option<&V>) -> Option<V>,
) {
    if Arc::ptr_eq(objects, later) {
        return;
    }
    for (key, object) in Arc::make_mut(objects) {
        let now = later.get(key);
        if !now.is_some_and(|now| Arc::ptr_eq(now, object))
            && let Some(new) = revised(&**object, now.map(|now| &**now))
        {
            *object = Arc::new(new);
        }
    }
}

fn with_rights_of_database(database: &Database, later: &Database) -> Database {
    let mut database = database.clone();
    (database.owner, database.rights) = (later.owner.clone(), later.rights.clone());
    for schema in database.schemas.values_mut() {
        if let Some(now) = later.schemas.values().find(|now| now.oid == schema.oid) {
            (schema.owner, schema.rights) = (now.owner.clone(), now.rights.clone());
        }
    }
    database
}
