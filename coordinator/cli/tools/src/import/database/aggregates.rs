//! The contents of continuous aggregates. Their `history` says which buckets are copied as the source stores them, with
//! `import_buckets`, and which are computed from the copied rows.
//!
//! An aggregate is filled after its hypertable has all its rows and before it gets its policies. So the deletions with which a slice is
//! copied again make no history. A follower fills it earlier, and then fills again each window in which anything has changed.

use super::super::connection::server_error;
use super::contents::ROUNDS_MAX;
use super::digest::Digest;
use super::history::{self, Arrival, History, Run, Window};
use super::rows::pass_on;
use super::sandbox::Sandbox;
use super::source::SourceDatabase;
use super::steps::Step;
use super::target::Target;
use anyhow::{Context, bail, ensure};
use proto::{TimeRange, TimeRanges};
use syntax::literal;
use tokio_postgres::Row;

const STAGING: &str = "pg_temp.seriatim_buckets";

/// What the report says about the buckets that are copied.
const REASONS: [(Arrival, &str); 4] = [
    (Arrival::Dropped, "as history, because chunks have been dropped there"),
    (Arrival::Outdated, "as stored, although raw rows have changed there; a refresh computes them again"),
    (Arrival::Refreshed, "as stored, because joined tables or functions may have changed"),
    (Arrival::Edited, "as history, because the query gives other rows although the raw rows have not changed"),
];

pub struct Aggregate {
    pub name: String,
    /// The hypertable or the aggregate that it reads.
    pub source: String,
    /// A row of `aggregates.sql`.
    facts: Row,
    /// The rows of its hypertable are not copied.
    lacks_rows: bool,
    history: History,
}

/// All of them, each after the one that it reads, and without their histories. `skipped` names the tables whose rows are not copied.
///
/// # Errors
/// The source's.
pub async fn list(source: &SourceDatabase, skipped: &[String]) -> anyhow::Result<Vec<Aggregate>> {
    let rows = if source.has_timescaledb { source.ask(include_str!("aggregates.sql")).await? } else { Vec::new() };
    let mut all = Vec::new();
    for facts in rows {
        let (name, lower): (String, Option<String>) = (facts.get("name"), facts.get("lower"));
        let source_name = lower.unwrap_or_else(|| facts.get("input"));
        let lacks_rows = skipped.contains(&facts.get::<_, String>("hypertable"));
        all.push(Aggregate { name, source: source_name, facts, lacks_rows, history: History::default() });
    }
    Ok(all)
}

/// Those that no earlier run has filled, with their histories.
///
/// # Errors
/// The source's.
pub async fn read(
    source: &SourceDatabase,
    target: Option<&Target>,
    skipped: &[String],
) -> anyhow::Result<Vec<Aggregate>> {
    let mut all = list(source, skipped).await?;
    let is_due = |aggregate: &Aggregate| !target.is_some_and(|target| aggregate.is_filled(target));
    // An aggregate changes with those below it, also if they have been filled before.
    let mut needed = Vec::<String>::new();
    for aggregate in all.iter().rev() {
        if is_due(aggregate) || needed.contains(&aggregate.name) {
            needed.extend([aggregate.name.clone(), aggregate.source.clone()]);
        }
    }
    let unchanged = History::default();
    for at in 0..all.len() {
        let aggregate = &all[at];
        if needed.contains(&aggregate.name) {
            let lower = all.iter().find(|it| it.name == aggregate.source).map_or(&unchanged, |it| &it.history);
            let mut history = History::default();
            let query = aggregate.facts.get::<_, Option<&str>>("query");
            let mut read = history.read(source, &aggregate.facts, query, lower, &Window::ALL).await;
            if read.is_err() && query.is_some() {
                read = history.read(source, &aggregate.facts, None, lower, &Window::ALL).await;
            }
            read.with_context(|| format!("cannot read the source's {}", super::printable(&aggregate.name)))?;
            all[at].history = history;
        }
    }
    all.retain(is_due);
    Ok(all)
}

/// The note that some of an aggregate's buckets may have been imported.
pub fn first_history_of(name: &str) -> String {
    format!("first history of {name}")
}

impl Aggregate {
    /// Whether its rows depend on nothing but its input and built-in functions, and can all be copied.
    pub fn is_plain(&self) -> bool {
        self.facts.get::<_, Option<&str>>("query").is_some()
            && self.facts.get::<_, Option<bool>>("is_plain") == Some(true)
    }

    /// A text that changes with its query, its options and the windows of its policies.
    pub fn definition(&self) -> &str {
        self.fact("definition")
    }

    pub fn history(&self) -> &History {
        &self.history
    }

    /// Digests of what the source has stored, each with its period and whether it is that of a chunk's storage.
    pub async fn marks(
        &self,
        source: &SourceDatabase,
        reads_rows: bool,
    ) -> anyhow::Result<Vec<(TimeRange, bool, u64)>> {
        history::marks(source, &self.facts, reads_rows).await
    }

    pub async fn windows(&self, source: &SourceDatabase, times: &TimeRanges) -> anyhow::Result<Vec<Window>> {
        Window::around(source, &self.facts, times).await
    }

    /// Replaces all that a plain aggregate of the importer has in a window, and returns how many rows it has copied for that.
    pub async fn refill(
        &mut self,
        source: &SourceDatabase,
        target: &Target,
        lower: &History,
        window: &Window,
    ) -> anyhow::Result<u64> {
        let (known_count, mut count) = (self.history.runs.len(), 0);
        self.history.read(source, &self.facts, self.facts.get("query"), lower, window).await?;
        // A forced refresh without a start would keep the imported buckets.
        target.run_each((window.range == TimeRange::ALL).then(|| format!("TRUNCATE {}", self.name))).await?;
        self.refresh(target, window.refreshes(&self.facts, &self.history.awaited), true).await?;
        let runs = self.history.runs[known_count..].iter();
        for run in runs.filter(|run| !matches!(run.arrival, Arrival::Computed | Arrival::Awaited)) {
            // The refresh has stored the absent buckets too, so they are copied as the empty ones that they are.
            let arrival = if run.arrival == Arrival::Absent { Arrival::Outdated } else { run.arrival };
            let piece = Run { arrival, ..run.clone() };
            self.copy(source, target, &piece, true).await?;
            let [theirs, ours] = self.digests(source, target, &piece, "CURRENT_USER").await?;
            source.recover().await?;
            ensure!(theirs == ours, "its buckets from {} to {} differ from the source's", piece.first, piece.last);
            count += ours.rows_count;
        }
        Ok(count)
    }

    /// What will happen to its buckets, other than being computed with the same result.
    pub fn remarks(&self) -> Vec<String> {
        let (mut remarks, copied) = (Vec::new(), self.copied());
        for (arrival, reason) in REASONS {
            let rows = described(copied.iter().copied().filter(|run| run.arrival == arrival));
            remarks.extend(rows.map(|rows| format!("{rows} will be copied {reason}")));
        }
        if copied.iter().any(|run| run.is_current && run.arrival == Arrival::Dropped) {
            remarks.push("new rows will not count in the current bucket".to_owned());
        }
        let changed = described(self.history.changed.iter());
        remarks.extend(changed.map(|rows| format!("{rows} will be computed again, as by the source's next refresh")));
        if self.lacks_rows {
            remarks.push(format!("the skipped rows of {} will not count in it", self.fact("hypertable")));
        }
        remarks
    }

    /// Why some of its history cannot be copied, and how to save it.
    pub fn loss(&self) -> Option<String> {
        let stored = self.history.runs.iter().filter(|run| run.arrival.arguments().is_some() && run.rows_count > 0);
        let rows = described(stored)?;
        let why = match (self.obstacle(), self.facts.get::<_, Option<&str>>("states")) {
            (Some(obstacle), _) => obstacle.to_owned(),
            (None, states) => format!("the Toolkit's states in {} cannot be read here, and will be NULL", states?),
        };
        Some(format!("{why}; export its {rows} at the source to keep them"))
    }

    /// A step that fails if the server will not take its history, and is to be rolled back.
    pub fn trial(&self) -> Option<Step> {
        let statements = self.statements(self.copied().first()?, false).into();
        Some(Step {
            what: format!("history of {}", self.name),
            relation: Some(self.name.clone()),
            statements,
            ..Step::default()
        })
    }

    /// The rows are copied after the first of them.
    fn statements(&self, piece: &Run, replaces: bool) -> [String; 3] {
        let [view, first, last] = [&self.name, &piece.first, &piece.last].map(|text| literal(text));
        let more = piece.arrival.arguments().unwrap_or_default();
        [
            format!("CREATE TEMPORARY TABLE {STAGING} AS SELECT * FROM {} WITH NO DATA", self.name),
            format!("CALL pg_catalog.import_buckets({view}, '{STAGING}', {first}, {last}, {replaces}{more})"),
            format!("DROP TABLE {STAGING}"),
        ]
    }

    /// Returns how many rows it has copied, once a new snapshot of the source has the same. After an interruption it copies
    /// all of them again.
    ///
    /// # Errors
    /// Those of either side, also if the aggregate here has history from somewhere else in the same buckets.
    pub async fn fill(&self, source: &SourceDatabase, target: &Target) -> anyhow::Result<u64> {
        let (mut pieces, mut count) = (self.copied(), 0);
        for round in 0..ROUNDS_MAX {
            for piece in &pieces {
                self.copy(source, target, piece, round > 0).await?;
            }
            if round == 0 {
                // A window over copied buckets would compute some of those again too.
                let windows = match self.obstacle() {
                    None => self.history.windows(),
                    Some(_) => Window::ALL.refreshes(&self.facts, &TimeRanges::default()),
                };
                self.refresh(target, windows, false).await?;
            }
            source.renew().await?;
            for piece in std::mem::take(&mut pieces) {
                match self.digests(source, target, piece, self.fact("owner")).await? {
                    [theirs, ours] if theirs == ours => count += ours.rows_count,
                    _ => pieces.push(piece),
                }
            }
            if pieces.is_empty() {
                return target.note(&self.done(self.lacks_rows), None).await.map(|()| count);
            }
        }
        bail!("its buckets from {} to {} differ from the source's after each copy", pieces[0].first, pieces[0].last)
    }

    async fn refresh(&self, target: &Target, windows: Vec<[String; 2]>, is_forced: bool) -> anyhow::Result<()> {
        let (view, force) = (literal(&self.name), if is_forced { ", force => true" } else { "" });
        let zone = self.facts.get::<_, Option<&str>>("zone");
        target.run_each(zone.map(|zone| format!("SET TimeZone = {}", literal(zone)))).await?;
        let mut outcome = Ok(());
        for [start, end] in windows {
            let call = format!("CALL pg_catalog.refresh_continuous_aggregate({view}, {start}, {end}{force})");
            outcome = target.client.batch_execute(&call).await;
            if outcome.is_err() {
                break;
            }
        }
        target.run_each(zone.map(|_| "SET TimeZone = 'UTC'".to_owned())).await?;
        outcome.map_err(|error| server_error(&error))
    }

    /// The source's and the target's. The owner reads the aggregate here, because its query and its tables' policies may call functions.
    async fn digests(
        &self,
        source: &SourceDatabase,
        target: &Target,
        piece: &Run,
        owner: &str,
    ) -> anyhow::Result<[Digest; 2]> {
        let sandbox = Sandbox::new(Some(owner));
        let (result, statements) = sandbox.result_of(&self.query(&self.name, piece));
        target.run_each([vec!["BEGIN".to_owned()], sandbox.open(), statements.into()].concat()).await?;
        let (theirs, ours) = (self.query(self.fact("stored"), piece), format!("SELECT * FROM {result}"));
        let digests = Digest::of_both(&source.client, &theirs, &target.client, &ours).await?;
        target.recover().await.map(|()| digests)
    }

    async fn copy(
        &self,
        source: &SourceDatabase,
        target: &Target,
        piece: &Run,
        is_repeated: bool,
    ) -> anyhow::Result<()> {
        let begun = first_history_of(&self.name);
        let replaces = is_repeated || target.is_done(&begun) || target.is_done(&self.done(true));
        let [create, import, remove] = self.statements(piece, replaces);
        target.run_each(["BEGIN".to_owned(), create]).await?;
        let into = format!("{STAGING} ({})", self.fact("columns"));
        pass_on(source, &self.query(self.fact("stored"), piece), &target.client, &into).await?;
        target.note(&begun, None).await?;
        target.run_each([import, remove, "COMMIT".to_owned()]).await
    }

    fn query(&self, relation: &str, piece: &Run) -> String {
        let (columns, bucket) = (self.fact("columns"), self.fact("bucket"));
        let (first, last) = (literal(&piece.first), literal(&piece.last));
        format!("SELECT {columns} FROM {relation} AS rows WHERE {bucket} BETWEEN {first} AND {last}")
    }

    fn fact(&self, name: &str) -> &str {
        self.facts.get::<_, Option<&str>>(name).unwrap_or_default()
    }

    fn obstacle(&self) -> Option<&str> {
        self.facts.get("obstacle")
    }

    fn copied(&self) -> Vec<&Run> {
        self.history.runs.iter().filter(|run| run.arrival.arguments().is_some() && self.obstacle().is_none()).collect()
    }

    /// One that was filled without the rows of its hypertable is filled again when they come.
    fn is_filled(&self, target: &Target) -> bool {
        target.is_done(&self.done(false)) || target.is_done(&self.done(self.lacks_rows))
    }

    /// The note that it has been filled.
    pub fn done(&self, lacks_rows: bool) -> String {
        format!("refresh {}of {}", if lacks_rows { "without rows " } else { "" }, self.name)
    }
}

/// How many stored rows the runs have, and where. `None` if there is no run.
fn described<'a>(runs: impl Iterator<Item = &'a Run>) -> Option<String> {
    let runs = runs.collect::<Vec<_>>();
    let (first, last) = (&runs.first()?.first, &runs.last()?.last);
    let rows = match runs.iter().map(|run| run.rows_count).sum::<i64>() {
        0 => "the empty buckets".to_owned(),
        1 => "1 row".to_owned(),
        rows_count => format!("{rows_count} rows"),
    };
    Some(if first == last { format!("{rows} at {first}") } else { format!("{rows} from {first} to {last}") })
}
