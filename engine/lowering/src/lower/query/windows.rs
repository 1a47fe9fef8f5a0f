//! Calls over windows, and their frames. The analyzer wraps each call later (`optimizer::rewrites::meaning::wrap_window_calls`), and finds the rows of a
//! RANGE frame with a distance (`optimizer::rewrites::meaning::frames`).

use super::aggregates::{
    Accumulation, Finish, Lowered, accumulation, null_treatment, require_constants, result_of, sort_key,
};
use super::user_aggregates::{self, Over};
use crate::lower::casts::common_type::alike;
use crate::lower::context::Context;
use crate::lower::expression::folding::{RunValue, value_in_this_run};
use crate::lower::expression::scalar::expression;
use crate::lower::value::Value;
use aggregates::windows::{excluded, shift_by_row};
use aggregates::{Kind, Property};
use datafusion::common::Result;
use datafusion::common::ScalarValue::{self, UInt64};
use datafusion::logical_expr::expr::{WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::{
    Expr, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, lit, when,
};
use functions::casts::text_form::to_text;
use functions::raise;
use proto::{Error, SqlState};
use semantics::registry::FUNCTIONS;
use std::sync::Arc;
use tree::{Exclusion, FrameBound, FrameUnits, signatures};
use types::{PgType, Zone};

/// A function, its arguments, and what makes the SQL value of its column.
type Function = (WindowFunctionDefinition, Vec<Value>, Finish);

pub(super) fn window(window: &tree::WindowCall, ty: &PgType, context: &Context) -> Result<Lowered> {
    let call = &window.call;
    let exclusion = window.frame.as_ref().and_then(|frame| frame.exclusion);
    let (fun, args, finish) = match call.function.kind {
        signatures::Kind::Window => window_function(call, exclusion, ty, context)?,
        _ => aggregate(call, exclusion, ty, context)?,
    };
    let partition_by = window.partition_by.iter().filter(|key| key.as_constant().is_none());
    let partition_by = partition_by.map(|key| Ok(expression(key, context)?.expr)).collect::<Result<_>>()?;
    let mut order_by = window.order_by.iter().map(|key| sort_key(key, context)).collect::<Result<Vec<_>>>()?;
    let window_frame = match &window.frame {
        Some(written) => frame(written, context)?,
        // With a key, the frame ends at the last peer of the row.
        None => WindowFrame::new((!order_by.is_empty()).then_some(false)),
    };
    // DataFusion needs a key for a RANGE frame. All rows are peers under a constant one.
    if window_frame.units == WindowFrameUnits::Range && order_by.is_empty() {
        order_by.push(lit(1_u64).sort(true, false));
    }
    let params = WindowFunctionParams {
        args: args.into_iter().map(|arg| arg.expr).collect(),
        partition_by,
        order_by,
        window_frame,
        filter: None,
        null_treatment: null_treatment(call),
        distinct: call.distinct,
    };
    Ok(Lowered { call: Expr::from(WindowFunction { fun, params }), finish })
}

fn window_function(
    call: &tree::Aggregate,
    exclusion: Option<Exclusion>,
    ty: &PgType,
    context: &Context,
) -> Result<Function> {
    let name = call.function.implementation;
    let kind = Kind::named(name);
    if call.filter.is_some() {
        return Err(raise(
            Error::unsupported("FILTER for non-aggregate window functions")
                .hint("Filter the rows in a subquery, or add the condition to PARTITION BY."),
        ));
    }
    let mut args = call.args.iter().map(|arg| expression(arg, context)).collect::<Result<Vec<_>>>()?;
    let varies = require_constants(name, args.get(usize::from(kind != Kind::Ntile)..).unwrap_or_default());
    let reads_outer_row = args.iter().skip(1).any(|arg| arg.expr.contains_outer());
    let shifts_by_row =
        (varies.is_err() || reads_outer_row) && matches!(kind, Kind::Lag | Kind::Lead) && !call.ignore_nulls;
    if !shifts_by_row {
        varies?;
    }
    // The default of `lag` and `lead` takes the place of a value.
    if args.len() == 3 {
        let offset = args.remove(1);
        args = alike(args, ty)?;
        args.insert(1, offset);
    }
    let function = match (kind, exclusion) {
        _ if shifts_by_row => registered_window(&shift_by_row::name(name))?,
        (Kind::FirstValue | Kind::LastValue, Some(exclusion)) => registered_window(&excluded::name(name, exclusion))?,
        (Kind::NthValue, Some(_)) => {
            return Err(raise(
                Error::unsupported("nth_value over a frame with EXCLUDE")
                    .hint("Compute the value in a correlated subquery whose WHERE leaves out the excluded rows."),
            ));
        }
        // The others do not look at their frame.
        _ => registered_window(name)?,
    };
    Ok((function, args, result_of(ty)))
}

fn aggregate(call: &tree::Aggregate, exclusion: Option<Exclusion>, ty: &PgType, context: &Context) -> Result<Function> {
    let Accumulation { mut function, mut args, finish } = match call.function.routine() {
        Some(routine) => user_aggregates::accumulation(call, routine, Over::Frames(exclusion), ty, context)?,
        None => accumulation(call, true, ty, context)?,
    };
    let kind = Kind::of(&function);
    // DataFusion's encoding of a plan leaves out the FILTER of a window, so the condition goes into the argument.
    if let (Some(condition), None) = (&call.filter, call.function.routine()) {
        // `first` and `last` ignore a row without a key.
        let at = usize::from(matches!(kind, Kind::First | Kind::Last));
        let keeps_nulls = kind == Kind::ArrayAgg;
        if at == 0 && !keeps_nulls && !kind.has(Property::SkipsNulls) {
            return Err(raise(
                Error::unsupported(format_args!("{} with FILTER over a window", call.function.name))
                    .hint("Compute the aggregate in a correlated subquery, with the condition in its WHERE."),
            ));
        }
        let value = args.remove(at);
        let own_type = PgType::from_field(&value.field);
        let condition = expression(condition, context)?;
        // A volatile condition must be computed only once.
        let filtered = if keeps_nulls && condition.expr.is_volatile() {
            value.expr
        } else {
            when(condition.expr.clone(), value.expr).end()?
        };
        args.insert(at, own_type.iter().fold(Value::new(filtered, context.schema())?, Value::typed));
        if keeps_nulls {
            function = Kind::FilteredArrayAgg.function();
            args.push(condition);
        }
    }
    let function = match exclusion {
        Some(_) if call.distinct || kind == Kind::NthValue => {
            let distinct = if call.distinct { "(DISTINCT …)" } else { "" };
            return Err(raise(
                Error::unsupported(format_args!("{}{distinct} over a frame with EXCLUDE", call.function.name))
                    .hint("Compute the value in a correlated subquery whose WHERE leaves out the excluded rows."),
            ));
        }
        Some(exclusion) => registered_window(&excluded::name(function.name(), exclusion))?,
        None => WindowFunctionDefinition::AggregateUDF(function),
    };
    Ok((function, args, finish))
}

fn registered_window(name: &str) -> Result<WindowFunctionDefinition> {
    match FUNCTIONS.windows.get(name) {
        Some(function) => Ok(WindowFunctionDefinition::WindowUDF(Arc::clone(function))),
        None => Err(raise(Error::internal(format!("the window function {name} is not registered")))),
    }
}

fn frame(frame: &tree::Frame, context: &Context) -> Result<WindowFrame> {
    let bound = |bound: &FrameBound, side: &str, unbounded: fn(ScalarValue) -> WindowFrameBound| -> Result<_> {
        Ok(match bound {
            FrameBound::Unbounded => unbounded(ScalarValue::UInt64(None)),
            FrameBound::Preceding(expr) => WindowFrameBound::Preceding(offset(expr, frame.units, side, context)?),
            FrameBound::CurrentRow => WindowFrameBound::CurrentRow,
            FrameBound::Following(expr) => WindowFrameBound::Following(offset(expr, frame.units, side, context)?),
        })
    };
    let units = match frame.units {
        FrameUnits::Rows => WindowFrameUnits::Rows,
        FrameUnits::Range => WindowFrameUnits::Range,
        FrameUnits::Groups => WindowFrameUnits::Groups,
    };
    let start = bound(&frame.start, "starting", WindowFrameBound::Preceding)?;
    let end = bound(&frame.end, "ending", WindowFrameBound::Following)?;
    let starts_after_end = match (&start, &end) {
        (WindowFrameBound::Preceding(UInt64(Some(start))), WindowFrameBound::Preceding(UInt64(Some(end)))) => {
            start < end
        }
        (WindowFrameBound::Following(UInt64(Some(start))), WindowFrameBound::Following(UInt64(Some(end)))) => {
            start > end
        }
        _ => false,
    };
    // DataFusion refuses such a frame. One that lies before any row is just as empty.
    if starts_after_end {
        let far = || WindowFrameBound::Preceding(UInt64(Some(i64::MAX.cast_unsigned())));
        return Ok(WindowFrame::new_bounds(WindowFrameUnits::Rows, far(), far()));
    }
    Ok(WindowFrame::new_bounds(units, start, end))
}

/// A count of rows or groups. For RANGE it is an interval or the text of a number, which `optimizer::rewrites::meaning::frames` checks.
fn offset(expr: &tree::Expr, units: FrameUnits, side: &str, context: &Context) -> Result<ScalarValue> {
    let value = match value_in_this_run(expr, context)? {
        RunValue::Known(value) => value,
        // This plan only describes its columns.
        RunValue::NotYet if expr.ty.same_as(&PgType::Interval) => ScalarValue::new_interval_mdn(0, 0, 0),
        RunValue::NotYet => ScalarValue::Int64(Some(0)),
        RunValue::Computed => {
            let error = Error::unsupported("this offset of a window frame");
            return Err(raise(error.hint("An offset is made of constants, parameters and immutable functions.")));
        }
    };
    match (units, value) {
        (_, value) if value.is_null() => {
            Err(raise(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("frame {side} offset must not be null"))))
        }
        (FrameUnits::Range, interval @ ScalarValue::IntervalMonthDayNano(_)) => Ok(interval),
        (FrameUnits::Range, number) => ScalarValue::try_from_array(&to_text(&number.to_array()?, Zone::UTC)?, 0),
        (_, ScalarValue::Int64(Some(count))) => match u64::try_from(count) {
            Ok(count) => Ok(ScalarValue::UInt64(Some(count))),
            Err(_) => Err(raise(Error::new(
                SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE,
                format!("frame {side} offset must not be negative"),
            ))),
        },
        (_, other) => Err(raise(Error::internal(format!("the offset of a frame is a {}", other.data_type())))),
    }
}
