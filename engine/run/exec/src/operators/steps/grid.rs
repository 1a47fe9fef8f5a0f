//! Finds the cells of time within which an expression is constant: hours for `extract(hour FROM time)`, and five minutes for
//! `floor(extract(epoch FROM time) / 300)`.
//!
//! The grid is only a proposal, because a zone may change its offset at any second and a division may round. It comes with checks
//! on the first and the last microsecond of a cell. Those prove that the cell has one value, since each checked call is either
//! monotonic or changes at most once in a cell.

use super::Expr;
use crate::operators::filter::scan_predicates::needs_filter;
use arrow::datatypes::{DataType, Schema, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use functions::scalar::session_zone;
use functions::{ScalarKind, ScalarProperty, field_resolution_us, physical_call, template_resolution_us};
use std::sync::Arc;
use types::bucket::ORIGIN_US;
use types::calendar::{US_PER_DAY, US_PER_SECOND};
use types::numeric::Numbers;
use types::{TimeZone, Zone};

/// The offsets of today's zones are multiples of this, and so are the times at which they change.
const ZONE_STEP_US: i64 = 900 * US_PER_SECOND;
/// Bounds the recursion and the work on one expression.
const VISITS_MAX: usize = 128;

/// Cells that begin at `origin_us` plus any multiple of `width_us`, which is positive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Grid {
    pub width_us: i64,
    pub origin_us: i64,
}

impl Grid {
    fn new(width_us: i64, origin_us: i64) -> Grid {
        Grid { width_us, origin_us: origin_us.rem_euclid(width_us) }
    }

    /// The coarsest grid that has the boundaries of both.
    fn refined(self, other: Grid) -> Grid {
        Grid::new(gcd(gcd(self.width_us, other.width_us), (self.origin_us - other.origin_us).abs()), self.origin_us)
    }
}

fn gcd(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// What must be true of each cell.
#[derive(Debug)]
pub(super) enum Check {
    /// The expression has the same value at both ends.
    Constant(Expr),
    /// The timestamp, on the clock of the zone, advances by the length of the cell.
    Steady(Expr, Zone),
}

/// How an expression depends on its only column.
#[derive(Debug)]
pub(super) struct Steps {
    pub column: Column,
    pub grid: Grid,
    pub checks: Vec<Check>,
}

impl Steps {
    pub fn of(expr: &Expr, input: &Schema) -> Option<Steps> {
        let mut search = Search { input, column: None, grid: None, checks: Vec::new(), visits: 0 };
        search.expression(expr)?;
        Some(Steps { column: search.column?, grid: search.grid?, checks: search.checks })
    }
}

/// A number that never falls as time passes. It is about `(time - zero_us) / unit_us`.
struct Rising {
    unit_us: i64,
    zero_us: i64,
    /// Where it changes, if it has been rounded.
    grid: Option<Grid>,
}

impl Rising {
    /// Rounded to an integer, which is reached `early_us` sooner than with `floor`.
    fn rounded(self, early_us: i64) -> Option<Rising> {
        let zero_us = self.zero_us.checked_sub(early_us)?;
        let coarser = self.grid.filter(|grid| grid.width_us >= self.unit_us);
        Some(Rising { zero_us, grid: coarser.or(Some(Grid::new(self.unit_us, zero_us))), ..self })
    }
}

struct Search<'a> {
    input: &'a Schema,
    column: Option<Column>,
    grid: Option<Grid>,
    checks: Vec<Check>,
    visits: usize,
}

impl Search<'_> {
    /// Succeeds if the expression reads its column only through calls that have a grid.
    fn expression(&mut self, expr: &Expr) -> Option<()> {
        self.visit()?;
        if expr.is::<Column>() || needs_filter(expr) {
            return None;
        }
        let Some(grid) = self.calendar_call(expr).or_else(|| self.rounding_call(expr)) else {
            return expr.children().into_iter().try_for_each(|child| self.expression(child));
        };
        self.refine(grid);
        self.checks.push(Check::Constant(Arc::clone(expr)));
        Some(())
    }

    fn calendar_call(&mut self, expr: &Expr) -> Option<Grid> {
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        let (time, width_us, origin_us, zone) = match (ScalarKind::of(call.fun()), call.args()) {
            (ScalarKind::CastDate, [time]) => (time, US_PER_DAY, 0, None),
            (ScalarKind::Extract | ScalarKind::DatePart | ScalarKind::DateTrunc, [field, time]) => {
                (time, field_resolution_us(text(field)?)?, 0, None)
            }
            (ScalarKind::DateTrunc, [field, time, zone]) => {
                (time, field_resolution_us(text(field)?)?, 0, Some(named_zone(zone)?))
            }
            (ScalarKind::ToChar, [time, template]) => (time, template_resolution_us(text(template)?)?, 0, None),
            (ScalarKind::TimeBucket, [width, time]) => (time, bucket_us(width)?, ORIGIN_US, Some(Zone::UTC)),
            (ScalarKind::TimeBucket | ScalarKind::DateBin, [width, time, third]) => match constant(third)? {
                ScalarValue::TimestampMicrosecond(origin, _) => (time, bucket_us(width)?, (*origin)?, Some(Zone::UTC)),
                _ => (time, bucket_us(width)?, ORIGIN_US, Some(named_zone(third)?)),
            },
            _ => return None,
        };
        let shift_us = self.timestamp(time)?;
        let zone = match (zone, time.data_type(self.input).ok()?) {
            (Some(zone), _) => zone,
            (None, DataType::Timestamp(_, None)) => Zone::UTC,
            (None, _) => session_zone(call.config_options()).ok()?,
        };
        self.allow_for(zone, shift_us)?;
        self.checks.push(Check::Steady(Arc::clone(time), zone));
        Some(Grid::new(width_us, origin_us.checked_sub(shift_us)?))
    }

    fn rounding_call(&mut self, expr: &Expr) -> Option<Grid> {
        // Only integers qualify: equal numerics could differ in their scales.
        let (kind, _) = physical_call(expr)?;
        let rounds = kind.has(ScalarProperty::Rounds)
            || matches!(kind, ScalarKind::CastInt4 | ScalarKind::CastInt8 | ScalarKind::IntDiv);
        if rounds { self.rising(expr)?.grid } else { None }
    }

    fn rising(&mut self, expr: &Expr) -> Option<Rising> {
        self.visit()?;
        let (kind, args) = physical_call(expr)?;
        if let (ScalarKind::Extract | ScalarKind::DatePart, [field, time]) = (kind, args) {
            text(field).filter(|field| field.eq_ignore_ascii_case("epoch"))?;
            return Some(Rising { unit_us: US_PER_SECOND, zero_us: self.timestamp(time)?.checked_neg()?, grid: None });
        }
        let (inner, operand) = match args {
            [inner, ..] if kind == ScalarKind::CastDecimal => return self.rising(inner),
            [inner] => (inner, None),
            [inner, operand] => (inner, Some(integer(operand)?)),
            _ => return None,
        };
        let inner = self.rising(inner)?;
        let Rising { unit_us, zero_us, .. } = inner;
        Some(match (kind, operand) {
            (ScalarKind::CastFloat8 | ScalarKind::CastNumeric, None) => inner,
            (ScalarKind::Floor | ScalarKind::Trunc, None) => inner.rounded(0)?,
            (ScalarKind::Ceil, None) => inner.rounded(unit_us - 1)?,
            (ScalarKind::Round | ScalarKind::CastInt4 | ScalarKind::CastInt8, None)
                if inner.grid.is_some_and(|grid| grid.width_us >= unit_us) =>
            {
                inner
            }
            (ScalarKind::Round | ScalarKind::CastInt4 | ScalarKind::CastInt8, None) => inner.rounded(unit_us / 2)?,
            (ScalarKind::IntDiv, Some(by @ 1..)) => Rising { unit_us: unit_us.checked_mul(by)?, ..inner }.rounded(0)?,
            (ScalarKind::NumericDiv | ScalarKind::FloatDiv, Some(by @ 1..)) => {
                Rising { unit_us: unit_us.checked_mul(by)?, ..inner }
            }
            (ScalarKind::NumericMul | ScalarKind::FloatMul | ScalarKind::IntMul, Some(by @ 1..))
                if unit_us % by == 0 =>
            {
                Rising { unit_us: unit_us / by, ..inner }
            }
            (ScalarKind::NumericAdd | ScalarKind::FloatAdd | ScalarKind::IntAdd, Some(units)) => {
                Rising { zero_us: zero_us.checked_sub(units.checked_mul(unit_us)?)?, ..inner }
            }
            (ScalarKind::NumericSub | ScalarKind::FloatSub | ScalarKind::IntSub, Some(units)) => {
                Rising { zero_us: zero_us.checked_add(units.checked_mul(unit_us)?)?, ..inner }
            }
            _ => return None,
        })
    }

    /// By how many microseconds a timestamp is ahead of the column, apart from the offsets of zones.
    fn timestamp(&mut self, expr: &Expr) -> Option<i64> {
        self.visit()?;
        if let Some(column) = expr.downcast_ref::<Column>() {
            let ty = self.input.fields().get(column.index())?.data_type();
            let is_time = matches!(ty, DataType::Timestamp(TimeUnit::Microsecond, _));
            return (is_time && self.column.get_or_insert_with(|| column.clone()).index() == column.index())
                .then_some(0);
        }
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        let (time, zone) = match (ScalarKind::of(call.fun()), call.args()) {
            (ScalarKind::TimeAdd, [time, by]) => return self.timestamp(time)?.checked_add(duration_us(by)?),
            (ScalarKind::TimeSub, [time, by]) => return self.timestamp(time)?.checked_sub(duration_us(by)?),
            (ScalarKind::Timezone, [zone, time]) => (time, named_zone(zone)?),
            (ScalarKind::CastTimestamp | ScalarKind::CastTimestamptz, [time]) => {
                (time, session_zone(call.config_options()).ok()?)
            }
            _ => return None,
        };
        let shift_us = self.timestamp(time)?;
        self.allow_for(zone, shift_us)?;
        self.checks.push(Check::Steady(Arc::clone(expr), Zone::UTC));
        Some(shift_us)
    }

    fn allow_for(&mut self, zone: Zone, shift_us: i64) -> Option<()> {
        match zone.formatter().zone {
            TimeZone::Fixed(0) => {}
            // A user's own rule could set the clock forward and back again within one cell.
            own @ TimeZone::Posix(_) if !own.is_constant() => return None,
            _ => self.refine(Grid::new(ZONE_STEP_US, shift_us.checked_neg()?)),
        }
        Some(())
    }

    fn refine(&mut self, grid: Grid) {
        self.grid = Some(self.grid.map_or(grid, |known| known.refined(grid)));
    }

    fn visit(&mut self) -> Option<()> {
        self.visits += 1;
        (self.visits <= VISITS_MAX).then_some(())
    }
}

fn constant(expr: &Expr) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value).filter(|value| !value.is_null())
}

fn text(expr: &Expr) -> Option<&str> {
    constant(expr)?.try_as_str()?
}

fn named_zone(expr: &Expr) -> Option<Zone> {
    TimeZone::find(text(expr)?).map(Zone::of)
}

/// A constant of any numeric type that has no fraction.
fn integer(expr: &Expr) -> Option<i64> {
    let value = constant(expr)?;
    if let ScalarValue::Float64(Some(float)) = value {
        return (float.fract() == 0.0).then_some(*float as i64);
    }
    let is_exact = value.data_type().is_signed_integer()
        || matches!(value, ScalarValue::Decimal128(..) | ScalarValue::BinaryView(_));
    let word = Numbers::new(&is_exact.then_some(value)?.to_array().ok()?).ok()?.word(0)?;
    let one = 10i64.checked_pow(word.scale.into())?;
    (word.digits % one == 0).then_some(word.digits / one)
}

/// A constant interval without months and days.
fn duration_us(expr: &Expr) -> Option<i64> {
    let ScalarValue::IntervalMonthDayNano(Some(interval)) = constant(expr)? else { return None };
    (interval.months == 0 && interval.days == 0).then_some(interval.nanoseconds / 1000)
}

/// The width of a bucket, or a day if it counts months.
fn bucket_us(expr: &Expr) -> Option<i64> {
    let ScalarValue::IntervalMonthDayNano(Some(interval)) = constant(expr)? else { return None };
    let us = i64::from(interval.days).checked_mul(US_PER_DAY)?.checked_add(interval.nanoseconds / 1000)?;
    if interval.months == 0 { (us > 0).then_some(us) } else { Some(US_PER_DAY) }
}
