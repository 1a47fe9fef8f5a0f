//! The outputs of a SELECT, which may be computed in several steps. An operator that drops or orders rows gets the outputs that it
//! needs, and hands on the columns that the others read. An output that has been computed is a column of the next input.

use super::operands;
use crate::lower::context::{Around, Input};
use crate::lower::names::{Names, named};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use semantics::plans::{all_columns, projected};
use std::collections::BTreeMap;
use tree::{Column, Computed, Distinct, Query, Select, Volatility};

pub(super) type Output = Computed<tree::Expr>;

/// Whether ORDER BY or DISTINCT ON reads it.
pub(super) fn is_key(output: &Output, select: &Select, query: &Query) -> bool {
    matches!(&select.distinct, Distinct::On(on) if on.contains(&output.column.id))
        || query.order_by.iter().any(|key| key.expr.uncollated().as_column() == Some(output.column.id))
}

pub(super) fn is_volatile(output: &Output) -> bool {
    output.value.volatility() == Volatility::Volatile
}

/// Such an output must see all groups, so it cannot be postponed.
pub(super) fn fills_gaps(output: &Output) -> bool {
    operands::has(&output.value, operands::fills_gaps)
}

/// The values of `outputs`, and then those columns of `input` that the `later` expressions read.
pub(super) fn values(
    input: &Input,
    outputs: &[&Output],
    later: &[&tree::Expr],
    around: Around,
) -> Result<Vec<(Column, Expr)>> {
    let context = around.over(input);
    let mut values = Vec::with_capacity(outputs.len());
    for Computed { column, value } in outputs {
        let known = input.columns.get(&column.id).cloned();
        values.push((column.clone(), known.map_or_else(|| context.expr(value), Ok)?));
    }
    let mut read = BTreeMap::new();
    for expr in later {
        expr.visit(&mut |part| read.extend(part.as_column().map(|id| (id, part.ty.clone()))));
    }
    for (id, ty) in read {
        let column = Column { id, name: "value".to_owned(), ty };
        values.extend(input.columns.get(&id).map(|expr| (column, expr.clone())));
    }
    Ok(values)
}

/// `plan` with `values` as its columns.
pub(super) fn with_columns(plan: LogicalPlan, values: Vec<(Column, Expr)>, mut names: Names) -> Result<Input> {
    let ids = values.iter().map(|(column, _)| column.id).collect::<Vec<_>>();
    let exprs = values.into_iter().map(|(column, expr)| named(expr, &names.unique(&column.name)));
    let plan = projected(plan, exprs.collect())?;
    Ok(Input { columns: ids.into_iter().zip(all_columns(&plan)).collect(), plan })
}

/// The last step, whose columns are `outputs`.
pub(super) fn finished(input: Input, outputs: &[Output], around: Around) -> Result<Input> {
    let values = values(&input, &Vec::from_iter(outputs), &[], around)?;
    with_columns(input.plan, values, Names::default())
}
