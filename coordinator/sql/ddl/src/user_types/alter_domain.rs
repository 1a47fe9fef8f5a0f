//! ALTER DOMAIN of a default or a constraint. Casts and writes look the constraints up, so only columns need attention: their
//! values are checked, and they have copies of the default.

use super::domain::{check_name, found, new_check};
use crate::column::column_domain;
use crate::column::declaration::bind_default;
use crate::constraint::checks;
use crate::errors::{not_allowed, syntax_error, undefined_object, wrong_state};
use crate::lookup::skip_or;
use crate::{Context, validation};
use binder::{DefinedTable, Violation};
use catalog::{CatalogChange, CatalogState, ColumnAlteration, DomainDef, Tag};
use cluster::locks::Mode;
use definitions::{CheckDef, ColumnDef, ColumnDomain, ColumnSource, TableDef, inherited_default};
use proto::{Error, Result, SqlState};
use syntax::ast::{DomainChange, Ident, QualifiedName};
use tree::{Dependencies, DomainRef};

/// # Errors
/// `23502` and `23514` for a stored value that a new constraint forbids.
pub async fn alter(session: &mut dyn Context, name: &QualifiedName, change: &DomainChange) -> Result<&'static str> {
    session.check_writable("ALTER DOMAIN")?;
    let mut def = DomainDef::clone(&*found(session, &name.schema_and_name()).await?);
    let catalog = session.catalog().await;
    check_no_copies(&catalog, &def)?;
    match change {
        DomainChange::Default(value) => {
            def.default = match value {
                Some(value) => bind_default(session, DefinedTable::default(), &def.name, &def.ty, value).await?,
                None => None,
            };
            copy_default(session, &catalog, &def).await?;
        }
        DomainChange::NotNull(is_set) => {
            if *is_set && def.nullable {
                enforce(session, &catalog, &def, None).await?;
            }
            def.nullable = !is_set;
        }
        DomainChange::AddConstraint(constraint) => {
            let wanted =
                checks::of_constraint(constraint).ok_or_else(|| syntax_error("keys are not possible for domains"))?;
            let check =
                CheckDef { is_unvalidated: constraint.attributes.not_valid, ..new_check(session, &def, wanted).await? };
            enforce(session, &catalog, &def, Some(&check)).await?;
            def.checks.push(check);
        }
        DomainChange::DropConstraint { name, if_exists } => match position(&def, name) {
            Ok(at) => drop(def.checks.remove(at)),
            Err(error) => skip_or(session, *if_exists, error)?,
        },
        DomainChange::ValidateConstraint(name) => {
            let at = position(&def, name)?;
            def.checks[at].is_unvalidated = false;
            enforce(session, &catalog, &def, Some(&def.checks[at])).await?;
        }
        DomainChange::RenameConstraint { old, new } => {
            let at = position(&def, old)?;
            def.checks[at].name = check_name(&def, Some(new.folded()))?;
        }
    }
    session.change(CatalogChange::PutDomain(def)).await?;
    Ok("ALTER DOMAIN")
}

pub(crate) fn position(def: &DomainDef, name: &Ident) -> Result<usize> {
    let name = name.folded();
    let missing = || undefined_object(format!("constraint \"{name}\" of domain \"{}\" does not exist", def.name));
    def.checks.iter().position(|check| check.name == name).ok_or_else(missing)
}

/// Only its owner can tell whether a column of an earlier release has the domain, or merely the same checks.
fn check_no_copies(catalog: &CatalogState, def: &DomainDef) -> Result<()> {
    for table in catalog.tables_with(Tag::Database(&def.database)).filter(|table| !table.checks.is_empty()) {
        let mut columns = table.columns.iter().filter(|column| column.domain.is_unrecorded());
        if let Some(column) =
            columns.find(|it| column_domain::of(catalog, table, it).is_some_and(|own| own.oid == def.oid))
        {
            let (column, table, domain) = (&column.name, &table.name, &def.name);
            return Err(wrong_state(format!(
                "column {column} of table {table} has copies of the constraints of domain {domain}"
            ))
            .detail("The column is from a release that did not record its domain.")
            .hint("Give it the domain or the base type with ALTER TABLE … ALTER COLUMN … TYPE."));
        }
    }
    Ok(())
}

async fn copy_default(session: &mut dyn Context, catalog: &CatalogState, def: &DomainDef) -> Result<()> {
    let default = Some(def.default.as_ref().map(inherited_default).transpose()?);
    for (table, column) in columns_using(catalog, def.oid) {
        let follows = column.source == ColumnSource::Given && (column.default.is_none() || column.inherits_default());
        if follows && table.query.is_none() && column.domain.get() == Some(DomainRef { oid: def.oid, dimensions: 0 }) {
            let alteration = ColumnAlteration { default: default.clone(), ..ColumnAlteration::default() };
            session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await?;
        }
    }
    Ok(())
}

/// Holds the stored values and all later writers to a check, or without one to NOT NULL.
async fn enforce(
    session: &mut dyn Context,
    catalog: &CatalogState,
    def: &DomainDef,
    check: Option<&CheckDef>,
) -> Result<()> {
    let revision = Some(session.new_oid());
    for (table, column) in columns_using(catalog, def.oid) {
        // Its root stands for a partition.
        if table.partition.of.is_some() {
            continue;
        }
        session.exclude_writers(table, Mode::ShareRowExclusive).await?;
        let has_rows = table.query.as_ref().is_none_or(|query| query.is_populated);
        if has_rows && check.is_none_or(|check| !check.is_unvalidated) {
            let own = column.domain.get().filter(|own| own.dimensions == 0);
            // As in PostgreSQL, elements and fields are not looked at.
            if own.is_none_or(|own| catalog.domain_chain(own.oid).all(|base| base.oid != def.oid)) {
                let text = format!(
                    "cannot alter type \"{}\" because column \"{}.{}\" uses it",
                    def.name, table.name, column.name
                );
                return Err(not_allowed(text).hint("Add a check with NOT VALID."));
            }
            validate(session, table, column, check).await?;
        }
        if let Some(domain) = column.domain.get().filter(|_| table.query.is_none()) {
            let alteration =
                ColumnAlteration { domain: Some(ColumnDomain::Of { domain, revision }), ..ColumnAlteration::default() };
            session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await?;
        }
    }
    Ok(())
}

async fn validate(
    session: &mut dyn Context,
    table: &TableDef,
    column: &ColumnDef,
    check: Option<&CheckDef>,
) -> Result<()> {
    let (violation, code, values) = match check {
        Some(check) => (
            Violation::Check(check.condition.moved(|_| column.id)?),
            SqlState::CHECK_VIOLATION,
            "values that violate the new constraint",
        ),
        None => (Violation::Null(column.id), SqlState::NOT_NULL_VIOLATION, "null values"),
    };
    let text = format!("column \"{}\" of table \"{}\" contains {values}", column.name, table.name);
    validation::find(session, table, violation).await?.map_or(Ok(()), |_| Err(Error::new(code, text)))
}

/// The columns that have the domain or one that is based on it, also for their elements or fields.
fn columns_using(catalog: &CatalogState, oid: u32) -> Vec<(&TableDef, &ColumnDef)> {
    let (mut waiting, mut all) = (vec![oid], Vec::new());
    while let Some(oid) = waiting.pop() {
        let based = catalog.domains_with(Tag::Uses(oid)).filter(|def| def.base.is_some_and(|base| base.oid == oid));
        waiting.extend(based.map(|def| def.oid));
        let uses =
            |column: &&ColumnDef| Dependencies::of_types([(&column.ty, column.domain.get())]).types.contains(&oid);
        for table in catalog.tables_with(Tag::Uses(oid)) {
            all.extend(table.columns.iter().filter(uses).map(|column| (&**table, column)));
        }
    }
    all
}
