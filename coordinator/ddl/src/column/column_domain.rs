//! A column has copies of its domain's default, NOT NULL and checks. This module tells them from the column's own, so that they go
//! with the type: into copies of the table, past DROP DEFAULT and DROP NOT NULL, and away with ALTER COLUMN … TYPE.

use crate::constraint::checks;
use crate::{Context, validation};
use binder::Violation;
use catalog::{CatalogChange, CatalogState, ColumnAlteration, DomainDef, Tag};
use definitions::{CheckDef, ColumnDef, ColumnDomain, ColumnSource, DimensionKind, TableDef};
use proto::{ColumnId, Error, Result, TableId};
use tree::{Constant, DomainRef, Expr, ExprKind, Stored};

/// The first cluster version whose catalog keeps [`ColumnDef::domain`].
const RECORDING_VERSION: u32 = 24;

/// What a new column stores.
pub fn recorded(catalog: &CatalogState, domain: Option<DomainRef>, is_required: bool) -> ColumnDomain {
    match domain {
        _ if catalog.cluster_version() < RECORDING_VERSION => ColumnDomain::Unrecorded,
        Some(domain) => ColumnDomain::Of { domain, is_required },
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
    rules(catalog, of(catalog, table, column))?.default.clone()
}

/// Those of the table's checks that the column has from its domain, in the order of their names in the domain.
pub fn copied_checks<'a>(catalog: &CatalogState, table: &'a TableDef, column: &ColumnDef) -> Vec<&'a CheckDef> {
    let Some(domain) = of(catalog, table, column) else { return Vec::new() };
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

/// The cast within a check that [`binder::bind_element_check`] has made for the column.
fn checked_array(check: &CheckDef, column: ColumnId) -> Option<&Expr> {
    let ExprKind::Compare { left, .. } = &check.condition.expr().ok()?.kind else { return None };
    let ExprKind::Call(call) = &left.kind else { return None };
    let cast = call.args.first().filter(|_| call.function.name == "cardinality" && check.condition.reads(column))?;
    let value = binder::unconstrained(cast);
    (value != cast && value.kind == ExprKind::Parameter(0)).then_some(cast)
}

/// SET or DROP NOT NULL. The domain's own stays.
pub fn requiring(catalog: &CatalogState, table: &TableDef, column: &ColumnDef, is_required: bool) -> ColumnAlteration {
    let domain = of(catalog, table, column);
    ColumnAlteration {
        nullable: Some(!is_required && rules(catalog, domain).is_none_or(|def| def.nullable)),
        domain: (!column.domain.is_unrecorded()).then(|| recorded(catalog, domain, is_required)),
        ..ColumnAlteration::default()
    }
}

/// Takes away what the column has from its domain. Without a record, all of it might be the column's own, and stays.
pub async fn remove(session: &mut dyn Context, table: &TableDef, column: &ColumnDef) -> Result<()> {
    let ColumnDomain::Of { domain, is_required } = column.domain else { return Ok(()) };
    let catalog = session.catalog().await;
    for check in copied_checks(&catalog, table, column) {
        session.change(CatalogChange::DropCheck { table: table.id, check: check.name.clone() }).await?;
    }
    let mut alteration = ColumnAlteration { domain: Some(ColumnDomain::None), ..ColumnAlteration::default() };
    if let Some(def) = rules(&catalog, Some(domain)) {
        let partitioning = table.hypertable.as_ref().and_then(|hypertable| hypertable.dimension_kind_of(column.id));
        let is_required = is_required
            || matches!(partitioning, Some(DimensionKind::Range(_)))
            || catalog
                .tree(table.id)
                .iter()
                .filter_map(|it| it.primary_key())
                .any(|key| key.columns.contains(&column.id));
        alteration.nullable = (!def.nullable && !is_required).then_some(true);
        alteration.default = (def.default == column.default).then_some(None);
    }
    session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await
}

/// Where the values of a column that gets a domain come from.
#[derive(Clone, Copy, PartialEq)]
pub enum Values {
    /// They must pass its constraints.
    Converted,
    /// They had the domain before. An outer join may have made them NULL nevertheless, and then the column stays nullable.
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
    let record = Some(recorded(&catalog, Some(domain), !column.nullable)).filter(|it| !it.is_unrecorded());
    let mut alteration = ColumnAlteration { domain: record, ..ColumnAlteration::default() };
    if let Some(def) = rules(&catalog, Some(domain)) {
        if column.default.is_none() && column.source == ColumnSource::Given {
            alteration.default = Some(def.default.clone());
        }
        if column.nullable && !def.nullable {
            alteration.nullable = Some(match values {
                Values::Converted => validation::not_null(session, table, column).await.map(|()| false)?,
                Values::Copied => validation::find(session, table, Violation::Null(id)).await?.is_some(),
            });
        }
    }
    let mut checked = TableDef::clone(table);
    for wanted in checks::of_domain(&catalog, Some(domain), id)? {
        let check = checks::add(session, &mut checked, wanted).await?;
        if values == Values::Converted {
            validation::check(session, table, &check).await?;
        }
        session.change(CatalogChange::AddCheck { table: table.id, check }).await?;
    }
    session.change(CatalogChange::AlterColumn { table: table.id, column: id, alteration }).await
}
