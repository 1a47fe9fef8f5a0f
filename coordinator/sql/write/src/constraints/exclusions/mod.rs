//! Exclusion constraints. Each row stands for a range of keys (`entries`), and no two of these may overlap.
//!
//! At its end, a statement locks the key ranges of the rows that it has written. It then reads the rows near them in order
//! (`lookup`), and compares neighbors. It reads the newest snapshot at every isolation level, together with its transaction's own
//! rows. Of two transactions whose rows conflict, the second gets its lock only when the first is visible or rolled back.
//!
//! There is no index, so each statement scans the segments that their statistics do not rule out. An UPDATE that sets none of
//! the columns of such constraints is not checked.

mod entries;
mod lookup;

pub(super) use entries::Exclusion;

use crate::assign::concat;
use crate::context::Session;
use arrow::array::RecordBatch;
use cluster::locks::KeyRange;
use definitions::{Constraint, IndexDef, TableDef};
use entries::Entries;
use futures::TryStreamExt;
use lookup::{Nearby, Visibility};
use pgcatalog::privileges::may_see_values;
use proto::{Error, Result, SqlState};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::range::Range;

/// A statement that writes more rows locks all keys of the constraint.
const LOCKED_ROWS_MAX: usize = 50_000;
/// About the memory that `ON CONFLICT` needs for one row and one constraint.
const ENTRY_BYTES: usize = 512;

/// Without the `written` rows, it checks the whole table.
pub(super) async fn check(session: &mut Session, exclusion: &Exclusion, written: Option<&[RecordBatch]>) -> Result<()> {
    let Exclusion { table, index, .. } = exclusion;
    let (nearby, ranges) = match written {
        None => (Nearby::overlapping(Range::UNBOUNDED), None),
        Some(batches) if batches.iter().map(RecordBatch::num_rows).sum::<usize>() <= LOCKED_ROWS_MAX => {
            let entries = exclusion.entries_of_rows(session, &concat(&table.schema(), batches)?)?;
            (Nearby::of(exclusion, &entries)?, Some(entries.ranges.into_iter().flatten().collect::<Vec<_>>()))
        }
        Some(batches) => {
            let mut hull = Range::EMPTY;
            for rows in batches {
                hull = hull.merge(&exclusion.entries_of_rows(session, rows)?.hull);
                tokio::task::yield_now().await;
            }
            (Nearby::overlapping(hull), None)
        }
    };
    let (transaction, limit) = (session.transaction(), session.caller().variables.lock_timeout());
    transaction.lock().await.lock_keys(index.oid, ranges.clone(), limit).await?;
    let Some(mut pair) = conflicting_pair(session, exclusion, nearby).await? else { return Ok(()) };
    if Constraint::Exclusion(index).key_kind().is_some() {
        return Err(duplicate(
            session,
            exclusion,
            &pair,
            "duplicate key value violates unique constraint",
            "already exists",
        )
        .await?);
    }
    pair.sort_by_key(|(range, _)| ranges.iter().flatten().position(|written| written == range));
    let detail = match shown(session, exclusion, &pair).await? {
        Some([existing, new]) => format!("Key {new} conflicts with existing key {existing}."),
        None => "Key conflicts with existing key.".to_owned(),
    };
    let message = format!("conflicting key value violates exclusion constraint \"{}\"", index.name);
    Err(violation(exclusion, message).detail(detail))
}

/// Checks all rows of a table, whose writers the caller has locked out, against a new or changed constraint.
///
/// # Errors
/// `23P01`, and those of computing the constraint's expressions.
pub(super) async fn validate(session: &mut Session, table: &TableDef, index: &IndexDef) -> Result<()> {
    let exclusion = Exclusion::new(&Arc::new(table.clone()), index)?;
    let everything = Nearby::overlapping(Range::UNBOUNDED);
    let Some(pair) = conflicting_pair(session, &exclusion, everything).await? else { return Ok(()) };
    if Constraint::Exclusion(index).key_kind().is_some() {
        return Err(duplicate(session, &exclusion, &pair, "could not create unique index", "is duplicated").await?);
    }
    let detail = match shown(session, &exclusion, &pair).await? {
        Some([first, second]) => format!("Key {first} conflicts with key {second}."),
        None => "Key conflicts exist.".to_owned(),
    };
    Err(violation(&exclusion, format!("could not create exclusion constraint \"{}\"", index.name)).detail(detail))
}

/// Two rows, each as its key range and the values of the constraint's items.
type Pair = [(KeyRange, RecordBatch); 2];

/// If any two of the sorted rows conflict, then so do two neighbors.
async fn conflicting_pair(session: &mut Session, exclusion: &Exclusion, nearby: Nearby) -> Result<Option<Pair>> {
    let mut rows = lookup::sorted_values(session, exclusion, nearby, Visibility::Newest).await?;
    let mut previous: Option<(KeyRange, Arc<RecordBatch>, usize)> = None;
    while let Some(batch) = rows.try_next().await? {
        let (ranges, batch) = (exclusion.entries(batch.columns())?.ranges, Arc::new(batch));
        for (row, range) in ranges.into_iter().enumerate() {
            let Some(range) = range else { continue };
            if let Some((before, values, at)) = previous
                && before.start < range.end
                && range.start < before.end
            {
                return Ok(Some([(before, values.slice(at, 1)), (range, batch.slice(row, 1))]));
            }
            previous = Some((range, Arc::clone(&batch), row));
        }
    }
    Ok(None)
}

/// `None` for a role that may not see the values.
async fn shown(session: &mut Session, exclusion: &Exclusion, pair: &Pair) -> Result<Option<[String; 2]>> {
    let (catalog, formatter) = (session.catalog().await, session.times()?.formatter());
    let Exclusion { table, index, .. } = exclusion;
    let read = table.columns.iter().map(|column| column.id).filter(|id| index.reads(*id)).collect::<Vec<_>>();
    if !may_see_values(&catalog, session.current_user(), table, &read) {
        return Ok(None);
    }
    Ok(Some([exclusion.shown(&pair[0].1, &formatter)?, exclusion.shown(&pair[1].1, &formatter)?]))
}

/// The violation of a deferrable key.
async fn duplicate(
    session: &mut Session,
    exclusion: &Exclusion,
    pair: &Pair,
    message: &str,
    verb: &str,
) -> Result<Error> {
    let detail = shown(session, exclusion, pair).await?.map(|[key, _]| format!("Key {key} {verb}."));
    let error = violation(exclusion, format!("{message} \"{}\"", exclusion.index.name));
    Ok(Error { code: SqlState::UNIQUE_VIOLATION, detail, ..error })
}

fn violation(Exclusion { table, index, .. }: &Exclusion, message: String) -> Error {
    let error = Error::new(SqlState::EXCLUSION_VIOLATION, message);
    error.constraint(&index.name).of_table(&table.schema, &table.name, None)
}

/// One constraint's say in `ON CONFLICT DO NOTHING`.
pub(crate) struct Arbiter {
    /// Of each incoming row.
    ranges: Vec<Option<KeyRange>>,
    meets_stored: Vec<bool>,
    /// Where its rows are among the incoming ones, in ascending order. `None`: it has them all.
    places: Option<Vec<u32>>,
    admitted: DisjointRanges,
    _memory: planner::Memory,
}

impl Arbiter {
    /// How many rows one arbiter may take. Each scans the table, so it gets the memory of several portions.
    pub fn rows_max(portion_bytes: usize) -> usize {
        4 * portion_bytes / ENTRY_BYTES
    }

    /// Compares the incoming rows with those that the statement sees or has written, also in a part of a WITH.
    pub async fn new(
        session: &mut Session,
        table: &Arc<TableDef>,
        index: &IndexDef,
        rows: &RecordBatch,
    ) -> Result<Arbiter> {
        let (exclusion, memory) = (Exclusion::new(table, index)?, session.engine().memory("changed rows"));
        memory.grow(rows.num_rows() * ENTRY_BYTES)?;
        let entries = exclusion.entries_of_rows(session, rows)?;
        let (nearby, Entries { ranges, .. }) = (Nearby::of(&exclusion, &entries)?, entries);
        let mut stored = lookup::sorted_values(session, &exclusion, nearby, Visibility::Statement).await?;
        let (mut meets_stored, mut has_ended) = (vec![false; ranges.len()], false);
        while !has_ended {
            // A block has about as many stored rows as there are incoming ones, which bounds both memory and time.
            let mut block = DisjointRanges::default();
            while !has_ended && block.0.len() <= ranges.len() {
                match stored.try_next().await? {
                    Some(batch) => block.extend(exclusion.entries(batch.columns())?.ranges.into_iter().flatten()),
                    None => has_ended = true,
                }
            }
            meets_stored.iter_mut().zip(&ranges).for_each(|(meets, range)| *meets |= block.overlaps(range.as_ref()));
        }
        Ok(Arbiter { ranges, meets_stored, places: None, admitted: DisjointRanges::default(), _memory: memory })
    }

    /// Its rows were taken from these places among the incoming ones. It has no say about the others.
    pub fn only_for(self, places: Vec<u32>) -> Arbiter {
        Arbiter { places: Some(places), ..self }
    }

    fn own(&self, row: usize) -> Option<usize> {
        self.places.as_ref().map_or(Some(row), |places| places.binary_search(&(row as u32)).ok())
    }

    /// Whether the incoming row conflicts with a stored or an admitted one.
    pub fn rejects(&self, row: usize) -> bool {
        self.own(row).is_some_and(|row| self.meets_stored[row] || self.admitted.overlaps(self.ranges[row].as_ref()))
    }

    pub fn admit(&mut self, row: usize) {
        let range = self.own(row).and_then(|row| self.ranges[row].take());
        self.admitted.extend(range);
    }
}

/// The end of each range, by its start.
#[derive(Default)]
struct DisjointRanges(BTreeMap<Vec<u8>, Vec<u8>>);

impl DisjointRanges {
    fn extend(&mut self, ranges: impl IntoIterator<Item = KeyRange>) {
        self.0.extend(ranges.into_iter().map(|range| (range.start, range.end)));
    }

    fn overlaps(&self, range: Option<&KeyRange>) -> bool {
        let Some(range) = range else { return false };
        self.0.range::<Vec<u8>, _>(..&range.end).next_back().is_some_and(|(_, end)| *end > range.start)
    }
}
