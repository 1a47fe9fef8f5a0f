//! The one value or row that a sub-query has for an outer row, looked up by key: `(SELECT name FROM devices WHERE id = m.d)`,
//! `(SELECT count(*) FROM m WHERE d = devices.id)`, the latest row of a device.
//!
//! The inner plan is grouped by its side of the equations once, and joined with the outer rows by them. Proof: rows of
//! an inner plan that uses the outer row in `inner = outer` terms only are those of one group, when equal outer values
//! meet the same group. That holds for types with one form for each value, which `per_key::is_exact` lists. Then there is one group
//! at most for each outer row, and a LEFT JOIN neither drops nor doubles it.
//!
//! - Aggregates: those of the group. Without a group, what they are over no rows.
//! - `ORDER BY … LIMIT 1`: the first row of the group.
//! - Neither: the only row of the group; more than one is an error, but only for rows that ask.

use super::per_key::{is_sorted, keys};
use super::{Asking, Numbers, Pulled, Wanted, exchanged, is_volatile, pulled, sees_order};
use crate::rewrites::subqueries::answer;
use crate::rewrites::subqueries::columns::MARK;
use crate::rewrites::subqueries::node::Kind;
use crate::rewrites::subqueries::outer::{from_outside, has_nested_use, once_if_read};
use crate::rewrites::subqueries::tables::{TableOf, unique_keys};
use aggregates::Kind::{Count, FirstValue};
use datafusion::common::{Column, JoinType, Result, ScalarValue, TableReference};
use datafusion::logical_expr::expr::{AggregateFunction, Case, Sort as SortExpr};
use datafusion::logical_expr::{Aggregate, EmptyRelation, Expr, LogicalPlan, SubqueryAlias, lit, when};
use functions::call as scalar;
use functions::effects::Rewrite;
use functions::internal::column_type::typed_like;
use functions::internal::subquery::SINGLE_ROW;
use proto::budget::allowance;
use semantics::plans::effects::{expr_may, node_may};
use semantics::plans::size::expr_bytes;
use semantics::plans::{filtered, projected, replace_columns};
use std::sync::Arc;

/// The outer rows with what `inner` yields for each: a value for each of its columns. `None`: not this way.
pub fn looked_up(asking: &Asking, inner: &LogicalPlan, kind: Kind) -> Result<Option<(LogicalPlan, Vec<Expr>)>> {
    let (input, outer, numbers) = (asking.rows, asking.schema(), asking.numbers);
    if is_volatile(inner)? {
        return Ok(None);
    }
    let Some(query) = Query::of(inner)? else { return Ok(None) };
    if has_nested_use(query.outputs.iter().chain(query.order()), outer)? {
        return Ok(None);
    }
    if let LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, .. }) = query.base
        && !matches!(query.rows, Rows::Aggregated(_))
    {
        // A SELECT without FROM is an expression over the outer row.
        let values = query.outputs.into_iter().map(|output| from_outside(output, outer)).collect::<Result<_>>()?;
        return Ok(Some((input.clone(), values)));
    }
    let kind = match (kind, &query.rows) {
        // There may be more than one row, and each counts.
        (Kind::Rows { .. }, Rows::Only) => return Ok(None),
        (Kind::Rows { left: false }, Rows::First(_)) => JoinType::Inner,
        _ => JoinType::Left,
    };
    let asking = &asking.below(query.order().all(|key| expr_may(Rewrite::Move, key, query.base.schema())));
    let Some(Pulled { plan, conditions }) = pulled(query.base.clone(), asking, Wanted::Rows)? else {
        return Ok(None);
    };
    let Some(keys) = keys(&conditions, outer, plan.schema())? else { return Ok(None) };
    let order = query.order().collect::<Vec<_>>();
    if order.iter().any(|key| key.contains_outer())
        || (order.is_empty() && matches!(query.rows, Rows::First(_)) && is_sorted(query.base)?)
    {
        return Ok(None);
    }
    let relation = TableReference::bare(format!("{MARK}{}", numbers.next()));
    let side = match &query.rows {
        Rows::Aggregated(aggregate) => aggregated(plan.clone(), &keys, aggregate, &relation)?,
        Rows::First(order) => first(plan.clone(), &keys, &query.outputs, order, &relation)?,
        Rows::Only => only(plan.clone(), &keys, &query.outputs, &relation, asking.tables.table_of)?,
    };
    let conditions = keys.iter().zip(&side.keys).map(|((_, own), key)| own.clone().eq(Expr::Column(key.clone())));
    let joined = asking.join(side.plan.clone(), conditions.collect(), kind)?;
    let values = query.outputs.into_iter().zip(inner.schema().fields()).map(|(output, field)| {
        let own = matches!(output, Expr::Column(_));
        if let Rows::Aggregated(aggregate) = &query.rows
            && let Some(value) = side.with_empty_groups(&output, aggregate)?
        {
            return Ok(if own && value.try_as_col().is_some() { value } else { typed_like(value, field) });
        }
        let value = from_outside(exchanged(output.clone(), |column| Ok(side.column(column)))?, outer)?;
        let missing = match &query.rows {
            Rows::Aggregated(aggregate) => Some(over_no_rows(aggregate, &plan, output, numbers)?),
            _ => None,
        };
        Ok(match (missing, &side.found) {
            // The join itself makes it NULL.
            (None, None) if own => value,
            (missing, found) => {
                let found = found.clone().unwrap_or_else(|| Expr::Column(side.keys[0].clone()).is_not_null());
                let when_then_expr = vec![(Box::new(found), Box::new(value))];
                typed_like(Expr::Case(Case { expr: None, when_then_expr, else_expr: missing.map(Box::new) }), field)
            }
        })
    });
    let values = values.collect::<Result<Vec<_>>>()?;
    Ok(Some((joined, values)))
}

/// An inner plan, taken apart.
struct Query<'a> {
    /// Over columns of the aggregate, or of `base`.
    outputs: Vec<Expr>,
    rows: Rows<'a>,
    /// What is filtered by the outer row.
    base: &'a LogicalPlan,
}

enum Rows<'a> {
    Aggregated(&'a Aggregate),
    First(Vec<SortExpr>),
    Only,
}

impl Query<'_> {
    fn of(inner: &LogicalPlan) -> Result<Option<Query<'_>>> {
        let mut outputs = inner.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
        let (mut order, mut limited, mut plan) = (Vec::new(), false, inner);
        loop {
            plan = match plan {
                LogicalPlan::Projection(projection) => {
                    if projection.expr.iter().any(Expr::is_volatile) {
                        return Ok(None);
                    }
                    let below = |column: &Column| {
                        let at = projection.schema.index_of_column(column)?;
                        allowance::count(expr_bytes(&projection.expr[at])?);
                        Ok(projection.expr[at].clone().unalias_nested().data)
                    };
                    substitute(&mut outputs, &mut order, below)?;
                    &projection.input
                }
                LogicalPlan::SubqueryAlias(alias) => {
                    let below = |column: &Column| {
                        let at = alias.schema.index_of_column(column)?;
                        Ok(Expr::Column(Column::from(alias.input.schema().qualified_field(at))))
                    };
                    substitute(&mut outputs, &mut order, below)?;
                    &alias.input
                }
                LogicalPlan::Limit(limit) if !limited && limit.skip.is_none() && is_one(limit.fetch.as_deref()) => {
                    limited = true;
                    &limit.input
                }
                LogicalPlan::Sort(sort) if sort.fetch.is_none_or(|fetch| fetch == 1) => {
                    limited |= sort.fetch.is_some();
                    if limited && order.is_empty() {
                        order.clone_from(&sort.expr);
                    }
                    &sort.input
                }
                LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
                    // Its one row is sorted and limited already.
                    let rows = Rows::Aggregated(aggregate);
                    let plain = node_may(Rewrite::Speculate, plan)
                        && !aggregate
                            .aggr_expr
                            .iter()
                            .any(|call| call.contains_outer() || call.contains_scalar_subquery())
                        && !outputs.iter().any(Expr::contains_outer)
                        && !sees_order(aggregate)?;
                    return Ok(plain.then_some(Query { outputs, rows, base: &aggregate.input }));
                }
                _ => break,
            };
        }
        let rows = if limited { Rows::First(order) } else { Rows::Only };
        Ok(Some(Query { outputs, rows, base: plan }))
    }
}

impl Query<'_> {
    fn order(&self) -> impl Iterator<Item = &Expr> {
        let order = if let Rows::First(order) = &self.rows { &order[..] } else { &[] };
        order.iter().map(|key| &key.expr)
    }
}

fn is_one(fetch: Option<&Expr>) -> bool {
    matches!(fetch, Some(Expr::Literal(ScalarValue::Int64(Some(1)), _)))
}

fn substitute(outputs: &mut [Expr], order: &mut [SortExpr], below: impl Fn(&Column) -> Result<Expr>) -> Result<()> {
    for expr in outputs.iter_mut().chain(order.iter_mut().map(|key| &mut key.expr)) {
        *expr = replace_columns(std::mem::take(expr), &below)?;
    }
    Ok(())
}

/// The side of the join that has one row for each key.
struct Side {
    plan: LogicalPlan,
    relation: TableReference,
    keys: Vec<Column>,
    /// Columns of the inner plan, and their names here.
    columns: Vec<(Column, String)>,
    /// Whether the outer row has found its group; `None`: a key that is not NULL says so.
    found: Option<Expr>,
}

impl Side {
    fn column(&self, inner: &Column) -> Column {
        let name = self.columns.iter().find(|(known, _)| known == inner).map_or(&inner.name, |(_, name)| name);
        Column::new(Some(self.relation.clone()), name)
    }

    /// `output` for outer rows with and without a group. `None` unless each aggregate that it reads has a known value over no rows.
    fn with_empty_groups(&self, output: &Expr, aggregate: &Aggregate) -> Result<Option<Expr>> {
        let mut is_known = true;
        let value = replace_columns(output.clone(), |column| {
            let own = Expr::Column(self.column(column));
            let empty = answer::over_no_rows(&aggregate.aggr_expr[aggregate.schema.index_of_column(column)?]);
            is_known &= empty.is_some();
            match empty.flatten() {
                Some(empty) => when(Expr::Column(self.keys[0].clone()).is_not_null(), own).otherwise(empty),
                None => Ok(own),
            }
        })?;
        Ok(is_known.then_some(value))
    }

    /// `exprs` are the columns; keys come first.
    fn new(
        plan: LogicalPlan,
        relation: &TableReference,
        keys: usize,
        columns: Vec<(Column, String)>,
        found: Option<&str>,
    ) -> Result<Side> {
        let plan = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(plan), relation.clone())?);
        let keys = plan.schema().columns().into_iter().take(keys).collect();
        let found = found.map(|name| scalar(SINGLE_ROW, vec![Expr::Column(Column::new(Some(relation.clone()), name))]));
        Ok(Side { plan, relation: relation.clone(), keys, columns, found })
    }
}

fn group_keys(keys: &[(Column, Expr)]) -> Vec<Expr> {
    let name = |at: usize| format!("{MARK}key{at}");
    (0..).zip(keys).map(|(at, (column, _))| Expr::Column(column.clone()).alias(name(at))).collect()
}

fn aggregated(
    plan: LogicalPlan,
    keys: &[(Column, Expr)],
    aggregate: &Aggregate,
    relation: &TableReference,
) -> Result<Side> {
    let columns = aggregate.schema.columns();
    let names = (0..columns.len()).map(|at| format!("{MARK}column{at}")).collect::<Vec<_>>();
    let calls = aggregate.aggr_expr.iter().zip(&names).map(|(call, name)| call.clone().unalias().alias(name));
    let grouped = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), group_keys(keys), calls.collect())?);
    Side::new(grouped, relation, keys.len(), columns.into_iter().zip(names).collect(), None)
}

/// The columns that expressions read, each once, with a name.
fn read(outputs: &[Expr]) -> Vec<(Column, String)> {
    let mut columns: Vec<(Column, String)> = Vec::new();
    for column in outputs.iter().flat_map(Expr::column_refs) {
        if !columns.iter().any(|(known, _)| known == column) {
            columns.push((column.clone(), format!("{MARK}column{}", columns.len())));
        }
    }
    columns
}

fn first_value(column: &Column, order: &[SortExpr]) -> Expr {
    let args = vec![Expr::Column(column.clone())];
    Expr::AggregateFunction(AggregateFunction::new_udf(FirstValue.function(), args, false, None, order.to_vec(), None))
}

fn first(
    plan: LogicalPlan,
    keys: &[(Column, Expr)],
    outputs: &[Expr],
    order: &[SortExpr],
    relation: &TableReference,
) -> Result<Side> {
    let columns = read(outputs);
    let calls = columns.iter().map(|(column, name)| first_value(column, order).alias(name)).collect();
    let grouped = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), group_keys(keys), calls)?);
    Side::new(grouped, relation, keys.len(), columns, None)
}

fn only(
    plan: LogicalPlan,
    keys: &[(Column, Expr)],
    outputs: &[Expr],
    relation: &TableReference,
    table_of: TableOf,
) -> Result<Side> {
    let columns = read(outputs);
    if is_unique(&plan, keys, table_of) {
        let own = columns.iter().map(|(column, name)| Expr::Column(column.clone()).alias(name));
        let plan = projected(plan, group_keys(keys).into_iter().chain(own).collect())?;
        return Side::new(plan, relation, keys.len(), columns, None);
    }
    let count = format!("{MARK}rows");
    let calls = columns.iter().map(|(column, name)| first_value(column, &[]).alias(name));
    let calls = calls.chain([Count.call(lit(1_i64)).alias(&count)]).collect();
    let grouped = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), group_keys(keys), calls)?);
    Side::new(grouped, relation, keys.len(), columns, Some(&count))
}

/// Whether the keys cover a unique key of the one table that `plan` reads.
fn is_unique(plan: &LogicalPlan, keys: &[(Column, Expr)], table_of: TableOf) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => is_unique(&filter.input, keys, table_of),
        LogicalPlan::TableScan(scan) => {
            let has = |name: &String| keys.iter().any(|(column, _)| column.name == *name);
            table_of(scan).is_some_and(|table| unique_keys(&table).iter().any(|key| key.iter().all(has)))
        }
        // Its columns have the same names.
        LogicalPlan::SubqueryAlias(alias) if matches!(*alias.input, LogicalPlan::TableScan(_)) => {
            is_unique(&alias.input, keys, table_of)
        }
        _ => false,
    }
}

/// A sub-query for what an output is over no rows.
fn over_no_rows(aggregate: &Aggregate, input: &LogicalPlan, output: Expr, numbers: &Numbers) -> Result<Expr> {
    let none = filtered(input.clone(), vec![lit(false)])?;
    let grouped = Aggregate::try_new(Arc::new(none), Vec::new(), aggregate.aggr_expr.clone())?;
    let value = projected(LogicalPlan::Aggregate(grouped), vec![output.alias(format!("{MARK}none"))])?;
    once_if_read(value, numbers.next())
}
