//! Copies the tables until a new snapshot of the source shows the same rows in all of them.
//!
//! One snapshot proves nothing: compression, `TRUNCATE` and rewrites hide rows from snapshots that are older than they are.

use super::super::connection::{Connection, texts};
use super::digest::{Digest, Parts};
use super::omissions::{Omissions, Verdict};
use super::rows::{self, Table};
use super::source::SourceDatabase;
use super::target::Target;
use super::{printable, writes};
use crate::import::say;
use anyhow::{bail, ensure};
use std::collections::BTreeMap;
use syntax::literal;

/// Each round reads all rows on both sides. A source that differs in so many rounds still has writers.
pub const ROUNDS_MAX: usize = 4;

/// Reads a table in the same form on both sides.
pub struct Comparison<'a> {
    source: &'a SourceDatabase,
    target: &'a Target,
    table: &'a Table,
    /// An expression for each of the source's columns.
    ours: Vec<String>,
}

impl<'a> Comparison<'a> {
    /// A column that has another built-in type here is converted back, so that only a loss counts.
    pub async fn new(source: &'a SourceDatabase, target: &'a Target, table: &'a Table) -> anyhow::Result<Self> {
        let (types, mut ours) = (target.column_types(&table.name).await?, Vec::new());
        for (name, built_in) in table.columns.iter().zip(&table.built_in_types) {
            ours.push(match (built_in, types.get(name)) {
                (Some(theirs), Some(own)) if own != theirs && own != "text" => format!("{name}::{theirs}"),
                _ => name.clone(),
            });
        }
        Ok(Comparison { source, target, table, ours })
    }

    /// The source's digest and ours, of the rows that meet a condition.
    pub async fn digests(&self, condition: &str) -> anyhow::Result<[Digest; 2]> {
        Ok(self.digests_of_parts(condition, &Parts::default()).await?.map(|digests| digests[0]))
    }

    /// As `digests`, for each part of those rows.
    pub async fn digests_of_parts(&self, condition: &str, parts: &Parts<'_>) -> anyhow::Result<[Vec<Digest>; 2]> {
        self.read(&self.table.columns.join(", "), &self.ours.join(", "), condition, parts).await
    }

    async fn read(
        &self,
        theirs: &str,
        ours: &str,
        condition: &str,
        parts: &Parts<'_>,
    ) -> anyhow::Result<[Vec<Digest>; 2]> {
        let ours = format!("SELECT {ours} FROM {} WHERE {condition}", self.table.name);
        let theirs = self.table.at_source(theirs, condition);
        let digests = parts.of_both(&self.source.client, &theirs, &self.target.client, &ours).await?;
        self.source.recover().await?;
        Ok(digests)
    }

    /// Describes rows that differ although they were just copied.
    pub async fn explain(&self, condition: &str) -> anyhow::Result<String> {
        let mut differing = Vec::<&str>::new();
        for (name, ours) in self.table.columns.iter().zip(&self.ours) {
            let [theirs, ours] = self.read(name, ours, condition, &Parts::default()).await?;
            differing.extend((theirs != ours).then_some(name.as_str()));
        }
        Ok(format!(
            "the values of {} change when they are stored here; alter the table, or keep its rows as they are with --skip",
            differing.join(", ")
        ))
    }

    /// Copies the slices that differ. The table must have `rows_count` rows. Returns the source's digest if none did.
    async fn repair(&self, rows_count: &mut u64) -> anyhow::Result<Option<Digest>> {
        let (mut total, mut is_equal) = (Digest::default(), true);
        for (done, slice) in self.table.slices.iter().enumerate() {
            rows::show_progress(done, self.table.slices.len(), total.rows_count);
            let [theirs, ours] = self.digests(slice).await?;
            total.add(theirs);
            if theirs == ours {
                continue;
            }
            is_equal = false;
            if ours.rows_count > 0 {
                self.check_removable(*rows_count).await?;
                writes::delete(self.target, &self.table.name, slice).await?;
            }
            let copied = self.table.copy(self.source, self.target, slice).await?;
            *rows_count = rows_count.saturating_sub(ours.rows_count) + copied;
            let [again, ours] = self.digests(slice).await?;
            if again == theirs && again != ours {
                let why = self.explain(slice).await?;
                bail!("{why}");
            }
        }
        Ok(is_equal.then_some(total))
    }

    /// The import removes only rows that it has brought.
    async fn check_removable(&self, rows_count: u64) -> anyhow::Result<()> {
        let found = rows::count(&self.target.client, &self.table.name).await?;
        ensure!(
            found == rows_count,
            "{rows_count} were brought, and the table has {found}: somebody else writes to it"
        );
        let cascading = format!(
            "SELECT conname::text FROM pg_constraint WHERE confrelid = {}::regclass::oid AND confdeltype IN ('c', 'n', 'd')",
            literal(&self.table.name)
        );
        if let Some([key]) = texts::<1>(&mut &self.target.client, &cascading).await?.first() {
            bail!("they must be copied again, and the foreign key {key} would pass on their deletion; drop it here");
        }
        Ok(())
    }
}

/// Leaves the source at the snapshot that has the same rows.
///
/// # Errors
/// If the source keeps changing. No table then counts as complete, so that the next run compares them all.
pub async fn copy(
    source: &SourceDatabase,
    target: &Target,
    skip: &[String],
    omissions: &mut Omissions,
) -> anyhow::Result<()> {
    let (mut counts, mut changed) = (BTreeMap::new(), Vec::<String>::new());
    source.recover().await?;
    for _ in 0..=ROUNDS_MAX {
        let mut tables = rows::tables(source).await?;
        tables.retain(|table| !table.is_among(skip) && !omissions.has(&table.name));
        let (loaded, due): (Vec<_>, Vec<_>) =
            tables.iter().partition(|table| target.is_done(&rows::all_of(&table.name)));
        let mut equal = Vec::new();
        changed.clear();
        for table in due {
            match advance(source, target, table, &mut counts).await {
                Ok(Some(digest)) => equal.push((rows::all_of(&table.name), digest)),
                Ok(None) => changed.push(printable(&table.name)),
                Err(error) => {
                    source.recover().await?;
                    target.recover().await?;
                    omissions.add(Verdict::Refused, &rows::all_of(&table.name), &format!("{error:#}"));
                    omissions.relations.insert(table.name.clone());
                }
            }
        }
        if changed.is_empty() {
            for (what, digest) in equal {
                target.note(&what, Some(digest.sum)).await?;
            }
            for table in loaded {
                if let Err(error) = check_loaded(source, target, table).await {
                    source.recover().await?;
                    omissions.add(Verdict::Different, &rows::all_of(&table.name), &format!("{error:#}"));
                }
            }
            return Ok(());
        }
        source.renew().await?;
    }
    bail!(
        "the rows of {} keep changing at the source; stop its writers and jobs, and the same command goes on, \
         or import into an empty database with --follow",
        changed.join(", ")
    )
}

/// Takes a table through one round. Returns its digest if nothing had to be copied. `counts` has the rows of each table here.
async fn advance(
    source: &SourceDatabase,
    target: &Target,
    table: &Table,
    counts: &mut BTreeMap<String, u64>,
) -> anyhow::Result<Option<Digest>> {
    let (name, comparison) = (&table.name, Comparison::new(source, target, table).await?);
    if let Some(count) = counts.get_mut(name) {
        let digest = comparison.repair(count).await?;
        if digest.is_none() {
            say(&format!("{}: {count} rows, after copying again what differed\n", printable(name)));
        }
        return Ok(digest);
    }
    let (begun, mut count) = (format!("first rows of {name}"), rows::count(&target.client, name).await?);
    if count > 0 {
        ensure!(target.is_done(&begun), "the table here has other rows; empty it, or leave it as it is with --skip");
        comparison.repair(&mut count).await?;
    } else {
        target.note(&begun, None).await?;
        for (done, slice) in table.slices.iter().enumerate() {
            rows::show_progress(done, table.slices.len(), count);
            count += table.copy(source, target, slice).await?;
        }
    }
    say(&format!("{}: {count} rows\n", printable(name)));
    counts.insert(name.clone(), count);
    Ok(None)
}

/// A table that an earlier run has completed may be in use, and is never written to. The source must have the rows that it had then,
/// or those that are here now. The table may have gained rows since, but not have fewer than the source.
async fn check_loaded(source: &SourceDatabase, target: &Target, table: &Table) -> anyhow::Result<()> {
    let theirs = Digest::read(&source.client, &table.at_source(&table.columns.join(", "), "true")).await?;
    source.recover().await?;
    if target.digest_of(&rows::all_of(&table.name)) != Some(theirs.sum) {
        let [theirs, ours] = Comparison::new(source, target, table).await?.digests("true").await?;
        ensure!(
            theirs == ours,
            "the table was loaded before, and its {} rows are not the {} that the source has now; \
             import into an empty database, or keep them with --skip",
            ours.rows_count,
            theirs.rows_count
        );
    }
    // This fails for a view, whose query would run the code of its owner.
    target.column_types(&table.name).await?;
    let count = rows::count(&target.client, &table.name).await?;
    ensure!(
        count >= theirs.rows_count,
        "the table was loaded before, but has only {count} of the source's {} rows now; \
         import into an empty database, or leave it as it is with --skip",
        theirs.rows_count
    );
    say(&format!("{}: was loaded before\n", printable(&table.name)));
    Ok(())
}

/// Names the materialized views whose queries give other rows than the source has stored.
pub async fn check_views(source: &SourceDatabase, target: &Target, omissions: &mut Omissions) -> anyhow::Result<()> {
    for row in source.ask("SELECT name FROM relations WHERE relkind = 'm' AND relispopulated").await? {
        let name: &str = row.get(0);
        let (what, query) = (rows::all_of(name), format!("SELECT * FROM {name}"));
        if omissions.has(name) || omissions.has(&what) {
            continue;
        }
        // The snapshot keeps its owner from putting a plain view, and thus code, in its place.
        (&target.client).run("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
        let is_equal = target.column_types(name).await.is_ok()
            && Digest::of_both(&source.client, &query, &target.client, &query).await.is_ok_and(|[a, b]| a == b);
        source.recover().await?;
        target.recover().await?;
        if !is_equal {
            let why = "the view was refreshed here, and differs from what the source has stored";
            omissions.add(Verdict::Harmless, &what, why);
        }
    }
    Ok(())
}
