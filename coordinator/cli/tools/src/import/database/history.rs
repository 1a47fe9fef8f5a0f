//! How the buckets of a continuous aggregate arrive, so that it shows what the source will show after its next scheduled refresh.
//! The source decides that itself, by `history.sql`.
//!
//! There is one exception. A policy of the source erases the buckets of dropped chunks in its window, and here they stay.

use super::super::connection::server_error;
use super::source::SourceDatabase;
use syntax::literal;
use tokio_postgres::Row;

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
    /// `None` for the row that sums up the changes.
    fn named(verdict: &str) -> Option<Arrival> {
        match verdict {
            "computed" => Some(Arrival::Computed),
            "absent" => Some(Arrival::Absent),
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
            Arrival::Computed | Arrival::Absent => None,
            Arrival::Dropped | Arrival::Edited => Some(""),
            Arrival::Outdated => Some(", rows_dropped => false, outdated => true"),
            Arrival::Refreshed => Some(", rows_dropped => false"),
        }
    }
}

/// Consecutive buckets that arrive in the same way.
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

#[derive(Default)]
pub struct History {
    /// In the order of time.
    pub runs: Vec<Run>,
    /// Spans the stored buckets that a refresh here may change.
    pub changed: Option<Run>,
    /// The bounds of all buckets that will show something else than the source has stored, for the aggregates that read this one.
    changed_starts: Vec<i64>,
    changed_ends: Vec<i64>,
}

impl History {
    /// `facts` is a row of `aggregates.sql`. The source runs the aggregate's query for this. If that fails, any bucket that it might
    /// change is taken to differ.
    ///
    /// # Errors
    /// The source's.
    pub async fn read(source: &SourceDatabase, facts: &Row, lower: &History) -> anyhow::Result<History> {
        let (now, query) = (now(source, facts).await?, facts.get::<_, Option<&str>>("query"));
        let mut rows = decide(source, facts, query, now, lower).await;
        if rows.is_err() && query.is_some() {
            rows = decide(source, facts, None, now, lower).await;
        }
        let mut history = History::default();
        for row in rows? {
            let arrival = Arrival::named(row.get("verdict"));
            let run = Run {
                arrival: arrival.unwrap_or(Arrival::Computed),
                first: row.get("first"),
                last: row.get("last"),
                rows_count: row.get("rows_count"),
                is_current: row.get("is_current"),
            };
            if arrival.is_some() {
                history.runs.push(run);
            } else {
                history.changed = (run.rows_count > 0).then_some(run);
                (history.changed_starts, history.changed_ends) = (row.get("starts"), row.get("ends"));
            }
        }
        Ok(history)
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

/// Fills the template in one pass, because names may contain braces.
async fn decide(
    source: &SourceDatabase,
    facts: &Row,
    query: Option<&str>,
    now: Option<i64>,
    lower: &History,
) -> anyhow::Result<Vec<Row>> {
    let parts = include_str!("history.sql").split(['{', '}']).enumerate().map(|(at, part)| match part {
        text if at % 2 == 0 => text,
        "computed" => query.unwrap_or_else(|| facts.get("stored")),
        "is_compared" => query.map_or("false", |_| "true"),
        "piece_rows" => PIECE_ROWS,
        "runs_max" => RUNS_MAX,
        fact => facts.get::<_, Option<&str>>(fact).unwrap_or_default(),
    });
    let text = parts.collect::<String>();
    if let Some(zone) = facts.get::<_, Option<&str>>("zone") {
        source.row("SELECT pg_catalog.set_config('TimeZone', $1, true)", &[&zone]).await?;
    }
    let rows = source.client.query(&text, &[&now, &lower.changed_starts, &lower.changed_ends]).await;
    // This also restores the time zone.
    source.recover().await?;
    rows.map_err(|error| server_error(&error))
}
