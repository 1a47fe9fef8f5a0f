//! Calls that need single rows, such as `string_agg(name, ',' ORDER BY time)` or `avg(kwh + fee)`. A partial stores a list for each of
//! the source's columns that the call reads. After the joins these lists are unnested, and the call is computed as it was written.
//!
//! Invariants
//! - The lists of one call have their rows in the same order, because one operator collects them all.
//! - The other states of a partial go with the first of its rows. They are NULL in the rest, which is the state of no rows.

use super::calls::StoredCall;
use super::grouping::{paired, reads_source, replaced};
use super::joined::SplitFilter;
use aggregates::Kind;
use datafusion::common::{Column, DFSchema, NullHandling, Result, UnnestOptions};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, ScalarUDF, Unnest, ident, lit};
use functions::internal::column_type::COLUMN_TYPE;
use lowering::lower::numbered_name;
use semantics::continuous::PartialsScalar;
use semantics::plans::projected;
use std::sync::Arc;
use types::PG_TYPE;

pub(super) struct Collected {
    /// Without the conditions of its FILTER that `lists` have.
    call: AggregateFunction,
    /// The source's columns that it reads.
    columns: Vec<Expr>,
    /// The `array_agg` of each column. Without columns there is one list, whose length counts.
    pub lists: Vec<Expr>,
}

impl Collected {
    pub fn of(call: &AggregateFunction) -> Collected {
        let (filter, mut call, mut columns) = (SplitFilter::of(call), call.clone(), Vec::new());
        call.params.filter = conjunction(filter.rest.clone()).map(Box::new);
        for input in super::grouping::inputs(&call).chain(&filter.rest) {
            replaced(input.clone(), |part| {
                if matches!(part, Expr::Column(_)) && reads_source(part) && !columns.contains(part) {
                    columns.push(part.clone());
                }
                None
            });
        }
        let values = if columns.is_empty() { vec![lit(true)] } else { columns.clone() };
        let lists = values.into_iter().map(|value| filter.stored(Kind::ArrayAgg, value)).collect();
        Collected { call, columns, lists }
    }

    /// The call over what `unnested` yields. `position` is its place among the calls.
    pub fn over_rows(&self, position: usize, stored: &[(Expr, Expr)]) -> Expr {
        let (mut call, is_row) = (self.call.clone(), ident(presence_name(position)));
        call.params.filter = Some(Box::new(match call.params.filter.take() {
            Some(rest) => is_row.and(*rest),
            None => is_row,
        }));
        replaced(Expr::AggregateFunction(call), |part| {
            paired(stored, &self.lists[self.columns.iter().position(|column| column == part)?])
        })
    }
}

/// The joined partials, with one row for each collected row. `stored` pairs each stored call with its column of `plan`, and afterwards
/// with its value in the result: for a list, that is one element.
pub(super) fn unnested(
    plan: LogicalPlan,
    calls: &[StoredCall],
    stored: &mut [(Expr, Expr)],
    source: &DFSchema,
) -> Result<LogicalPlan> {
    let (mut lists, mut elements) = (Vec::<(String, Expr)>::new(), Vec::new());
    for (position, call) in calls.iter().enumerate() {
        let StoredCall::Collected(collected) = call else { continue };
        let own = collected.lists.iter().filter_map(|list| paired(stored, list)).collect();
        lists.push((presence_name(position), ScalarUDF::from(PartialsScalar::Presence).call(own)));
        elements.extend(collected.lists.iter().cloned().zip(collected.columns.iter().cloned().chain([lit(true)])));
    }
    if lists.is_empty() {
        return Ok(plan);
    }
    let mut columns = plan.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
    columns.retain(|column| stored.iter().all(|(_, state)| state != column));
    for (at, (call, column)) in stored.iter_mut().enumerate() {
        let (value, list) = match paired(&elements, call) {
            Some(element) => (element, column.clone()),
            None => (call.clone(), ScalarUDF::from(PartialsScalar::Singleton).call(vec![column.clone()])),
        };
        let name = numbered_name("element", at);
        *column = match value.to_field(source)?.1.metadata().get(PG_TYPE) {
            Some(ty) => functions::call(COLUMN_TYPE, vec![ident(&name), lit(ty.clone())]),
            None => ident(&name),
        };
        lists.push((name, list));
    }
    let names = lists.iter().map(|(name, _)| Column::new_unqualified(name)).collect();
    columns.extend(lists.into_iter().map(|(name, list)| list.alias(name)));
    let options = UnnestOptions::new().with_null_handling(NullHandling::Drop);
    Ok(LogicalPlan::Unnest(Unnest::try_new(Arc::new(projected(plan, columns)?), names, options)?))
}

/// Joined columns have two numbers in their names, so none of them has this one.
fn presence_name(position: usize) -> String {
    numbered_name("is_collected", position)
}
