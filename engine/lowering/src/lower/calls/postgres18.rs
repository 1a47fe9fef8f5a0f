//! The functions of PostgreSQL 16 to 18 whose kernels take other arguments than their signatures. A UUID supplies random bits.

use super::registered::called;
use crate::lower::context::Context;
use crate::lower::expression::folding::constant_value;
use crate::lower::value::Value;
use datafusion::common::{Result, ScalarValue};
use proto::Error;
use types::PgType;

pub(super) fn function(call: &tree::Call, args: &[Value], context: &Context) -> Result<Option<Value>> {
    let name = call.function.implementation;
    let args = match name {
        "random_between" => [args, &[called("uuid", Vec::new(), context)?]].concat(),
        "uuidv7" => {
            let now = called("now", Vec::new(), context)?;
            let shifted = args.first().map(|shift| called("time_add", vec![now.clone(), shift.clone()], context));
            vec![shifted.transpose()?.unwrap_or_else(|| now.clone()), now, called("uuid", Vec::new(), context)?]
        }
        "array_sort" if call.args.len() > 1 && call.args[1..].iter().all(|arg| arg.ty == PgType::Bool) => {
            let flags = call.args[1..].iter().map(|arg| flag(arg, context)).collect::<Result<Vec<_>>>()?;
            let order = if flags.first() == Some(&true) { "DESC" } else { "ASC" };
            let nulls = if flags.last() == Some(&true) { "NULLS FIRST" } else { "NULLS LAST" };
            vec![args[0].clone(), Value::literal(order), Value::literal(nulls)]
        }
        _ => return Ok(None),
    };
    called(name, args, context).map(Some)
}

fn flag(argument: &tree::Expr, context: &Context) -> Result<bool> {
    match constant_value(argument, context)? {
        Some(ScalarValue::Boolean(Some(flag))) => Ok(flag),
        _ => Err(functions::raise(
            Error::unsupported("array_sort with an order that is not a constant")
                .hint("Choose between two calls with CASE."),
        )),
    }
}
