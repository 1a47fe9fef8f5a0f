//! The contents of continuous aggregates. Buckets whose rows the source has dropped, or whose functions now give other results, are
//! copied as it stores them, with `import_buckets`. All others are computed from the copied rows.

use super::super::connection::server_error;
use super::contents::ROUNDS_MAX;
use super::digest::Digest;
use super::rows::pass_on;
use super::sandbox::Sandbox;
use super::source::SourceDatabase;
use super::steps::Step;
use super::target::Target;
use anyhow::{Context, bail};
use std::collections::HashMap;
use syntax::literal;
use tokio_postgres::Row;

/// About so many rows are imported in one transaction.
const PIECE_ROWS: &str = "1000000";
/// The server takes 1,000 ranges. Beyond this number, neighbours are joined with the buckets between them.
const PIECES_MAX: &str = "500";
const STAGING: &str = "pg_temp.seriatim_buckets";

pub struct Aggregate {
    pub name: String,
    /// The hypertable or the aggregate that it reads.
    pub source: String,
    /// A row of `aggregates.sql`. Its texts are SQL: the `owner`, the relation of the `stored` rows, the view with the `direct` query if that may be
    /// run, the `bucket`, the `columns` that can be copied, and the Toolkit's `states`, which cannot. `obstacle` says why nothing can.
    facts: Row,
    /// The ranges to copy, in their order.
    history: Vec<Buckets>,
    /// The buckets that the source has not refreshed since their rows changed.
    outdated: Option<Buckets>,
}

struct Buckets {
    first: String,
    last: String,
    rows_count: i64,
    /// No row is later than the last one, so that this may not be complete yet.
    is_open: bool,
    /// All are copied because of lost rows, and none because a function has changed its results.
    is_lost: bool,
    /// In the units of `history.sql`: the start of the last copied bucket before the input ends, or of the first outdated one.
    edge: Option<i64>,
}

/// Those that no earlier run has filled, each after the one that it reads. The source runs their queries for this.
///
/// # Errors
/// The source's.
pub async fn read(source: &SourceDatabase, target: Option<&Target>) -> anyhow::Result<Vec<Aggregate>> {
    let rows = if source.has_timescaledb { source.ask(include_str!("aggregates.sql")).await? } else { Vec::new() };
    let mut all = Vec::new();
    for facts in rows {
        let (name, lower): (String, Option<String>) = (facts.get("name"), facts.get("lower"));
        let source_name = lower.unwrap_or_else(|| facts.get("input"));
        all.push(Aggregate { name, source: source_name, facts, history: Vec::new(), outdated: None });
    }
    let is_due = |aggregate: &Aggregate| !target.is_some_and(|target| target.is_done(&aggregate.done()));
    // Rows that one aggregate shows to be gone are also gone for the others over the same source.
    let mut losses = all.iter().filter(|it| is_due(it)).map(|it| (it.source.clone(), None)).collect::<HashMap<_, _>>();
    for aggregate in &mut all {
        if let Some(lost_until) = losses.get_mut(&aggregate.source) {
            aggregate.find_history(source, i64::MIN).await?;
            *lost_until = aggregate.history.iter().map(|piece| piece.edge).fold(*lost_until, Ord::max);
        }
    }
    all.retain(is_due);
    for aggregate in &mut all {
        if let Some(lost_until) = losses[&aggregate.source]
            && aggregate.outdated.as_ref().is_some_and(|outdated| outdated.edge <= Some(lost_until))
        {
            aggregate.find_history(source, lost_until).await?;
        }
    }
    Ok(all)
}

impl Aggregate {
    /// Where the aggregate's query cannot be run, the source's chunks alone tell what is gone.
    async fn find_history(&mut self, source: &SourceDatabase, lost_until: i64) -> anyhow::Result<()> {
        let (direct, lost_until) = (self.facts.get("direct"), lost_until.to_string());
        let mut rows = source.client.query(&self.history_query(direct, &lost_until), &[]).await;
        if rows.is_err() && direct.is_some() {
            source.recover().await?;
            rows = source.client.query(&self.history_query(None, &lost_until), &[]).await;
        }
        let rows = rows.map_err(|error| server_error(&error));
        (self.history, self.outdated) = (Vec::new(), None);
        for row in rows.with_context(|| format!("cannot read the source's {}", super::printable(&self.name)))? {
            let buckets = Buckets {
                first: row.get("first"),
                last: row.get("last"),
                rows_count: row.get("rows_count"),
                is_open: row.get("is_open"),
                is_lost: row.get("is_lost"),
                edge: row.get("edge"),
            };
            match row.get("is_copied") {
                true => self.history.push(buckets),
                false => self.outdated = Some(buckets),
            }
        }
        Ok(())
    }

    /// Fills the template in one pass, because names may contain braces.
    fn history_query(&self, direct: Option<&str>, lost_until: &str) -> String {
        let parts = include_str!("history.sql").split(['{', '}']).enumerate().map(|(at, part)| match part {
            text if at % 2 == 0 => text,
            "computed" => direct.unwrap_or_else(|| self.facts.get("stored")),
            "is_compared" => direct.map_or("false", |_| "true"),
            "lost_until" => lost_until,
            "piece_rows" => PIECE_ROWS,
            "pieces_max" => PIECES_MAX,
            fact => self.fact(fact),
        });
        parts.collect()
    }

    /// What will happen to its buckets, other than being computed with the same result.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if let Some((first, last)) = self.copied().first().zip(self.copied().last()) {
            let rows = described(self.history.iter().map(|piece| piece.rows_count).sum(), &first.first, &last.last);
            let why = match self.history.iter().all(|piece| piece.is_lost) {
                true => "raw rows are gone there",
                false => "its query no longer gives them; late rows will not count there",
            };
            remarks.push(format!("{rows} will be copied as history, because {why}"));
        }
        if let Some(open) = self.copied().iter().find(|piece| piece.is_open) {
            remarks.push(format!("new rows will not count in the bucket {}, which may be the current one", open.last));
        }
        if let Some(Buckets { first, last, rows_count, .. }) = &self.outdated {
            let rows = described(*rows_count, first, last);
            remarks.push(format!(
                "{rows} may change, as in a refresh at the source; import_buckets can store the old values instead"
            ));
        }
        remarks
    }

    /// Why some of its history cannot be copied, and how to save it.
    pub fn loss(&self) -> Option<String> {
        let (first, last) = (&self.history.first()?.first, &self.history.last()?.last);
        let why = match (self.obstacle(), self.facts.get::<_, Option<&str>>("states")) {
            (Some(obstacle), _) => obstacle.to_owned(),
            (None, states) => format!("the Toolkit's states in {} cannot be read here, and will be NULL", states?),
        };
        Some(format!("{why}; export its rows from {first} to {last} at the source to keep them"))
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
    fn statements(&self, piece: &Buckets, replaces: bool) -> [String; 3] {
        let [view, first, last] = [&self.name, &piece.first, &piece.last].map(|text| literal(text));
        [
            format!("CREATE TEMPORARY TABLE {STAGING} AS SELECT * FROM {} WITH NO DATA", self.name),
            format!("CALL pg_catalog.import_buckets({view}, '{STAGING}', {first}, {last}, {replaces})"),
            format!("DROP TABLE {STAGING}"),
        ]
    }

    /// Returns how many rows it has copied, once a new snapshot of the source has the same. After an interruption it copies
    /// all of them again.
    ///
    /// # Errors
    /// Those of either side, also if the aggregate here has history from somewhere else in the same buckets.
    pub async fn fill(&self, source: &SourceDatabase, target: &Target) -> anyhow::Result<u64> {
        let (mut pieces, mut count) = (self.copied().iter().collect::<Vec<_>>(), 0);
        for round in 0..ROUNDS_MAX {
            for piece in &pieces {
                self.copy(source, target, piece, round > 0).await?;
            }
            // `work.sql` refreshes an aggregate of an aggregate, which release 0.4 does with the caller's rights.
            if self.fact("lower").is_empty() {
                let refresh =
                    format!("CALL pg_catalog.refresh_continuous_aggregate({}, NULL, NULL)", literal(&self.name));
                target.client.batch_execute(&refresh).await.map_err(|error| server_error(&error))?;
            }
            source.renew().await?;
            for piece in std::mem::take(&mut pieces) {
                match self.digests(source, target, piece).await? {
                    [theirs, ours] if theirs == ours => count += ours.rows_count,
                    _ => pieces.push(piece),
                }
            }
            if pieces.is_empty() {
                return target.note(&self.done(), None).await.map(|()| count);
            }
        }
        bail!("its buckets from {} to {} differ from the source's after each copy", pieces[0].first, pieces[0].last)
    }

    /// The source's and the target's. The owner reads the aggregate here, because its query and its tables' policies may call functions.
    async fn digests(&self, source: &SourceDatabase, target: &Target, piece: &Buckets) -> anyhow::Result<[Digest; 2]> {
        let sandbox = Sandbox::new(Some(self.fact("owner")));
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
        piece: &Buckets,
        is_repeated: bool,
    ) -> anyhow::Result<()> {
        let begun = format!("first history of {}", self.name);
        let [create, import, remove] = self.statements(piece, is_repeated || target.is_done(&begun));
        target.run_each(["BEGIN".to_owned(), create]).await?;
        let into = format!("{STAGING} ({})", self.fact("columns"));
        pass_on(source, &self.query(self.fact("stored"), piece), &target.client, &into).await?;
        target.note(&begun, None).await?;
        target.run_each([import, remove, "COMMIT".to_owned()]).await
    }

    fn query(&self, relation: &str, piece: &Buckets) -> String {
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

    fn copied(&self) -> &[Buckets] {
        if self.obstacle().is_some() { &[] } else { &self.history }
    }

    /// The note that it has been filled.
    fn done(&self) -> String {
        format!("refresh of {}", self.name)
    }
}

fn described(rows_count: i64, first: &str, last: &str) -> String {
    let rows = if rows_count == 1 { "1 row".to_owned() } else { format!("{rows_count} rows") };
    if first == last { format!("{rows} at {first}") } else { format!("{rows} from {first} to {last}") }
}
