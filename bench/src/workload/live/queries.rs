//! What the operators of a fleet ask.

use super::super::{Dialect, Kind, fill, time_text};
use super::data::{DEVICES, Fleet, REGIONS, SITES, device_id};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const STATEMENTS: [(&str, &str); 24] = [
    ("count", "SELECT count(*) FROM readings"),
    ("time-range", "SELECT min(time), max(time), count(*) FROM readings"),
    ("one-device", "SELECT time, metric, value FROM readings WHERE device = {device} AND {last_day} ORDER BY time"),
    ("newest-of-device", "SELECT * FROM readings WHERE device = {device} ORDER BY time DESC LIMIT 4"),
    (
        "ten-devices",
        "SELECT device, metric, avg(value) FROM readings WHERE device IN ({devices}) GROUP BY device, metric",
    ),
    ("devices-like", "SELECT count(*), avg(value) FROM readings WHERE device LIKE '%{digits}-%'"),
    ("last-minutes", "SELECT metric, count(*), avg(value) FROM readings WHERE {last_minutes} GROUP BY metric"),
    (
        "last-hour",
        "SELECT date_trunc('minute', time) AS minute, avg(value), max(value) FROM readings WHERE metric = 'load' AND {last_hour} GROUP BY minute ORDER BY minute",
    ),
    (
        "hours",
        "SELECT date_trunc('hour', time) AS hour, metric, avg(value) FROM readings GROUP BY hour, metric ORDER BY hour, metric",
    ),
    (
        "hottest",
        "SELECT device, max(value) AS peak FROM readings WHERE metric = 'temperature' AND {last_day} GROUP BY device ORDER BY peak DESC, device LIMIT 10",
    ),
    ("last-values", "SELECT device, {last}(value, time) FROM readings WHERE metric = 'voltage' GROUP BY device"),
    ("newest-faults", "SELECT time, device, metric FROM readings WHERE status = 'fault' ORDER BY time DESC LIMIT 50"),
    ("by-id", "SELECT * FROM readings WHERE id = {id}"),
    ("json-filter", "SELECT count(*), avg(value) FROM readings WHERE {firmware} = '2.7'"),
    ("json-groups", "SELECT {firmware} AS firmware, avg({signal}) FROM readings WHERE {last_day} GROUP BY firmware"),
    ("costs", "SELECT metric, sum(cost), avg(cost) FROM readings GROUP BY metric"),
    ("rounded", "SELECT sum(round(value::{numeric}, 1)) FROM readings WHERE {last_day}"),
    (
        "one-site",
        "SELECT metric, avg(value) FROM readings WHERE device IN (SELECT device_id FROM devices WHERE site = {site}) AND {last_day} GROUP BY metric",
    ),
    (
        "one-region",
        "SELECT name, avg(value) FROM readings JOIN devices ON device = device_id JOIN sites ON site = site_id WHERE region = 'region {region}' GROUP BY name",
    ),
    (
        "regions",
        "SELECT region, model, count(*), avg(value) FROM readings JOIN devices ON device = device_id JOIN sites ON site = site_id WHERE {last_day} GROUP BY region, model",
    ),
    (
        "silent-devices",
        "SELECT device_id FROM devices WHERE NOT EXISTS (SELECT 1 FROM readings WHERE device = device_id AND {last_day})",
    ),
    (
        "active-devices",
        "SELECT date_trunc('hour', time) AS hour, count(DISTINCT device) FROM readings WHERE {last_day} GROUP BY hour",
    ),
    (
        "jumps",
        "SELECT count(*) FROM (SELECT value - lag(value) OVER (PARTITION BY device ORDER BY time) AS step FROM readings WHERE metric = 'load' AND {last_day}) AS steps WHERE step > 40",
    ),
    ("export-hour", "SELECT * FROM readings WHERE {last_hour}"),
];
const PANELS: [&str; 6] = ["one-device", "newest-of-device", "last-minutes", "last-hour", "newest-faults", "one-site"];

pub fn all(fleet: Fleet, instances: u32, dialect: Dialect) -> Vec<Kind> {
    let mut rng = StdRng::seed_from_u64(fleet.seed);
    let mut make = |text: &str| fill(text, |name| word(name, fleet, dialect, &mut rng));
    STATEMENTS.iter().map(|(name, text)| Kind::new(name, instances as usize, || make(text))).collect()
}

/// Panels whose time windows follow the newest row.
pub struct Dashboard(StdRng);

impl Dashboard {
    pub fn new(seed: u64) -> Dashboard {
        Dashboard(StdRng::seed_from_u64(seed))
    }

    pub fn refresh(&mut self, fleet: Fleet) -> Vec<String> {
        let panels = STATEMENTS.iter().filter(|(name, _)| PANELS.contains(name));
        panels.map(|(_, text)| fill(text, |name| word(name, fleet, Dialect::Timescale, &mut self.0))).collect()
    }
}

fn word(name: &str, fleet: Fleet, dialect: Dialect, rng: &mut StdRng) -> String {
    let since = |seconds| format!("time >= '{}'", time_text(fleet.now_s() - seconds));
    let mut device = || format!("'{}'", device_id(rng.random_range(0..DEVICES)));
    match (name, dialect) {
        ("last_minutes", _) => since(300),
        ("last_hour", _) => since(3600),
        ("last_day", _) => since(86_400),
        ("device", _) => device(),
        ("devices", _) => std::iter::repeat_with(device).take(10).collect::<Vec<_>>().join(", "),
        ("digits", _) => rng.random_range(10..100).to_string(),
        ("id", _) => format!("'{}'", fleet.uuid(rng.random_range(0..fleet.rows))),
        ("site", _) => rng.random_range(0..SITES).to_string(),
        ("region", _) => rng.random_range(0..REGIONS).to_string(),
        ("last", Dialect::DuckDb | Dialect::ClickHouse) => "argMax".to_owned(),
        ("last", _) => "last".to_owned(),
        ("numeric", Dialect::ClickHouse) => "Decimal(18, 3)".to_owned(),
        ("numeric", _) => "numeric".to_owned(),
        ("firmware", Dialect::ClickHouse) => "JSONExtractString(attributes, 'firmware')".to_owned(),
        ("firmware", _) => "(attributes ->> 'firmware')".to_owned(),
        ("signal", Dialect::ClickHouse) => "JSONExtractInt(attributes, 'signal')".to_owned(),
        ("signal", _) => "(attributes ->> 'signal')::int".to_owned(),
        _ => unreachable!("no statement has {{{name}}}"),
    }
}
