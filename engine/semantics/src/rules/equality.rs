//! `interval`, `jsonb`, addresses, enums, ranges, `money`, `timetz` and computed `numeric`: their equal values may be written differently (`1 day` and `24:00:00`, `1`
//! and `1.0`), and Arrow sorts neither as PostgreSQL does. Where values are compared, sorted or grouped, a key takes their
//! place that Arrow compares rightly; a group shows the first of its values. Arrays and rows of them get keys too.
//!
//! Floats have two zeros. DataFusion compares and groups them as one, but sorts `-0` before `0`. That shows only where a later
//! key orders the ties, or where ties are peers, and only there do floats get a key.

use super::numerics::{NUMERIC_KEY, numeric_key};
use arrow::datatypes::Field;
use datafusion::common::float_semantics::has_float_leaf;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams, Alias, Sort, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprSchemable, GroupingSet, LogicalPlan, Projection, lit, when,
};
use datafusion::optimizer::AnalyzerRule;
use functions::canonical::{CANONICAL, has_intervals};
use functions::enumeration::ENUM_KEY;
use functions::money::CENTS;
use functions::nested_keys::{NESTED_KEY, key_function};
use functions::network::INET_KEY;
use functions::row_text::described;
use functions::time_with_zone::TIMETZ_KEY;
use functions::types::{NUMERIC, is_exact};
use functions::{FUNCTIONS, call, raise, ranges};
use proto::Error;
use std::sync::Arc;
use types::PgType;
use types::range::RangeType;

/// Whether equal values are written alike, so that a key is needed only where they are sorted.
pub fn orders_only(key: &str) -> bool {
    [INET_KEY, ENUM_KEY, CENTS, TIMETZ_KEY].contains(&key)
        || RangeType::CONTINUOUS.into_iter().any(|ty| ty != RangeType::Numeric && ranges::key_name(ty) == key)
}

/// The call of a type's `key_function`.
pub fn key_of(expr: Expr, key: &str, ty: &PgType) -> Expr {
    match key {
        ENUM_KEY => call(key, vec![expr, lit(ty.spelled())]),
        NESTED_KEY => call(key, vec![expr, lit(described(ty))]),
        key => call(key, vec![expr]),
    }
}

/// As `key_function_of`, where values are only held equal.
fn equality_key_of(expr: &Expr, schema: &DFSchema) -> Option<&'static str> {
    key_function_of(expr, schema)
        .filter(|key| !(orders_only(key) || (*key == NUMERIC_KEY && has_one_scale(expr, schema))))
}

/// Whether an exact number has the same scale in all rows, so that equal values are written alike.
fn has_one_scale(expr: &Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::Literal(..) => true,
        Expr::Alias(alias) => has_one_scale(&alias.expr, schema),
        Expr::ScalarFunction(call) if matches!(call.name(), "floor" | "ceil" | "round" | "trunc") => {
            call.args.iter().skip(1).all(|places| matches!(places, Expr::Literal(..)))
        }
        Expr::ScalarFunction(call) if matches!(call.name(), "numeric_add" | "numeric_sub" | "numeric_mul") => {
            call.args.iter().all(|arg| has_one_scale(arg, schema))
        }
        other => other.get_type(schema).is_ok_and(|ty| ty != NUMERIC && is_exact(&ty)),
    }
}

fn key_function_of(expr: &Expr, schema: &DFSchema) -> Option<&'static str> {
    // Most literals need no field made for them. An interval is one when it is the value of a parameter.
    if matches!(expr, Expr::Literal(value, _) if !has_intervals(&value.data_type())) {
        return None;
    }
    let (_, field) = expr.to_field(schema).ok()?;
    key_function_of_field(&field).filter(|_| !is_canonical(expr))
}

fn is_canonical(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == CANONICAL)
}

fn key_function_of_field(field: &Field) -> Option<&'static str> {
    match PgType::from_field(field)? {
        // Decimals of one scale are compared as they are.
        PgType::Numeric(_) => (*field.data_type() == NUMERIC).then_some(NUMERIC_KEY),
        ty => key_function(&ty),
    }
}

/// What stands for `expr` where it is compared.
fn keyed(expr: Expr, schema: &DFSchema) -> Expr {
    match key_function_of(&expr, schema) {
        Some(NUMERIC_KEY) => numeric_key(expr),
        Some(key) => match expr.to_field(schema).ok().and_then(|(_, field)| PgType::from_field(&field)) {
            Some(ty) => key_of(expr, key, &ty),
            None => expr,
        },
        None => expr,
    }
}

/// Whether `expr` may hold `-0`.
fn has_two_zeros(expr: &Expr, schema: &DFSchema) -> bool {
    !is_canonical(expr) && expr.get_type(schema).is_ok_and(|ty| has_float_leaf(&ty))
}

/// Puts a key in the place of `expr` if it needs one to be sorted, and says whether it did. `ties_count`: equal values must be
/// sorted as equal.
fn key_for_sorting(expr: &mut Expr, ties_count: bool, schema: &DFSchema) -> bool {
    if key_function_of(expr, schema).is_some() {
        *expr = keyed(std::mem::take(expr), schema);
    } else if ties_count && has_two_zeros(expr, schema) {
        *expr = call(CANONICAL, vec![std::mem::take(expr)]);
    } else {
        return false;
    }
    true
}

#[derive(Debug)]
pub struct EqualValues;

impl AnalyzerRule for EqualValues {
    fn name(&self) -> &str {
        "equal_values"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(plan.transform_up_with_subqueries(node)?.data)
    }
}

fn node(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Sort(mut sort) => {
            let schema = Arc::clone(sort.input.schema());
            let changed = sorted_by_keys(&mut sort.expr, 0, &schema);
            Ok(Transformed::new_transformed(LogicalPlan::Sort(sort), changed))
        }
        LogicalPlan::Aggregate(_) => within_calls(plan)?.transform_data(|plan| match plan {
            LogicalPlan::Aggregate(aggregate) if groups_by_keys(&aggregate.group_expr, aggregate.input.schema()) => {
                Ok(Transformed::yes(grouped_by_keys(aggregate)?))
            }
            plan => Ok(Transformed::no(plan)),
        }),
        LogicalPlan::Distinct(Distinct::All(input)) if has_keyed_column(input.schema()) => {
            let columns: Vec<Expr> = input.schema().columns().into_iter().map(Expr::Column).collect();
            Ok(Transformed::yes(grouped_by_keys(Aggregate::try_new(input, columns, Vec::new())?)?))
        }
        LogicalPlan::Distinct(Distinct::On(mut on)) => {
            let schema = Arc::clone(on.input.schema());
            let (keyed_on, peers) = (grouped_by_sorting(&mut on.on_expr, &schema), on.on_expr.len());
            let sorted = on.sort_expr.as_mut().is_some_and(|exprs| sorted_by_keys(exprs, peers, &schema));
            Ok(Transformed::new_transformed(LogicalPlan::Distinct(Distinct::On(on)), keyed_on || sorted))
        }
        // INTERSECT and EXCEPT are joins by all columns.
        LogicalPlan::Join(mut join) => {
            let (left, right) = (Arc::clone(join.left.schema()), Arc::clone(join.right.schema()));
            let mut changed = false;
            for (a, b) in &mut join.on {
                let exact = |expr: &Expr, schema| expr.get_type(schema).is_ok_and(|ty| is_exact(&ty));
                let keys = (key_function_of(a, &left), key_function_of(b, &right));
                if (keys.0 == Some(NUMERIC_KEY) && exact(b, &right)) || (keys.1 == Some(NUMERIC_KEY) && exact(a, &left))
                {
                    *a = numeric_key(a.clone());
                    *b = numeric_key(b.clone());
                    changed = true;
                } else if keys.0.is_some() && keys.1.is_some() {
                    *a = keyed(a.clone(), &left);
                    *b = keyed(b.clone(), &right);
                    changed = true;
                }
            }
            Ok(Transformed::new_transformed(LogicalPlan::Join(join), changed))
        }
        LogicalPlan::Window(_) => within_calls(plan),
        plan => Ok(Transformed::no(plan)),
    }
}

fn groups_by_keys(exprs: &[Expr], schema: &DFSchema) -> bool {
    exprs.iter().any(|expr| match expr {
        Expr::GroupingSet(sets) => sets.distinct_expr().iter().any(|expr| equality_key_of(expr, schema).is_some()),
        expr => equality_key_of(expr, schema).is_some(),
    })
}

fn needs_keys(exprs: &[Expr], schema: &DFSchema) -> bool {
    exprs.iter().any(|expr| key_function_of(expr, schema).is_some())
}

fn has_keyed_column(schema: &DFSchema) -> bool {
    schema.fields().iter().any(|field| key_function_of_field(field).is_some())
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

/// For PARTITION BY and DISTINCT ON.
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
    // A numeric or a float need not be a column.
    let computes =
        |expr: &Expr| expr.exists(|part| Ok(matches!(part, Expr::ScalarFunction(_) | Expr::Cast(_)))).unwrap_or(true);
    let has_floats = || schema.fields().iter().any(|field| has_float_leaf(field.data_type()));
    if !has_floats() && !has_keyed_column(&schema) && !plan.expressions().iter().any(computes) {
        return Ok(Transformed::no(plan));
    }
    let names = NamePreserver::new(&plan);
    let rewritten = plan.map_expressions(|expr| {
        let name = names.save(&expr);
        let keyed = expr.transform_up(|expr| within_call(expr, &schema))?;
        Ok(keyed.update_data(|expr| name.restore(expr)))
    })?;
    match rewritten.transformed {
        true => Ok(Transformed::yes(rewritten.data.recompute_schema()?)),
        false => Ok(rewritten),
    }
}

fn within_call(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let is_numrange = |arg: &Expr| key_function_of(arg, schema) == Some(ranges::key_name(RangeType::Numeric));
    let extreme = |name: &str, args: &[Expr]| {
        let by_key = |arg: &Expr| key_function_of(arg, schema).is_some_and(|key| orders_only(key) || key == NESTED_KEY);
        matches!(name, "min" | "max") && args.first().is_some_and(|arg| by_key(arg) || is_numrange(arg))
    };
    let is_nested = |arg: &Expr| key_function_of(arg, schema) == Some(NESTED_KEY);
    Ok(match expr {
        // Such an aggregate returns its arguments and must be sorted by them, so it compares them as Arrow does.
        Expr::AggregateFunction(aggregate)
            if aggregate.params.distinct
                && aggregate.func.name() != "count"
                && aggregate.params.args.iter().any(is_nested) =>
        {
            Transformed::no(Expr::AggregateFunction(aggregate))
        }
        Expr::AggregateFunction(aggregate)
            if aggregate.func.name() == "percentile_disc" && extreme("min", &aggregate.params.args) =>
        {
            return Err(raise(
                Error::unsupported("percentile_disc of a type with an order of its own, such as jsonb,")
                    .hint("Sort the values in a subquery, and take the row with OFFSET and LIMIT 1."),
            ));
        }
        Expr::AggregateFunction(aggregate)
            if aggregate.func.name() == "mode" && aggregate.params.args.iter().any(is_numrange) =>
        {
            return Err(raise(
                Error::unsupported("mode of numrange values")
                    .hint("Use GROUP BY the value with ORDER BY count(*) DESC LIMIT 1."),
            ));
        }
        Expr::AggregateFunction(aggregate)
            if aggregate.func.name() == "array_agg"
                && aggregate.params.distinct
                && aggregate
                    .params
                    .args
                    .iter()
                    .any(|arg| equality_key_of(arg, schema).is_some_and(|key| key != NUMERIC_KEY)) =>
        {
            let error = Error::unsupported("array_agg(DISTINCT …) of interval, jsonb or numrange values")
                .hint("Remove the duplicates in a subquery with SELECT DISTINCT.");
            return Err(raise(error.hint("Remove the duplicates with SELECT DISTINCT in a subquery.")));
        }
        // The first in the order of keys.
        Expr::AggregateFunction(mut aggregate) if extreme(aggregate.func.name(), &aggregate.params.args) => {
            let order = aggregate.params.args.iter().map(|arg| keyed(arg.clone(), schema));
            let ascending = aggregate.func.name() == "min";
            aggregate.params.order_by = order.map(|key| key.sort(ascending, false)).collect();
            aggregate.params.distinct = false;
            aggregate.func = Arc::clone(FUNCTIONS.aggregate("first_value").expect("it is registered"));
            Transformed::yes(Expr::AggregateFunction(aggregate))
        }
        Expr::WindowFunction(mut window) => {
            let WindowFunction { params, .. } = window.as_mut();
            let changed = grouped_by_sorting(&mut params.partition_by, schema)
                | sorted_by_keys(&mut params.order_by, usize::MAX, schema);
            Transformed::new_transformed(Expr::WindowFunction(window), changed)
        }
        Expr::AggregateFunction(mut aggregate) => {
            let params = &mut aggregate.params;
            let tells_apart = params.distinct && !matches!(aggregate.func.name(), "min" | "max");
            let mut changed = sorted_by_keys(&mut params.order_by, if tells_apart { usize::MAX } else { 0 }, schema);
            for arg in params.args.iter_mut().filter(|arg| tells_apart && has_two_zeros(arg, schema)) {
                *arg = call(CANONICAL, vec![std::mem::take(arg)]);
                changed = true;
            }
            let numeric = params.args.iter().any(|arg| key_function_of(arg, schema) == Some(NUMERIC_KEY));
            let by_equality = match aggregate.func.name() {
                "count" => params.distinct,
                "mode" | "percentile_disc" => numeric,
                _ => params.distinct && numeric,
            };
            if by_equality && needs_keys(&params.args, schema) {
                params.args = params.args.drain(..).map(|expr| keyed(expr, schema)).collect();
                changed = true;
            }
            Transformed::new_transformed(Expr::AggregateFunction(aggregate), changed)
        }
        other => Transformed::no(other),
    })
}

/// Groups by keys, and above it a projection with the columns that there were: of each group its first value.
fn grouped_by_keys(aggregate: Aggregate) -> Result<LogicalPlan> {
    let input_schema = Arc::clone(aggregate.input.schema());
    let output_schema = Arc::clone(&aggregate.schema);
    let mut shown: Vec<(Column, String, String)> = Vec::new();
    let mut values = Vec::new();
    let mut key = |expr: Expr| match equality_key_of(&expr, &input_schema) {
        None => expr,
        Some(_) => {
            let (relation, name) = expr.qualified_name();
            let column = Column::new(relation, name);
            let key_name = format!("key of {}", column.flat_name());
            // It may be in several grouping sets.
            if !shown.iter().any(|(of, ..)| *of == column) {
                let value_name = format!("first {key_name}");
                values.push(first_value(expr.clone()).alias(&value_name));
                shown.push((column, key_name.clone(), value_name));
            }
            keyed(expr, &input_schema).alias(key_name)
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
                    expr: Box::new(value),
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

fn first_value(expr: Expr) -> Expr {
    let function = FUNCTIONS.aggregate("first_value").expect("it is registered");
    let params = AggregateFunctionParams {
        args: vec![expr],
        distinct: false,
        filter: None,
        order_by: Vec::new(),
        null_treatment: None,
    };
    Expr::AggregateFunction(AggregateFunction { func: Arc::clone(function), params })
}
