//! Keeps the caller's query out of a body that may read what the caller may not. The caller learns its result or its error, and
//! nothing else.
//! ```text
//! SELECT * FROM t WHERE name_of(100 / n)::integer > 0
//! SELECT * FROM t WHERE (SELECT value FROM barrier (SELECT CASE WHEN computed(100 / n) THEN body END))::integer > 0
//! ```
//! A sub-query whose outer values are read below a barrier never becomes a join. It runs once, or for batches of outer rows. So:
//! - No condition of the caller meets a row or a value inside, where its error could show it.
//! - No condition or limit of the caller spares the body an error, which may be the body's check of a permission.
//! - The arguments are computed first, so that an error in one cannot tell which way the body has taken.
//!
//! The planner sees to it that `EXPLAIN` shows no such body.

use super::substitute::Ids;
use crate::type_names::array_of;
use tree::signatures::{Argument, CallForm, resolve_function};
use tree::{
    ArrayTest, Body, Call, Case, Column, Comparison, Constant, Expr, ExprKind, FromEntry, FromItem, Query, Rows,
    SetCall, Subquery, SubqueryKind,
};
use types::PgType;

/// The body's `value`, which is computed after the `arguments`.
pub(super) fn sealed_value(value: Expr, arguments: &[Expr], ids: &mut Ids) -> Option<Expr> {
    let value = after(arguments.to_vec(), value)?;
    let ty = value.ty.clone();
    let rows = match value.kind {
        ExprKind::Subquery(subquery) if subquery.kind == SubqueryKind::Scalar => subquery.query,
        kind => ids.select(vec![Expr::new(ty.clone(), kind)], None, None),
    };
    Some(subquery(ty, SubqueryKind::Scalar, behind_barrier(rows, ids)))
}

/// As [`sealed_value`], for a body that returns a set. A barrier lets plain comparisons and limits pass, and drops the columns that nobody
/// reads. That does no harm if nothing can fail. Otherwise the rows are collected in one array, which takes a single column.
pub(super) fn sealed_rows(rows: Query, arguments: &[Expr], ids: &mut Ids) -> Option<Query> {
    if arguments.is_empty() && !query_may_fail(&rows) {
        return Some(behind_barrier(rows, ids));
    }
    let [column] = &rows.columns[..] else { return None };
    if column.ty.innermost().1 > 0 || column.ty.row_fields().is_some() {
        return None;
    }
    builtin("array_agg", vec![column.read()])?;
    let (element, ty) = (ids.column_like(column), array_of(&column.ty, 1));
    let array = sealed_value(subquery(ty, SubqueryKind::Array, rows), arguments, ids)?;
    let columns = vec![ids.column_like(&element)];
    let values = columns.iter().map(Column::read).collect();
    let calls = vec![SetCall { call: builtin("unnest", vec![array])?, columns: vec![element] }];
    let rows = Rows::Functions { calls, ordinality: false };
    let source = FromEntry { name: "unnest".to_owned(), rows, columns, presence: None };
    Some(ids.select(values, Some(FromItem::Source(Box::new(source))), None))
}

/// Gives `result` once all `values` have been computed without an error.
pub(super) fn after(values: Vec<Expr>, result: Expr) -> Option<Expr> {
    if values.is_empty() {
        return Some(result);
    }
    // It takes any types, and no rewrite knows that its count is never negative.
    let left = Box::new(Expr::new(PgType::Int4, ExprKind::Call(builtin("num_nulls", values)?)));
    let right = Box::new(Expr::integer(PgType::Int4, 0));
    let are_computed = Expr::condition(ExprKind::Compare { left, op: Comparison::GtEq, right });
    let (ty, branches) = (result.ty.clone(), vec![(are_computed, result)]);
    Some(Expr::new(ty, ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: None }))))
}

/// False only if no values of its parameters and no rows of its relations make it fail. These must be plain tables.
pub(super) fn may_fail(expr: &Expr) -> bool {
    let mut is_safe = true;
    expr.visit(&mut |part| is_safe &= is_safe_part(part));
    expr.visit_queries(&mut |query| is_safe &= has_safe_clauses(query));
    !is_safe
}

fn query_may_fail(query: &Query) -> bool {
    let mut is_safe = true;
    query.visit(&mut |part| is_safe &= is_safe_part(part));
    query.visit_queries(&mut |query| is_safe &= has_safe_clauses(query));
    !is_safe
}

fn is_safe_part(part: &Expr) -> bool {
    use PgType::{Int2, Int4, Int8, Text, Varchar};
    match &part.kind {
        ExprKind::Column(_) | ExprKind::Parameter(_) | ExprKind::Constant(_) => true,
        ExprKind::And(_) | ExprKind::Or(_) | ExprKind::Not(_) | ExprKind::Case(_) => true,
        ExprKind::Is { .. } | ExprKind::Compare { .. } | ExprKind::InList { .. } => true,
        ExprKind::Row { .. } | ExprKind::Field(..) | ExprKind::Quantified { op: ArrayTest::Compare(_), .. } => true,
        ExprKind::Cast(value, _) => {
            matches!((&value.ty, &part.ty), (Int2, Int4) | (Int2 | Int4, Int8) | (Varchar(_), Text))
        }
        ExprKind::Call(call) => matches!(call.function.implementation, "coalesce" | "now" | "session_user"),
        ExprKind::Subquery(own) => {
            own.kind != SubqueryKind::Scalar
                || (own.query.limit == Some(Expr::integer(Int8, 1)) && !own.query.with_ties)
        }
        _ => false,
    }
}

/// Leaves out its expressions, and the queries within it.
fn has_safe_clauses(query: &Query) -> bool {
    let is_count = |count: &Expr| matches!(count.as_constant(), Some(Constant::Integer(0..)));
    query.set_calls().is_empty()
        && query.with.iter().all(|cte| !cte.recursive)
        && query.offset.iter().chain(&query.limit).all(is_count)
        && query.aggregates().into_iter().all(|call| matches!(call.function.name, "count" | "min" | "max"))
        && !matches!(&query.body, Body::Select(select) if !select.windows.is_empty())
}

fn behind_barrier(rows: Query, ids: &mut Ids) -> Query {
    let mut query = ids.filtered(rows, None);
    if let Body::Select(select) = &mut query.body {
        select.is_barrier = true;
    }
    query
}

fn subquery(ty: PgType, kind: SubqueryKind, query: Query) -> Expr {
    Expr::new(ty, ExprKind::Subquery(Box::new(Subquery { kind, query })))
}

/// The call of a function that takes its arguments as they are. `None` if it does not take their types.
fn builtin(name: &str, args: Vec<Expr>) -> Option<Call> {
    let given = args.iter().map(|arg| Argument { name: None, ty: &arg.ty }).collect::<Vec<_>>();
    let function = resolve_function(name, &given, CallForm::default()).ok()?.function.into();
    Some(Call { function, args, variadic: false })
}
