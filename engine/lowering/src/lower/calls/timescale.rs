//! The scalar functions of TimescaleDB and its toolkit whose arguments differ from those of their signatures.

use super::registered::{called, registered};
use crate::lower::casts::common_type::alike;
use crate::lower::context::Context;
use crate::lower::expression::folding::constant_value;
use crate::lower::value::Value;
use arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::{Result, ScalarValue};
use functions::bytea::hash::PARTITION_HASH;
use functions::time::gapfill::{BUCKET, INTERPOLATE, LOCF};
use functions::time::uuid_v7;
use tree::Constant;
use types::PgType;
use types::calendar::US_PER_DAY;

/// `None` for any other function. Arguments that were left out do not appear in the plan.
pub(super) fn function(call: &tree::Call, args: &[Value], ty: &PgType, context: &Context) -> Result<Option<Value>> {
    let name = call.function.implementation;
    let has_zone = call.args.get(2).is_some_and(|third| third.ty.same_as(&PgType::Text));
    let mut args = match name {
        "time_bucket" if call.args[1].ty == PgType::Uuid => {
            let mut args = args[..given_count(call, args.len().min(3))].to_vec();
            args[1] = called(uuid_v7::TIME, vec![args[1].clone()], context)?;
            args
        }
        PARTITION_HASH => {
            let given = &call.args[0].ty;
            let hashed = if call.function.name == "get_partition_for_key" { &PgType::Text } else { given };
            let value = crate::lower::casts::cast::cast(
                args[0].clone(),
                given,
                hashed,
                tree::signatures::Coercion::Explicit,
                context,
            )?;
            vec![value, Value::literal(hashed.spelled())]
        }
        uuid_v7::RANDOM => {
            let time = args.first().cloned().map_or_else(|| called("clock_timestamp", Vec::new(), context), Ok)?;
            vec![time, called("uuid", Vec::new(), context)?]
        }
        "time_bucket" | BUCKET if has_zone => args[..given_count(call, 3)].to_vec(),
        "time_bucket" if args.len() == 3 && context.offset_zone().is_some() => args.to_vec(),
        BUCKET => args[..given_count(call, 2)].to_vec(),
        LOCF => carried(call, args, ty)?,
        INTERPOLATE if given_count(call, 1) > 1 => args.to_vec(),
        INTERPOLATE => args[..1].to_vec(),
        // The NULL tells the type of the values in the state.
        "into_array" => vec![args[0].clone(), Value::null(ty.innermost().0)?],
        _ => return Ok(None),
    };
    if name == "time_bucket" && context.defines_aggregate() && *ty.unlimited() == PgType::Timestamptz {
        fix_offset_zone(call, &mut args, context)?;
    }
    registered(name, args, ty, context).map(Some)
}

/// The buckets of a continuous aggregate must not depend on the session, so its own zone counts the days and months of an offset.
fn fix_offset_zone(call: &tree::Call, args: &mut Vec<Value>, context: &Context) -> Result<()> {
    let (last, has_zone) = (args.len() - 1, args.len() == 5);
    if last < 2 || *call.args[last].ty.unlimited() != PgType::Interval {
        return Ok(());
    }
    let Some(ScalarValue::IntervalMonthDayNano(Some(by))) = constant_value(&call.args[last], context)? else {
        return Ok(());
    };
    match context.offset_zone() {
        _ if by.months == 0 && by.days == 0 => {}
        Some(zone) if zone != "UTC" || by.months != 0 => {
            if !has_zone {
                args.insert(2, Value::literal("UTC"));
                args.insert(3, Value::null(&PgType::Timestamptz)?);
            }
            args.push(Value::literal(zone.as_str()));
        }
        None if !has_zone => {}
        // In UTC a day has 24 hours. So it has in the aggregates of earlier releases, which have no zone.
        _ => {
            if let Some(elapsed) = without_days(by) {
                args[last] = Value::literal(elapsed);
            }
        }
    }
    Ok(())
}

/// The offset with 24 hours for each of its days.
fn without_days(by: IntervalMonthDayNano) -> Option<ScalarValue> {
    let nanoseconds = i64::from(by.days).checked_mul(US_PER_DAY * 1000)?.checked_add(by.nanoseconds)?;
    Some(ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano::new(by.months, 0, nanoseconds))))
}

/// The number of arguments without the NULL constants at their end, but at least `required`.
fn given_count(call: &tree::Call, required: usize) -> usize {
    call.args.iter().rposition(|arg| !is_null(arg)).map_or(0, |last| last + 1).max(required)
}

fn is_null(arg: &tree::Expr) -> bool {
    arg.as_constant() == Some(&Constant::Null)
}

/// The arguments of `locf`, with `prev` in the Arrow type of the value.
fn carried(call: &tree::Call, args: &[Value], ty: &PgType) -> Result<Vec<Value>> {
    let mut carried = match is_null(&call.args[1]) {
        true => vec![args[0].clone(), Value::literal(ScalarValue::try_from(args[0].data_type())?)],
        false => alike(args[..2].to_vec(), ty)?,
    };
    carried.push(args[2].clone());
    carried.truncate(given_count(call, 1));
    Ok(carried)
}
