//! Devices report four metrics in turn, two million rows a day. Each device stands at a site, and each site lies in a region.

use super::super::{Column, Files, Table, Type, time_text};
use anyhow::Result;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::ops::Range;
use std::path::Path;

pub const DEVICES: u64 = 20_000;
pub const SITES: u64 = 400;
pub const REGIONS: u64 = 8;
pub const COMMIT_ROWS: u64 = 5_000;
const METRICS: [&str; 4] = ["temperature", "humidity", "voltage", "load"];
/// 2024-06-01 00:00 UTC.
const START_S: i64 = 1_717_200_000;
const ROWS_PER_DAY: u64 = 2_000_000;
/// So many devices are listed but never report.
const SILENT_DEVICES: u64 = 100;

/// The readings that exist so far.
#[derive(Clone, Copy)]
pub struct Fleet {
    pub rows: u64,
    pub seed: u64,
}

impl Fleet {
    /// The time of the next reading.
    pub fn now_s(self) -> i64 {
        time_s(self.rows)
    }

    /// The readings with these numbers, as CSV.
    pub fn readings(self, rows: Range<u64>) -> String {
        let mut rng = StdRng::seed_from_u64(self.seed ^ rows.start);
        rows.map(|row| self.reading(row, &mut rng)).collect()
    }

    fn reading(self, row: u64, rng: &mut StdRng) -> String {
        let device = row / 4 * 7919 % (DEVICES - SILENT_DEVICES);
        let value = (device % 50) as f64 + rng.random_range(0.0..50.0);
        let cost = f64::from(rng.random_range(0..100_000)) / 100.0;
        let status = if rng.random_ratio(1, 2_000) { "fault" } else { "ok" };
        let (firmware, signal) = (device % 12, rng.random_range(-90..-40));
        let attributes = format!(r#""{{""firmware"": ""2.{firmware}"", ""signal"": {signal}}}""#);
        let (time, metric) = (time_text(time_s(row)), METRICS[row as usize % 4]);
        format!("{time},{},{metric},{value:.3},{cost:.2},{status},{},{attributes}\n", device_id(device), self.uuid(row))
    }

    /// The id of a reading.
    pub fn uuid(self, row: u64) -> String {
        let mix = |bits: u128| (bits ^ bits >> 61).wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645);
        let hex = format!("{:032x}", mix(mix(u128::from(self.seed) << 64 | u128::from(row))));
        format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }

    /// Readings, devices and sites.
    pub(super) fn tables(self, dir: &Path) -> Result<Vec<Table>> {
        use Type::{Float, Int, Json, Number, Text, Time, Uuid, Word};
        let columns = [
            ("time", Time),
            ("device", Word),
            ("metric", Word),
            ("value", Float),
            ("cost", Number),
            ("status", Word),
            ("id", Uuid),
            ("attributes", Json),
        ];
        let readings = table(dir, "readings", &columns, self.rows, |rows| self.readings(rows))?;
        let device = |at| format!("{},{},model {}\n", device_id(at), at * 31 % SITES, at % 23);
        let site = |at| format!("{at},site {at},region {}\n", at % REGIONS);
        Ok(vec![
            Table { hypertable: Some(("time", "device")), ..readings },
            table(dir, "devices", &[("device_id", Text), ("site", Int), ("model", Word)], DEVICES, |rows| {
                rows.map(device).collect()
            })?,
            table(dir, "sites", &[("site_id", Int), ("name", Text), ("region", Word)], SITES, |rows| {
                rows.map(site).collect()
            })?,
        ])
    }
}

pub fn device_id(device: u64) -> String {
    format!("meter-{device:05}-{}", ["north", "east", "south", "west"][device as usize % 4])
}

fn time_s(row: u64) -> i64 {
    START_S + (row / 4 * 4 * 86_400 / ROWS_PER_DAY) as i64
}

/// A plain table with one file for each commit.
fn table(
    dir: &Path,
    name: &'static str,
    columns: &[(&'static str, Type)],
    rows: u64,
    lines: impl Fn(Range<u64>) -> String,
) -> Result<Table> {
    let mut files = Files::new(dir, name)?;
    for first in (0..rows).step_by(COMMIT_ROWS as usize) {
        files.write([lines(first..(first + COMMIT_ROWS).min(rows))].into_iter())?;
    }
    Ok(Table {
        name,
        columns: columns.iter().map(|(name, ty)| Column::new(name, *ty)).collect(),
        hypertable: None,
        segment_by: false,
        chunk: "1 day".to_owned(),
        sorted: false,
        rows,
        bytes: files.bytes,
        parts: files.parts,
    })
}
