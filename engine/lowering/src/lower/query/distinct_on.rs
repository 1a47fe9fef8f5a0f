//! DISTINCT ON is a grouping by its keys, in which each column takes the value of the group's first row. The select list and the sort
//! above it are those of any other query.

use super::operands;
use super::select_list::{self, Output, fills_gaps, is_key, is_volatile};
use crate::lower::context::{Around, Columns, Input};
use crate::lower::names::Names;
use aggregates::Kind;
use datafusion::common::Result;
use datafusion::common::float_semantics::has_float_leaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, SortExpr};
use functions::keys::comparison::Key;
use std::sync::Arc;
use tree::{Column, ColumnRef, ExprKind, Query, Select, SortKey};
use types::PgType;

/// The order of the result. PostgreSQL sorts by the keys even without ORDER BY, and tools such as Drizzle Kit rely on that.
pub(super) fn order(on: &[ColumnRef], select: &Select, query: &Query) -> Vec<SortKey> {
    let unwritten = on.iter().skip(query.order_by.len()).filter_map(|id| {
        let output = select.outputs.iter().find(|output| output.column.id == *id);
        output.map(|output| SortKey { expr: output.column.read(), descending: false, nulls_first: false })
    });
    query.order_by.iter().take(on.len()).cloned().chain(unwritten).collect()
}

/// Whether the set-returning functions expand the rows that are kept. PostgreSQL does that if there is an ORDER BY, and no key needs them.
pub(super) fn precedes_sets(select: &Select, query: &Query) -> bool {
    let mut groups = select.grouping.iter().flat_map(|grouping| &grouping.keys);
    select.from.is_some()
        && !query.order_by.is_empty()
        && !groups.any(|key| operands::fills_gaps(&key.value.kind))
        && !select.outputs.iter().any(|output| is_key(output, select, query) && reads_sets(output, select))
}

/// The first row for each value of the outputs `on`. With `keeps_sets`, the set-returning functions have not run yet.
pub(super) fn first_rows(
    input: Input,
    on: &[ColumnRef],
    keeps_sets: bool,
    select: &Select,
    query: &Query,
    around: Around,
) -> Result<Input> {
    let is_postponed = |output: &&Output| {
        // Without an ORDER BY, PostgreSQL makes volatile calls for all rows.
        let gains = if is_volatile(output) { !query.order_by.is_empty() } else { is_costly(&output.value) };
        (gains || (keeps_sets && reads_sets(output, select))) && !is_key(output, select, query) && !fills_gaps(output)
    };
    let (postponed, outputs): (Vec<&Output>, Vec<&Output>) = select.outputs.iter().partition(is_postponed);
    let arguments = select.sets.iter().flatten().flat_map(|set| &set.call.args).filter(|_| keeps_sets);
    let later = postponed.iter().map(|output| &output.value).chain(arguments).collect::<Vec<_>>();
    let values = select_list::values(&input, &outputs, &later, around)?;
    let columns = values.iter().map(|(column, _)| column.clone()).collect::<Vec<_>>();
    // The grouping would compute a key once for each of its uses. Where it can, it reads the input itself, because the rules for the
    // latest row of each group recognize it there.
    let needs_projection = outputs.iter().zip(&values).any(|(output, (_, expr))| {
        !matches!(expr, Expr::Column(_)) && (is_key(output, select, query) || is_volatile(output) || fills_gaps(output))
    });
    let input = if needs_projection {
        select_list::with_columns(input.plan, values, Names::new(around))?
    } else {
        Input { plan: input.plan, columns: values.into_iter().map(|(column, expr)| (column.id, expr)).collect() }
    };
    grouped(input, on, &columns, query, around)
}

fn grouped(input: Input, on: &[ColumnRef], columns: &[Column], query: &Query, around: Around) -> Result<Input> {
    // Two outputs may be one column.
    let (mut keys, mut order) = (Vec::<Expr>::new(), Vec::<SortExpr>::new());
    for key in on.iter().map(|id| &input.columns[id]) {
        if !keys.contains(key) {
            keys.push(key.clone());
        }
    }
    for key in around.over(&input).sort_keys(&query.order_by)? {
        if !keys.contains(&key.expr) && order.iter().all(|earlier| earlier.expr != key.expr) {
            order.push(key);
        }
    }
    let (mut names, mut calls, mut results) = (Names::new(around), Vec::new(), Columns::new());
    keys.iter().filter_map(Expr::try_as_col).for_each(|column| names.reserve(column));
    for column in columns {
        let mut value = input.columns[&column.id].clone();
        if !keys.contains(&value) || !has_one_form(&column.ty) {
            let first = Kind::FirstValue.function();
            let call = AggregateFunction::new_udf(first, vec![value], false, None, order.clone(), None);
            let (call, result) = names.computed(Expr::AggregateFunction(call));
            calls.push(call);
            value = result;
        }
        results.insert(column.id, value);
    }
    let plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input.plan), keys, calls)?);
    Ok(Input { plan, columns: results })
}

/// Whether equal values are written alike, so that the key of a group is that of its first row. `1.0` and `1.00` are not.
fn has_one_form(ty: &PgType) -> bool {
    Key::of(ty).is_none_or(|key| key.orders_only) && !has_float_leaf(&ty.arrow())
}

fn reads_sets(output: &Output, select: &Select) -> bool {
    let mut is_read = false;
    output.value.visit(&mut |part| {
        let mut columns = select.sets.iter().flatten().flat_map(|set| &set.columns);
        is_read |= columns.any(|column| part.as_column() == Some(column.id));
    });
    is_read
}

/// Whether it costs far more than choosing the rows. A subquery does, and so does making a `numeric` of floats, as in
/// `round(value::numeric, 2)`.
fn is_costly(value: &tree::Expr) -> bool {
    let (mut reads_floats, mut reads_others, mut has_subquery) = (false, false, false);
    value.visit(&mut |part| match part.kind {
        ExprKind::Column(_) if matches!(part.ty, PgType::Float4 | PgType::Float8) => reads_floats = true,
        ExprKind::Column(_) => reads_others = true,
        ExprKind::Subquery(_) => has_subquery = true,
        _ => {}
    });
    has_subquery || (matches!(value.ty, PgType::Numeric(_)) && reads_floats && !reads_others)
}
