//! Rewrites the operators of an inner plan so that they work on the rows of each number. What does not depend on the outer row stays as it is.
//!
//! Joins and exchanges mix the rows. So the order that a single run would have travels in columns, which are pruned if nobody reads them.

use super::given::{self, Source};
use super::references::{position_of, resolved};
use super::{Query, Stage, declined};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, JoinType, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::logical_plan::{MaterializedCteId, MaterializedCtePlan};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Expr, FetchType, Filter, Limit, LogicalPlan, SkipType, Sort, SortExpr, Union, Unnest, UserDefinedLogicalNodeCore,
    cast, lit,
};
use functions::effects::Rewrite;
use optimizer::rewrites::meaning::equate_signed_zeros::equate_signed_zeros;
use optimizer::rewrites::meaning::wrap_window_calls::wrap_window_calls;
use optimizer::rewrites::prune_columns::prune_columns;
use optimizer::rewrites::rule::logical;
use optimizer::rewrites::subqueries::buffer_shared_rows::has_unbound_scan;
use optimizer::rewrites::subqueries::columns::{MARK, extended};
use optimizer::rewrites::subqueries::node::Apply;
use optimizer::rewrites::subqueries::outer::{moved_to, reads_row};
use optimizer::rewrites::subqueries::tables::TableOf;
use semantics::plans::effects::expr_may;
use semantics::plans::in_order::{in_order, is_in_order};
use semantics::plans::shared_rows::is_scan_of;
use semantics::plans::{TreeWalk, all_columns, filtered, projected};
use semantics::security::is_barrier;
use std::sync::Arc;
use tree::stack::with_large_stack;

pub(super) struct Rewriter<'a> {
    /// The number of the `Apply`.
    pub apply: usize,
    pub state: &'a SessionState,
    pub table_of: TableOf,
    pub values: Vec<FieldRef>,
    pub stages: Vec<Stage>,
    /// See [`super::BatchPlan`].
    pub meets_most_rows: bool,
    shared: Vec<(MaterializedCteId, Staged)>,
    names_count: usize,
}

/// How to read the result of a stage.
#[derive(Clone)]
pub(super) struct Staged {
    stage: usize,
    fields: Fields,
    order: Vec<SortOptions>,
}

/// The rows of an operator for all outer rows. It has the operator's columns under their names, and these further ones.
pub(super) struct Numbered {
    pub plan: LogicalPlan,
    pub number: Column,
    /// The first outer values, as far as they have come along.
    pub values: Vec<Column>,
    /// The columns that order the rows of a number.
    pub order: Vec<SortExpr>,
}

impl Numbered {
    pub(super) fn number(&self) -> Expr {
        Expr::Column(self.number.clone())
    }

    /// Returns the same rows with `exprs` as their own columns.
    pub(super) fn projected(self, exprs: impl IntoIterator<Item = Expr>, names: Vec<Column>) -> Result<Numbered> {
        let mut exprs = exprs.into_iter().zip(names).map(named).chain([self.number()]).collect::<Vec<_>>();
        exprs.extend(self.values.iter().cloned().map(Expr::Column));
        exprs.extend(self.order.iter().map(|key| key.expr.clone()));
        Ok(Numbered { plan: projected(self.plan, exprs)?, ..self })
    }
}

impl<'a> Rewriter<'a> {
    pub(super) fn new(apply: usize, row: &Schema, state: &'a SessionState, table_of: TableOf) -> Rewriter<'a> {
        Rewriter {
            apply,
            state,
            table_of,
            values: row.fields().to_vec(),
            stages: Vec::new(),
            meets_most_rows: false,
            shared: Vec::new(),
            names_count: 0,
        }
    }

    /// `plan` is as it runs for a single row.
    pub(super) fn query(&mut self, plan: LogicalPlan, is_scalar: bool) -> Result<Query> {
        let plan = self.with_references(plan)?;
        let rows = self.rows(&plan)?;
        self.finished(rows, plan.schema().columns(), is_scalar)
    }

    /// Lets `rows` run ahead of the rest.
    pub(super) fn stage(
        &mut self,
        rows: Numbered,
        columns: Vec<Column>,
        kind: impl FnOnce(Query) -> Stage,
    ) -> Result<Staged> {
        let query = self.finished(rows, columns, false)?;
        let (fields, order) = (query.plan.schema().fields().clone(), query.order.clone());
        self.stages.push(kind(query));
        Ok(Staged { stage: self.stages.len() - 1, fields, order })
    }

    pub(super) fn result_of(&mut self, staged: &Staged, columns: Vec<Column>) -> Result<Numbered> {
        let (number, keys) = (self.name(), self.names(staged.order.len()));
        let names = [columns, vec![number.clone()], keys.clone()].concat();
        let plan = given::scan(Source::Stage(staged.stage), &staged.fields, names)?;
        let order = keys.into_iter().zip(&staged.order);
        let order = order.map(|(key, how)| Expr::Column(key).sort(!how.descending, how.nulls_first)).collect();
        Ok(Numbered { plan, number, values: Vec::new(), order })
    }

    /// The stage whose result `node` reads.
    pub(super) fn shared_rows(&self, node: &LogicalPlan) -> Option<Staged> {
        let (_, staged) = self.shared.iter().rfind(|(id, _)| is_scan_of(node, *id))?;
        Some(staged.clone())
    }

    fn finished(&self, rows: Numbered, columns: Vec<Column>, is_scalar: bool) -> Result<Query> {
        // Only the operators of the inner plan itself can read the result of a stage.
        if has_unbound_scan(&rows.plan) {
            return Err(declined("shared rows in a nested sub-query"));
        }
        let (columns_count, order) = (columns.len(), if is_scalar { Vec::new() } else { rows.order });
        let rows = Numbered { values: Vec::new(), order, ..rows };
        let rows = rows.projected(columns.clone().into_iter().map(Expr::Column), columns)?;
        let mut plan = wrap_window_calls(rows.plan, self.state.config_options())?;
        for rule in [logical(None, equate_signed_zeros), prune_columns()] {
            plan = rule.rewrite(plan, self.state)?.data;
        }
        let order = rows.order.iter().map(|key| SortOptions::new(!key.asc, key.nulls_first)).collect();
        Ok(Query { plan, columns_count, order, is_scalar })
    }

    pub(super) fn rows(&mut self, plan: &LogicalPlan) -> Result<Numbered> {
        match self.is_correlated(plan) {
            true => with_large_stack(|| self.operator(plan)),
            false => self.paired(plan, Vec::new()),
        }
    }

    fn operator(&mut self, plan: &LogicalPlan) -> Result<Numbered> {
        match plan {
            LogicalPlan::Filter(filter) => self.filter(filter),
            LogicalPlan::Projection(list) => {
                let (rows, exprs) = self.input(&list.input, list.expr.clone())?;
                rows.projected(exprs, list.schema.columns())
            }
            LogicalPlan::SubqueryAlias(alias) => {
                self.rows(&alias.input)?.projected(all_columns(&alias.input), alias.schema.columns())
            }
            LogicalPlan::Sort(sort) => self.nearest(sort)?.map_or_else(|| self.sort(sort), Ok),
            LogicalPlan::Limit(limit) => match (limit.get_skip_type()?, limit.get_fetch_type()?) {
                (SkipType::Literal(skip), FetchType::Literal(fetch)) => {
                    let nearest = fetch.and_then(|count| self.any_rows(&limit.input, skip.saturating_add(count)));
                    let rows = self.rows(nearest.as_ref().unwrap_or(&limit.input))?;
                    self.limited(rows, skip, fetch)
                }
                _ => self.computed_limit(limit),
            },
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Union(union) => self.union(union),
            LogicalPlan::Unnest(unnest) => {
                let rows = self.rows(&unnest.input)?;
                let unnest = Unnest::try_new(Arc::new(rows.plan), unnest.exec_columns.clone(), unnest.options.clone())?;
                self.as_they_come(Numbered { plan: LogicalPlan::Unnest(unnest), ..rows })
            }
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(shared)) => {
                let rows = self.rows(&shared.cte)?;
                let staged = self.stage(rows, shared.cte.schema().columns(), Stage::Shared)?;
                self.shared.push((shared.id, staged));
                let readers = self.rows(&shared.continuation);
                self.shared.pop();
                readers
            }
            _ if let Some(staged) = self.shared_rows(plan) => self.result_of(&staged, plan.schema().columns()),
            LogicalPlan::Extension(own) if is_in_order(own.node.as_ref()) => self.rows(plan.inputs()[0]),
            LogicalPlan::Extension(own) if is_barrier(own.node.as_ref()) => {
                let rows = self.rows(plan.inputs()[0])?;
                Ok(Numbered { plan: plan.with_new_exprs(Vec::new(), vec![rows.plan])?, ..rows })
            }
            _ => self.nested(Apply::of(plan).ok_or_else(|| declined("this operator"))?.clone()),
        }
    }

    fn filter(&mut self, filter: &Filter) -> Result<Numbered> {
        let conditions = split_conjunction_owned(filter.predicate.clone());
        if !self.is_correlated(&filter.input) {
            return self.paired(&filter.input, conditions);
        }
        let (rows, conditions) = self.input(&filter.input, conditions)?;
        Ok(Numbered { plan: filtered(rows.plan, conditions)?, ..rows })
    }

    /// Joins the outer rows with a plan that does not depend on them.
    pub(super) fn paired(&mut self, plan: &LogicalPlan, conditions: Vec<Expr>) -> Result<Numbered> {
        let outer = self.outer()?;
        let (mut of_outer, mut of_inner, mut of_both) = (Vec::new(), Vec::new(), Vec::new());
        for condition in conditions {
            let side = match (condition.contains_outer(), condition.any_column_refs()) {
                (_, false) => &mut of_outer,
                (false, true) if expr_may(Rewrite::Move, &condition, plan.schema()) => &mut of_inner,
                _ => &mut of_both,
            };
            side.push(resolved(condition, &outer.values)?);
        }
        let left = filtered(outer.plan, of_outer)?;
        if matches!(plan, LogicalPlan::EmptyRelation(one) if one.produce_one_row && one.schema.fields().is_empty()) {
            return Ok(Numbered { plan: left, ..outer });
        }
        let (right, order) = self.with_own_order(plan)?;
        let plan = self.joined(left, filtered(right, of_inner)?, JoinType::Inner, of_both)?;
        Ok(Numbered { plan, order, ..outer })
    }

    /// A plan that does not depend on the outer row, with a column for the order of its rows if they have one.
    pub(super) fn with_own_order(&mut self, plan: &LogicalPlan) -> Result<(LogicalPlan, Vec<SortExpr>)> {
        if !has_order(plan, self.table_of) {
            return Ok((plan.clone(), Vec::new()));
        }
        let (plan, place) = self.with_places(keeping_sort(plan.clone())?, None, Vec::new())?;
        Ok((plan, vec![place]))
    }

    /// Keeps the order in which an operator makes several rows of one.
    fn as_they_come(&mut self, mut rows: Numbered) -> Result<Numbered> {
        let (plan, place) = self.with_places(rows.plan, None, Vec::new())?;
        rows.order.push(place);
        Ok(Numbered { plan, ..rows })
    }

    pub(super) fn sort(&mut self, sort: &Sort) -> Result<Numbered> {
        let (rows, keys) = self.input(&sort.input, sort.expr.iter().map(|key| key.expr.clone()).collect())?;
        let keys = sort.expr.iter().zip(keys).map(|(key, expr)| key.with_expr(expr)).collect();
        let rows = self.ordered_by(rows, keys)?;
        self.limited(rows, 0, sort.fetch)
    }

    pub(super) fn ordered_by(&mut self, rows: Numbered, keys: Vec<SortExpr>) -> Result<Numbered> {
        let names = self.names(keys.len());
        let order = keys.iter().zip(&names).map(|(key, name)| key.with_expr(Expr::Column(name.clone()))).collect();
        let plan = extended(rows.plan, keys.into_iter().map(|key| key.expr).zip(names).map(named))?;
        Ok(Numbered { plan, order, ..rows })
    }

    fn limited(&mut self, rows: Numbered, skip: usize, fetch: Option<usize>) -> Result<Numbered> {
        if skip == 0 && fetch.is_none() {
            return Ok(rows);
        }
        let (plan, place) = self.with_places(rows.plan, Some(&rows.number), rows.order)?;
        let last = fetch.map(|fetch| place.expr.clone().lt_eq(lit(skip.saturating_add(fetch) as u64)));
        let first = (skip > 0).then(|| place.expr.clone().gt(lit(skip as u64)));
        Ok(Numbered { plan: filtered(plan, last.into_iter().chain(first).collect())?, order: vec![place], ..rows })
    }

    /// Lowering gives such a limit only one of its counts.
    fn computed_limit(&mut self, limit: &Limit) -> Result<Numbered> {
        let ((Some(count), None) | (None, Some(count))) = (limit.skip.as_deref(), limit.fetch.as_deref()) else {
            return Err(declined("two computed counts"));
        };
        let (rows, mut counts) = self.input(&limit.input, vec![count.clone()])?;
        let (plan, place) = self.with_places(rows.plan, Some(&rows.number), rows.order)?;
        let (at, count) = (cast(place.expr.clone(), DataType::Int64), counts.swap_remove(0));
        let is_left_out = if limit.skip.is_some() { at.lt_eq(count) } else { at.gt(count) };
        Ok(Numbered { plan: filtered(plan, vec![is_left_out.is_not_true()])?, order: vec![place], ..rows })
    }

    /// The rows of a number come input by input.
    fn union(&mut self, union: &Union) -> Result<Numbered> {
        let (own, [number, turn, place]) = (self.names(union.schema.fields().len()), [(); 3].map(|()| self.name()));
        let mut inputs = Vec::with_capacity(union.inputs.len());
        for (at, input) in (0_u64..).zip(&union.inputs) {
            let rows = self.rows(input)?;
            let (plan, key) = match rows.order.is_empty() {
                true => (rows.plan, lit(0_u64).sort(true, false)),
                false => self.with_places(rows.plan, Some(&rows.number), rows.order)?,
            };
            let exprs = all_columns(input).into_iter().chain([Expr::Column(rows.number), lit(at), key.expr]);
            let names = own.iter().chain([&number, &turn, &place]).cloned();
            inputs.push(Arc::new(projected(plan, exprs.zip(names).map(named).collect())?));
        }
        let plan = LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?);
        let order = [turn, place].map(|key| Expr::Column(key).sort(true, false)).to_vec();
        let rows = Numbered { plan, number, values: Vec::new(), order };
        rows.projected(own.into_iter().map(Expr::Column), union.schema.columns())
    }

    /// An `Apply` within the inner plan gets the outer values as further keys.
    fn nested(&mut self, mut apply: Apply) -> Result<Numbered> {
        let mut rows = self.rows(&apply.outer)?;
        if reads_row(&apply.inner, self.apply) {
            rows = self.with_values(rows, self.values.len())?;
            let inner = Arc::unwrap_or_clone(apply.inner);
            apply.inner = Arc::new(moved_to(inner, self.apply, apply.number, apply.keys.len())?);
            apply.keys.extend(rows.values.iter().cloned());
            apply.row = Arc::new(Schema::new([&apply.row.fields()[..], &self.values].concat()));
        }
        let rows = Numbered { plan: apply.with_exprs_and_inputs(Vec::new(), vec![rows.plan])?.node(), ..rows };
        if apply.kind.is_scalar() { Ok(rows) } else { self.as_they_come(rows) }
    }

    /// The input of an operator, and the operator's expressions over it.
    pub(super) fn input(&mut self, plan: &LogicalPlan, exprs: Vec<Expr>) -> Result<(Numbered, Vec<Expr>)> {
        let mut count = 0;
        for expr in &exprs {
            expr.exists(|part| {
                count = position_of(part).map_or(count, |position| usize::max(count, position + 1));
                Ok(false)
            })?;
        }
        let rows = self.rows(plan)?;
        let rows = self.with_values(rows, count)?;
        let exprs = exprs.into_iter().map(|expr| resolved(expr, &rows.values)).collect::<Result<_>>()?;
        Ok((rows, exprs))
    }

    /// Looks the outer values up by the number, unless the first `count` of them have come along.
    fn with_values(&mut self, rows: Numbered, count: usize) -> Result<Numbered> {
        if rows.values.len() >= count {
            return Ok(rows);
        }
        let outer = self.outer()?;
        let same = outer.number().eq(rows.number());
        let plan = self.joined(outer.plan, rows.plan, JoinType::Inner, vec![same])?;
        Ok(Numbered { plan, order: rows.order, ..outer })
    }

    /// The outer rows themselves.
    pub(super) fn outer(&mut self) -> Result<Numbered> {
        let (number, values) = (self.name(), self.names(self.values.len()));
        let fields = [&[Arc::new(Field::new("number", DataType::Int32, false))], &self.values[..]].concat();
        let plan = given::scan(Source::Outer, &fields, [&number].into_iter().chain(&values).cloned().collect())?;
        Ok(Numbered { plan, number, values, order: Vec::new() })
    }

    /// Adds an outer value that a stage fills in, and returns its position.
    pub(super) fn add_value(&mut self, field: &Field) -> usize {
        self.values.push(Arc::new(field.clone().with_nullable(true)));
        self.values.len() - 1
    }

    /// A name that no other column has.
    pub(super) fn name(&mut self) -> Column {
        self.names_count += 1;
        Column::new_unqualified(format!("{MARK}batch{}", self.names_count))
    }

    pub(super) fn names(&mut self, count: usize) -> Vec<Column> {
        (0..count).map(|_| self.name()).collect()
    }
}

pub(super) fn named((expr, name): (Expr, Column)) -> Expr {
    match expr {
        Expr::Column(column) if column == name => Expr::Column(column),
        Expr::Alias(mut alias) => {
            (alias.relation, alias.name) = (name.relation, name.name);
            Expr::Alias(alias)
        }
        expr => expr.alias_qualified(name.relation, name.name),
    }
}

/// Whether somebody may rely on the order of the rows, as on that of a sort, of `VALUES` or of `generate_series`.
fn has_order(plan: &LogicalPlan, table_of: TableOf) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => table_of(scan).is_none(),
        LogicalPlan::Aggregate(_) => false,
        LogicalPlan::Sort(_) | LogicalPlan::Unnest(_) => true,
        _ => plan.inputs().into_iter().all(|input| has_order(input, table_of)),
    }
}

/// A sort right below a limit has no `InOrder`, and would be dropped below a window.
fn keeping_sort(plan: LogicalPlan) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Sort(_) => Ok(in_order(plan)),
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            plan.map_children(|input| keeping_sort(input).map(Transformed::yes)).data()
        }
        _ => Ok(plan),
    }
}
