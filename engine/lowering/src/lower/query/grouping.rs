//! GROUP BY: keys, grouping sets, aggregates and `GROUPING(…)`.

use super::aggregates::{self, Lowered};
use super::{operands, values};
use crate::lower::calls::array_calls;
use crate::lower::context::{Around, Columns, Context, Input};
use crate::lower::names::Names;
use crate::lower::nodes;
use crate::lower::value::Value;
use ::aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema, JoinType, Result, ScalarValue};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, GroupingSet, LogicalPlan, cast, lit, when};
use functions::internal::identity::IDENTITY;
use functions::{call, raise};
use proto::Error;
use proto::budget::allowance;
use semantics::plans::size::expr_bytes;
use std::sync::Arc;
use tree::{Computed, Constant, ExprKind};
use types::PgType;

/// DataFusion tells the grouping set of a row by one bit for each key.
const KEYS_OF_SETS_MAX: usize = 64;

struct Key {
    /// As the operator computes it, perhaps under an alias.
    expr: Expr,
    column: Expr,
}

/// The operator has one column for each key and each aggregate, in their order.
pub(super) fn grouped(input: Input, grouping: &tree::Grouping, query: &tree::Query, around: Around) -> Result<Input> {
    let (context, mut names) = (around.over(&input), Names::new(around));
    let keys = keys(grouping, &mut names, &context)?;
    let (mut calls, mut results) = (Vec::new(), Vec::new());
    for aggregate in &grouping.aggregates {
        let lowered = aggregates::aggregate(&aggregate.value, &aggregate.column.ty, &context)?;
        let lowered = if is_read_for_first_element(aggregate, query) {
            first_element(lowered, &aggregate.column.ty)
        } else {
            lowered
        };
        let (call, column) = names.computed(lowered.call);
        calls.push(call);
        results.push((
            aggregate.column.id,
            column,
            lowered.finish,
            aggregate.value.function.routine().map(|_| &aggregate.column.ty),
        ));
    }
    // A user's aggregate may have a value for no rows, but it is NULL in a gap.
    let mut rows_count = None;
    if results.iter().any(|(.., own)| own.is_some())
        && grouping.keys.iter().any(|key| operands::fills_gaps(&key.value.kind))
    {
        let (call, column) = names.computed(Kind::Count.call(lit(1_i64)));
        calls.push(call);
        rows_count = Some(column);
    }
    if keys.is_empty() && calls.is_empty() {
        // The operator must compute something.
        calls.push(names.computed(Kind::Count.call(lit(1_i64))).0);
    }
    let exprs_of = |set: &[usize]| {
        let distinct = set.iter().enumerate().filter(|(place, at)| !set[..*place].contains(at));
        distinct.map(|(_, at)| keys[*at].expr.clone()).collect()
    };
    let groups = match &grouping.sets {
        Some(_) if keys.len() > KEYS_OF_SETS_MAX => {
            return Err(raise(
                Error::unsupported(format!("grouping sets with more than {KEYS_OF_SETS_MAX} keys"))
                    .hint("Split the sets among several queries, and combine those with UNION ALL."),
            ));
        }
        Some(sets) if !keys.is_empty() => {
            for at in sets.iter().flatten() {
                allowance::count(expr_bytes(&keys[*at].expr)?);
            }
            vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets.iter().map(|set| exprs_of(set)).collect()))]
        }
        _ => keys.iter().map(|key| key.expr.clone()).collect(),
    };
    let mut plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input.plan), groups, calls)?);
    let ids = grouping.keys.iter().map(|key| key.column.id);
    let mut columns: Columns = ids.zip(keys.iter().map(|key| key.column.clone())).collect();
    for mask in &grouping.masks {
        let value = match grouping.sets {
            Some(_) => absent(mask.value.iter().map(|at| &keys[*at].column), keys.len(), plan.schema())?,
            None => lit(0_i32),
        };
        columns.insert(mask.column.id, value);
    }
    if let (Some(sets), []) = (&grouping.sets, &keys[..]) {
        // Each of the empty sets has the same one row.
        let field = PgType::Bool.field(&names.unique("set"), false);
        let rows = values::listed(vec![field], vec![vec![lit(true)]; sets.len()])?;
        plan = nodes::joined(plan, rows, JoinType::Inner, None)?;
    }
    let mut output = Input { plan, columns };
    for (id, column, finish, own) in results {
        let mut value = finish(Value::new(column, output.plan.schema())?, &around.over(&output))?;
        if let (Some(count), Some(ty)) = (&rows_count, own) {
            value = Value::new(when(count.clone().gt(lit(0_i64)), value.expr).end()?, output.plan.schema())?.typed(ty);
        }
        output.columns.insert(id, value.expr);
    }
    Ok(output)
}

fn keys(grouping: &tree::Grouping, names: &mut Names, context: &Context) -> Result<Vec<Key>> {
    let exprs = grouping.keys.iter().map(|key| context.expr(&key.value)).collect::<Result<Vec<_>>>()?;
    exprs.iter().filter_map(Expr::try_as_col).for_each(|column| names.reserve(column));
    let mut keys = Vec::with_capacity(exprs.len());
    for (at, (expr, key)) in exprs.iter().zip(&grouping.keys).enumerate() {
        let (expr, column) = match expr {
            // A set may group by one of two equal keys and not by the other.
            _ if exprs[..at].contains(expr) => names.computed(call(IDENTITY, vec![expr.clone(), lit(at as i64)])),
            Expr::Column(_) => (expr.clone(), expr.clone()),
            // DataFusion would call it by the name of its operand.
            Expr::Cast(_) => names.aliased(expr.clone(), &format!("{}::{}", expr.schema_name(), key.column.ty)),
            _ => names.computed(expr.clone()),
        };
        // When a parameter gets its value, DataFusion keeps the name of a key, but not of one within a set.
        let expr = match (expr, &column) {
            (expr @ (Expr::Column(_) | Expr::Alias(_)), _) => expr,
            (expr, Expr::Column(column)) if grouping.sets.is_some() => expr.alias(&column.name),
            (expr, _) => expr,
        };
        keys.push(Key { expr, column });
    }
    Ok(keys)
}

/// Whether the query reads `array_agg(x ORDER BY …)` only as `(…)[1]`.
fn is_read_for_first_element(aggregate: &Computed<tree::Aggregate>, query: &tree::Query) -> bool {
    let Computed { column, value } = aggregate;
    let is_array_agg = Kind::named(value.function.name) == Kind::ArrayAgg;
    if !is_array_agg || value.order_by.is_empty() || value.distinct || column.ty.innermost().1 > 1 {
        return false;
    }
    let (mut reads_count, mut first_count) = (0, 0);
    query.visit(&mut |part| match &part.kind {
        ExprKind::Column(id) if *id == column.id => reads_count += 1,
        ExprKind::Element { array, subscripts } if array.as_column() == Some(column.id) => {
            first_count +=
                usize::from(matches!(&subscripts[..], [at] if at.as_constant() == Some(&Constant::Integer(1))));
        }
        _ => {}
    });
    reads_count == first_count
}

/// An array of the first value alone, so that no group keeps all of its values.
fn first_element(lowered: Lowered, ty: &PgType) -> Lowered {
    let (Expr::AggregateFunction(call), PgType::Array(element)) = (&lowered.call, ty.clone()) else { return lowered };
    let mut call = call.clone();
    call.func = Kind::FirstValue.function();
    let ty = ty.clone();
    Lowered {
        call: Expr::AggregateFunction(call),
        finish: Box::new(move |first, _| array_calls::array(vec![first.typed(&element)], &ty)),
    }
}

/// `GROUPING(keys)`: a bit for each key that the row's set lacks. DataFusion's id of the set has such bits for all keys, in the order
/// of their columns, with the last one lowest.
fn absent<'a>(keys: impl DoubleEndedIterator<Item = &'a Expr>, keys_count: usize, schema: &DFSchema) -> Result<Expr> {
    let id = Expr::Column(Column::new_unqualified(Aggregate::INTERNAL_GROUPING_ID));
    let id_type = id.get_type(schema)?;
    let number = |value: usize| ScalarValue::from(value as u64).cast_to(&id_type).map(lit);
    let mut bits = Vec::new();
    for (place, key) in (0_i32..).zip(keys.filter_map(Expr::try_as_col).rev()) {
        let shift = keys_count - 1 - schema.index_of_column(key)?;
        bits.push(cast((id.clone() >> number(shift)?) & number(1)?, DataType::Int32) << lit(place));
    }
    Ok(bits.into_iter().reduce(|low, high| low | high).unwrap_or_else(|| lit(0_i32)))
}
