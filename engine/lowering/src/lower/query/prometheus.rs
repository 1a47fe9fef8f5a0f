//! The functions over Prometheus' samples. Those that evaluate PromQL read a table, so the planner makes their plans.

use crate::lower::casts::cast::convert;
use crate::lower::context::{Around, Context};
use crate::lower::expression::scalar;
use crate::lower::names::Names;
use crate::lower::nodes;
use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use semantics::plans::projected;
use tree::SetCall;

/// The function that serves the HTTP API.
pub const PROMQL_REQUEST: &str = "promql_request";

/// The rows of a call that evaluates PromQL.
pub(super) fn rows(set: &SetCall, context: &Context, around: Around) -> Result<LogicalPlan> {
    let (mut names, mut arguments) = (Names::new(around), Vec::new());
    let used_count = if set.call.function.implementation == PROMQL_REQUEST { 1 } else { set.call.args.len() };
    for argument in &set.call.args[..used_count] {
        let value = convert(scalar::expression(argument, context)?, &argument.ty.arrow(), context)?;
        arguments.push(value.expr.alias(names.unique("argument")));
    }
    let arguments = projected(nodes::one_row(), arguments)?;
    nodes::narrowed(around.statement.relations.promql(set.call.function.implementation, arguments)?, set.columns.len())
}
