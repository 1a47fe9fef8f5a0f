//! Gives a column its domain, and takes it away.
//!
//! A column from before format 21 has no record of its domain, but copies of its default, NOT NULL and checks. Until an upgrade is
//! finalized, new columns get such copies too.

use crate::constraint::checks;
use crate::definition::binding;
use crate::{Context, validation};
use binder::Violation;
use catalog::{CatalogChange, CatalogState, ColumnAlteration, DomainDef, Tag};
use definitions::{CheckDef, ColumnDef, ColumnDomain, ColumnSource, TableDef, inherited_default};
use proto::{ColumnId, Error, Result, TableId};
use tree::{Constant, DomainRef, Expr, ExprKind, Stored};

/// What a new column stores. `is_written` is false for that of a view.
pub fn recorded(catalog: &CatalogState, domain: Option<DomainRef>, is_written: bool) -> ColumnDomain {
    match domain {
        Some(domain) => {
            let is_checked = is_written && catalog.domain(domain.oid).is_some_and(|def| def.is_constrained());
            ColumnDomain::Of { domain, revision: is_checked.then_some(0) }
        }
        None => ColumnDomain::None,
    }
}

/// Where none is recorded, it is the strictest domain of which the column has all checks, and at least one.
pub fn of(catalog: &CatalogState, table: &TableDef, column: &ColumnDef) -> Option<DomainRef> {
    match column.domain {
        ColumnDomain::Of { domain, .. } => return catalog.domain(domain.oid).map(|_| domain),
        ColumnDomain::None => return None,
        ColumnDomain::Unrecorded => {}
    }
    // The copies were made after the domain, and have names that nobody chose.
    let copies = |def: &DomainDef| {
        let has_default_name = |check: &CheckDef| check.name.trim_end_matches(char::is_numeric).ends_with("_check");
        table.checks.iter().filter(|check| check.oid > def.oid && has_default_name(check)).collect::<Vec<_>>()
    };
    let alike = catalog.domains(&table.database).filter(|def| {
        def.ty == column.ty
            && (def.nullable || !column.nullable)
            && !def.checks.is_empty()
            && def.checks.iter().all(|original| copies(def).iter().any(|check| is_copy(check, original, column.id)))
    });
    let strictest = alike.max_by_key(|def| (def.checks.len(), def.default == column.default, def.nullable));
    strictest.map(|def| DomainRef { oid: def.oid, dimensions: 0 }).or_else(|| {
        table.checks.iter().find_map(|check| of_cast(catalog, &table.database, checked_array(check, column.id)?))
    })
}

/// The domain whose constraints `expr` checks. The call has only its name.
pub fn of_cast(catalog: &CatalogState, database: &str, expr: &Expr) -> Option<DomainRef> {
    let ExprKind::Call(call) = &expr.kind else { return None };
    let ("domain_value" | "domain_check", Some(Constant::Text(name))) =
        (call.function.implementation, call.args.get(2)?.as_constant())
    else {
        return None;
    };
    let [def] = catalog.domains_with(Tag::Name(name)).filter(|def| def.database == database).collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let domain = DomainRef { oid: def.oid, dimensions: expr.ty.innermost().1.checked_sub(def.ty.innermost().1)? };
    domain.over(&def.ty).same_as(&expr.ty).then_some(domain)
}

/// The domain that gives a column its default and NOT NULL. That of an array's elements does not.
pub fn rules(catalog: &CatalogState, domain: Option<DomainRef>) -> Option<&DomainDef> {
    catalog.domain(domain.filter(|domain| domain.dimensions == 0)?.oid).map(|def| &**def)
}

/// What the column's default is without one of its own.
pub fn default(catalog: &CatalogState, table: &TableDef, column: &ColumnDef) -> Option<Stored> {
    copied_default(rules(catalog, of(catalog, table, column))?, column.domain)
}

/// A default that could not be bound is copied as it is, and fails when it is used.
pub fn copied_default(def: &DomainDef, record: ColumnDomain) -> Option<Stored> {
    let default = def.default.as_ref()?;
    Some(record.get().and_then(|_| inherited_default(default).ok()).unwrap_or_else(|| default.clone()))
}

/// The domain of whose constraints the column has copies.
pub fn copied(catalog: &CatalogState, table: &TableDef, column: &ColumnDef) -> Option<DomainRef> {
    of(catalog, table, column).filter(|_| column.domain.is_unrecorded())
}

/// Those of the table's checks that the column has from its domain, in the order of their names in the domain.
pub fn copied_checks<'a>(catalog: &CatalogState, table: &'a TableDef, column: &ColumnDef) -> Vec<&'a CheckDef> {
    let Some(domain) = copied(catalog, table, column) else { return Vec::new() };
    let Some(def) = rules(catalog, Some(domain)) else {
        return table.checks.iter().filter(|check| checked_array(check, column.id).is_some()).collect();
    };
    let mut left = table.checks.iter().collect::<Vec<_>>();
    let copy = |original| left.iter().rposition(|check| is_copy(check, original, column.id)).map(|at| left.remove(at));
    let mut originals = def.checks.iter().collect::<Vec<_>>();
    originals.sort_by_key(|check| &check.name);
    originals.into_iter().filter_map(copy).collect()
}

fn is_copy(check: &CheckDef, original: &CheckDef, column: ColumnId) -> bool {
    original.condition.moved(|_| column).is_ok_and(|condition| condition == check.condition)
}

/// The cast within a check that [`binder::bind_domain_check`] has made for the column.
fn checked_array(check: &CheckDef, column: ColumnId) -> Option<&Expr> {
    let ExprKind::Compare { left, .. } = &check.condition.expr().ok()?.kind else { return None };
    let ExprKind::Call(call) = &left.kind else { return None };
    let cast = call.args.first().filter(|_| call.function.name == "cardinality" && check.condition.reads(column))?;
    let value = binder::unconstrained(cast);
    (value != cast && value.kind == ExprKind::Parameter(0)).then_some(cast)
}

/// SET or DROP NOT NULL. The domain's own stays.
pub fn requiring(catalog: &CatalogState, table: &TableDef, column: &ColumnDef, is_required: bool) -> ColumnAlteration {
    let domain = copied(catalog, table, column);
    ColumnAlteration {
        nullable: Some(!is_required && rules(catalog, domain).is_none_or(|def| def.nullable)),
        ..ColumnAlteration::default()
    }
}

/// Takes away what the column has from its domain, before it gets the `next` one. Copies might be the column's own, so they go only
/// if it gets the domain that they seem to be from.
pub async fn remove(
    session: &mut dyn Context,
    table: &TableDef,
    column: &ColumnDef,
    next: Option<DomainRef>,
) -> Result<()> {
    let catalog = session.catalog().await;
    if column.domain == ColumnDomain::None {
        return Ok(());
    }
    let has_copies = next.is_some() && copied(&catalog, table, column) == next;
    for check in if has_copies { copied_checks(&catalog, table, column) } else { Vec::new() } {
        session.change(CatalogChange::DropCheck { table: table.id, check: check.name.clone() }).await?;
    }
    let is_copy =
        column.domain.is_unrecorded() && rules(&catalog, next).is_some_and(|def| def.default == column.default);
    let default = (is_copy || column.inherits_default()).then_some(None);
    let alteration = ColumnAlteration { domain: Some(ColumnDomain::None), default, ..ColumnAlteration::default() };
    session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await
}

/// # Errors
/// `23502` and `23514` for a stored value that the domain forbids.
pub async fn validate(
    session: &mut dyn Context,
    table: &TableDef,
    column: ColumnId,
    record: ColumnDomain,
) -> Result<()> {
    let ColumnDomain::Of { domain, revision: Some(_) } = record else { return Ok(()) };
    let check = binding(session, |environment| binder::bind_domain_check(domain, column, environment)).await?;
    validation::find(session, table, Violation::Check(check)).await.map(drop)
}

/// Where the values of a column that gets a domain come from.
#[derive(Clone, Copy, PartialEq)]
pub enum Values {
    /// They must pass its constraints.
    Converted,
    /// They had the domain before. An outer join may have made them NULL nevertheless.
    Copied,
}

/// Gives a column of the base type its domain.
///
/// # Errors
/// `23502` and `23514` for a converted value that the domain forbids.
pub async fn add(
    session: &mut dyn Context,
    table: TableId,
    id: ColumnId,
    domain: DomainRef,
    values: Values,
) -> Result<()> {
    let (catalog, lost) = (session.catalog().await, || Error::internal("the column was there"));
    let table = catalog.table_by_id(table).ok_or_else(lost)?;
    let column = table.column_by_id(id).ok_or_else(lost)?;
    let record = recorded(&catalog, Some(domain), true);
    let needs_copies = record.is_unrecorded();
    if values == Values::Converted {
        validate(session, table, id, record).await?;
    }
    let mut alteration = ColumnAlteration { domain: (!needs_copies).then_some(record), ..ColumnAlteration::default() };
    if let Some(def) = rules(&catalog, Some(domain)) {
        if column.default.is_none() && column.source == ColumnSource::Given {
            alteration.default = Some(copied_default(def, record));
        }
        if needs_copies && column.nullable && !def.nullable {
            alteration.nullable = Some(match values {
                Values::Converted => validation::not_null(session, table, column).await.map(|()| false)?,
                Values::Copied => validation::find(session, table, Violation::Null(id)).await?.is_some(),
            });
        }
    }
    let mut checked = TableDef::clone(table);
    for wanted in checks::of_domain(&catalog, needs_copies.then_some(domain), id)? {
        let check = checks::add(session, &mut checked, wanted).await?;
        if values == Values::Converted {
            validation::check(session, table, &check).await?;
        }
        session.change(CatalogChange::AddCheck { table: table.id, check }).await?;
    }
    session.change(CatalogChange::AlterColumn { table: table.id, column: id, alteration }).await
}
