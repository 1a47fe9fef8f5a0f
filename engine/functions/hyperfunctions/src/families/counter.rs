//! `counter_agg` and `gauge_agg`. A counter that falls was reset to zero, and has counted from there; a gauge has fallen.

use super::statistics::PairMoments;
use crate::outcome::{Outcome, invalid, nonzero};
use crate::values::Point;
use serde::{Deserialize, Serialize};

/// 2000-01-01, from where the regression counts seconds.
const EPOCH: Point = Point { time: 946_684_800_000_000, value: 0.0 };

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Counter {
    pub is_gauge: bool,
    pub first: Point,
    second: Point,
    penultimate: Point,
    pub last: Point,
    /// The sum of the values before resets.
    lost: f64,
    pub resets: i64,
    pub changes: i64,
    /// Of the values as if there had been no resets, over time.
    pub regression: PairMoments,
    bounds: Option<(i64, i64)>,
}

impl Counter {
    pub fn of(point: Point, is_gauge: bool) -> Counter {
        let regression = PairMoments::of(point.value, EPOCH.seconds_to(point.time));
        Counter {
            is_gauge,
            first: point,
            second: point,
            penultimate: point,
            last: point,
            lost: 0.0,
            resets: 0,
            changes: 0,
            regression,
            bounds: None,
        }
    }

    fn is_reset(&self, before: Point, after: Point) -> bool {
        !self.is_gauge && after.value < before.value
    }

    pub fn append(&mut self, later: &Counter) {
        let is_reset = self.is_reset(self.last, later.first);
        self.lost += if is_reset { self.last.value } else { 0.0 };
        self.resets = self.resets.saturating_add(later.resets).saturating_add(is_reset.into());
        self.changes =
            self.changes.saturating_add(later.changes).saturating_add((self.last.value != later.first.value).into());
        let mut raised = later.regression;
        raised.y.sum += self.lost * raised.y.count;
        self.regression.merge(&raised);
        self.lost += later.lost;
        if self.first.time == self.last.time {
            self.second = later.first;
        }
        self.penultimate = if later.first.time == later.last.time { self.last } else { later.penultimate };
        self.last = later.last;
        self.bounds =
            self.bounds.into_iter().chain(later.bounds).reduce(|own, other| (own.0.min(other.0), own.1.max(other.1)));
    }

    pub fn with_bounds(self, bounds: Option<(i64, i64)>) -> Outcome<Counter> {
        match bounds {
            Some((start, end)) if self.first.time < start || end <= self.last.time => {
                Err(invalid("the bounds of a counter must contain all of its times"))
            }
            bounds => Ok(Counter { bounds, ..self }),
        }
    }

    pub fn delta(&self) -> f64 {
        self.last.value + self.lost - self.first.value
    }

    pub fn seconds(&self) -> f64 {
        self.first.seconds_to(self.last.time)
    }

    pub fn rate(&self) -> Outcome<f64> {
        Ok(self.delta() / nonzero(self.seconds())?)
    }

    fn between(&self, before: Point, after: Point) -> Counter {
        let mut both = Counter::of(before, self.is_gauge);
        both.append(&Counter::of(after, self.is_gauge));
        both
    }

    /// Of its first two points.
    pub fn left(&self) -> Counter {
        self.between(self.first, self.second)
    }

    pub fn right(&self) -> Counter {
        self.between(self.penultimate, self.last)
    }

    /// When its line of regression is at zero.
    pub fn zero_time(&self) -> Outcome<i64> {
        Ok(EPOCH.time.saturating_add((self.regression.x_intercept()? * 1e6).round() as i64))
    }

    /// With points at the ends of the period, on the lines to its neighbours.
    pub fn interpolated(
        mut self,
        (start, end): (i64, i64),
        previous: Option<Counter>,
        next: Option<Counter>,
    ) -> Outcome<Counter> {
        super::time_weight::check_order([
            previous.map(|own| own.last.time),
            Some(start),
            Some(self.first.time),
            Some(self.last.time),
            Some(end),
            next.map(|own| own.first.time),
        ])?;
        let own = self;
        let at = |before: Point, after: Point, time| {
            let from = if own.is_reset(before, after) { Point { value: 0.0, ..before } } else { before };
            Counter::of(from.towards(after, time), own.is_gauge)
        };
        if let Some(previous) = previous.filter(|_| start < own.first.time) {
            self = at(previous.last, own.first, start);
            self.append(&own);
        }
        if let Some(next) = next.filter(|_| own.last.time < end) {
            self.append(&at(own.last, next.first, end));
        }
        Ok(self)
    }

    /// The change over its bounds as Prometheus estimates it, and their seconds.
    pub fn extrapolated(&self, method: &str) -> Outcome<(f64, f64)> {
        if !method.eq_ignore_ascii_case("prometheus") {
            return Err(invalid(format!("unknown method \"{method}\": it is \"prometheus\"")));
        }
        let (start, end) = self.bounds.ok_or_else(|| invalid("extrapolation needs a counter with bounds"))?;
        let (rate, gap) = (self.rate()?, self.seconds() / (self.regression.x.count - 1.0));
        // Prometheus' ranges end with their last millisecond.
        let (before, after) = (-self.first.seconds_to(start), self.last.seconds_to(end) - 0.001);
        let since_zero =
            if !self.is_gauge && rate > 0.0 && self.first.value >= 0.0 { self.first.value / rate } else { before };
        let reach = |seconds: f64| if seconds < gap * 1.1 { seconds } else { gap / 2.0 };
        Ok((rate * (reach(before.min(since_zero)) + self.seconds() + reach(after)), before + self.seconds() + after))
    }
}
