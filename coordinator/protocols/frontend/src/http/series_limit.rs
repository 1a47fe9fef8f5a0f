//! The limit of new series for each role.
//!
//! A series is known if its table has a point of it in the day before the request's points. A server remembers the hashes of known
//! series, and reads them from a table when a role with a limit first writes to it. Any other series counts against the role's
//! allowance, which is a token bucket. Before a series is refused, the table itself is asked. So what a server has forgotten, or has
//! never seen, may cost allowance, but never the points of a known series.

use super::client::Client;
use super::points::{self, SERIES, TIME, WriteContext};
use arrow::array::AsArray;
use arrow_clients::incoming;
use foldhash::quality::RandomState;
use foldhash::{HashMap, HashSet};
use futures::TryStreamExt;
use parking_lot::Mutex;
use proto::Result;
use service::SeriesQuery;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use types::PgType;

const DAY_US: i64 = 86_400_000_000;
/// A server that has loaded the series of more tables loads them again.
const TABLES_MAX: usize = 100_000;
const EXAMPLE_CHARS_MAX: usize = 300;

/// The series and the time of a point, in microseconds.
pub type PointKey<'a> = (&'a str, i64);

#[derive(Default)]
pub struct SeriesLimits {
    hasher: RandomState,
    known: Mutex<KnownSeries>,
    /// By a hash of the database, the schema and the table.
    loaded: Mutex<HashMap<u64, Arc<OnceCell<()>>>>,
    /// By role.
    allowances: Mutex<HashMap<String, Allowance>>,
}

/// The series whose points must be left out.
pub struct Refusal<'a> {
    pub series: HashSet<&'a str>,
    pub reason: String,
    pub example: String,
}

/// Whether the caller has found that the role may write to the table.
#[derive(PartialEq)]
pub enum Rights {
    Checked,
    Unchecked,
}

/// `None`: all points may be written. `keys` is called only if the role has a limit.
///
/// # Errors
/// `42501` if the role may not write to the table; of reading it.
pub async fn admit<'a>(
    client: &mut Client,
    context: &WriteContext<'_>,
    table: &str,
    rights: Rights,
    keys: impl FnOnce() -> Vec<PointKey<'a>>,
) -> Result<Option<Refusal<'a>>> {
    let Some(per_hour) = client.worker.sql_session().points()?.new_series_per_hour() else { return Ok(None) };
    let (keys, limits) = (keys(), &context.state.limits);
    let table = Table { limits, name: table, hash: limits.hasher.hash_one((context.database, &client.schema, table)) };
    if table.unknown(&keys).is_empty() {
        return Ok(None);
    }
    // Only a role that may write can make a series known.
    if rights == Rights::Unchecked {
        points::columns(client, table.name).await?;
    }
    let day_before = |time: Option<i64>| time.unwrap_or(i64::MAX).min(context.clock.now_us()) - DAY_US;
    let (first, last) = (keys.iter().map(|key| key.1).min(), keys.iter().map(|key| key.1).max());
    table.load(client, day_before(last)).await;

    let take = |wanted: usize, at_least: usize| {
        let mut allowances = limits.allowances.lock();
        allowances.entry(context.role.to_owned()).or_default().take(wanted, at_least, per_hour, context.clock.elapsed())
    };
    let mut new = table.unknown(&keys);
    let mut granted = take(new.len(), new.len());
    if granted < new.len() {
        let among = new.iter().map(|series| series.to_string()).collect::<Vec<_>>();
        let stored = table.read(client, day_before(first), Some(among)).await?;
        new.retain(|series| !stored.contains(&table.hash_of(series)));
        granted = take(new.len(), 0);
    }
    let refused = new.split_off(granted);
    table.remember(new.into_iter());
    let Some(example) = refused.first() else { return Ok(None) };
    let reason = format!(
        "role \"{}\" has reached its limit of {per_hour} new series per hour (seriatim.new_series_per_hour)",
        context.role
    );
    let example = example.chars().take(EXAMPLE_CHARS_MAX).collect();
    Ok(Some(Refusal { series: refused.into_iter().collect(), reason, example }))
}

/// What is known of one table's series.
struct Table<'a> {
    limits: &'a SeriesLimits,
    name: &'a str,
    hash: u64,
}

impl Table<'_> {
    fn hash_of(&self, series: &str) -> u64 {
        self.limits.hasher.hash_one((self.hash, series))
    }

    /// Each once, in the order of the request.
    fn unknown<'k>(&self, keys: &[PointKey<'k>]) -> Vec<&'k str> {
        let (mut known, mut seen) = (self.limits.known.lock(), HashSet::<&str>::default());
        keys.iter()
            .map(|key| key.0)
            .filter(|series| !known.touch(self.hash_of(series)) && seen.insert(*series))
            .collect()
    }

    fn remember<'k>(&self, series: impl Iterator<Item = &'k str>) {
        let mut known = self.limits.known.lock();
        series.for_each(|series| known.insert(self.hash_of(series)));
    }

    /// Reads all series, unless this server has tried that before.
    async fn load(&self, client: &mut Client, since_us: i64) {
        let loaded = {
            let mut all = self.limits.loaded.lock();
            if all.len() > TABLES_MAX {
                all.clear();
            }
            Arc::clone(all.entry(self.hash).or_default())
        };
        if loaded.initialized() {
            return;
        }
        // The leader cannot see this wait for another request, so no lock may be held during it.
        client.worker.sql_session().fail().await;
        let load = async {
            if let Err(error) = self.read(client, since_us, None).await {
                tracing::warn!(table = self.name, %error, "the known series of a table could not be read");
            }
        };
        loaded.get_or_init(|| load).await;
    }

    /// Remembers the stored series. Returns the hashes of those that are `among` the given ones.
    async fn read(&self, client: &mut Client, since_us: i64, among: Option<Vec<String>>) -> Result<HashSet<u64>> {
        let (mut watch, sql_session) = (client.worker.watch(&client.gone), client.worker.sql_session());
        let (table, context, is_listed) = (self.name.to_owned(), sql_session.time_context(), among.is_some());
        let wanted = SeriesQuery {
            schema: client.schema.to_string(),
            table,
            series_column: SERIES,
            time_column: TIME,
            since_us,
            among,
        };
        let read = async {
            let mut rows = sql_session.points()?.stored_series(wanted).await?;
            let mut found = HashSet::<u64>::default();
            while let Some(batch) = rows.try_next().await? {
                let series = incoming(batch.column(0), &PgType::Text, &context)?;
                self.remember(series.as_string::<i32>().iter().flatten());
                if is_listed {
                    found.extend(series.as_string::<i32>().iter().flatten().map(|series| self.hash_of(series)));
                }
            }
            Ok(found)
        };
        let done = watch.guard(read).await;
        client.end(done).await
    }
}

/// Hashes in two generations. When the newer one is full, those that are only in the older one are forgotten.
#[derive(Default)]
struct KnownSeries {
    newer: HashSet<u64>,
    older: HashSet<u64>,
}

impl KnownSeries {
    /// Whether it is known.
    fn touch(&mut self, hash: u64) -> bool {
        if self.older.remove(&hash) {
            self.insert(hash);
        }
        self.newer.contains(&hash)
    }

    fn insert(&mut self, hash: u64) {
        if self.newer.len() * size_of::<u64>() >= proto::budget::share(256, 1 << 20..=48 << 20) {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(hash);
    }
}

#[derive(Default)]
struct Allowance {
    used: f64,
    as_of: Duration,
}

impl Allowance {
    /// Grants as many of the wanted series as are left, or none if those are fewer than `at_least`.
    fn take(&mut self, wanted: usize, at_least: usize, per_hour: u32, now: Duration) -> usize {
        let (limit, hours) = (f64::from(per_hour), now.saturating_sub(self.as_of).as_secs_f64() / 3600.0);
        let used = (self.used - hours * limit).clamp(0.0, limit);
        let left = (limit - used) as usize;
        let granted = if left < at_least { 0 } else { left.min(wanted) };
        *self = Allowance { used: used + granted as f64, as_of: now };
        granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowance_comes_back_evenly_and_never_exceeds_the_limit() {
        let mut allowance = Allowance::default();
        let steps = [(0, 101, 101, 0), (0, 60, 60, 60), (0, 60, 0, 40), (15, 60, 0, 25), (600, 500, 0, 100)];
        for (minute, wanted, at_least, granted) in steps {
            assert_eq!(allowance.take(wanted, at_least, 100, Duration::from_secs(60 * minute)), granted);
        }
    }
}
