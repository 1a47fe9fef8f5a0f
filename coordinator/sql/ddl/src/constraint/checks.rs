//! CHECK constraints: those that a statement asks for, and those that a column takes from its domain.

use crate::Context;
use crate::definition::{bind, binding, of_table};
use crate::errors::{constraint_exists, invalid_table};
use crate::names::{checked_name, free_name};
use binder::Definition;
use catalog::CatalogState;
use definitions::{CheckDef, TableDef};
use proto::{ColumnId, Result};
use syntax::ast::{ConstrType, Constraint, Expr, Ident};
use tree::Stored;

/// A constraint as a statement asks for it.
pub struct Wanted<'a> {
    pub name: Option<String>,
    condition: Condition<'a>,
}

enum Condition<'a> {
    Written {
        expr: &'a Expr,
        no_inherit: bool,
    },
    OfDomain(Stored),
    /// The column is an array of the domain.
    OfElements(tree::DomainRef, ColumnId),
}

impl Wanted<'_> {
    /// # Errors
    /// Those of binding it.
    pub async fn bound(&self, session: &mut dyn Context, table: binder::DefinedTable<'_>) -> Result<Stored> {
        match &self.condition {
            Condition::Written { expr, .. } => bind(session, table, expr, Definition::Check).await,
            Condition::OfDomain(condition) => Ok(condition.clone()),
            Condition::OfElements(domain, column) => {
                binding(session, |environment| binder::bind_domain_check(*domain, *column, environment)).await
            }
        }
    }
}

/// The checks among a column's constraints.
pub fn of_column(constraints: &[Constraint]) -> Vec<Wanted<'_>> {
    constraints.iter().filter_map(of_constraint).collect()
}

/// # Errors
/// For a domain whose checks are not bound.
pub fn of_domain<'a>(catalog: &CatalogState, domain: Option<tree::DomainRef>, id: ColumnId) -> Result<Vec<Wanted<'a>>> {
    let def = domain.and_then(|domain| catalog.domain(domain.oid)).filter(|def| def.is_constrained());
    let Some((domain, def)) = domain.zip(def) else { return Ok(Vec::new()) };
    let unnamed = |condition| Wanted { name: None, condition };
    match domain.dimensions {
        0 => def.checks.iter().map(|check| Ok(unnamed(Condition::OfDomain(check.condition.moved(|_| id)?)))).collect(),
        _ => Ok(vec![unnamed(Condition::OfElements(domain, id))]),
    }
}

/// `None`: another kind of constraint.
pub fn of_constraint(constraint: &Constraint) -> Option<Wanted<'_>> {
    let ConstrType::Check(expr) = &constraint.kind else { return None };
    let condition = Condition::Written { expr, no_inherit: constraint.attributes.no_inherit };
    Some(Wanted { name: constraint.name.as_ref().map(Ident::folded), condition })
}

/// Binds the constraint, and puts it among the table's.
///
/// # Errors
/// `42710` for a name that is taken, `42804` for what is no condition, `0A000` for a sub-query.
pub async fn add(session: &mut dyn Context, table: &mut TableDef, wanted: Wanted<'_>) -> Result<CheckDef> {
    if table.is_partitioned() && matches!(wanted.condition, Condition::Written { no_inherit: true, .. }) {
        return Err(invalid_table(format!("cannot add NO INHERIT constraint to partitioned table \"{}\"", table.name)));
    }
    let condition = wanted.bound(session, of_table(table)).await?;
    let named = table.columns.iter().filter(|column| condition.reads(column.id));
    let named = named.map(|column| column.name.clone()).collect::<Vec<_>>();
    let taken = |name: &str| table.checks.iter().any(|check| check.name == name) || table.key(name).is_some();
    let name = match wanted.name {
        Some(name) if taken(&name) => {
            return Err(constraint_exists(&name, &table.name));
        }
        Some(name) => checked_name(name)?,
        // Of several columns none is named.
        None => free_name(&table.name, if named.len() == 1 { &named } else { &[] }, "check", taken),
    };
    let check = CheckDef { oid: session.new_oid(), name, condition, is_unvalidated: false };
    table.checks.push(check.clone());
    Ok(check)
}
