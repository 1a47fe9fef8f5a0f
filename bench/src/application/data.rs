//! Sensors and their readings. A reading depends only on its series and its time, so any row can be made again to check an answer.

use crate::workload::time_text;
use clap::ValueEnum;
use std::fmt::Write;
use std::ops::Range;

pub const DAY_S: u64 = 86_400;
/// Every history ends at 2025-01-02 00:00 UTC. Chunks of a day and of a week end there too, so later rows can be dropped again.
pub const END_S: u64 = 1_735_776_000;
/// How many readings the sensors of `Shape::Churn` live for. Their harmonic mean is 82.
const LIVES: [u64; 4] = [288, 36, 96, 144];
const SLOT_BITS: u32 = 24;
pub const SLOTS_MAX: u64 = 1 << SLOT_BITS;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Shape {
    /// 50 series with a text key and a row a second, for 9 days.
    Dense,
    /// 5,000 series with an integer key and a row every five minutes, for 28 days.
    Fleet,
    /// As many rows, of about 500,000 series with uuids. Each lasts for 3 to 24 hours, and 5,000 report at a time.
    Churn,
    /// No sensors, but 2,700 orders a day with 16 events each, for 372 days. `--series` is the number of orders in a day.
    Orders,
    /// A narrow table of 20,000 series with rates from a row in 20 seconds to one a day, for 28 days. Statements are prepared.
    Skewed,
}

/// Rows are numbered from zero in order of time, and the numbers go on after the end of the history.
#[derive(Clone, Copy)]
pub struct Dataset {
    pub shape: Shape,
    /// How many series report at a time. A series that ends leaves its slot to a new one.
    pub slots: u64,
    pub days: u64,
}

pub struct Series {
    shape: Shape,
    slot: u64,
    /// The times at which it has its slot.
    pub life_s: Range<u64>,
}

pub struct Reading {
    /// It is NULL in one row of 500.
    pub temp: Option<f64>,
    pub power: f64,
    /// It never falls.
    pub energy: u64,
    pub status: &'static str,
    /// The only member of `attrs`.
    pub firmware: u64,
}

impl Shape {
    pub fn interval_s(self) -> u64 {
        if self == Shape::Dense { 1 } else { 300 }
    }

    fn site_slots(self) -> u64 {
        if self == Shape::Dense { 5 } else { 25 }
    }
}

impl Dataset {
    pub fn new(shape: Shape, slots: Option<u64>, days: Option<u64>) -> Dataset {
        let (usual_slots, usual_days) = match shape {
            Shape::Dense => (50, 9),
            Shape::Fleet | Shape::Churn => (5000, 28),
            Shape::Orders => (2700, 372),
            Shape::Skewed => (20_000, 28),
        };
        Dataset { shape, slots: slots.unwrap_or(usual_slots), days: days.unwrap_or(usual_days) }
    }

    /// It is valid as the name of a directory and of a schema.
    pub fn name(self) -> String {
        format!("bench_{:?}_{}_{}", self.shape, self.slots, self.days).to_lowercase()
    }

    pub fn start_s(self) -> u64 {
        END_S - self.days * DAY_S
    }

    pub fn rows_count(self) -> u64 {
        self.days * DAY_S / self.shape.interval_s() * self.slots
    }

    /// The statements that create the tables.
    pub fn schema(self) -> String {
        let (key, chunk) = match self.shape {
            Shape::Dense => ("text", ", chunk_time_interval => interval '1 day'"),
            Shape::Fleet | Shape::Orders | Shape::Skewed => ("int", ""),
            Shape::Churn => ("uuid", ""),
        };
        format!(
            "CREATE TABLE sensors (id {key} PRIMARY KEY, name text NOT NULL, site bigint NOT NULL);
             CREATE INDEX ON sensors (name);
             CREATE INDEX ON sensors (site);
             CREATE TABLE readings (time timestamptz NOT NULL, sensor {key} NOT NULL, temp float8, power float8,
                                    energy bigint, status text, attrs jsonb, PRIMARY KEY (sensor, time));
             SELECT create_hypertable('readings', 'time'{chunk});
             ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'sensor',
                                       timescaledb.compress_orderby = 'time DESC')"
        )
    }

    /// The series that has a slot at some time. The sensors of a site come and go together.
    pub fn series(self, slot: u64, time_s: u64) -> Series {
        let (shape, site) = (self.shape, slot / self.shape.site_slots());
        if shape != Shape::Churn {
            return Series { shape, slot, life_s: 0..u64::MAX };
        }
        let (readings, interval_s) = (LIVES[site as usize % LIVES.len()], shape.interval_s());
        let start_s = time_s - (time_s + mix(site) % readings * interval_s) % (readings * interval_s);
        Series { shape, slot, life_s: start_s..start_s + readings * interval_s }
    }

    /// All series at the site of one, including that one.
    pub fn neighbours(self, series: &Series) -> Vec<Series> {
        let first = series.slot - series.slot % self.shape.site_slots();
        let slots = first..self.slots.min(first + self.shape.site_slots());
        slots.map(|slot| self.series(slot, series.life_s.start)).collect()
    }

    /// The rows of `sensors` for some slots, in the text format of COPY.
    pub fn sensors(self, slots: Range<u64>) -> String {
        let mut text = String::new();
        for slot in slots {
            let mut time_s = self.start_s();
            while time_s < END_S {
                let series = self.series(slot, time_s);
                writeln!(text, "{}\t{}\t{}", series.key(), series.name(), series.site()).expect("a string grows");
                time_s = series.life_s.end;
            }
        }
        text
    }

    /// The rows of `readings` with these numbers, in the text format of COPY.
    pub fn readings(self, numbers: Range<u64>) -> String {
        let (mut text, mut time) = (String::new(), String::new());
        for number in numbers {
            let (slot, time_s) = (number % self.slots, self.start_s() + number / self.slots * self.shape.interval_s());
            if slot == 0 || time.is_empty() {
                time = time_text(time_s as i64);
            }
            let series = self.series(slot, time_s);
            text.extend([time.as_str(), "\t", series.key().as_str(), "\t"]);
            series.reading(time_s).push_to(&mut text);
        }
        text
    }
}

impl Series {
    pub fn key(&self) -> String {
        match self.shape {
            Shape::Dense => format!("machine-{:08}", self.slot),
            Shape::Fleet | Shape::Orders | Shape::Skewed => self.slot.to_string(),
            Shape::Churn => format!("{:016x}{:016x}", self.hash(), mix(self.hash())),
        }
    }

    pub fn name(&self) -> String {
        format!("sensor {}/{}", self.slot, self.life_s.start)
    }

    pub fn site(&self) -> u64 {
        (self.life_s.start << SLOT_BITS) + self.slot / self.shape.site_slots()
    }

    pub fn reading(&self, time_s: u64) -> Reading {
        let (own, step) = (self.hash(), (time_s - self.life_s.start) / self.shape.interval_s());
        let (noise, usage) = (mix(own ^ time_s), 10 + (own >> 32) % 90);
        // The temperature rises by six degrees until noon, and then falls.
        let warmth = (DAY_S / 2 - (time_s % DAY_S).abs_diff(DAY_S / 2)) / 720;
        Reading {
            temp: (!noise.is_multiple_of(500)).then_some((100 + own % 150 + warmth + (noise >> 16) % 8) as f64 / 10.0),
            power: (usage * 100 + (noise >> 24) % 1000) as f64 / 100.0,
            energy: step * usage + (noise >> 40) % usage,
            status: match (noise >> 48) % 200 {
                0 => "fault",
                1..10 => "idle",
                _ => "ok",
            },
            firmware: 1 + (own >> 16) % 8,
        }
    }

    /// No two series have the same.
    fn hash(&self) -> u64 {
        mix((self.life_s.start << SLOT_BITS) + self.slot)
    }
}

impl Reading {
    /// Ends a line of COPY. It avoids `write!`, which is too slow for billions of rows.
    fn push_to(&self, text: &mut String) {
        match self.temp {
            Some(temp) => push_decimal(text, temp),
            None => text.push_str("\\N"),
        }
        text.push('\t');
        push_decimal(text, self.power);
        text.push('\t');
        push_integer(text, self.energy);
        text.extend(["\t", self.status, "\t{\"firmware\": "]);
        push_integer(text, self.firmware);
        text.push_str("}\n");
    }
}

/// The number is positive, and has at most two decimal places.
fn push_decimal(text: &mut String, number: f64) {
    let hundredths = (number * 100.0 + 0.5) as u64;
    push_integer(text, hundredths / 100);
    if !hundredths.is_multiple_of(100) {
        text.push('.');
        push_integer(text, hundredths / 10 % 10);
    }
    if !hundredths.is_multiple_of(10) {
        push_integer(text, hundredths % 10);
    }
}

fn push_integer(text: &mut String, number: u64) {
    if number >= 10 {
        push_integer(text, number / 10);
    }
    text.push(char::from(b'0' + (number % 10) as u8));
}

/// A step of SplitMix64, which maps different numbers to different ones.
pub fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn rows_have_the_text_that_format_gives_them() {
        let data = Dataset { shape: Shape::Fleet, slots: 7, days: 3 };
        let lines = (3..5000_u64).map(|number| {
            let (slot, time_s) = (number % 7, data.start_s() + number / 7 * 300);
            let Reading { temp, power, energy, status, firmware } = data.series(slot, time_s).reading(time_s);
            let (time, temp) = (time_text(time_s as i64), temp.map_or("\\N".to_owned(), |temp| temp.to_string()));
            format!("{time}\t{slot}\t{temp}\t{power}\t{energy}\t{status}\t{{\"firmware\": {firmware}}}")
        });
        assert_eq!(data.readings(3..5000).lines().collect::<Vec<_>>(), lines.collect::<Vec<_>>());
    }

    #[test]
    fn more_days_and_more_series_change_no_row() {
        for shape in [Shape::Dense, Shape::Fleet, Shape::Churn] {
            let [small, large] = [(30, 1), (60, 10)].map(|(slots, days)| Dataset { shape, slots, days });
            let newest = |data: Dataset| data.readings(data.rows_count() - 20 * data.slots..data.rows_count());
            let (small, large) = (newest(small), newest(large));
            assert!(small.lines().collect::<BTreeSet<_>>().is_subset(&large.lines().collect()), "{shape:?}");
        }
    }

    #[test]
    fn each_series_that_comes_and_goes_is_one_sensor() {
        let data = Dataset { shape: Shape::Churn, slots: 100, days: 2 };
        let (sensors, readings) = (data.sensors(0..data.slots), data.readings(0..data.rows_count()));
        let mut ids = sensors.lines().map(|line| line.split('\t').next()).collect::<Vec<_>>();
        ids.sort();
        let keys = readings.lines().map(|line| line.split('\t').nth(1)).collect::<BTreeSet<_>>();
        assert_eq!(ids, keys.into_iter().collect::<Vec<_>>());
        assert!((700..=800).contains(&ids.len()), "{}", ids.len());
    }
}
