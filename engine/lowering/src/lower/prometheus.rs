//! The functions over Prometheus' samples. Those that evaluate PromQL read a table, so the planner makes their plans.

use super::casts::convert;
use super::context::{Around, Context};
use super::names::Names;
use super::value::Value;
use super::{nodes, scalar};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::LogicalPlan;
use functions::raise;
use proto::Error;
use samples::conditions::function;
use tree::SetCall;
use types::PgType;

/// The function that serves the HTTP API.
pub const PROMQL_REQUEST: &str = "promql_request";

pub(super) fn evaluates(set: &SetCall) -> bool {
    set.call.function.routine().is_none() && matches!(set.call.function.implementation, "promql" | PROMQL_REQUEST)
}

/// The rows of a call that [`evaluates`] PromQL.
pub(super) fn rows(set: &SetCall, context: &Context, around: Around) -> Result<LogicalPlan> {
    let (mut names, mut arguments) = (Names::new(around), Vec::new());
    let used_count = if set.call.function.implementation == PROMQL_REQUEST { 1 } else { set.call.args.len() };
    for argument in &set.call.args[..used_count] {
        let value = convert(scalar::expression(argument, context)?, &argument.ty.arrow(), context)?;
        arguments.push(value.expr.alias(names.unique("argument")));
    }
    around.statement.relations.promql(set.call.function.implementation, nodes::projected(nodes::one_row(), arguments)?)
}

pub(super) fn misplaced() -> DataFusionError {
    raise(
        Error::unsupported("promql in a select list or beside other functions").hint("Write SELECT * FROM promql(…)."),
    )
}

/// A call of `prometheus_series` or `is_prometheus_series`.
pub(super) fn key(name: &str, args: Vec<Value>, ty: &PgType) -> Value {
    let function = function(name).expect("the name is that of one of its functions");
    Value::of_type(function.call(args.into_iter().map(|arg| arg.expr).collect()), ty.arrow())
}
