//! The rows that clients write, in each format. All series report once in each step of ten seconds.

use crate::metrics::samples::{HOST_SERIES, compressed, field, labels_of_host, with_sample};
use crate::workload::calendar;
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::ops::Range;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

pub const METRICS: usize = 10;
/// 2024-01-01 00:00 UTC.
const START_S: usize = 1_704_067_200;

/// Rows are numbered by their step and then by their series, so no two of them have the same key.
pub struct Rows {
    pub numbers: Range<usize>,
    pub series_count: usize,
}

/// The metrics of one row, in each format.
struct Report {
    tabs: String,
    list: String,
    fields: String,
}

/// Made once, so that the clients leave the processors to the servers.
static REPORTS: LazyLock<Vec<Report>> = LazyLock::new(|| {
    let mut rng = StdRng::seed_from_u64(1);
    let report = |_| {
        let values = [(); METRICS].map(|()| rng.random_range(0..100_u32).to_string());
        let fields = values.iter().enumerate().map(|(metric, value)| format!("m{metric}={value}")).collect::<Vec<_>>();
        Report { tabs: values.join("\t"), list: values.join(","), fields: fields.join(",") }
    };
    (0..997).map(report).collect()
});

impl Rows {
    pub fn copy_text(&self) -> String {
        self.text(time_text, |time, series, report| format!("{time}\thost_{series}\t{}\n", report.tabs))
    }

    /// The list that follows `VALUES`.
    pub fn values(&self) -> String {
        let mut list =
            self.text(time_text, |time, series, report| format!("('{time}','host_{series}',{}),", report.list));
        list.pop();
        list
    }

    /// Line protocol for the tables `lines0`, `lines1` and so on.
    pub fn lines(&self, tables_count: usize) -> String {
        let line = |time: &str, series: usize, report: &Report| {
            format!("lines{},host=host_{} {} {time}\n", series % tables_count, series / tables_count, report.fields)
        };
        self.text(|step| seconds(step).to_string(), line)
    }

    /// A request of remote write. The rows must begin and end with a whole host.
    pub fn samples(&self) -> Bytes {
        let mut body = Vec::new();
        for first in self.numbers.clone().step_by(HOST_SERIES) {
            let (step, series) = self.step_and_series(first);
            for (number, labels) in (first..).zip(labels_of_host(series / HOST_SERIES)) {
                field(&mut body, 1, &with_sample(&labels, seconds(step) * 1000, (number % 997) as f64));
            }
        }
        compressed(&body)
    }

    pub fn step_and_series(&self, number: usize) -> (usize, usize) {
        (number / self.series_count, number % self.series_count)
    }

    fn text(&self, time: fn(usize) -> String, row: impl Fn(&str, usize, &Report) -> String) -> String {
        let (mut text, Range { start, end }) = (String::new(), self.numbers.clone());
        for step in start / self.series_count..end.div_ceil(self.series_count) {
            let (time, first) = (time(step), step * self.series_count);
            let own = start.saturating_sub(first)..self.series_count.min(end - first);
            text.extend(own.map(|series| row(&time, series, &REPORTS[(step * 31 + series * 7) % REPORTS.len()])));
        }
        text
    }
}

pub fn time(step: usize) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds(step))
}

fn time_text(step: usize) -> String {
    calendar::time_text(seconds(step) as i64)
}

fn seconds(step: usize) -> u64 {
    (START_S + step * 10) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_continues_with_the_first_series_of_the_next_step() {
        let text = Rows { numbers: 2..5, series_count: 3 }.copy_text();
        let keys = text.lines().map(|line| &line[11..26]).collect::<Vec<_>>();
        assert_eq!(keys, ["00:00:00\thost_2", "00:00:10\thost_0", "00:00:10\thost_1"]);
    }
}
