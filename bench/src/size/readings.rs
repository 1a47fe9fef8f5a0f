//! The fleet of `bench application`, with a longer history. A period is a week, which is one chunk.

use super::workload::{Workload, Writer, cell};
use crate::answers::Row;
use crate::application::data::{DAY_S, Dataset, Reading, Series, Shape};
use crate::application::queries::{ALL_SERIES, FEW_SERIES, HOURLY, OTHERS, literal};
use crate::application::side::{COPY_ROWS, copy};
use crate::workload::{fill, time_text};
use anyhow::Result;
use rand::Rng;
use rand::rngs::StdRng;
use std::ops::Range;
use tokio_postgres::Client;

const HOUR_S: u64 = 3600;
const WEEK_S: u64 = 7 * DAY_S;
/// Histories of all sizes begin so many weeks before that of `bench application` ends, so a load can stop after any week.
const WEEKS_BEFORE: u64 = 1000;

// These are the names that `bench application` has for its statements.
const SPAN: &str = "288 of its readings";
const LAST: &str = "a sensor's last reading";
const MOMENT: &str = "its reading at some moment";
const DAY: &str = "a day of it by hour";
const WEEK: &str = "a week of it by hour, with gaps filled";
const SITE_WEEK: &str = "a week of a site, by a join";
const SITE_LAST: &str = "a site's latest readings, by `LATERAL`";
const HISTORY: &str = "its whole history by day";
const ALL_HOUR: &str = "an hour of all sensors";
const AGGREGATED: &str = "one sensor of an hourly aggregate";

const ALL_AGGREGATED: &str = "an hour of all sensors in that aggregate";
const ALL_AGGREGATED_TEXT: &str = "SELECT sensor, temp, power FROM hourly WHERE hour = {time} ORDER BY sensor";

#[derive(Clone, Copy)]
pub struct Readings {
    data: Dataset,
    weeks: u64,
}

/// Aggregates of some readings.
#[derive(Default)]
struct Sums {
    rows_count: u64,
    temps_count: u64,
    faults_count: u64,
    temp: f64,
    power: f64,
    power_max: f64,
    energy: u64,
}

impl Readings {
    pub fn new(rows: u64, sensors: u64) -> Readings {
        let empty =
            Readings { data: Dataset { shape: Shape::Fleet, slots: sensors, days: 7 * WEEKS_BEFORE }, weeks: 0 };
        empty.resized(rows.div_ceil(empty.period_rows()).max(2))
    }

    fn sensors(self) -> Vec<Series> {
        (0..self.data.slots).map(|slot| self.data.series(slot, 0)).collect()
    }

    /// A query of a span begins at `time_s`, which is a full hour. The table has the rows of `all_s`.
    fn answer(self, name: &str, series: &Series, time_s: u64, all_s: Range<u64>) -> Vec<Row> {
        let (interval_s, site) = (self.data.shape.interval_s(), self.data.neighbours(series));
        let (day_s, week_s, last_s) = (time_s..time_s + DAY_S, time_s..time_s + WEEK_S, all_s.end - interval_s);
        let hourly = |series: &Series, start_s: u64| {
            let sums = Sums::of([series], start_s, HOUR_S);
            vec![sums.mean_temp(), cell(sums.power_max)]
        };
        let whole = |at_s: u64| {
            let Reading { temp, power, energy, status, firmware } = series.reading(at_s);
            let attrs = format!("{{\"firmware\": {firmware}}}");
            vec![Some(series.key()), temp.and_then(cell), cell(power), cell(energy), cell(status), Some(attrs)]
        };
        let latest = |one: &Series| {
            vec![Some(one.name()), Some(time_text(last_s as i64)), one.reading(last_s).temp.and_then(cell)]
        };
        match name {
            SPAN => by_time(day_s, interval_s, whole),
            LAST => by_time(last_s..all_s.end, interval_s, whole),
            MOMENT => by_time(time_s..time_s + interval_s, interval_s, whole),
            DAY => by_time(day_s, HOUR_S, |at_s| hourly(series, at_s)),
            WEEK => by_time(week_s, HOUR_S, |at_s| vec![Sums::of([series], at_s, HOUR_S).mean_temp()]),
            SITE_WEEK => by_time(week_s, HOUR_S, |at_s| vec![cell(Sums::of(&site, at_s, HOUR_S).power)]),
            SITE_LAST => site.iter().map(latest).collect(),
            HISTORY => by_time(all_s, DAY_S, |at_s| {
                let used = series.reading(at_s + DAY_S - interval_s).energy - series.reading(at_s).energy;
                vec![Sums::of([series], at_s, DAY_S).mean_temp(), cell(used)]
            }),
            AGGREGATED => by_time(all_s, HOUR_S, |at_s| hourly(series, at_s)),
            ALL_HOUR | ALL_AGGREGATED => {
                self.sensors().iter().map(|one| [vec![Some(one.key())], hourly(one, time_s)].concat()).collect()
            }
            _ => panic!("{name} is no query"),
        }
    }
}

impl Workload for Readings {
    const TABLE: &'static str = "readings";
    const MEMORY_GIB: u32 = 2;
    const BATCH_ROWS: u64 = COPY_ROWS;
    const TOTALS: &'static str =
        "count(*), count(temp), count(*) FILTER (WHERE status = 'fault'), sum(temp), sum(power), sum(energy)";
    const AGGREGATE: (&'static str, &'static str) = ("hourly", HOURLY);
    const FIXED_QUERIES: &'static [&'static str] = &[SPAN, DAY, WEEK, SITE_WEEK];
    const OTHER_QUERIES: &'static [&'static str] = &[LAST, MOMENT, HISTORY, SITE_LAST, ALL_HOUR];
    const AGGREGATE_QUERIES: &'static [&'static str] = &[AGGREGATED, ALL_AGGREGATED];

    fn units(self) -> u64 {
        self.weeks
    }

    fn resized(self, weeks: u64) -> Readings {
        Readings { weeks, ..self }
    }

    fn series_count(self) -> u64 {
        self.data.slots
    }

    fn periods_count(self) -> u64 {
        self.weeks
    }

    fn period_rows(self) -> u64 {
        WEEK_S / self.data.shape.interval_s() * self.data.slots
    }

    fn start_s(self, period: u64) -> u64 {
        self.data.start_s() + period * WEEK_S
    }

    fn middle(self, loaded_count: u64) -> u64 {
        loaded_count / 2
    }

    async fn create(self, client: &Client) -> Result<()> {
        client.batch_execute(&self.data.schema()).await?;
        copy(client, "sensors", self.data.sensors(0..self.data.slots)).await?;
        Ok(client.batch_execute("VACUUM ANALYZE sensors").await?)
    }

    async fn write(self, writer: &mut Writer, period: u64, rows: Range<u64>) -> Result<()> {
        let first = period * self.period_rows();
        copy(&writer.sql, "readings", self.data.readings(first + rows.start..first + rows.end)).await
    }

    fn seal(self, period: u64) -> Option<String> {
        Some(format!("SELECT compress_chunk(c) FROM show_chunks('readings', newer_than => {}) c", self.start(period)))
    }

    fn discard(self, period: u64) -> String {
        format!("SELECT drop_chunks('readings', newer_than => {})", self.start(period))
    }

    fn totals(self, period: u64) -> Row {
        let Sums { rows_count, temps_count, faults_count, temp, power, energy, .. } =
            Sums::of(&self.sensors(), self.start_s(period), WEEK_S);
        vec![cell(rows_count), cell(temps_count), cell(faults_count), cell(temp), cell(power), cell(energy)]
    }

    fn question(self, name: &str, periods: Range<u64>, rng: &mut StdRng) -> (String, Vec<Row>) {
        let few_series = FEW_SERIES.map(|(name, _, text)| (name, text));
        let mut texts =
            few_series.into_iter().chain(ALL_SERIES).chain(OTHERS).chain([(ALL_AGGREGATED, ALL_AGGREGATED_TEXT)]);
        let (_, text) = texts.find(|(known, _)| *known == name).expect("each query has a statement");
        let length_s = match name {
            WEEK | SITE_WEEK => WEEK_S,
            SPAN | DAY => DAY_S,
            _ => HOUR_S,
        };
        let all_s = self.start_s(periods.start)..self.start_s(periods.end);
        let time_s = rng.random_range(all_s.start..=all_s.end - length_s) / HOUR_S * HOUR_S;
        let series = self.data.series(rng.random_range(0..self.data.slots), time_s);
        let statement = fill(text, |word| match word {
            "sensor" => format!("'{}'", series.key()),
            "site" => series.site().to_string(),
            "time" => literal(time_s),
            "end" => literal(all_s.end),
            "hour" | "span" | "day" | "week" => {
                format!("time >= {} AND time < {}", literal(time_s), literal(time_s + length_s))
            }
            _ => panic!("{word} is no parameter"),
        });
        (statement, self.answer(name, &series, time_s, all_s))
    }
}

impl Sums {
    fn of<'a>(sensors: impl IntoIterator<Item = &'a Series>, start_s: u64, length_s: u64) -> Sums {
        let mut sums = Sums::default();
        for series in sensors {
            for time_s in (start_s..start_s + length_s).step_by(Shape::Fleet.interval_s() as usize) {
                let reading = series.reading(time_s);
                sums.rows_count += 1;
                sums.temps_count += u64::from(reading.temp.is_some());
                sums.faults_count += u64::from(reading.status == "fault");
                sums.temp += reading.temp.unwrap_or(0.0);
                sums.power += reading.power;
                sums.power_max = sums.power_max.max(reading.power);
                sums.energy += reading.energy;
            }
        }
        sums
    }

    fn mean_temp(&self) -> Option<String> {
        cell(self.temp / self.temps_count as f64)
    }
}

/// One row for each step, which begins with its time.
fn by_time(times_s: Range<u64>, step_s: u64, rest: impl Fn(u64) -> Row) -> Vec<Row> {
    times_s.step_by(step_s as usize).map(|at_s| [vec![Some(time_text(at_s as i64))], rest(at_s)].concat()).collect()
}
