//! How the buckets of a continuous aggregate arrive, so that it shows what the source will show after its next scheduled refresh.
//! The source decides that itself, by `history.sql`.
//!
//! There is one exception. A policy of the source erases the buckets of dropped chunks in its window, and here they stay.

use super::super::connection::server_error;
use super::range_column::RangeColumn;
use super::source::SourceDatabase;
use anyhow::Context;
use proto::{TimeRange, TimeRanges};
use syntax::literal;
use tokio_postgres::Row;
use tokio_postgres::types::ToSql;

/// About so many rows are imported in one transaction.
const PIECE_ROWS: &str = "1000000";
/// The server takes 1,000 periods of history. At most so many runs of unchanged buckets may separate them.
const RUNS_MAX: &str = "400";

#[derive(Clone, Copy, PartialEq)]
pub enum Arrival {
    /// The buckets are refreshed here. That gives what the source has stored, or what its next refresh will store.
    Computed,
    /// The source has not stored them, and its next refresh will not. They are left to a later refresh.
    Absent,
    /// The same, and a policy will store them when its window gets there. They must not become history, which no policy refreshes.
    Awaited,
    /// They are copied, because chunks with their rows have been dropped.
    Dropped,
    /// They are copied, because their rows have changed, and no scheduled refresh will compute them again.
    Outdated,
    /// They are copied as the results of a refresh, because a joined table or a function may give other values now.
    Refreshed,
    /// They are copied, because they differ from their rows although those have not changed, as after the aggregate's own retention.
    Edited,
}

impl Arrival {
    /// `None` for a row that is no run.
    fn named(verdict: &str) -> Option<Arrival> {
        match verdict {
            "computed" => Some(Arrival::Computed),
            "absent" => Some(Arrival::Absent),
            "awaited" => Some(Arrival::Awaited),
            "dropped" => Some(Arrival::Dropped),
            "outdated" => Some(Arrival::Outdated),
            "refreshed" => Some(Arrival::Refreshed),
            "edited" => Some(Arrival::Edited),
            _ => None,
        }
    }

    /// The last arguments of `import_buckets`, if the buckets are copied. Only a forced refresh computes edited buckets again, as at
    /// the source.
    pub fn arguments(self) -> Option<&'static str> {
        match self {
            Arrival::Computed | Arrival::Absent | Arrival::Awaited => None,
            Arrival::Dropped | Arrival::Edited => Some(""),
            Arrival::Outdated => Some(", rows_dropped => false, outdated => true"),
            Arrival::Refreshed => Some(", rows_dropped => false"),
        }
    }
}

/// Consecutive buckets that arrive in the same way.
#[derive(Clone)]
pub struct Run {
    pub arrival: Arrival,
    /// The starts of its first and its last bucket.
    pub first: String,
    pub last: String,
    /// How many rows the source has stored for them.
    pub rows_count: i64,
    /// The present is in one of them.
    pub is_current: bool,
}

/// Whole buckets that are decided together.
pub struct Window {
    pub range: TimeRange,
    /// The same with the bucket before them, on which the decision about the first depends.
    read: TimeRange,
}

impl Window {
    pub const ALL: Window = Window { range: TimeRange::ALL, read: TimeRange::ALL };

    /// The windows that have these times, in their order. `facts` is a row of `aggregates.sql`.
    pub async fn around(source: &SourceDatabase, facts: &Row, times: &TimeRanges) -> anyhow::Result<Vec<Window>> {
        if times.contains(i64::MIN) || times.contains(i64::MAX) {
            return Ok(vec![Window::ALL]);
        }
        let (text, mut windows) = (filled(include_str!("window.sql"), facts, &[]), Vec::<Window>::new());
        for times in times.iter() {
            let rows = ask(source, facts, &text, &[&times.start(), &(times.end() - 1)]).await?;
            let row = rows.first().context("the source has found no buckets")?;
            let (mut margin, mut start, end): (i64, i64, i64) = (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
            if let Some(last) = windows.pop_if(|last| last.range.end() >= start) {
                (margin, start) = (last.read.start(), last.range.start());
            }
            let ranges = TimeRange::new(start, end).zip(TimeRange::new(margin, end));
            let (range, read) = ranges.context("the source's buckets are empty")?;
            windows.push(Window { range, read });
        }
        Ok(windows)
    }

    /// The starts and the ends of the refreshes that compute all its buckets but the `spared` ones, in SQL.
    pub fn refreshes(&self, facts: &Row, spared: &TimeRanges) -> Vec<[String; 2]> {
        let (column, ranges) = (time_column(facts, "bucket_name"), TimeRanges::from(self.range).without(spared));
        let bound = |time: i64| match &column {
            Some(column) if time != i64::MIN && time != i64::MAX => literal(&column.text(time)),
            _ => "NULL".to_owned(),
        };
        ranges.iter().map(|range| [bound(range.start()), bound(range.end())]).collect()
    }

    fn condition(&self, facts: &Row, name: &str) -> String {
        time_column(facts, name).map_or("true".to_owned(), |column| column.condition(self.read))
    }
}

/// The column whose name is this one of the facts.
fn time_column(facts: &Row, name: &str) -> Option<RangeColumn> {
    RangeColumn::new(facts.get(name), facts.get("time_type"), false)
}

#[derive(Default)]
pub struct History {
    /// In the order of time.
    pub runs: Vec<Run>,
    /// They span the stored buckets that a refresh here may change.
    pub changed: Vec<Run>,
    /// The bounds of all buckets that will show something else than the source has stored, for the aggregates that read this one.
    changed_starts: Vec<i64>,
    changed_ends: Vec<i64>,
    /// The buckets that a policy will store when its window gets there.
    pub awaited: TimeRanges,
}

impl History {
    /// Adds the buckets of a window, which comes after those that it has. `facts` is a row of `aggregates.sql`. Without the aggregate's
    /// `query`, any bucket that it might change is taken to differ.
    ///
    /// # Errors
    /// The source's.
    pub async fn read(
        &mut self,
        source: &SourceDatabase,
        facts: &Row,
        query: Option<&str>,
        lower: &History,
        window: &Window,
    ) -> anyhow::Result<()> {
        let now = now(source, facts).await?;
        for row in decide(source, facts, query, now, lower, window).await? {
            let (verdict, bounds) = (row.get::<_, &str>("verdict"), |name: &str| row.get::<_, Vec<i64>>(name));
            let arrival = Arrival::named(verdict);
            let run = Run {
                arrival: arrival.unwrap_or(Arrival::Computed),
                first: row.get("first"),
                last: row.get("last"),
                rows_count: row.get("rows_count"),
                is_current: row.get("is_current"),
            };
            if arrival == Some(Arrival::Awaited) {
                self.awaited = self.awaited.union(&ranges(&bounds("starts"), &bounds("ends")));
            }
            if arrival.is_some() {
                self.runs.push(run);
            } else {
                self.changed.extend((run.rows_count > 0).then_some(run));
                self.changed_starts.extend(bounds("starts"));
                self.changed_ends.extend(bounds("ends"));
            }
        }
        Ok(())
    }

    /// The buckets that must be decided again later, even if nothing is written: time moves the windows of policies, and the
    /// aggregates above need to know all that will change.
    pub fn unsettled(&self) -> TimeRanges {
        self.awaited.union(&ranges(&self.changed_starts, &self.changed_ends))
    }

    /// The starts and the ends of the refreshes that compute its buckets, in SQL.
    pub fn windows(&self) -> Vec<[String; 2]> {
        let bound =
            |at: usize| self.runs.get(at).filter(|_| at > 0).map_or("NULL".to_owned(), |run| literal(&run.first));
        let computed = (0..self.runs.len()).filter(|at| self.runs[*at].arrival == Arrival::Computed);
        computed.map(|at| [bound(at), bound(at + 1)]).collect()
    }
}

/// The time from which policies count back. If an integer time column has no function that may be called, its newest value stands in.
async fn now(source: &SourceDatabase, facts: &Row) -> anyhow::Result<Option<i64>> {
    if let Some(query) = facts.get::<_, Option<&str>>("now") {
        match source.row(query, &[]).await {
            Ok(row) => return Ok(row.get(0)),
            Err(_) => source.recover().await?,
        }
    }
    Ok(source.row(facts.get("newest"), &[]).await?.get(0))
}

/// The rows of `marks.sql`. Unless it `reads_rows`, they are only those of the chunks.
pub async fn marks(
    source: &SourceDatabase,
    facts: &Row,
    reads_rows: bool,
) -> anyhow::Result<Vec<(TimeRange, bool, u64)>> {
    let text = filled(include_str!("marks.sql"), facts, &[("reads_rows", if reads_rows { "true" } else { "false" })]);
    let mark = |row: &Row| {
        let range = TimeRange::new(row.get("start"), row.get("finish"))?;
        Some((range, row.get("is_chunk"), row.get::<_, i64>("digest").cast_unsigned()))
    };
    Ok(ask(source, facts, &text, &[]).await?.iter().filter_map(mark).collect())
}

async fn decide(
    source: &SourceDatabase,
    facts: &Row,
    query: Option<&str>,
    now: Option<i64>,
    lower: &History,
    window: &Window,
) -> anyhow::Result<Vec<Row>> {
    let [reads_bucket, reads_input] = ["bucket_name", "input_name"].map(|name| window.condition(facts, name));
    let more = [
        ("computed", query.unwrap_or_else(|| facts.get("stored"))),
        ("is_compared", query.map_or("false", |_| "true")),
        ("piece_rows", PIECE_ROWS),
        ("runs_max", RUNS_MAX),
        ("reads_bucket", reads_bucket.as_str()),
        ("reads_input", reads_input.as_str()),
    ];
    let (text, start, end) =
        (filled(include_str!("history.sql"), facts, &more), window.range.start(), window.range.end());
    ask(source, facts, &text, &[&now, &lower.changed_starts, &lower.changed_ends, &start, &end]).await
}

/// Fills a template in one pass, because names may contain braces.
fn filled(template: &str, facts: &Row, more: &[(&str, &str)]) -> String {
    let parts =
        template.split(['{', '}']).enumerate().map(|(at, part)| match more.iter().find(|(name, _)| *name == part) {
            _ if at % 2 == 0 => part,
            Some((_, text)) => *text,
            None => facts.get::<_, Option<&str>>(part).unwrap_or_default(),
        });
    parts.collect()
}

/// Runs a query in the time zone of the aggregate's refreshes.
async fn ask(
    source: &SourceDatabase,
    facts: &Row,
    text: &str,
    parameters: &[&(dyn ToSql + Sync)],
) -> anyhow::Result<Vec<Row>> {
    if let Some(zone) = facts.get::<_, Option<&str>>("zone") {
        source.row("SELECT pg_catalog.set_config('TimeZone', $1, true)", &[&zone]).await?;
    }
    let rows = source.client.query(text, parameters).await;
    // This also restores the time zone.
    source.recover().await?;
    rows.map_err(|error| server_error(&error))
}

fn ranges(starts: &[i64], ends: &[i64]) -> TimeRanges {
    starts.iter().zip(ends).filter_map(|(start, end)| TimeRange::new(*start, *end)).collect()
}
