//! Column definitions out of `CREATE TABLE` and `ALTER TABLE`.

use super::{collation, column_domain};
use crate::Context;
use crate::definition::{bind, is_mutable, of_table};
use crate::errors::{invalid_definition, syntax_error};
use crate::names::checked_name;
use crate::sequence::{Numbered, serial_type};
use crate::type_names::{base_type, declared_domain, domain_of};
use binder::{DefinedTable, Definition};
use catalog::CatalogState;
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::{ColumnId, Result};
use syntax::ast::{self, ConstrType, Expr, SeqOptElem};
use tree::{Constant, ExprKind, Stored};
use types::PgType;

/// Without its own default and its generating expression, which [`bind_values`] adds once the table has all its columns.
///
/// # Errors
/// A type nobody knows, a constraint that is not served, a name out of bounds.
pub fn column(session: &dyn Context, catalog: &CatalogState, ast: &ast::ColumnDef, id: ColumnId) -> Result<ColumnDef> {
    let domain = domain_of(session, catalog, &ast.type_name);
    let ty = serial_type(&ast.type_name).or_else(|| domain.map(|domain| domain.ty.clone()));
    let name = checked_name(ast.name.folded())?;
    check_consistent(ast, &name)?;
    let ty = ty.map_or_else(|| base_type(session, catalog, &ast.type_name), Ok);
    let mut column = ColumnDef::new(id, &name, ty.map_err(|error| ast.type_name.name.location().mark(error))?);
    column.domain = column_domain::recorded(catalog, declared_domain(session, catalog, &ast.type_name), true);
    column.collation = collation::declared(session, catalog, (&ast.type_name, ast.collation.as_ref()), &column.ty)?;
    column.default = domain.and_then(|domain| column_domain::copied_default(domain, column.domain));
    for constraint in &ast.constraints {
        match &constraint.kind {
            ConstrType::Null => column.nullable = true,
            ConstrType::NotNull(_) => {
                column.nullable = false;
                column.not_null_name = constraint.name.as_ref().map(ast::Ident::folded);
            }
            ConstrType::Default(_) | ConstrType::Generated(_) | ConstrType::Identity { .. } => column.default = None,
            // `keys`, `checks` and `foreign_keys` read these.
            ConstrType::Key { .. }
            | ConstrType::KeyUsingIndex { .. }
            | ConstrType::Check(_)
            | ConstrType::Foreign(_)
            | ConstrType::Exclusion(_) => {}
        }
    }
    Ok(column)
}

/// # Errors
/// `42601` for clauses of which only one could be obeyed.
fn check_consistent(ast: &ast::ColumnDef, name: &str) -> Result<()> {
    let count = |is_one: fn(&ConstrType) -> bool| ast.constraints.iter().filter(|own| is_one(&own.kind)).count();
    if count(|kind| matches!(kind, ConstrType::Null)) > 0 && count(|kind| matches!(kind, ConstrType::NotNull(_))) > 0 {
        return Err(syntax_error(format!("conflicting NULL/NOT NULL declarations for column \"{name}\"")));
    }
    if count(|kind| matches!(kind, ConstrType::Default(_))) > 1 {
        return Err(syntax_error(format!("multiple default values specified for column \"{name}\"")));
    }
    Ok(())
}

/// Binds the defaults and the generating expressions of the table's columns that `written` declares.
///
/// # Errors
/// Those of binding; `42P17` for a generating expression that is not a function of the row's ordinary columns.
pub async fn bind_values(session: &mut dyn Context, table: &mut TableDef, written: &[ast::ColumnDef]) -> Result<()> {
    for ast in written {
        let name = ast.name.folded();
        let place = table.columns.iter().rposition(|column| column.name == name).expect("the table has the column");
        for constraint in &ast.constraints {
            let ColumnDef { name, ty, .. } = &table.columns[place];
            match &constraint.kind {
                ConstrType::Default(value) => {
                    table.columns[place].default = own_default(session, table, &table.columns[place], value).await?;
                }
                ConstrType::Generated(value) => {
                    let value =
                        bind(session, of_table(table), value, Definition::Generated { column: name, ty }).await?;
                    table.columns[place].source = ColumnSource::Computed(value);
                }
                _ => {}
            }
        }
    }
    let mut declared = written.iter().filter_map(|ast| table.column(&ast.name.folded()));
    declared.try_for_each(|column| check_generated(table, column))
}

/// As [`bind_default`], but a column of a domain keeps `DEFAULT NULL`, which overrides the domain's default.
pub async fn own_default(
    session: &mut dyn Context,
    table: &TableDef,
    column: &ColumnDef,
    written: &Expr,
) -> Result<Option<Stored>> {
    match bind_default(session, of_table(table), &column.name, &column.ty, written).await? {
        None if column.domain.get().is_some() => Stored::new(tree::Expr::null(column.ty.clone()), &[]).map(Some),
        default => Ok(default),
    }
}

/// `None` for `DEFAULT NULL`, which is what a column without a default has.
pub async fn bind_default(
    session: &mut dyn Context,
    table: DefinedTable<'_>,
    column: &str,
    ty: &PgType,
    written: &Expr,
) -> Result<Option<Stored>> {
    let default = bind(session, table, written, Definition::Default { column, ty }).await?;
    let mut value = default.expr()?;
    while let ExprKind::Cast(inner, _) = &value.kind {
        value = inner;
    }
    let is_null = value.as_constant() == Some(&Constant::Null);
    Ok((!is_null).then_some(default))
}

fn check_generated(table: &TableDef, column: &ColumnDef) -> Result<()> {
    let ColumnSource::Computed(value) = &column.source else { return Ok(()) };
    if column.default.is_some() {
        let text = format!("both default and generation expression specified for column \"{}\"", column.name);
        return Err(syntax_error(text));
    }
    if value.reads_whole_row() {
        return Err(invalid_definition("cannot use whole-row variable in column generation expression")
            .detail("This would cause the generated column to depend on its own value."));
    }
    let mut generated = table.columns.iter().filter(|other| matches!(other.source, ColumnSource::Computed(_)));
    if let Some(other) = generated.find(|other| value.reads(other.id)) {
        return Err(invalid_definition(format!(
            "cannot use generated column \"{}\" in column generation expression",
            other.name
        ))
        .detail("A generated column cannot reference another generated column."));
    }
    match is_mutable(value) {
        true => Err(invalid_definition("generation expression is not immutable")),
        false => Ok(()),
    }
}

/// The sequence that the column is to have, if any.
pub fn numbered(ast: &ast::ColumnDef, column: ColumnId) -> Option<Numbered> {
    let identity = ast.constraints.iter().find_map(|constraint| match &constraint.kind {
        ConstrType::Identity { always, options } => {
            Some(Numbered { column, always: Some(*always), options: options.clone() })
        }
        _ => None,
    });
    identity.or_else(|| {
        Some(Numbered { column, always: None, options: vec![SeqOptElem::As(serial_type(&ast.type_name)?)] })
    })
}
