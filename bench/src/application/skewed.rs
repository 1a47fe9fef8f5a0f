//! The shape `Skewed`: an IoT platform's narrow table, whose series have very different rates. All statements are prepared.

use super::data::{DAY_S, Dataset, END_S, mix};
use super::side::Side;
use super::{ApplicationArgs, on_each};
use crate::answers::{Row, difference};
use crate::cluster::used_ms;
use crate::side_by_side::{mean_ms, print_header, print_row, print_rows, print_summary};
use crate::wire::Wire;
use anyhow::{Context, Result};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write;

const HOUR_S: u64 = 3600;
/// The keys of an entity, and the entities of a tenant.
const KEYS: u64 = 10;
const TENANT_ENTITIES: u64 = 10;
/// Of 1,000 series, how many have a row every so many seconds. Each interval divides a day.
const RATES: [(u64, u64); 5] = [(3, 20), (30, 300), (200, HOUR_S), (367, DAY_S / 5), (400, DAY_S)];
const SPARSE_INTERVAL_S: u64 = DAY_S / 5;
/// One row in so many arrives late, by up to so many hours.
const LATE_PART: u64 = 20;
const LATE_HOURS_MAX: u64 = 48;
const UPSERTS: u64 = 200;

const SCHEMA: &str = "CREATE TABLE entities (id uuid PRIMARY KEY, tenant int NOT NULL, name text NOT NULL);
     CREATE INDEX ON entities (tenant);
     CREATE TABLE readings (entity uuid NOT NULL, key int NOT NULL, ts bigint NOT NULL, flag boolean, word text, whole bigint,
                            fraction float8, document jsonb, PRIMARY KEY (entity, key, ts));
     CREATE TABLE latest (entity uuid NOT NULL, key int NOT NULL, ts bigint NOT NULL, flag boolean, word text, whole bigint,
                          fraction float8, document jsonb, PRIMARY KEY (entity, key));
     SELECT create_hypertable('readings', 'ts', chunk_time_interval => 604800000);
     ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'entity, key',
                               timescaledb.compress_orderby = 'ts DESC')";

/// The name, the text, and the parameters for a random series and moment: a line for each execution, with tabs between the values.
type Statement = (&'static str, &'static str, fn(Dataset, Series, u64) -> String);

const FEW_SERIES: [Statement; 5] = [
    (
        "the newest 100 rows of a sparse series within two weeks",
        "SELECT * FROM readings WHERE entity = $1 AND key = $2 AND ts >= $3 AND ts < $4 ORDER BY ts DESC LIMIT 100",
        |data, series, time_s| {
            let mut following = (series.0..data.slots).chain(0..series.0).map(Series);
            let sparse = following.find(|other| other.interval_s() == SPARSE_INTERVAL_S).unwrap_or(series);
            format!("{}\t{}", sparse.key(), during(data, time_s, 14 * DAY_S))
        },
    ),
    (
        "the newest row of a series",
        "SELECT * FROM readings WHERE entity = $1 AND key = $2 ORDER BY ts DESC LIMIT 1",
        |_, series, _| series.key(),
    ),
    (
        "the newest row of each key of one entity",
        "SELECT DISTINCT ON (key) * FROM readings WHERE entity = $1 ORDER BY key, ts DESC",
        |_, series, _| uuid(series.0 / KEYS),
    ),
    (
        "ten devices with two left joins to their latest values",
        "SELECT name, a.ts, a.fraction, b.ts, b.whole FROM entities
         LEFT JOIN latest a ON a.entity = id AND a.key = $2 LEFT JOIN latest b ON b.entity = id AND b.key = $3
         WHERE tenant = $1 ORDER BY name LIMIT 10",
        |_, series, time_s| format!("{}\t{}\t{}", series.0 / KEYS / TENANT_ENTITIES, time_s % 4, 4 + time_s % 3),
    ),
    (
        "200 upserts of latest values in one batch",
        "INSERT INTO latest (entity, key, ts, fraction) VALUES ($1, $2, $3, $4) ON CONFLICT (entity, key)
         DO UPDATE SET ts = excluded.ts, fraction = excluded.fraction WHERE latest.ts <= excluded.ts",
        |data, series, time_s| {
            let others = (0..UPSERTS).map(|at| Series((series.0 + at * 97) % data.slots));
            let ts = (time_s + data.days * DAY_S) * 1000;
            others.map(|other| format!("{}\t{ts}\t{}.5", other.key(), time_s % 100)).collect::<Vec<_>>().join("\n")
        },
    ),
];

const BY_KEY: &str =
    "SELECT key, count(*), avg(fraction), max(whole) FROM readings WHERE ts >= $1 AND ts < $2 GROUP BY 1 ORDER BY 1";

const ALL_SERIES: [Statement; 3] = [
    ("an hour of all series", BY_KEY, |data, _, time_s| during(data, time_s, HOUR_S)),
    ("a day of all series", BY_KEY, |data, _, time_s| during(data, time_s, DAY_S)),
    ("a week of all series", BY_KEY, |data, _, time_s| during(data, time_s, 7 * DAY_S)),
];

/// Its number decides its entity, its key and its rate.
#[derive(Clone, Copy)]
struct Series(u64);

pub async fn measure(args: &ApplicationArgs, sides: &mut [Side]) -> Result<()> {
    let data = sides[0].data;
    let title = format!("Skewed: {} series over {} days, {} rows", data.slots, data.days, rows_count(data));
    print_header(&title, &sides.iter().map(|side| side.name).collect::<Vec<_>>());
    print_rows(
        ["loading with its compaction, µs a row", "bytes for a row"],
        &on_each(sides, async |side: &mut Side| load(side, args.keep.is_some()).await).await?,
    );
    let mut rng = StdRng::seed_from_u64(42);
    print_summary("few series", &time(sides, &FEW_SERIES, args.seconds, &mut rng).await?);
    print_summary("all series", &time(sides, &ALL_SERIES, args.seconds, &mut rng).await?);
    Ok(())
}

/// Prints and returns a row of processor times for each statement.
async fn time(sides: &[Side], statements: &[Statement], seconds: f64, rng: &mut StdRng) -> Result<Vec<Vec<f64>>> {
    let (data, mut rows) = (sides[0].data, Vec::new());
    for (name, text, parameters) in statements {
        let (mut wires, mut ids) = (Vec::new(), Vec::new());
        for side in sides {
            let (own_wires, own_ids) = side.prepare(text).context(side.name)?;
            wires.push(RefCell::new(own_wires));
            ids.push(own_ids);
        }
        let next = || {
            let series = Series(rng.random_range(0..data.slots));
            parameters(data, series, rng.random_range(data.start_s()..END_S))
        };
        let ask = async |side: usize, round: usize, request: &str| {
            execute(&mut wires[side].borrow_mut(), round, request).context(sides[side].name)
        };
        let compare = |side: usize, ours: &Vec<Row>, theirs: &Vec<Row>| {
            difference(ours, theirs).map(|difference| format!("{difference} in {}", sides[side].name))
        };
        let row = mean_ms(&ids, seconds, next, ask, compare).await.context(*name)?;
        print_row(&format!("{name}, ms"), &row);
        rows.push(row);
    }
    Ok(rows)
}

/// Sends all executions before one Sync, as a driver's batch does. The last row of the answer has the command tags.
fn execute(wires: &mut [Wire], round: usize, request: &str) -> Result<Vec<Row>> {
    let wire = &mut wires[round % wires.len()];
    for line in request.lines() {
        wire.execute(Side::PREPARED, &line.split('\t').map(String::from).collect::<Vec<_>>());
    }
    wire.send(b"S", &[])?;
    let (mut rows, tags) = wire.answer()?;
    rows.push(tags);
    Ok(rows)
}

/// As `Side::load`. The latest values are always loaded again, because each run changes them.
async fn load(side: &Side, may_keep: bool) -> Result<[f64; 2]> {
    let load_ms = if may_keep && side.is_loaded().await? { f64::NAN } else { fill(side).await? };
    let mut latest = String::new();
    (0..side.data.slots).for_each(|number| Series(number).push_row(END_S, &mut latest));
    side.execute("TRUNCATE latest").await?;
    side.copy("latest", latest).await?;
    side.settle("entities, latest, readings").await?;
    side.for_each_row(load_ms, rows_count(side.data)).await
}

/// Returns the processor time in ms that `readings` took. Each commit has the rows that arrive within an hour.
async fn fill(side: &Side) -> Result<f64> {
    side.create(SCHEMA).await?;
    let (data, mut entities) = (side.data, String::new());
    for id in 0..data.slots.div_ceil(KEYS) {
        writeln!(entities, "{}\t{}\tdevice {id:08}", uuid(id), id / TENANT_ENTITIES).expect("a string grows");
    }
    side.copy("entities", entities).await?;
    let (before_ms, mut arrivals) = (used_ms(&side.ids)?, BTreeMap::new());
    for hour in data.start_s() / HOUR_S..END_S / HOUR_S {
        add_hour(data, hour, &mut arrivals);
        side.copy("readings", arrivals.remove(&hour).unwrap_or_default()).await?;
    }
    side.copy("readings", arrivals.into_values().collect()).await?;
    // A policy would not have compressed the newest chunk yet.
    let older = format!("show_chunks('readings', older_than => {})", END_S * 1000 - 1);
    side.execute(&format!("SELECT compress_chunk(chunk) FROM {older} chunk")).await?;
    side.settle("readings").await?;
    let load_ms = used_ms(&side.ids)? - before_ms;
    side.mark_loaded().await?;
    Ok(load_ms)
}

/// Adds the rows of an hour, in order of time and in the text format of COPY, to the hours in which they arrive.
fn add_hour(data: Dataset, hour: u64, arrivals: &mut BTreeMap<u64, String>) {
    let mut rows = Vec::new();
    for number in 0..data.slots {
        let (interval_s, start_s) = (Series(number).interval_s(), hour * HOUR_S);
        let first_s = start_s + (mix(number) % interval_s + interval_s - start_s % interval_s) % interval_s;
        rows.extend((first_s..start_s + HOUR_S).step_by(interval_s as usize).map(|time_s| (time_s, number)));
    }
    rows.sort_unstable();
    for (time_s, number) in rows {
        let noise = mix(mix(time_s) ^ number);
        let delay = if noise.is_multiple_of(LATE_PART) { 1 + (noise >> 32) % LATE_HOURS_MAX } else { 0 };
        Series(number).push_row(time_s, arrivals.entry(hour + delay).or_default());
    }
}

fn rows_count(data: Dataset) -> u64 {
    (0..data.slots).map(|number| data.days * DAY_S / Series(number).interval_s()).sum()
}

/// The bounds in ms of a span around the moment, which lies within the history as far as it can.
fn during(data: Dataset, time_s: u64, length_s: u64) -> String {
    let start_s = (time_s - length_s / 2).min(END_S - length_s).max(data.start_s());
    format!("{}\t{}", start_s * 1000, (start_s + length_s) * 1000)
}

fn uuid(entity: u64) -> String {
    format!("{:016x}{:016x}", mix(entity), mix(mix(entity)))
}

impl Series {
    /// The factor has no divisor in common with 1,000, so it scatters the rates and keeps their shares.
    fn interval_s(self) -> u64 {
        let (place, mut end) = (self.0 * 377 % 1000, 0);
        let rate = RATES.into_iter().find(|(count, _)| {
            end += count;
            place < end
        });
        rate.expect("the shares add up to 1,000").1
    }

    fn key(self) -> String {
        format!("{}\t{}", uuid(self.0 / KEYS), self.0 % KEYS)
    }

    /// The key decides which of the five values is not NULL.
    fn push_row(self, time_s: u64, text: &mut String) {
        let (noise, level) = (mix(mix(self.0) ^ time_s), mix(self.0) % 200);
        let (place, value) = match self.0 % KEYS {
            0..4 => (3, format!("{}.{}", level + noise % 5, (noise >> 8) % 10)),
            4..7 => (2, (level * 10 + noise % 50).to_string()),
            7 => (0, noise.is_multiple_of(9).to_string()),
            8 => (1, ["ok", "idle", "charging", "fault"][noise as usize % 4].to_owned()),
            _ => (4, format!(r#"{{"firmware": {}}}"#, level % 8)),
        };
        let mut values = ["\\N"; 5];
        values[place] = &value;
        writeln!(text, "{}\t{}\t{}", self.key(), time_s * 1000, values.join("\t")).expect("a string grows");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::application::data::Shape;
    use std::collections::BTreeSet;

    #[test]
    fn each_row_arrives_once_and_a_twentieth_are_late() {
        let (data, mut arrivals) = (Dataset::new(Shape::Skewed, Some(1000), Some(1)), BTreeMap::new());
        (data.start_s() / HOUR_S..END_S / HOUR_S).for_each(|hour| add_hour(data, hour, &mut arrivals));
        let (mut keys, mut late_count) = (BTreeSet::new(), 0);
        for (hour, line) in arrivals.iter().flat_map(|(hour, text)| text.lines().map(move |line| (*hour, line))) {
            let key = line.split('\t').take(3).collect::<Vec<_>>();
            late_count += u64::from(key[2].parse::<u64>().unwrap() / 1000 / HOUR_S < hour);
            assert!(keys.insert(key), "{line}");
        }
        assert_eq!((keys.len() as u64, rows_count(data)), (28_635, 28_635));
        assert!((1300..1600).contains(&late_count), "{late_count}");
    }
}
