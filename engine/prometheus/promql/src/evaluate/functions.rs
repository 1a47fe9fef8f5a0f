//! Functions of instant vectors.

use super::context::Context;
use super::vector::{SAME_LABELS, Series, Vector, map, merge_equal};
use crate::labels::{Labels, NAME};
use crate::leaf::{STALE, is_present};
use crate::plan::{LabelSource, Order};
use chrono::{DateTime, NaiveDateTime};
use proto::{Error, Result, SqlState};

/// Each of several nested label functions can multiply the length of a value.
const LABEL_BYTES_MAX: usize = 4 << 20;

pub(super) fn calendar(vector: Vector, field: fn(NaiveDateTime) -> f64, context: &Context) -> Result<Vector> {
    map(vector, context, |_, seconds| match DateTime::from_timestamp(seconds as i64, 0) {
        Some(time) if !seconds.is_nan() => field(time.naive_utc()),
        _ => f64::NAN,
    })
}

/// Halves are rounded up. Dividing by the inverse of a unit such as 0.1 gives 0.3, where multiplying gives 0.30000000000000004.
pub(super) fn round(vector: Vector, units: &[f64], context: &Context) -> Result<Vector> {
    map(vector, context, |step, value| (value * units[step].recip() + 0.5).floor() / units[step].recip())
}

pub(super) fn clamp(vector: Vector, bounds: &[(f64, f64)], context: &Context) -> Result<Vector> {
    map(vector, context, |step, value| match bounds[step] {
        (min, max) if min <= max => value.clamp(min, max),
        (min, max) if min > max => STALE,
        _ => f64::NAN,
    })
}

/// The only value of each step, or NaN.
pub(super) fn scalar(vector: &[Series], steps_count: usize, context: &mut Context) -> Result<Vector> {
    let mut only = context.series(Labels::default(), steps_count)?;
    for (step, value) in vector.iter().flat_map(|series| series.present()) {
        only.values[step] = if is_present(only.values[step]) { f64::NAN } else { value };
    }
    only.values.iter_mut().filter(|value| value.is_nan()).for_each(|value| *value = f64::NAN);
    Ok(vec![only])
}

pub(super) fn sort(mut vector: Vector, order: Order, steps_count: usize, context: &mut Context) -> Vector {
    if steps_count == 1 {
        vector.sort_by_cached_key(|series| sort_key(series.values[0], order));
    } else {
        context.annotations.warn("sort is ineffective for range queries since results are always ordered by labels");
    }
    vector
}

/// An integer that ascends with the order. NaN comes last in either order.
pub(super) fn sort_key(value: f64, order: Order) -> i64 {
    let magnitude = value.abs().to_bits() as i64;
    if value.is_nan() {
        i64::MAX
    } else if (value < 0.0) == (order == Order::Ascending) {
        -magnitude
    } else {
        magnitude
    }
}

pub(super) fn relabel(mut vector: Vector, target: &str, source: &LabelSource, context: &mut Context) -> Result<Vector> {
    for series in &mut vector {
        context.check()?;
        if let Some(value) = label_value(&series.labels, source)? {
            context.grow_bytes(target.len() + value.len())?;
            series.labels = series.labels.with(target, &value);
            series.loses_name &= target != NAME;
        }
    }
    merge_equal(vector, context, SAME_LABELS)
}

/// There is no value if the pattern does not match.
fn label_value(known: &Labels, source: &LabelSource) -> Result<Option<String>> {
    match source {
        LabelSource::Join { labels, separator } => {
            let values = labels.iter().map(|label| known.get(label)).collect::<Vec<_>>();
            check_label_bytes(values.iter().map(|value| value.len() + separator.len()).sum())?;
            Ok(Some(values.join(separator.as_str())))
        }
        LabelSource::Replace { label, pattern, template } => {
            let (old, mut new) = (known.get(label), String::new());
            let Some(captures) = pattern.captures(old) else { return Ok(None) };
            check_label_bytes(template.matches('$').count() * old.len())?;
            captures.expand(template, &mut new);
            Ok(Some(new))
        }
    }
}

fn check_label_bytes(bytes: usize) -> Result<()> {
    if bytes > LABEL_BYTES_MAX {
        let message = format!("the value of a label would have more than {LABEL_BYTES_MAX} bytes");
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

pub(super) fn expect_counter(metric: &str, context: &mut Context) {
    if !metric.is_empty() && !["_total", "_sum", "_count", "_bucket"].iter().any(|suffix| metric.ends_with(suffix)) {
        context.annotations.inform(&format!(
            "metric might not be a counter, name does not end in _total/_sum/_count/_bucket: {metric:?}"
        ));
    }
}
