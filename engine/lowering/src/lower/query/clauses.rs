//! A whole query: WITH, the body, ORDER BY and the limit.

use super::{limit, select, select_list, sets, values, with};
use crate::lower::context::{Around, Columns, Input};
use crate::lower::nodes;
use datafusion::common::Result;
use datafusion::logical_expr::{LogicalPlan, SortExpr};
use functions::raise;
use resources::interrupt;
use semantics::plans::in_order::in_order;
use tree::Body;
use tree::stack::with_large_stack;

/// The rows of a query before they are sorted. The columns of the result come first, unless they are `unfinished`. The keys may
/// read further ones.
pub(super) struct Unsorted {
    pub plan: LogicalPlan,
    pub keys: Vec<SortExpr>,
    /// The columns of the plan, if a part of the select list is to be computed after the sort.
    pub unfinished: Option<Columns>,
}

/// The plan has the columns of the query, in their order.
pub(crate) fn query(query: &tree::Query, around: Around) -> Result<LogicalPlan> {
    interrupt::check().map_err(raise)?;
    with_large_stack(|| with::around(query, around, &|| limited(query, around)))
}

fn limited(query: &tree::Query, around: Around) -> Result<LogicalPlan> {
    let with_keys = |plan| {
        let input = Input::new(plan, &query.columns);
        let keys = around.over(&input).sort_keys(&query.order_by)?;
        Ok(Unsorted { plan: input.plan, keys, unfinished: None })
    };
    let Unsorted { plan, keys, unfinished } = match &query.body {
        Body::Select(select) => select::select(select, query, around),
        Body::Values(rows) => values::values(rows, &query.columns, around).and_then(with_keys),
        Body::SetOperation(operation) => sets::set_operation(operation, &query.columns, around).and_then(with_keys),
    }?;
    let mut counts = limit::Counts::of(query, &plan, around)?;
    let plan = counts.sorted(plan, keys, query, around)?;
    let plan = match (&query.body, unfinished) {
        (Body::Select(select), Some(columns)) => {
            let shown = &select.outputs[..query.columns.len()];
            select_list::finished(Input { plan: in_order(plan), columns }, shown, around)?.plan
        }
        _ => nodes::narrowed(plan, query.columns.len())?,
    };
    counts.applied(plan)
}
