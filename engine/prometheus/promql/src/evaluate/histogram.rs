//! The functions of histograms. A native histogram computes its own results, so most of this file is about classic histograms:
//! series that differ only in the label `le`, each of which counts the observations up to that bound. Their observations are
//! taken to be spread evenly within a bucket.

use super::context::Context;
use super::vector::{Series, Vector, groups};
use crate::annotations::{Note, Notes, for_metric};
use crate::fold::quantile_out_of_range;
use crate::histogram::{Histogram, Histograms};
use crate::labels::{Labels, NAME};
use crate::leaf::{STALE, is_present};
use foldhash::HashMap;
use proto::Result;
use std::collections::BTreeSet;

const BOUND: &str = "le";
/// Counts that differ by less than this share of their sum differ only by rounding.
const ROUNDING: f64 = 1e-12;

#[derive(Clone, Copy)]
struct Bucket {
    bound: f64,
    count: f64,
}

/// Where the first bucket starts, if its bound is positive.
const ORIGIN: Bucket = Bucket { bound: 0.0, count: 0.0 };

pub(super) fn of_native(mut vector: Vector, compute: fn(&Histogram) -> f64, context: &Context) -> Result<Vector> {
    for series in &mut vector {
        context.check()?;
        series.values.fill(STALE);
        for (step, histogram) in series.take_histograms() {
            series.values[step] = compute(&histogram);
        }
        series.loses_name = true;
    }
    Ok(vector)
}

pub(super) fn quantile(mut vector: Vector, ranks: &[f64], context: &mut Context) -> Result<Vector> {
    context.annotations.warn_of_ranks(ranks);
    let native = take_native(&mut vector);
    let mut repaired = BTreeSet::new();
    let results = per_histogram(vector, ranks.len(), context, |metric, step, buckets| {
        quantile_out_of_range(ranks[step]).unwrap_or_else(|| {
            if make_monotonic(buckets) {
                repaired.insert(metric.to_owned());
            }
            total(buckets).map_or(f64::NAN, |total| bound_of(ranks[step] * total, buckets))
        })
    })?;
    for metric in repaired {
        context.annotations.inform(&format!(
            "input to histogram_quantile needed to be fixed for monotonicity \
             (see https://prometheus.io/docs/prometheus/latest/querying/functions/#histogram_quantile){}",
            for_metric(&metric)
        ));
    }
    with_native(results, native, ranks.len(), context, |step, histogram, notes| histogram.quantile(ranks[step], notes))
}

pub(super) fn fraction(mut vector: Vector, bounds: &[(f64, f64)], context: &mut Context) -> Result<Vector> {
    let native = take_native(&mut vector);
    let results =
        per_histogram(vector, bounds.len(), context, |_, step, buckets| match (total(buckets), bounds[step]) {
            (Some(_), (lower, upper)) if lower >= upper => 0.0,
            (Some(total), (lower, upper)) if lower < upper => {
                let counts = [lower, upper].map(|bound| count_up_to(bound, buckets));
                let [below, within] = counts.map(|count| if count > total { total } else { count });
                (within - below) / total
            }
            _ => f64::NAN,
        })?;
    with_native(results, native, bounds.len(), context, |step, histogram, notes| {
        histogram.fraction(bounds[step].0, bounds[step].1, notes)
    })
}

/// Leaves only the series that have floats.
fn take_native(vector: &mut Vector) -> Vec<(Labels, Histograms)> {
    let mut native = Vec::new();
    vector.retain_mut(|series| {
        if !series.histograms.is_empty() {
            native.push((series.labels.clone(), series.take_histograms()));
        }
        series.present().next().is_some()
    });
    native
}

/// Adds the results of native histograms to those of classic ones. A step at which a metric has both gets neither.
fn with_native(
    mut results: Vector,
    native: Vec<(Labels, Histograms)>,
    steps_count: usize,
    context: &mut Context,
    compute: impl Fn(usize, &Histogram, &mut Notes) -> f64,
) -> Result<Vector> {
    if native.is_empty() {
        return Ok(results);
    }
    let classic = results.iter().enumerate().map(|(at, series)| (series.labels.clone(), at)).collect::<HashMap<_, _>>();
    for (labels, histograms) in native {
        let (at, mut notes) = (classic.get(&labels).copied().unwrap_or(results.len()), Notes::new());
        if at == results.len() {
            results.push(Series { loses_name: true, ..context.series(labels.clone(), steps_count)? });
        }
        for (step, histogram) in histograms {
            let value = &mut results[at].values[step];
            notes.extend(is_present(*value).then_some(Note::ClassicAndNative));
            *value = if is_present(*value) { STALE } else { compute(step, &histogram, &mut notes) };
        }
        context.annotations.note(notes, labels.get(NAME));
    }
    Ok(results)
}

/// `compute` gets the metric's name, a step and at least one bucket. The bounds ascend strictly.
fn per_histogram(
    vector: Vector,
    steps_count: usize,
    context: &mut Context,
    mut compute: impl FnMut(&str, usize, &mut [Bucket]) -> f64,
) -> Result<Vector> {
    let (mut buckets, mut results) = (Vec::<Bucket>::new(), Vector::new());
    for (labels, members) in groups(vector, context, |name| name != BOUND)? {
        context.check()?;
        let bounded = members.iter().filter_map(|member| Some((parse_bound(member, context)?, member)));
        let mut bounded = bounded.collect::<Vec<_>>();
        bounded.sort_by(|a, b| a.0.total_cmp(&b.0));
        let metric = members[0].labels.get(NAME);
        let values = (0..steps_count).map(|step| {
            buckets.clear();
            for &(bound, member) in bounded.iter().filter(|(_, member)| is_present(member.values[step])) {
                match buckets.last_mut() {
                    // A bound may be spelled in several ways, such as `1` and `1.0`.
                    Some(last) if last.bound == bound => last.count += member.values[step],
                    _ => buckets.push(Bucket { bound, count: member.values[step] }),
                }
            }
            if buckets.is_empty() { STALE } else { compute(metric, step, &mut buckets) }
        });
        results.push(Series::of_floats(labels, values.collect(), true));
    }
    Ok(results)
}

fn parse_bound(series: &Series, context: &mut Context) -> Option<f64> {
    let text = series.labels.get(BOUND);
    let bound = text.parse::<f64>().ok();
    if bound.is_none() {
        let metric = for_metric(series.labels.get(NAME));
        context
            .annotations
            .warn(&format!("bucket label \"le\" is missing or has a malformed value of {text:?}{metric}"));
    }
    bound
}

/// The number of all observations, if it is known and there are any.
fn total(buckets: &[Bucket]) -> Option<f64> {
    buckets.last().filter(|last| last.bound == f64::INFINITY && last.count != 0.0).map(|last| last.count)
}

/// Returns whether a count was lower than the one before by more than rounding explains.
fn make_monotonic(buckets: &mut [Bucket]) -> bool {
    let (mut highest, mut has_dropped) = (buckets[0].count, false);
    for Bucket { count, .. } in buckets {
        let is_rounding = (*count - highest).abs() < ROUNDING * (count.abs() + highest.abs());
        has_dropped |= *count < highest && !is_rounding;
        if is_rounding || *count < highest {
            *count = highest;
        }
        highest = *count;
    }
    has_dropped
}

/// The value up to which there are `count` observations. A bucket without an end yields the end that it has.
fn bound_of(count: f64, buckets: &[Bucket]) -> f64 {
    let finite = &buckets[..buckets.len() - 1];
    let (below, above) = match finite.iter().position(|bucket| bucket.count >= count) {
        None => return finite.last().map_or(f64::NAN, |last| last.bound),
        Some(0) if finite[0].bound <= 0.0 => return finite[0].bound,
        Some(0) => (ORIGIN, finite[0]),
        Some(at) => (finite[at - 1], finite[at]),
    };
    below.bound + (above.bound - below.bound) * ((count - below.count) / (above.count - below.count))
}

/// The inverse of [`bound_of`]. The observations of a bucket without an end count as infinitely far out.
fn count_up_to(bound: f64, buckets: &[Bucket]) -> f64 {
    let (below, above) = match buckets.iter().position(|bucket| bucket.bound > bound) {
        None => return buckets[buckets.len() - 1].count,
        Some(0) if buckets[0].bound <= 0.0 => (Bucket { bound: f64::NEG_INFINITY, count: 0.0 }, buckets[0]),
        Some(0) => (ORIGIN, buckets[0]),
        Some(at) => (buckets[at - 1], buckets[at]),
    };
    if bound <= below.bound {
        below.count
    } else if below.bound == f64::NEG_INFINITY {
        above.count
    } else {
        below.count + (above.count - below.count) * (bound - below.bound) / (above.bound - below.bound)
    }
}
