//! Aggregates and windows over the rows of each number. The optimizer has made an aggregate of DISTINCT.

use super::declined;
use super::numbered::{Numbered, Rewriter, named};
use super::widening::open_range;
use aggregates::{Kind, Property};
use arrow::datatypes::DataType;
use datafusion::common::float_semantics::has_float_leaf;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, JoinType, Result};
use datafusion::logical_expr::expr::{AggregateFunction, WindowFunction};
use datafusion::logical_expr::utils::{conjunction, grouping_set_to_exprlist};
use datafusion::logical_expr::{
    Aggregate, EmptyRelation, Expr, ExprSchemable, GroupingSet, LogicalPlan, SortExpr, Window, WindowFrame,
    WindowFrameUnits, WindowFunctionDefinition, cast, ident, lit, when,
};
use functions::internal::column_type::typed_like;
use functions::keys::canonical::{CANONICAL, has_intervals};
use optimizer::rewrites::subqueries::answer::{grouped, over_no_rows};
use optimizer::rewrites::subqueries::outer::as_scalar_subquery;
use semantics::plans::in_order::is_in_order;
use semantics::plans::{TreeWalk, any_node};
use std::sync::Arc;

impl Rewriter<'_> {
    pub(super) fn aggregate(&mut self, aggregate: &Aggregate) -> Result<Numbered> {
        let keys = grouping_set_to_exprlist(&aggregate.group_expr)?;
        let exprs = keys.iter().copied().chain(&aggregate.aggr_expr).cloned().collect();
        let extreme = self.extreme_row(aggregate);
        self.meets_most_rows |= extreme.is_none() && open_range(&aggregate.input, self.table_of).is_some();
        let (rows, exprs) = self.input(extreme.as_ref().unwrap_or(&aggregate.input), exprs)?;
        let is_kept = |node: &LogicalPlan| matches!(node, LogicalPlan::Extension(it) if is_in_order(it.node.as_ref()));
        let (ties_count, names) = (any_node(&aggregate.input, is_kept), self.names(exprs.len()));
        let exprs = exprs.into_iter().zip(names.clone()).map(|(expr, name)| {
            let ordered = expr.transform_up(|mut part| {
                if let Expr::AggregateFunction(call) = &mut part {
                    order_aggregate(call, &rows, ties_count)?;
                }
                Ok(Transformed::yes(part))
            });
            Ok(named((ordered?.data, name)))
        });
        let mut new_keys = exprs.collect::<Result<Vec<_>>>()?;
        let (calls, mut values) = (new_keys.split_off(keys.len()), Vec::from_iter(names.into_iter().map(Expr::Column)));
        if let [sets @ Expr::GroupingSet(_)] = &aggregate.group_expr[..] {
            let new_key = |old: Expr| keys.iter().position(|key| **key == old).map_or(old, |at| new_keys[at].clone());
            new_keys = vec![sets.clone().map_children(|key| Ok(Transformed::yes(new_key(key))))?.data];
            values.insert(keys.len(), absent_keys(keys.len(), aggregate.schema.field(keys.len()).data_type())?);
        }
        // As the first key, it leaves the others their bits in the id of a grouping set.
        new_keys.insert(0, rows.number());
        let groups = Aggregate::try_new(Arc::new(rows.plan), new_keys, calls)?;
        let totals_count = match &groups.group_expr[..] {
            [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] => sets.iter().filter(|set| set.len() == 1).count(),
            _ => usize::from(keys.is_empty()),
        };
        let rows = match totals_count {
            0 => Numbered { plan: LogicalPlan::Aggregate(groups), values: Vec::new(), order: Vec::new(), ..rows },
            1 => self.for_all_numbers(groups, Expr::Column(rows.number), &mut values)?,
            _ => return Err(declined("several empty grouping sets")),
        };
        rows.projected(values, aggregate.schema.columns())
    }

    /// A group without keys has a row also for a number that has found none. The last `values` are the results of the calls.
    fn for_all_numbers(&mut self, groups: Aggregate, number: Expr, values: &mut [Expr]) -> Result<Numbered> {
        let none = EmptyRelation { produce_one_row: false, schema: Arc::clone(groups.input.schema()) };
        for (call, value) in groups.aggr_expr.iter().rev().zip(values.iter_mut().rev()) {
            let otherwise = match over_no_rows(call) {
                Some(None) => continue,
                Some(Some(value)) => value,
                None => as_scalar_subquery(grouped(LogicalPlan::EmptyRelation(none.clone()), vec![call.clone()])?),
            };
            let (_, field) = value.to_field(groups.schema.as_ref())?;
            *value = typed_like(when(number.clone().is_not_null(), value.clone()).otherwise(otherwise)?, &field);
        }
        let outer = self.outer()?;
        let same = outer.number().eq(number);
        let plan = self.joined(outer.plan, LogicalPlan::Aggregate(groups), JoinType::Left, vec![same])?;
        Ok(Numbered { plan, ..outer })
    }

    /// The rows leave in the order of the window, as they do in PostgreSQL.
    pub(super) fn window(&mut self, window: &Window) -> Result<Numbered> {
        let (mut rows, calls) = self.input(&window.input, window.window_expr.clone())?;
        let names = window.schema.columns().split_off(window.input.schema().fields().len());
        let mut keys = Vec::new();
        for (call, name) in calls.into_iter().zip(names) {
            let call = call.transform_up(|mut part| {
                if let Expr::WindowFunction(call) = &mut part {
                    keys = call.params.partition_by.iter().map(|key| key.clone().sort(true, false)).collect();
                    keys.extend(call.params.order_by.iter().cloned());
                    order_window(call, &rows.order)?;
                    call.params.partition_by.insert(0, rows.number());
                }
                Ok(Transformed::yes(part))
            })?;
            // The calls of one operator must have the same keys, and these may differ now.
            rows.plan = LogicalPlan::Window(Window::try_new(vec![named((call.data, name))], Arc::new(rows.plan))?);
        }
        keys.append(&mut rows.order);
        self.ordered_by(rows, keys)
    }

    /// `plan` with the place of each row among those of its `number`, or among all. Also returns the order by that place.
    pub(super) fn with_places(
        &mut self,
        plan: LogicalPlan,
        number: Option<&Column>,
        order: Vec<SortExpr>,
    ) -> Result<(LogicalPlan, SortExpr)> {
        let (mut call, place) = (WindowFunction::new(Kind::RowNumber.window(), Vec::new()), self.name());
        call.params.partition_by.extend(number.cloned().map(Expr::Column));
        (call.params.order_by, call.params.window_frame) = (order, WindowFrame::new(Some(true)));
        let window = Window::try_new(vec![Expr::from(call).alias(&place.name)], Arc::new(plan))?;
        Ok((LogicalPlan::Window(window), Expr::Column(place).sort(true, false)))
    }
}

/// The id of a grouping set as it would be without the number. It has a bit for each key that the set lacks.
fn absent_keys(keys_count: usize, ty: &DataType) -> Result<Expr> {
    let id = cast(ident(Aggregate::INTERNAL_GROUPING_ID), DataType::UInt64);
    let all = lit(1_u64.unbounded_shl(keys_count as u32).wrapping_sub(1));
    Ok(cast(when(id.clone().is_null(), all.clone()).otherwise(id & all)?, ty.clone()))
}

/// Tells a call the order of its rows, if its result shows it. With `ties_count` that is also true of rows that its own keys leave tied.
fn order_aggregate(call: &mut AggregateFunction, rows: &Numbered, ties_count: bool) -> Result<()> {
    if ties_count && matches!(Kind::of(&call.func), Kind::First | Kind::Last) {
        *call = as_first_value(call, rows.plan.schema())?;
    }
    let (kind, params, order) = (Kind::of(&call.func), &mut call.params, &rows.order);
    if kind.has(Property::ShowsOrder) && !params.distinct && (params.order_by.is_empty() || ties_count) {
        params.order_by.extend_from_slice(order);
    } else if kind == Kind::User && !order.is_empty() {
        return Err(declined("a user's aggregate of sorted rows"));
    }
    Ok(())
}

/// `last(v, key)` as `first_value(v ORDER BY key DESC) FILTER (WHERE key IS NOT NULL)`, to which further keys can be added.
/// Of tied rows, `first` and `last` both take the earliest.
fn as_first_value(call: &AggregateFunction, input: &DFSchema) -> Result<AggregateFunction> {
    let [value, key] = &call.params.args[..] else { return Err(declined("these arguments")) };
    let has_key = key.nullable(input)?.then(|| key.clone().is_not_null());
    let filter = conjunction(call.params.filter.as_deref().cloned().into_iter().chain(has_key)).map(Box::new);
    let (ty, ascends) = (key.get_type(input)?, Kind::of(&call.func) == Kind::First);
    let key = match has_float_leaf(&ty) || has_intervals(&ty) {
        true => functions::call(CANONICAL, vec![key.clone()]),
        false => key.clone(),
    };
    let order = std::iter::once(key.sort(ascends, !ascends)).chain(call.params.order_by.iter().cloned()).collect();
    Ok(AggregateFunction::new_udf(Kind::FirstValue.function(), vec![value.clone()], false, filter, order, None))
}

/// A window without ORDER BY takes its rows as they come, and they are all peers.
fn order_window(call: &mut WindowFunction, order: &[SortExpr]) -> Result<()> {
    if order.is_empty() || call.params.order_by.iter().any(|key| key.expr.any_column_refs()) {
        return Ok(());
    }
    let ignores_peers = match Kind::over_window(&call.fun) {
        Kind::Rank | Kind::DenseRank | Kind::PercentRank | Kind::CumeDist => return Ok(()),
        kind => kind.has(Property::IgnoresPeers) || matches!(call.fun, WindowFunctionDefinition::AggregateUDF(_)),
    };
    if !ignores_peers || call.params.window_frame.units != WindowFrameUnits::Rows {
        return Err(declined("a window over peers"));
    }
    call.params.order_by = order.to_vec();
    Ok(())
}
