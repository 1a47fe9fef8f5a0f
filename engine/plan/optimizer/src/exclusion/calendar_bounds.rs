//! The range of a timestamp column that follows from a comparison such as `time::date = '2024-03-12'` or
//! `date_trunc('month', time) >= '2024-01-01'`. It may be too wide, above all where a zone changes its offset, so the filter stays.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};
use definitions::TableDef;
use functions::ScalarKind;
use proto::{ColumnPredicate, PredicateKind, Scalar};
use types::TimeZone;
use types::calendar::{US_PER_DAY, US_PER_HOUR, US_PER_MINUTE, US_PER_SECOND};

/// Constants that are further from 1970 imply nothing. With the bound on calls, this rules out any overflow.
const DISTANCE_US_MAX: u64 = 1 << 60;
const CALLS_MAX: usize = 8;

/// Microseconds, with both ends included. A date counts as its midnight.
#[derive(Clone, Copy)]
struct Span {
    min: Option<i64>,
    max: Option<i64>,
}

/// One step from the column towards the value that is compared.
enum Step {
    ToLocal(TimeZone),
    ToUtc(TimeZone),
    ToDate,
    /// To the start of a unit that has at most so many microseconds.
    Truncate(i64),
}

pub(crate) fn implied(
    table: &TableDef,
    expr: &Expr,
    op: Operator,
    value: &ScalarValue,
    session_zone: &str,
) -> Option<ColumnPredicate> {
    let us = match value {
        ScalarValue::Date32(days) => i64::from((*days)?).checked_mul(US_PER_DAY)?,
        ScalarValue::TimestampMicrosecond(us, _) => (*us)?,
        _ => return None,
    };
    let (min, max) = match op {
        _ if us.unsigned_abs() > DISTANCE_US_MAX => return None,
        Operator::Eq => (Some(us), Some(us)),
        Operator::Gt => (Some(us + 1), None),
        Operator::GtEq => (Some(us), None),
        Operator::Lt => (None, Some(us - 1)),
        Operator::LtEq => (None, Some(us)),
        _ => return None,
    };
    let (mut calls, mut inner) = (Vec::new(), expr);
    while let Expr::ScalarFunction(call) = inner
        && calls.len() < CALLS_MAX
    {
        calls.push((ScalarKind::of(&call.func), &call.args[..]));
        inner = call.args.get(1).or(call.args.first())?;
    }
    let column = table.column(&inner.try_as_col()?.name)?;
    let DataType::Timestamp(_, zone) = column.ty.arrow() else { return None };
    let steps = steps(&calls, zone.is_some(), TimeZone::of_session(session_zone).ok()?)?;
    let Span { min, max } = steps.iter().try_rfold(Span { min, max }, Span::before)?;
    let kind = PredicateKind::Range { min: min.map(Scalar::Int), max: max.map(Scalar::Int) };
    Some(ColumnPredicate { column: column.id, kind })
}

/// `calls` begins with the outermost one. `is_absolute` says whether the column is a `timestamptz`.
fn steps(calls: &[(ScalarKind, &[Expr])], mut is_absolute: bool, session: TimeZone) -> Option<Vec<Step>> {
    let mut steps = Vec::new();
    for call in calls.iter().rev() {
        let (zone, step, gives_absolute) = match *call {
            (ScalarKind::CastDate, [_]) => (session, Some(Step::ToDate), false),
            (ScalarKind::CastTimestamp, [_]) => (session, None, false),
            (ScalarKind::CastTimestamptz, [_]) => (session, None, true),
            // A date would be converted to a timestamp first.
            _ if matches!(steps.last(), Some(Step::ToDate)) => return None,
            (ScalarKind::Timezone, [zone, _]) => (TimeZone::find(text(zone)?)?, None, !is_absolute),
            (ScalarKind::DateTrunc, [unit, _]) => (session, Some(truncation(unit)?), is_absolute),
            (ScalarKind::DateTrunc, [unit, _, zone]) if is_absolute => {
                (TimeZone::find(text(zone)?)?, Some(truncation(unit)?), true)
            }
            _ => return None,
        };
        steps.extend(is_absolute.then_some(Step::ToLocal(zone)));
        steps.extend(step);
        steps.extend(gives_absolute.then_some(Step::ToUtc(zone)));
        is_absolute = gives_absolute;
    }
    Some(steps)
}

fn text(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}

fn truncation(unit: &Expr) -> Option<Step> {
    Some(Step::Truncate(match text(unit)?.to_ascii_lowercase().as_str() {
        "second" => US_PER_SECOND,
        "minute" => US_PER_MINUTE,
        "hour" => US_PER_HOUR,
        "day" => US_PER_DAY,
        "week" => 7 * US_PER_DAY,
        "month" => 31 * US_PER_DAY,
        "quarter" => 92 * US_PER_DAY,
        "year" => 366 * US_PER_DAY,
        _ => return None,
    }))
}

impl Span {
    /// Holds every value that the step takes into this span.
    fn before(self, step: &Step) -> Option<Span> {
        let next_midnight = |us: i64| (us.div_euclid(US_PER_DAY) + 1) * US_PER_DAY;
        match step {
            Step::ToLocal(zone) => self.shifted(zone, -1),
            Step::ToUtc(zone) => self.shifted(zone, 1),
            Step::ToDate => Some(Span {
                min: self.min.map(|us| next_midnight(us - 1)),
                max: self.max.map(|us| next_midnight(us) - 1),
            }),
            Step::Truncate(unit_us) => Some(Span { max: self.max.map(|us| us + unit_us - 1), ..self }),
        }
    }

    /// Adds or subtracts the zone's offset. Each end takes the most cautious offset within two days of it.
    fn shifted(self, zone: &TimeZone, sign: i64) -> Option<Span> {
        // A user's own rule could have an offset that lasts for less than the distance between two samples.
        if matches!(zone, TimeZone::Posix(_)) && !zone.is_constant() {
            return None;
        }
        let candidates = |us: i64| {
            let samples = (-48..=48).step_by(3).map(move |hours: i64| us + hours * US_PER_HOUR);
            samples.map(move |at| us + sign * i64::from(zone.offset_at_utc(at)) * US_PER_SECOND)
        };
        Some(Span {
            min: self.min.and_then(|us| candidates(us).min()),
            max: self.max.and_then(|us| candidates(us).max()),
        })
    }
}
