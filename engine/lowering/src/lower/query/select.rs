//! A SELECT, step by step from FROM to DISTINCT.

use super::clauses::Unsorted;
use super::select_list::{self, Output, fills_gaps, is_key, is_volatile};
use super::{distinct_on, from, function_rows, grouping, limit, operands, set_returning, windows};
use crate::lower::context::{Around, Input};
use crate::lower::names::Names;
use crate::lower::nodes;
use crate::lower::value::Value;
use datafusion::common::Result;
use datafusion::logical_expr::{Distinct, LogicalPlan, LogicalPlanBuilder};
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;
use tree::{ColumnRef, Computed};

pub(super) fn select(select: &tree::Select, query: &tree::Query, around: Around) -> Result<Unsorted> {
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
    let mut order_by = Cow::Borrowed(&query.order_by[..]);
    if let tree::Distinct::On(on) = &select.distinct {
        input = if distinct_on::precedes_sets(select, query) {
            with_sets(distinct_on::first_rows(input, on, true, select, query, around)?, select, query, around)?
        } else {
            distinct_on::first_rows(with_sets(input, select, query, around)?, on, false, select, query, around)?
        };
        order_by = Cow::Owned(distinct_on::order(on, select, query));
    } else {
        input = with_sets(input, select, query, around)?;
    }
    // As in PostgreSQL, volatile calls are made in the order of the result, and only for the rows that the limit takes.
    let may_postpone =
        select.distinct != tree::Distinct::All && (!order_by.is_empty() || limit::takes_two_steps(query));
    let is_postponed = |output: &&Output| {
        let is_open = may_postpone && !input.columns.contains_key(&output.column.id);
        is_open && is_volatile(output) && !is_key(output, select, query) && !fills_gaps(output)
    };
    let (postponed, outputs): (Vec<&Output>, Vec<&Output>) = select.outputs.iter().partition(is_postponed);
    let mut rows = if postponed.is_empty() {
        select_list::finished(input, &select.outputs, around)?
    } else {
        let later = postponed.iter().map(|output| &output.value).collect::<Vec<_>>();
        let values = select_list::values(&input, &outputs, &later, around)?;
        select_list::with_columns(input.plan, values, Names::new(around))?
    };
    if select.distinct == tree::Distinct::All {
        rows.plan = LogicalPlan::Distinct(Distinct::All(Arc::new(rows.plan)));
    }
    let keys = around.over(&rows).sort_keys(&order_by)?;
    Ok(Unsorted { plan: rows.plan, keys, unfinished: (!postponed.is_empty()).then_some(rows.columns) })
}

fn with_sets(mut input: Input, select: &tree::Select, query: &tree::Query, around: Around) -> Result<Input> {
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
    Ok(input)
}

/// Whether its set-returning functions are called once, for a row without columns.
fn is_one_row(select: &tree::Select) -> bool {
    let is_filtered = select.filter.is_some() || select.qualify.is_some();
    select.from.is_none() && !is_filtered && select.grouping.is_none() && select.windows.is_empty()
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

/// The columns that are read after this level of set-returning functions, among them the outputs that are computed already.
fn read_after(select: &tree::Select, level: usize) -> HashSet<ColumnRef> {
    let arguments = select.sets[level + 1..].iter().flatten().flat_map(|set| &set.call.args);
    let mut read = select.outputs.iter().map(|output| output.column.id).collect::<HashSet<_>>();
    for expr in arguments.chain(select.outputs.iter().map(|output| &output.value)) {
        expr.visit(&mut |part| read.extend(part.as_column()));
    }
    read
}
