//! A SELECT, step by step from FROM to DISTINCT.

use super::clauses::Unsorted;
use super::{from, function_rows, grouping, operands, set_returning, windows};
use crate::lower::context::{Around, Input};
use crate::lower::names::{Names, named};
use crate::lower::nodes;
use crate::lower::value::Value;
use datafusion::common::Result;
use datafusion::logical_expr::{Distinct, DistinctOn, Expr, LogicalPlan, LogicalPlanBuilder, SortExpr};
use semantics::plans::{all_columns, projected, replace_columns};
use std::collections::HashSet;
use std::sync::Arc;
use tree::{ColumnRef, Computed, ExprKind, Volatility};
use types::PgType;

/// DISTINCT ON sorts by itself and returns no keys, unless the caller `needs_keys`.
pub(super) fn select(select: &tree::Select, query: &tree::Query, needs_keys: bool, around: Around) -> Result<Unsorted> {
    let mut input = match &select.from {
        Some(item) => from::item(item, around)?,
        None => Input::new(nodes::one_row(), []),
    };
    input = filtered(input, select.filter.as_ref(), around)?;
    if select.is_barrier {
        input.plan = semantics::security::with_barrier(input.plan);
    }
    if let Some(grouping) = &select.grouping {
        let (rows, grouping) = operands::grouping(input, grouping, around)?;
        input = grouping::grouped(rows, &grouping, query, around)?;
    }
    input = filtered(input, select.having.as_ref(), around)?;
    input = with_windows(input, &select.windows, around)?;
    input = filtered(input, select.qualify.as_ref(), around)?;
    for (level, calls) in select.sets.iter().enumerate() {
        // A list would hold all of a series, of which LIMIT wants only the beginning.
        let stream = match &calls[..] {
            [call] if level == 0 && query.limit.is_some() && is_one_row(select) => {
                set_returning::stream(call, &around.over(&input))?.map(|plan| Input::new(plan, &call.columns))
            }
            _ => None,
        };
        input = match stream {
            Some(stream) => stream,
            None => function_rows::unnested(input, calls, &read_after(select, level), around)?,
        };
    }
    let (context, mut names) = (around.over(&input), Names::default());
    let outputs =
        select.outputs.iter().map(|output| Ok((context.expr(&output.value)?, names.unique(&output.column.name))));
    let outputs = outputs.collect::<Result<Vec<_>>>()?;
    let plan = match &select.distinct {
        tree::Distinct::No => projected(input.plan, list(outputs))?,
        tree::Distinct::All => LogicalPlan::Distinct(Distinct::All(Arc::new(projected(input.plan, list(outputs))?))),
        tree::Distinct::On(on) => {
            let shown = if needs_keys { outputs.len() } else { query.columns.len() };
            let plan = first_rows(input.plan, outputs, shown, on, select, query, around)?;
            if !needs_keys {
                return Ok(Unsorted { plan, keys: Vec::new() });
            }
            plan
        }
    };
    let rows = Input::new(plan, select.outputs.iter().map(|output| &output.column));
    let keys = around.over(&rows).sort_keys(&query.order_by)?;
    Ok(Unsorted { plan: rows.plan, keys })
}

/// Whether its set-returning functions are called once, for a row without columns.
fn is_one_row(select: &tree::Select) -> bool {
    let is_filtered = select.filter.is_some() || select.qualify.is_some();
    select.from.is_none() && !is_filtered && select.grouping.is_none() && select.windows.is_empty()
}

fn list(outputs: Vec<(Expr, String)>) -> Vec<Expr> {
    outputs.into_iter().map(|(expr, name)| named(expr, &name)).collect()
}

fn filtered(input: Input, condition: Option<&tree::Expr>, around: Around) -> Result<Input> {
    let Some(condition) = condition else { return Ok(input) };
    let condition = around.over(&input).expr(condition)?;
    Ok(Input { plan: nodes::filtered(input.plan, condition)?, ..input })
}

fn with_windows(input: Input, calls: &[Computed<tree::WindowCall>], around: Around) -> Result<Input> {
    if calls.is_empty() {
        return Ok(input);
    }
    let mut calls = calls.to_vec();
    let input = operands::windows(input, &mut calls, around)?;
    let (context, mut names) = (around.over(&input), Names::beside(input.plan.schema(), around));
    let (mut exprs, mut results) = (Vec::new(), Vec::new());
    for Computed { column, value } in &calls {
        let lowered = windows::window(value, &column.ty, &context)?;
        let (expr, result) = names.computed(lowered.call);
        exprs.push(expr);
        results.push((column.id, result, lowered.finish));
    }
    let mut output = Input { plan: LogicalPlanBuilder::window_plan(input.plan, exprs)?, ..input };
    for (id, result, finish) in results {
        let value = finish(Value::new(result, output.plan.schema())?, &around.over(&output))?;
        output.columns.insert(id, value.expr);
    }
    Ok(output)
}

/// The columns that are read behind this level of set-returning functions.
fn read_after(select: &tree::Select, level: usize) -> HashSet<ColumnRef> {
    let arguments = select.sets[level + 1..].iter().flatten().flat_map(|set| &set.call.args);
    let mut read = HashSet::new();
    for expr in arguments.chain(select.outputs.iter().map(|output| &output.value)) {
        expr.visit(&mut |part| read.extend(part.as_column()));
    }
    read
}

/// DISTINCT ON, with the first `shown` of the outputs as its columns.
fn first_rows(
    mut plan: LogicalPlan,
    mut outputs: Vec<(Expr, String)>,
    shown: usize,
    on: &[ColumnRef],
    select: &tree::Select,
    query: &tree::Query,
    around: Around,
) -> Result<LogicalPlan> {
    let ids = || select.outputs.iter().map(|output| output.column.id);
    let is_key = |id: ColumnRef| on.contains(&id) || query.order_by.iter().any(|key| key.expr.as_column() == Some(id));
    // The operator would compute a key once for each of its uses. Over plain columns it reads the input itself, where the rules
    // for the latest row of each group recognize it.
    if ids().zip(&outputs).any(|(id, (expr, _))| is_key(id) && !matches!(expr, Expr::Column(_))) {
        plan = projected(plan, list(outputs.clone()))?;
        outputs.iter_mut().zip(all_columns(&plan)).for_each(|(output, column)| output.0 = column);
    }
    let input = Input { plan, columns: ids().zip(outputs.iter().map(|(expr, _)| expr.clone())).collect() };
    let context = around.over(&input);
    // Two outputs may be one column.
    let (mut keys, mut order) = (Vec::<Expr>::new(), Vec::<SortExpr>::new());
    for id in on {
        let key = context.column(*id)?.expr;
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    for key in context.sort_keys(&query.order_by)? {
        if order.iter().all(|earlier| earlier.expr != key.expr) {
            order.push(key);
        }
    }
    // PostgreSQL sorts by the keys even without ORDER BY, and tools such as Drizzle Kit rely on that.
    if order.is_empty() {
        order.extend(keys.iter().map(|key| SortExpr::new(key.clone(), true, false)));
    }
    outputs.truncate(shown);
    let order = (!order.is_empty()).then_some(order);
    let distinct = |kept: Vec<Expr>| {
        DistinctOn::try_new(keys, kept, order, Arc::new(input.plan)).map(Distinct::On).map(LogicalPlan::Distinct)
    };
    // Behind a grouping, the select list may have calls of gap filling, which must see all rows.
    if select.grouping.is_some() || !select.outputs.iter().any(|output| is_deferred(&output.value)) {
        return distinct(list(outputs));
    }
    let (mut names, mut kept, mut results) = (Names::new(around), Vec::new(), Vec::new());
    let mut keep = |expr: Expr| {
        let (expr, column) = names.aliased(expr, "first");
        kept.push(expr);
        column
    };
    for ((expr, name), output) in outputs.into_iter().zip(&select.outputs) {
        let result = if is_deferred(&output.value) && expr.any_column_refs() && !expr.contains_outer() {
            replace_columns(expr, |column| Ok(keep(Expr::Column(column.clone()))))?
        } else {
            keep(expr)
        };
        results.push((result, name));
    }
    projected(distinct(kept)?, list(results))
}

/// Whether DISTINCT ON computes this output only for the rows that it keeps. Making a `numeric` of floats, as in
/// `round(value::numeric, 2)`, costs far more than choosing the rows.
fn is_deferred(value: &tree::Expr) -> bool {
    let (mut reads_floats, mut reads_others) = (false, false);
    value.visit(&mut |part| match part.kind {
        ExprKind::Column(_) if matches!(part.ty, PgType::Float4 | PgType::Float8) => reads_floats = true,
        ExprKind::Column(_) | ExprKind::Subquery(_) => reads_others = true,
        _ => {}
    });
    matches!(value.ty, PgType::Numeric(_))
        && reads_floats
        && !reads_others
        && value.volatility() != Volatility::Volatile
}
