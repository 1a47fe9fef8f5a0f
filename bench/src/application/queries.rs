//! What the application asks, and the random parameters of each statement.

use super::data::{DAY_S, Dataset, END_S, Series};
use super::orders::{CUSTOMERS, depot, order_at};
use crate::workload::{fill, time_text};
use rand::Rng;
use rand::rngs::StdRng;

/// Its span holds so many readings, which are a day's unless the shape is `Dense`.
pub const SPAN: &str = "SELECT * FROM readings WHERE sensor = {sensor} AND {span} ORDER BY time";
pub const SPAN_READINGS: u64 = 288;
pub const SCAN: &str = "SELECT sensor, avg(temp), max(energy) - min(energy) AS used FROM readings WHERE power > {level}
     GROUP BY sensor ORDER BY used DESC, sensor LIMIT 10";

/// The name, how many of 20 panels ask it, and the statement.
pub const FEW_SERIES: [(&str, usize, &str); 11] = [
    ("a sensor's last reading", 6, "SELECT * FROM readings WHERE sensor = {sensor} ORDER BY time DESC LIMIT 1"),
    (
        "its reading at some moment",
        3,
        "SELECT * FROM readings WHERE sensor = {sensor} AND time <= {time} ORDER BY time DESC LIMIT 1",
    ),
    ("288 of its readings", 5, SPAN),
    (
        "a day of it by hour",
        3,
        "SELECT time_bucket('1 hour', time), avg(temp), max(power) FROM readings
         WHERE sensor = {sensor} AND {day} GROUP BY 1 ORDER BY 1",
    ),
    (
        "a week of it by hour, with gaps filled",
        2,
        "SELECT time_bucket_gapfill('1 hour', time), locf(avg(temp)) FROM readings
         WHERE sensor = {sensor} AND {week} GROUP BY 1 ORDER BY 1",
    ),
    (
        "its whole history by day",
        0,
        "SELECT time_bucket('1 day', time), avg(temp), max(energy) - min(energy) FROM readings
         WHERE sensor = {sensor} GROUP BY 1 ORDER BY 1",
    ),
    (
        "a week of it by its name",
        0,
        "SELECT time_bucket('1 hour', time), avg(power) FROM readings
         WHERE sensor = (SELECT id FROM sensors WHERE name = {name}) AND {week} GROUP BY 1 ORDER BY 1",
    ),
    (
        "a week of a site, by a join",
        0,
        "SELECT time_bucket('1 hour', time), sum(power) FROM readings JOIN sensors ON id = sensor
         WHERE site = {site} AND {week} GROUP BY 1 ORDER BY 1",
    ),
    (
        "a site's latest readings, by `LATERAL`",
        0,
        "SELECT name, time, temp FROM sensors,
         LATERAL (SELECT time, temp FROM readings WHERE sensor = id ORDER BY time DESC LIMIT 1) latest
         WHERE site = {site} ORDER BY id",
    ),
    (
        "the same before some moment",
        1,
        "SELECT name, time, temp FROM sensors,
         LATERAL (SELECT time, temp FROM readings WHERE sensor = id AND time <= {time} ORDER BY time DESC LIMIT 1) latest
         WHERE site = {site} ORDER BY id",
    ),
    (
        "the same by `DISTINCT ON`",
        0,
        "SELECT DISTINCT ON (sensor) sensor, time, temp FROM readings
         WHERE sensor IN ({neighbours}) AND time <= {time} ORDER BY sensor, time DESC",
    ),
];

pub const ALL_SERIES: [(&str, &str); 8] = [
    ("an hour of all sensors", "SELECT sensor, avg(temp), max(power) FROM readings WHERE {hour} GROUP BY 1 ORDER BY 1"),
    (
        "their last values in an hour",
        "SELECT sensor, last(power, time) FROM readings WHERE {hour} GROUP BY 1 ORDER BY 1",
    ),
    (
        "a day of all sensors by hour",
        "SELECT time_bucket('1 hour', time), avg(temp), sum(power) FROM readings WHERE {day} GROUP BY 1 ORDER BY 1",
    ),
    (
        "a day by a member of `attrs`",
        "SELECT attrs ->> 'firmware', count(*), avg(power) FROM readings WHERE {day} GROUP BY 1 ORDER BY 1",
    ),
    (
        "the sites with most faults in a week",
        "SELECT site, count(*) FROM readings JOIN sensors ON id = sensor WHERE status = 'fault' AND {week}
         GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10",
    ),
    (
        "a week by status",
        "SELECT status, count(*), min(temp), max(temp) FROM readings WHERE {week} GROUP BY 1 ORDER BY 1",
    ),
    (
        "the latest readings of all sensors",
        "SELECT DISTINCT ON (sensor) sensor, time, temp FROM readings ORDER BY sensor, time DESC",
    ),
    ("all rows by sensor", SCAN),
];

pub const HOURLY: &str = "CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
     SELECT time_bucket('1 hour', time) AS hour, sensor, avg(temp) AS temp, max(power) AS power FROM readings GROUP BY 1, 2";

/// These are not part of a mean. The changes come last, because they leave dead rows in TimescaleDB.
pub const OTHERS: [(&str, &str); 3] = [
    (
        "one sensor of an hourly aggregate",
        "SELECT hour, temp, power FROM hourly WHERE sensor = {sensor} AND hour < {end} ORDER BY hour",
    ),
    ("`UPDATE` of one sensor's rows", "UPDATE readings SET temp = temp + 0.5 WHERE sensor = {sensor}"),
    ("`DELETE` of one sensor's rows", "DELETE FROM readings WHERE sensor = {sensor}"),
];

/// A moment of the history, and a series that reports then.
pub struct Parameters {
    data: Dataset,
    time_s: u64,
    pub series: Series,
}

impl Parameters {
    pub fn random(data: Dataset, rng: &mut StdRng) -> Parameters {
        let time_s = rng.random_range(data.start_s()..END_S);
        Parameters { data, time_s, series: data.series(rng.random_range(0..data.slots), time_s) }
    }

    /// Replaces each `{word}` of a statement.
    pub fn fill(&self, text: &str) -> String {
        let key = |series: &Series| format!("'{}'", series.key());
        fill(text, |word| match word {
            "sensor" => key(&self.series),
            "neighbours" => self.data.neighbours(&self.series).iter().map(key).collect::<Vec<_>>().join(", "),
            "name" => format!("'{}'", self.series.name()),
            "site" => self.series.site().to_string(),
            "time" => literal(self.time_s),
            "end" => literal(END_S),
            // Few readings have less power.
            "level" => format!("10.{:03}", self.time_s % 1000),
            "span" => self.during(SPAN_READINGS * self.data.shape.interval_s()),
            "hour" => self.during(3600),
            "day" => self.during(DAY_S),
            "week" => self.during(7 * DAY_S),
            "month" => self.during(30 * DAY_S),
            "order" => order_at(self.data, self.time_s).to_string(),
            "customer" => (self.time_s % CUSTOMERS).to_string(),
            "depot" => format!("'{}'", depot(self.time_s / CUSTOMERS)),
            _ => panic!("{word} is no parameter"),
        })
    }

    /// The condition for a span around the moment. It lies within the history, and within the series' life as far as it can.
    fn during(&self, length_s: u64) -> String {
        let life_s = &self.series.life_s;
        let start_s = (self.time_s - length_s / 2).min(life_s.end - length_s).max(life_s.start);
        let start_s = start_s.min(END_S - length_s).max(self.data.start_s());
        format!("time >= {} AND time < {}", literal(start_s), literal(start_s + length_s))
    }
}

pub fn literal(time_s: u64) -> String {
    format!("'{}'", time_text(time_s as i64))
}
