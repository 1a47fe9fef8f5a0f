//! `time_weight`: the area under a series whose values hold until the next one (LOCF), or move to it on a line.

use crate::outcome::{Outcome, invalid, nonzero};
use crate::values::Point;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct TimeWeight {
    pub is_linear: bool,
    pub first: Point,
    pub last: Point,
    /// In value-seconds.
    area: f64,
}

/// Of a previous summary's end, a period's start, a summary's times, the period's end and the next summary's start.
pub fn check_order(times: [Option<i64>; 6]) -> Outcome<()> {
    match times.iter().flatten().is_sorted() {
        true => Ok(()),
        false => Err(invalid(
            "to be interpolated, a summary must lie within the interval, and its neighbours before and after that",
        )),
    }
}

impl TimeWeight {
    pub fn of(point: Point, is_linear: bool) -> TimeWeight {
        TimeWeight { is_linear, first: point, last: point, area: 0.0 }
    }

    pub fn append(&mut self, later: &TimeWeight) {
        let height = if self.is_linear { self.last.value.midpoint(later.first.value) } else { self.last.value };
        self.area += height * self.last.seconds_to(later.first.time) + later.area;
        self.last = later.last;
    }

    pub fn average(&self) -> Outcome<f64> {
        Ok(self.area / nonzero(self.first.seconds_to(self.last.time))?)
    }

    pub fn integral(&self, unit: Option<&str>) -> Outcome<f64> {
        let unit = unit.unwrap_or("second");
        match types::parse_interval(&format!("1 {unit}")) {
            Ok((0, 0, us)) if us > 0 => Ok(self.area / (us as f64 / 1e6)),
            _ => {
                Err(invalid(format!("unknown unit \"{unit}\": it is microsecond, millisecond, second, minute or hour")))
            }
        }
    }

    /// With points at the ends of the period, where it has neighbours.
    pub fn interpolated(
        mut self,
        (start, end): (i64, i64),
        previous: Option<TimeWeight>,
        next: Option<TimeWeight>,
    ) -> Outcome<TimeWeight> {
        check_order([
            previous.map(|own| own.last.time),
            Some(start),
            Some(self.first.time),
            Some(self.last.time),
            Some(end),
            next.map(|own| own.first.time),
        ])?;
        let own = self;
        let at = |before: Point, after, time| {
            TimeWeight::of(
                if own.is_linear { before.towards(after, time) } else { Point { time, ..before } },
                own.is_linear,
            )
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
}
