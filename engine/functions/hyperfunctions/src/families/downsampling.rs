//! Fewer points for a chart: `lttb` picks those that keep its shape, `asap_smooth` averages the noise away.

use super::statistics::Moments;
use crate::values::Point;
use serde::{Deserialize, Serialize};

/// In the order of time.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Timevector(pub Vec<Point>);

pub const RESOLUTION_MAX: u32 = 1_000_000;
/// `asap_smooth` tries so many windows at most.
const WINDOWS_MAX: usize = 200;

fn mean(points: &[Point]) -> f64 {
    points.iter().map(|point| point.value).sum::<f64>() / points.len() as f64
}

/// Largest triangle, three buckets: of each bucket the point that spans the most with the last one taken and the next bucket's centre.
pub fn lttb(points: Vec<Point>, resolution: usize) -> Timevector {
    if points.len() <= resolution || resolution < 3 {
        return Timevector(points);
    }
    let start = |bucket: usize| (1 + bucket * (points.len() - 2) / (resolution - 2)).min(points.len());
    let mut taken = vec![points[0]];
    for bucket in 0..resolution - 2 {
        let (last, next) = (taken[bucket], &points[start(bucket + 1)..start(bucket + 2)]);
        let (run, rise) = (
            next.iter().map(|point| last.seconds_to(point.time)).sum::<f64>() / next.len() as f64,
            mean(next) - last.value,
        );
        let area = |point: &Point| (run * (point.value - last.value) - last.seconds_to(point.time) * rise).abs();
        taken.extend(points[start(bucket)..start(bucket + 1)].iter().min_by(|a, b| area(b).total_cmp(&area(a))));
    }
    taken.extend(points.last());
    Timevector(taken)
}

/// Means at even steps, and of these the moving average that is smoothest without losing kurtosis: outliers stay in sight.
pub fn asap_smooth(points: Vec<Point>, resolution: u32) -> Timevector {
    let even = at_even_steps(points, resolution.clamp(1, RESOLUTION_MAX).into());
    let sums = std::iter::once(0.0).chain(even.iter().scan(0.0, |sum, point| {
        *sum += point.value;
        Some(*sum)
    }));
    let sums = sums.collect::<Vec<_>>();
    let averages = |window: usize| sums.windows(window + 1).map(move |sums| (sums[window] - sums[0]) / window as f64);
    let roughness = |window| Moments::shape_of(averages(window).zip(averages(window).skip(1)).map(|(a, b)| b - a)).0;
    let (kurtosis, longest) = (Moments::shape_of(averages(1)).1, even.len() / 10);
    let windows = (1..=longest)
        .step_by(longest / WINDOWS_MAX + 1)
        .filter(|window| Moments::shape_of(averages(*window)).1 >= kurtosis);
    let best = windows
        .map(|window| (roughness(window), window))
        .min_by(|a, b| a.0.total_cmp(&b.0))
        .map_or(1, |(_, window)| window);
    Timevector(
        even.iter().skip(best / 2).zip(averages(best)).map(|(middle, value)| Point { value, ..*middle }).collect(),
    )
}

/// A step is a multiple of the usual distance of the points. Steps without points are filled on a line.
fn at_even_steps(points: Vec<Point>, resolution: u64) -> Vec<Point> {
    let mut gaps =
        points.windows(2).map(|pair| pair[1].time.abs_diff(pair[0].time)).filter(|gap| *gap > 0).collect::<Vec<_>>();
    gaps.sort_unstable();
    let Some(usual) = gaps.get(gaps.len() / 2) else { return points };
    let (first, step) = (points[0].time, (gaps.iter().sum::<u64>() / resolution / usual).max(1) * usual);
    let (number, time) =
        (|point: &Point| point.time.abs_diff(first) / step, |number: u64| first.saturating_add_unsigned(number * step));
    let mut even = Vec::<Point>::new();
    for together in points.chunk_by(|a, b| number(a) == number(b)) {
        let next = Point { time: time(number(&together[0])), value: mean(together) };
        if let Some(last) = even.last().copied() {
            even.extend((number(&last) + 1..number(&next)).map(|between| last.towards(next, time(between))));
        }
        even.push(next);
    }
    even
}
