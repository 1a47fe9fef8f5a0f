//! `point`. Products and quotients are those of complex numbers, and comparisons allow for a small error.

use crate::extensions::rows::by_row;
use crate::scalar::Function;
use proto::{Error, Result, SqlState};
use types::pg_type::point::Point;

const TOLERANCE: f64 = 1e-6;

pub(crate) fn functions() -> Vec<Function> {
    vec![
        by_row!("point", |x: f64, y: f64| -> Point { Point { x: *x, y: *y } }),
        by_row!("point_in", |point: Point| -> Point { *point }),
        by_row!("point_element", |point: Point, at: i32| -> Option<f64> {
            usize::try_from(*at).ok().and_then(|at| [point.x, point.y].get(at).copied())
        }),
        by_row!("point_put", |point: Point, at: i32, value: f64| -> Point {
            match at {
                0 => Point { x: *value, ..*point },
                1 => Point { y: *value, ..*point },
                _ => return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array subscript out of range")),
            }
        }),
        by_row!("point_add", |a: Point, b: Point| -> Point { Point { x: sum(a.x, b.x)?, y: sum(a.y, b.y)? } }),
        by_row!("point_sub", |a: Point, b: Point| -> Point { Point { x: sum(a.x, -b.x)?, y: sum(a.y, -b.y)? } }),
        by_row!("point_mul", |a: Point, b: Point| -> Point { complex_product(*a, *b)? }),
        by_row!("point_div", |a: Point, b: Point| -> Point {
            let norm = sum(product(b.x, b.x)?, product(b.y, b.y)?)?;
            let Point { x, y } = complex_product(*a, Point { x: b.x, y: -b.y })?;
            Point { x: quotient(x, norm)?, y: quotient(y, norm)? }
        }),
        by_row!("point_distance", |a: Point, b: Point| -> f64 {
            length(sum(a.x, -b.x)?.abs(), sum(a.y, -b.y)?.abs())?
        }),
        by_row!("point_left", |a: Point, b: Point| -> bool { a.x + TOLERANCE < b.x }),
        by_row!("point_below", |a: Point, b: Point| -> bool { a.y + TOLERANCE < b.y }),
        by_row!("isvertical", |a: Point, b: Point| -> bool { is_near(a.x, b.x) }),
        by_row!("ishorizontal", |a: Point, b: Point| -> bool { is_near(a.y, b.y) }),
        by_row!("point_eq", |a: Point, b: Point| -> bool { is_same(*a, *b) }),
        by_row!("point_ne", |a: Point, b: Point| -> bool { !is_same(*a, *b) }),
        by_row!("point_slope", |a: Point, b: Point| -> f64 {
            match (is_near(a.x, b.x), is_near(a.y, b.y)) {
                (true, _) => f64::INFINITY,
                (_, true) => 0.0,
                _ => quotient(sum(a.y, -b.y)?, sum(a.x, -b.x)?)?,
            }
        }),
    ]
}

fn is_near(a: f64, b: f64) -> bool {
    a == b || (a - b).abs() <= TOLERANCE
}

/// Beside a NaN, there is no tolerance.
fn is_same(a: Point, b: Point) -> bool {
    let is_equal = |a: f64, b: f64| a == b || (a.is_nan() && b.is_nan());
    (is_near(a.x, b.x) && is_near(a.y, b.y)) || (is_equal(a.x, b.x) && is_equal(a.y, b.y))
}

fn complex_product(a: Point, b: Point) -> Result<Point> {
    Ok(Point { x: sum(product(a.x, b.x)?, -product(a.y, b.y)?)?, y: sum(product(a.x, b.y)?, product(a.y, b.x)?)? })
}

fn length(width: f64, height: f64) -> Result<f64> {
    let (short, long) = if width < height { (width, height) } else { (height, width) };
    match short / long {
        _ if width.is_infinite() || height.is_infinite() => Ok(f64::INFINITY),
        _ if short == 0.0 => Ok(long),
        ratio => product(long, (1.0 + ratio * ratio).sqrt()),
    }
}

fn sum(a: f64, b: f64) -> Result<f64> {
    checked(a + b, [a, b], true)
}

fn product(a: f64, b: f64) -> Result<f64> {
    checked(a * b, [a, b], a == 0.0 || b == 0.0)
}

fn quotient(a: f64, b: f64) -> Result<f64> {
    if b == 0.0 && !a.is_nan() {
        return Err(Error::new(SqlState::DIVISION_BY_ZERO, "division by zero"));
    }
    checked(a / b, [a, b], a == 0.0)
}

fn checked(result: f64, operands: [f64; 2], may_be_zero: bool) -> Result<f64> {
    let fault = match result {
        _ if operands.into_iter().any(f64::is_infinite) => return Ok(result),
        _ if result.is_infinite() => "overflow",
        0.0 if !may_be_zero => "underflow",
        _ => return Ok(result),
    };
    Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {fault}")))
}
