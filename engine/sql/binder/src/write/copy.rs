//! The condition of `COPY … FROM … WHERE`.

use super::target::Table;
use crate::scope::{Clause, Level, Namespace};
use crate::{Binder, Environment, errors};
use proto::{Error, Result, SqlState};
use syntax::ast;
use tree::{Column, Expr, ExprKind};

/// The condition, and the columns that stand for the table's in it.
///
/// # Errors
/// `0A000` for a sub-query; of names and types.
pub fn bind_copy_condition(
    written: &ast::Expr,
    table: &Table,
    environment: &Environment,
) -> Result<(Expr, Vec<Column>)> {
    let mut binder = Binder::new(environment, &[]);
    let (mut condition, columns) =
        binder.in_level(Level { clause: Clause::CopyWhere, ..Level::default() }, |binder| {
            let (columns, names) = binder.row_of_table(table, &table.name);
            binder.level().namespace = Namespace::of(names);
            Ok((binder.condition("WHERE", written)?, columns))
        })?;
    binder.collate_expression(&mut condition)?;
    let mut refusal = None;
    condition.visit(&mut |part| match part.kind {
        ExprKind::Subquery(_) => {
            refusal = Some(
                errors::not_allowed("cannot use subquery in COPY FROM WHERE condition")
                    .hint("Copy into a temporary table, and filter the rows with INSERT … SELECT."),
            )
        }
        ExprKind::Parameter(at) => {
            refusal = Some(Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${}", at + 1)));
        }
        _ => {}
    });
    refusal.map_or(Ok((condition, columns)), Err)
}
