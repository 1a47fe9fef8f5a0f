//! The order in which one DROP removes its relations, types or routines, so that none of them is an obstacle to another.

use crate::Context;
use catalog::{CatalogState, FunctionDef, Tag};
use proto::{Result, TableId};
use std::collections::HashSet;
use std::sync::Arc;
use syntax::ast::{DropStmt, ObjectType, ObjectWithArgs};

type FindRoutine = fn(&dyn Context, &CatalogState, ObjectType, &ObjectWithArgs) -> Result<Option<Arc<FunctionDef>>>;

/// The statement's objects, each with its oid if it is a relation, a type or a routine. An object comes after those that depend on it.
pub fn dependents_first<'a>(
    session: &dyn Context,
    catalog: &CatalogState,
    statement: &'a DropStmt,
    find_routine: FindRoutine,
) -> Vec<(&'a ObjectWithArgs, Option<u32>)> {
    let oid = |object: &ObjectWithArgs| {
        let (name, caller) = (object.name.schema_and_name(), session.caller());
        match statement.kind {
            ObjectType::Table | ObjectType::View | ObjectType::MaterializedView => {
                session.find(catalog, &name).map(|relation| relation.id().0)
            }
            ObjectType::Type | ObjectType::Domain => {
                let domain = caller.find_domain(catalog, &name).map(|def| def.oid);
                caller.find_user_type(catalog, &name).map(|def| def.ty.oid).or(domain)
            }
            kind if kind.is_routine() => find_routine(session, catalog, kind, object).ok().flatten().map(|def| def.oid),
            _ => None,
        }
    };
    let mut all = statement.objects.iter().map(|object| (object, oid(object))).collect::<Vec<_>>();
    if all.len() > 1 {
        let order = post_order(catalog, all.iter().filter_map(|(_, oid)| *oid).collect());
        // A multirange type goes with its range type.
        let is_multirange = |oid: u32| catalog.type_by_oid(oid).is_some_and(|def| def.ty.is_multirange);
        all.sort_by_cached_key(|(_, oid)| {
            oid.map(|oid| (is_multirange(oid), order.iter().position(|own| *own == oid)))
        });
    }
    all
}

/// Whether it has gone with an earlier object of the statement.
pub fn is_gone(catalog: &CatalogState, oid: u32) -> bool {
    catalog.relation_by_id(TableId(oid)).is_none()
        && catalog.type_by_oid(oid).is_none()
        && catalog.domain(oid).is_none()
        && catalog.function(oid).is_none()
}

/// The objects and all that depends on them, each after its dependents.
fn post_order(catalog: &CatalogState, roots: Vec<u32>) -> Vec<u32> {
    let mut open = roots.into_iter().rev().map(|oid| (oid, false)).collect::<Vec<_>>();
    let (mut seen, mut order) = (HashSet::new(), Vec::new());
    while let Some((oid, is_expanded)) = open.pop() {
        if is_expanded {
            order.push(oid);
        } else if seen.insert(oid) {
            open.push((oid, true));
            open.extend(dependents(catalog, oid).into_iter().map(|oid| (oid, false)));
        }
    }
    order
}

fn dependents(catalog: &CatalogState, oid: u32) -> Vec<u32> {
    let mut all = catalog.tables_with(Tag::Uses(oid)).map(|table| table.id.0).collect::<Vec<_>>();
    all.extend(catalog.views_with(Tag::Uses(oid)).map(|view| view.id.0));
    all.extend(catalog.types_with(Tag::Uses(oid)).map(|def| def.ty.oid));
    all.extend(catalog.domains_with(Tag::Uses(oid)).map(|def| def.oid));
    all.extend(catalog.functions_with(Tag::Uses(oid)).map(|def| def.oid));
    if catalog.table_by_id(TableId(oid)).is_some_and(|table| table.is_partitioned()) {
        all.extend(catalog.tree(TableId(oid)).into_iter().map(|table| table.id.0));
    }
    all
}
