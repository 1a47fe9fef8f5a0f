//! Compares the tables while they are followed, so that `--finish` reads only what has changed since.
//!
//! A *proof* says that a range of a table had the same rows on both sides. It is forgotten as soon as either side may have changed there:
//!
//! - The stream has a change in the range, or a slice with rows in it is copied. This does not depend on what was written here.
//! - The target's own record of changes has one. The `audit` reads that, and so notices other writers too.

use super::super::contents::Comparison;
use super::super::digest::{Digest, Parts};
use super::super::range_column::{RangeColumn, extents};
use super::super::rows::Table;
use super::super::source::SourceDatabase;
use super::super::target::Target;
use super::layout::{Layout, Slice};
use super::ledger::{Entry, Ledger};
use super::tables::Types;
use crate::import::connection::{SqlError, texts};
use crate::import::table::quoted;
use anyhow::Context;
use proto::{TimeRange, TimeRanges};
use tokio_postgres::types::PgLsn;

/// About so many rows have one proof, and are read again when one of them changes.
const PROOF_ROWS: u64 = 50_000;
/// About so many are read by one query. A query for each proof would decompress the same batches again and again.
const QUERY_ROWS: u64 = 4_000_000;
/// The classes of SQLSTATEs with which the server says that it cannot list a table's changes.
const UNLISTED: [&str; 5] = ["0A", "22", "42", "55", "72"];

/// A table without one has a single proof. Texts here would have another order.
pub fn range_column<'a>(layout: &'a Layout, types: &Types, table: &str) -> Option<&'a RangeColumn> {
    let column = layout.tables.get(table)?.range_column.as_ref()?;
    (types.get(table)?.get(&column.name)? != "text").then_some(column)
}

/// The ranges of a table that lack a proof.
pub fn missing(ledger: &Ledger, table: &str) -> TimeRanges {
    ledger.proofs(table).map(|(range, _)| range).collect::<TimeRanges>().complement()
}

/// Forgets the proofs of what has changed here since the last audit, and notes that for the aggregates. If the server's history does not
/// reach back so far, everything counts as changed.
pub async fn audit(target: &Target, layout: &Layout, types: &Types, ledger: &mut Ledger) -> anyhow::Result<()> {
    let now = texts::<1>(&mut &target.client, "SELECT pg_catalog.pg_current_wal_lsn()::text").await?;
    let now = now.first().and_then(|[text]| text.parse::<PgLsn>().ok()).context("the server has no position")?;
    let since = PgLsn::from(ledger.number(&Entry::Audit).unwrap_or_default());
    ledger.remove(|entry| match entry {
        Entry::Proof { table, column, .. } => column.as_ref() != range_column(layout, types, table).map(|it| &it.name),
        _ => false,
    });
    for table in layout.tables.keys() {
        let proved = ledger.proofs(table).flat_map(|(range, _)| [range.start(), range.end()]);
        let mut bounds = proved.filter(|bound| ![i64::MIN, i64::MAX].contains(bound)).collect::<Vec<_>>();
        bounds.dedup();
        if ledger.proofs(table).next().is_none() && ledger.aggregates_of(table).is_empty() {
            continue;
        }
        let changes = format!("{table} FOR SYSTEM_TIME CHANGES SINCE '{since}' AS rows");
        let changed = match extents(&target.client, &changes, range_column(layout, types, table), &bounds).await {
            Ok(extents) => extents.iter().map(|extent| extent.range).collect(),
            Err(error) if SqlError::is_among(&error, &UNLISTED) => TimeRanges::all(),
            Err(error) => return Err(error),
        };
        ledger.forget_proofs(table, &changed);
        ledger.outdate_aggregates_of(table, &changed);
    }
    ledger.set(Entry::Audit, Some(now.into()));
    ledger.save(target).await
}

/// Compares what lacks a proof in one table, a query at a time. The stream must have been applied exactly up to the source's snapshot.
pub struct Prover<'a> {
    table: &'a Table,
    column: Option<RangeColumn>,
    due: Vec<TimeRange>,
    differing: TimeRanges,
    /// The source's rows that have been read.
    pub rows_count: u64,
    /// The rows of the ranges that differ, at the source and here.
    pub differing_counts: [u64; 2],
}

impl<'a> Prover<'a> {
    pub fn new(table: &'a Table, column: Option<&RangeColumn>, ledger: &Ledger) -> Prover<'a> {
        Prover {
            table,
            column: column.cloned(),
            due: missing(ledger, &table.name).iter().rev().collect(),
            differing: TimeRanges::default(),
            rows_count: 0,
            differing_counts: [0; 2],
        }
    }

    /// Returns `false` when nothing was left to do.
    pub async fn advance(
        &mut self,
        source: &SourceDatabase,
        target: &Target,
        ledger: &mut Ledger,
    ) -> anyhow::Result<bool> {
        let Some(range) = self.due.pop() else { return Ok(false) };
        let (name, condition, mut bounds) = (&self.table.name, self.condition(range), Vec::new());
        let comparison = Comparison::new(source, target, self.table).await?;
        if let Some(column) = &self.column {
            let found = extents(&target.client, &format!("{name} WHERE {condition}"), Some(column), &[]).await?;
            if let Some(extent) = found.iter().max_by_key(|extent| extent.range) {
                bounds = column.bounds(extent.range, extent.rows_count.div_ceil(QUERY_ROWS));
                if !bounds.is_empty() {
                    self.due.extend(pieces(range, &bounds).into_iter().rev());
                    return Ok(true);
                }
                bounds = column.bounds(extent.range, extent.rows_count.div_ceil(PROOF_ROWS));
            }
        }
        let place = self.column.as_ref().and_then(|column| {
            let quoted = quoted(&column.name);
            Some((column, self.table.columns.iter().position(|other| *other == quoted)?))
        });
        let [theirs, ours] = comparison.digests_of_parts(&condition, &Parts { place, bounds: &bounds }).await?;
        for ((range, theirs), ours) in pieces(range, &bounds).into_iter().zip(theirs).zip(ours) {
            self.rows_count += theirs.rows_count;
            if theirs == ours {
                let (column, Digest { rows_count, sum }) = (self.column.as_ref().map(|it| it.name.clone()), ours);
                ledger.set(Entry::Proof { table: name.clone(), range, column, rows_count }, Some(sum));
            } else {
                self.differing = self.differing.union(&range.into());
                self.differing_counts[0] += theirs.rows_count;
                self.differing_counts[1] += ours.rows_count;
            }
        }
        ledger.save(target).await.map(|()| true)
    }

    /// The ranges that differ, as slices. No layout has them, so they are copied once and then forgotten.
    pub fn differing(&self) -> Vec<Slice> {
        let slice = |range| Slice { table: self.table.name.clone(), condition: self.condition(range) };
        self.differing.iter().map(slice).collect()
    }

    fn condition(&self, range: TimeRange) -> String {
        self.column.as_ref().map_or("true".to_owned(), |column| column.condition(range))
    }
}

/// The bounds ascend, and lie within the range.
fn pieces(range: TimeRange, bounds: &[i64]) -> Vec<TimeRange> {
    let starts = [range.start()].into_iter().chain(bounds.iter().copied());
    let ends = bounds.iter().copied().chain([range.end()]);
    starts.zip(ends).map(|(start, end)| TimeRange::new(start, end).expect("the bounds are within the range")).collect()
}
