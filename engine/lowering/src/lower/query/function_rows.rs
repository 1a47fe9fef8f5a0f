//! The rows of set-returning functions, in a select list and in FROM. Each column is computed as a list, and the lists are unnested
//! side by side: the shorter ones are padded with NULL, and a list that is NULL has no rows.

use super::prometheus;
use super::set_returning::{self, List};
use crate::lower::calls::routines;
use crate::lower::casts::rows;
use crate::lower::context::{Around, Columns, Context, Input};
use crate::lower::expression::scalar;
use crate::lower::names::Names;
use crate::lower::relations::misplaced_promql;
use crate::lower::value::Value;
use crate::lower::{host, nodes};
use aggregates::Kind::RowNumber;
use arrow::datatypes::DataType;
use datafusion::common::{Column, NullHandling, Result, UnnestOptions};
use datafusion::logical_expr::{Expr, LogicalPlan, Unnest, cast};
use semantics::host::{HostFunction, Target};
use semantics::plans::{all_columns, projected};
use std::collections::HashSet;
use std::sync::Arc;
use tree::signatures::{Kind, Place};
use tree::{ColumnRef, ExprKind, SetCall};
use types::PgType;

/// The columns of functions in FROM, as expressions over a plan.
pub(super) fn source(calls: &[SetCall], ordinality: bool, around: Around) -> Result<(Vec<Expr>, LogicalPlan)> {
    let one = Input::new(nodes::one_row(), []);
    let context = around.over(&one);
    let stream = match calls {
        [call] if call.evaluates_promql() => Some(prometheus::rows(call, &context, around)?),
        [call] => set_returning::stream(call, &context)?,
        _ => None,
    };
    let (mut exprs, mut plan) = match stream {
        Some(plan) => (all_columns(&plan), plan),
        None if calls.iter().all(is_scalar) => {
            (calls.iter().map(|call| context.expr(&value_of(call))).collect::<Result<_>>()?, one.plan)
        }
        None => {
            let rows = unnested(one, calls, &HashSet::new(), around)?;
            let columns = calls.iter().flat_map(|call| &call.columns).map(|column| rows.columns[&column.id].clone());
            (columns.collect(), rows.plan)
        }
    };
    if ordinality {
        let name = Names::beside(plan.schema(), around).unique("ordinality");
        plan = nodes::numbered(plan, RowNumber, Vec::new(), Vec::new(), &name)?;
        exprs.push(cast(Expr::Column(Column::new_unqualified(name)), DataType::Int64));
    }
    Ok((exprs, plan))
}

/// Each row of `input` with the rows that `calls` yield for it. Of its own columns, only the `kept` ones remain.
pub(super) fn unnested(input: Input, calls: &[SetCall], kept: &HashSet<ColumnRef>, around: Around) -> Result<Input> {
    let columns: Columns =
        input.columns.iter().filter(|(id, _)| kept.contains(id)).map(|(id, expr)| (*id, expr.clone())).collect();
    let read = columns.values().flat_map(Expr::column_refs).collect::<HashSet<_>>();
    let passed = input.plan.schema().columns().into_iter().filter(|column| read.contains(column));
    let mut exprs = passed.map(Expr::Column).collect::<Vec<_>>();
    let (context, mut names) = (around.over(&input), Names::beside(input.plan.schema(), around));
    let (mut results, mut unnested) = (Vec::new(), Vec::new());
    for call in calls {
        let mut last: Option<(Expr, String)> = None;
        for (column, List { list, finish }) in call.columns.iter().zip(lists(call, &context)?) {
            // Columns that are parts of one list share it, so that a function with effects is called once.
            let (_, name) = match last.take().filter(|(same, _)| *same == list.expr) {
                Some(shared) => last.insert(shared),
                None => {
                    let name = names.unique(call.call.function.label());
                    exprs.push(list.expr.clone().alias(&name));
                    unnested.push(Column::new_unqualified(&name));
                    last.insert((list.expr, name))
                }
            };
            results.push((column.id, Column::new_unqualified(name.as_str()), finish));
        }
    }

    let options = UnnestOptions::new().with_null_handling(NullHandling::Drop);
    let unnest = Unnest::try_new(Arc::new(projected(input.plan, exprs)?), unnested, options)?;
    let mut output = Input { plan: LogicalPlan::Unnest(unnest), columns };
    for (id, column, finish) in results {
        let value = finish(Value::new(Expr::Column(column), output.plan.schema())?, &around.over(&output))?;
        output.columns.insert(id, value.expr);
    }
    Ok(output)
}

fn lists(call: &SetCall, context: &Context) -> Result<Vec<List>> {
    if let Some(target) = routines::target(&call.call) {
        return host_lists(target, scalar::expressions(&call.call.args, context)?, &call.columns);
    }
    if call.evaluates_promql() {
        return Err(misplaced_promql());
    }
    if !is_scalar(call) {
        return set_returning::lists(call, context);
    }
    let value = value_of(call);
    let list = tree::Expr::new(types::PgType::Array(Box::new(value.ty.clone())), ExprKind::Array(vec![value]));
    Ok(vec![List { list: scalar::expression(&list, context)?, finish: Box::new(|value, _| Ok(value)) }])
}

/// Whether it yields one row with one value.
fn is_scalar(call: &SetCall) -> bool {
    call.call.function.place == Place::Anywhere && call.call.function.kind != Kind::Rows
}

fn value_of(call: &SetCall) -> tree::Expr {
    tree::Expr::new(call.columns[0].ty.clone(), ExprKind::Call(call.call.clone()))
}

/// The columns of any function in FROM, or of one that returns rows. They all have the same list, which must be computed once.
fn host_lists(target: Target, args: Vec<Value>, columns: &[tree::Column]) -> Result<Vec<List>> {
    let types = columns.iter().map(|column| column.ty.clone()).collect::<Vec<_>>();
    let item = match columns {
        [only] => only.ty.clone(),
        _ => PgType::Composite(columns.iter().map(|column| (column.name.clone(), column.ty.clone())).collect()),
    };
    let list = host::called(HostFunction::new(target, types.clone(), &item, true), args);
    let is_row = types.len() > 1;
    let column = |(position, ty): (usize, PgType)| List {
        list: list.clone(),
        finish: Box::new(move |item, _| Ok(if is_row { rows::field(item, position)? } else { item }.typed(&ty))),
    };
    Ok(types.into_iter().enumerate().map(column).collect())
}
