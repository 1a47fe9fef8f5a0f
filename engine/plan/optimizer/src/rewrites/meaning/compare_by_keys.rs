//! Puts the keys of `functions::keys::comparison` into sorts, groups, joins, windows and aggregates, also those of earlier rewrites.
//! ```text
//! SELECT n FROM t GROUP BY n    -- 1.0 and 1.00 are one group
//! Aggregate by n   =>   Aggregate by key(n): first_value(n)
//! ```
//! It is valid when keys compare as their values do in PostgreSQL, and no result shows a key. DataFusion groups the two zeros of floats as
//! one, but sorts `-0` before `0`. So floats get a key only where a later key orders the ties, or where ties are peers.

use super::fill_gaps::has_bucket;
use aggregates::Kind;
use arrow::datatypes::Field;
use datafusion::common::float_semantics::has_float_leaf;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::{AggregateFunction, Alias, Sort, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprSchemable, GroupingSet, LogicalPlan, Projection, lit, when,
};
use functions::internal::column_type::typed_like;
use functions::keys::canonical::{CANONICAL, has_intervals};
use functions::keys::comparison::{Key, NUMERIC_KEY};
use functions::types::{NUMERIC, TIMESTAMP, is_exact};
use functions::{ScalarKind, ScalarProperty, call, computes_key, finite_field_type};
use hyperfunctions::accuracy_of;
use semantics::plans::{PlanWalk, TreeWalk, has_part};
use std::sync::Arc;
use types::PgType;

/// Begins the name of the column with the first value of each group.
const SHOWN_PREFIX: &str = "first key of ";

/// The column whose value this expression shows for a group that is grouped by a key.
pub fn shown_value(expr: &Expr) -> Option<&Column> {
    expr.column_refs().into_iter().find(|column| column.relation.is_none() && column.name.starts_with(SHOWN_PREFIX))
}

/// The key of `expr`, if `choose` finds one for its type.
fn key_of(expr: &Expr, schema: &DFSchema, choose: impl Fn(&PgType) -> Option<Key>) -> Option<Expr> {
    // Most literals need no field made for them. An interval is one when it is the value of a parameter.
    if matches!(expr, Expr::Literal(value, _) if !has_intervals(&value.data_type()) && !value.data_type().is_nested()) {
        return None;
    }
    let ty = type_of(&expr.to_field(schema).ok()?.1)?;
    let key = choose(&ty)?;
    Some(applied(key, expr, key.type_argument(&ty).map(lit)))
}

/// The key by which numerics of different scales are equal.
const NUMERIC_VALUES: Key = Key { function: NUMERIC_KEY, orders_only: false };
/// The key by which both zeros of floats are equal.
const ONE_ZERO: Key = Key { function: CANONICAL, orders_only: false };

/// A key is its own key.
fn applied(key: Key, expr: &Expr, argument: Option<Expr>) -> Expr {
    match expr {
        Expr::ScalarFunction(call) if computes_key(&call.func, key) => expr.clone(),
        _ => call(key.function, [expr.clone()].into_iter().chain(argument).collect()),
    }
}

fn type_of(field: &Field) -> Option<PgType> {
    match PgType::from_field(field)? {
        // Decimals of one scale are compared as they are.
        PgType::Numeric(_) => PgType::from_arrow(field.data_type()),
        ty => Some(ty),
    }
}

fn group_key(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let is_needless = |key: &Key| key.orders_only || (key.function == NUMERIC_KEY && has_one_scale(expr, schema));
    key_of(expr, schema, |ty| Key::of(ty).filter(|key| !is_needless(key))).filter(|_| !is_canonical(expr))
}

/// Whether an exact number has the same scale in all rows, so that equal values are written alike.
fn has_one_scale(expr: &Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::Literal(..) => true,
        Expr::Alias(alias) => has_one_scale(&alias.expr, schema),
        Expr::ScalarFunction(call) if ScalarKind::of(&call.func).has(ScalarProperty::Rounds) => {
            call.args.iter().skip(1).all(|places| matches!(places, Expr::Literal(..)))
        }
        Expr::ScalarFunction(call)
            if matches!(
                ScalarKind::of(&call.func),
                ScalarKind::NumericAdd | ScalarKind::NumericSub | ScalarKind::NumericMul
            ) =>
        {
            call.args.iter().all(|arg| has_one_scale(arg, schema))
        }
        Expr::ScalarFunction(call)
            if ScalarKind::of(&call.func) == ScalarKind::Extract
                && let Some(field) = call.args[0].as_literal().and_then(|field| field.try_as_str()?)
                && finite_field_type(field, &TIMESTAMP).is_some() =>
        {
            true
        }
        other => other.get_type(schema).is_ok_and(|ty| ty != NUMERIC && is_exact(&ty)),
    }
}

fn is_canonical(expr: &Expr) -> bool {
    ScalarKind::called_by(expr) == ScalarKind::CanonicalForm
}

/// Whether `expr` may hold `-0`.
fn has_two_zeros(expr: &Expr, schema: &DFSchema) -> bool {
    !is_canonical(expr) && expr.get_type(schema).is_ok_and(|ty| has_float_leaf(&ty))
}

/// Puts a key in the place of `expr` if it needs one to be sorted, and says whether it did. `ties_count`: equal values must be
/// sorted as equal.
fn key_for_sorting(expr: &mut Expr, ties_count: bool, schema: &DFSchema) -> bool {
    if let Some(key) = key_of(expr, schema, Key::for_order) {
        *expr = key;
    } else if ties_count && has_two_zeros(expr, schema) {
        *expr = call(CANONICAL, vec![std::mem::take(expr)]);
    } else {
        return false;
    }
    true
}

pub fn compare_by_keys(plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
    Ok(plan.change_nested_up(&mut node)?.data)
}

fn node(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Sort(mut sort) => {
            let schema = Arc::clone(sort.input.schema());
            let changed = sorted_by_keys(&mut sort.expr, 0, &schema);
            Ok(Transformed::new_transformed(LogicalPlan::Sort(sort), changed))
        }
        LogicalPlan::Aggregate(_) => within_calls(plan)?.transform_data(|plan| match plan {
            // The groups of gap filling get their keys from `fill_gaps`, which must first see which columns they are.
            LogicalPlan::Aggregate(aggregate) if !has_bucket(&aggregate) => with_group_keys(aggregate),
            plan => Ok(Transformed::no(plan)),
        }),
        LogicalPlan::Distinct(Distinct::All(input))
            if input.schema().fields().iter().any(|field| has_key(field, Key::of)) =>
        {
            let columns: Vec<Expr> = input.schema().columns().into_iter().map(Expr::Column).collect();
            Ok(Transformed::yes(grouped_by_keys(Aggregate::try_new(input, columns, Vec::new())?)?))
        }
        // INTERSECT and EXCEPT are joins by all columns.
        LogicalPlan::Join(mut join) => {
            let (left, right) = (Arc::clone(join.left.schema()), Arc::clone(join.right.schema()));
            let mut changed = false;
            for (a, b) in &mut join.on {
                let types = [a.get_type(&left)?, b.get_type(&right)?];
                let keys = match types.contains(&NUMERIC) && types.iter().all(is_exact) {
                    true => Some((applied(NUMERIC_VALUES, a, None), applied(NUMERIC_VALUES, b, None))),
                    false => key_of(a, &left, Key::of).zip(key_of(b, &right, Key::of)),
                };
                if let Some(keys) = keys {
                    (*a, *b) = keys;
                    changed = true;
                }
            }
            Ok(Transformed::new_transformed(LogicalPlan::Join(join), changed))
        }
        LogicalPlan::Window(_) => within_calls(plan),
        plan => Ok(Transformed::no(plan)),
    }
}

/// The aggregation with the same columns, grouped by keys where its groups need them.
pub(super) fn with_group_keys(aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
    match groups_by_keys(&aggregate.group_expr, aggregate.input.schema()) {
        true => grouped_by_keys(aggregate).map(Transformed::yes),
        false => Ok(Transformed::no(LogicalPlan::Aggregate(aggregate))),
    }
}

/// For an operator that tells values apart by their bytes. `None` if equal values are written alike.
pub(super) fn exact_key(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    group_key(expr, schema).or_else(|| has_two_zeros(expr, schema).then(|| applied(ONE_ZERO, expr, None)))
}

fn groups_by_keys(exprs: &[Expr], schema: &DFSchema) -> bool {
    exprs.iter().any(|expr| match expr {
        Expr::GroupingSet(sets) => sets.distinct_expr().iter().any(|expr| group_key(expr, schema).is_some()),
        expr => group_key(expr, schema).is_some(),
    })
}

fn has_key(field: &Field, choose: fn(&PgType) -> Option<Key>) -> bool {
    type_of(field).is_some_and(|ty| choose(&ty).is_some())
}

/// Rows that are equal in the first `peer_keys` keys belong together.
fn sorted_by_keys(exprs: &mut [Sort], peer_keys: usize, schema: &DFSchema) -> bool {
    let with_ties = peer_keys.max(exprs.len().saturating_sub(1));
    let mut changed = false;
    for (at, sort) in exprs.iter_mut().enumerate() {
        changed |= key_for_sorting(&mut sort.expr, at < with_ties, schema);
    }
    changed
}

/// For PARTITION BY.
fn grouped_by_sorting(exprs: &mut [Expr], schema: &DFSchema) -> bool {
    let mut changed = false;
    for expr in exprs {
        changed |= key_for_sorting(expr, true, schema);
    }
    changed
}

/// `PARTITION BY` and `ORDER BY` within a window or an aggregate.
fn within_calls(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = merge_schema(&plan.inputs());
    // A value with a key need not be a column.
    let computes = |expr: &Expr| {
        has_part(expr, |part| {
            matches!(part, Expr::ScalarFunction(_) | Expr::Cast(_) | Expr::Literal(ScalarValue::List(_), _))
        })
    };
    let is_plain = |field: &Field| !has_float_leaf(field.data_type()) && !has_key(field, Key::for_order);
    if schema.fields().iter().all(|field| is_plain(field)) && !plan.expressions().iter().any(computes) {
        return Ok(Transformed::no(plan));
    }
    let names = NamePreserver::new(&plan);
    let rewritten = plan.change_expressions(&mut |expr| {
        let name = names.save(&expr);
        let keyed = expr.transform_up(|expr| Ok(within_call(expr, &schema)))?;
        Ok(keyed.update_data(|expr| name.restore(expr)))
    })?;
    match rewritten.transformed {
        true => Ok(Transformed::yes(rewritten.data.recompute_schema()?)),
        false => Ok(rewritten),
    }
}

fn within_call(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    // Continuous aggregates have stored the least text of a `jsonb`, which has no `min` in PostgreSQL.
    let for_extremes = |ty: &PgType| Key::for_extremes(ty).filter(|_| *ty != PgType::Jsonb);
    let changed = match &mut expr {
        Expr::WindowFunction(window) => {
            let WindowFunction { fun, params } = window.as_mut();
            grouped_by_sorting(&mut params.partition_by, schema)
                | sorted_by_keys(&mut params.order_by, usize::MAX, schema)
                | (params.distinct && distinct_by_keys(fun.name(), &mut params.args, schema))
        }
        Expr::AggregateFunction(AggregateFunction { func, params })
            if matches!(Kind::of(func), Kind::Min | Kind::Max) =>
        {
            let Some(key) = key_of(&params.args[0], schema, for_extremes) else { return Transformed::no(expr) };
            (params.order_by, params.distinct) = (vec![key.sort(Kind::of(func) == Kind::Min, false)], false);
            *func = Kind::FirstValue.function();
            true
        }
        Expr::AggregateFunction(AggregateFunction { func, params }) => {
            sorted_by_keys(&mut params.order_by, if params.distinct { usize::MAX } else { 0 }, schema)
                | (params.distinct && distinct_by_keys(func.name(), &mut params.args, schema))
        }
        _ => false,
    };
    Transformed::new_transformed(expr, changed)
}

/// Replaces the arguments of a call with DISTINCT by their keys, as far as its result cannot show that.
fn distinct_by_keys(function: &str, args: &mut [Expr], schema: &DFSchema) -> bool {
    let kind = Kind::named(function);
    let is_hidden = |key: &Key| kind == Kind::Count || (key.function == NUMERIC_KEY && accuracy_of(function).is_some());
    let mut changed = false;
    for arg in args.iter_mut().filter(|_| kind != Kind::DistinctValues) {
        let one_zero = has_two_zeros(arg, schema).then(|| applied(ONE_ZERO, arg, None));
        if let Some(key) = key_of(arg, schema, |ty| Key::of(ty).filter(is_hidden)).or(one_zero) {
            (*arg, changed) = (key, true);
        }
    }
    changed
}

/// Whether the accumulator of a call with DISTINCT compares keys. A GROUP BY of its argument cannot do that work.
pub(crate) fn has_distinct_keys(aggregate: &Aggregate) -> bool {
    let is_keyed = |arg: &Expr| group_key(arg, aggregate.input.schema()).is_some();
    aggregate.aggr_expr.iter().any(|expr| match expr {
        Expr::AggregateFunction(AggregateFunction { func, params }) if params.distinct => {
            let kind = Kind::of(func);
            (matches!(kind, Kind::Sum | Kind::Avg) || kind.spread().is_some()) && params.args.iter().any(is_keyed)
        }
        _ => false,
    })
}

/// Groups by keys, and above it a projection with the columns that there were: of each group its first value.
fn grouped_by_keys(aggregate: Aggregate) -> Result<LogicalPlan> {
    let input_schema = Arc::clone(aggregate.input.schema());
    let output_schema = Arc::clone(&aggregate.schema);
    let mut shown: Vec<(Column, String, String)> = Vec::new();
    let mut values = Vec::new();
    let mut key = |expr: Expr| match group_key(&expr, &input_schema) {
        None => expr,
        Some(key) => {
            let (relation, name) = expr.qualified_name();
            let column = Column::new(relation, name);
            let key_name = format!("key of {}", column.flat_name());
            // It may be in several grouping sets.
            if !shown.iter().any(|(of, ..)| *of == column) {
                let value_name = format!("{SHOWN_PREFIX}{}", column.flat_name());
                values.push(Kind::FirstValue.call(expr.clone()).alias(&value_name));
                shown.push((column, key_name.clone(), value_name));
            }
            key.alias(key_name)
        }
    };
    let mut keys = |exprs: Vec<Expr>| exprs.into_iter().map(&mut key).collect::<Vec<_>>();
    let mut group_expr = Vec::new();
    for expr in aggregate.group_expr {
        match expr {
            Expr::GroupingSet(set) => group_expr.push(Expr::GroupingSet(match set {
                GroupingSet::Rollup(exprs) => GroupingSet::Rollup(keys(exprs)),
                GroupingSet::Cube(exprs) => GroupingSet::Cube(keys(exprs)),
                GroupingSet::GroupingSets(sets) => GroupingSet::GroupingSets(sets.into_iter().map(&mut keys).collect()),
            })),
            expr => group_expr.extend(keys(vec![expr])),
        }
    }
    let mut aggr_expr = aggregate.aggr_expr;
    aggr_expr.extend(values);
    let inner = LogicalPlan::Aggregate(Aggregate::try_new(aggregate.input, group_expr, aggr_expr)?);
    let columns = output_schema.iter().map(|(relation, field)| {
        let column = Column::new(relation.cloned(), field.name());
        match shown.iter().find(|(of, ..)| *of == column) {
            None => Ok(Expr::Column(column)),
            Some((_, key_name, value_name)) => {
                let (key, value) = (Column::new_unqualified(key_name), Column::new_unqualified(value_name));
                let value = when(Expr::Column(key).is_not_null(), Expr::Column(value)).end()?;
                Ok(Expr::Alias(Alias {
                    expr: Box::new(typed_like(value, field)),
                    relation: relation.cloned(),
                    name: field.name().clone(),
                    metadata: Some(FieldMetadata::from(field.metadata().clone())),
                }))
            }
        }
    });
    let columns = columns.collect::<Result<Vec<_>>>()?;
    Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(inner))?))
}
