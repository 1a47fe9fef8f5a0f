//! DO UPDATE. What the join has found is sorted by the numbers of the incoming rows, and both are then read side by side.

use super::repeats::{ByNumber, Repeats, updated_twice};
use super::{Upsert, addresses, earlier_parts, filtered};
use crate::assign::{RowCoercion, carried, internal, taken};
use crate::context::{QueryPlan, Session};
use crate::event::{Changes, Progress, Writing};
use crate::expressions::numbers;
use crate::returning::xmax;
use crate::row_checks::RowChecks;
use crate::writer::Writer;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{filter_record_batch, take};
use catalog::row_security::Clause;
use definitions::policy::PolicyCommand;
use definitions::{KeyDef, TableDef};
use gateway::ingest::{Addresses, Met, RowSet};
use proto::{Error, Result, WriteKind};
use resources::Spool;
use std::ops::Range;
use std::sync::Arc;

/// The join's columns are the number, the address, and whether WHERE holds. The row as it is to be begins here. For triggers and
/// foreign keys, the row as it is follows.
const ROW_FROM: usize = 5;

pub(super) async fn run(session: &mut Session, upsert: &Upsert<'_>, writer: &mut Writer) -> Result<()> {
    let Upsert { conflict, target, incoming, .. } = upsert;
    let [(key, query), ..] = &conflict.arbiters[..] else { return Err(Error::internal("DO UPDATE has an arbiter")) };
    writer.begin(session, target, std::slice::from_ref(&conflict.event)).await?;
    let mut left = Box::pin(earlier_parts::may_update(session, upsert)).await?;
    if let Some(guard) = &conflict.guard {
        Box::pin(permitted(session, upsert, &left, key, guard)).await?;
    }
    if let Some(screen) = &conflict.screen {
        let found = Box::pin(permitted(session, upsert, &left, key, screen)).await?;
        writer.skipped = Box::pin(lock_skipped(session, &target.table, &found)).await?;
    }
    if !writer.skipped.is_empty() {
        left = filtered(&left, &writer.skipped, false).await?;
    }
    let found = incoming.new_empty().filled(upsert.found(session, &left, key, query).await?).await?;
    drop(left);
    if conflict.screen.is_none() && !conflict.always_writes {
        writer.skipped = Box::pin(lock_skipped(session, &target.table, &found)).await?;
    }
    let mut found = ByNumber::of(found).await?;
    let mut keys = Repeats::of(incoming, &conflict.places(key)).await?;

    let coercion = RowCoercion::new(&target.table, session.times()?);
    let (mut portions, mut start) = (incoming.portions(), 0_i64);
    while let Some(portion) = portions.next().await? {
        let all = start..start + portion.num_rows() as i64;
        while start < all.end {
            let (met, end) = found.next_below(all.end).await?;
            let rows = portion.slice((start - all.start) as usize, (end - start) as usize);
            keys.advance(start..end).await?;
            let choice = Choice::of(start..end, met.as_ref(), &writer.skipped, &mut keys)?;
            writer.write(Some(session), choice.changes(upsert, &coercion, &rows, met.as_ref())?).await?;
            start = end;
        }
    }
    Ok(())
}

/// What the guard or the screen finds for these incoming `rows`, once the policies and views have passed the rows for which its condition holds.
///
/// # Errors
/// `42501` for a row that the role may not update, `55000` for one that a view hides.
async fn permitted(
    session: &mut Session,
    upsert: &Upsert<'_>,
    rows: &Spool,
    key: &KeyDef,
    query: &QueryPlan,
) -> Result<Spool> {
    let target = upsert.target;
    let mut checks = RowChecks::of_policies(session, target, PolicyCommand::Update, Clause::Using).await?;
    checks.add_visible(session, target, &upsert.conflict.visible).await?;
    let coercion = RowCoercion::new(&target.table, session.times()?);
    let found = upsert.found(session, rows, key, query).await?;
    let found = upsert.incoming.new_empty().filled(found).await?;
    let mut portions = found.portions();
    while let Some(batch) = portions.next().await? {
        let applies = batch.column(ROW_FROM - 1).as_boolean();
        let old =
            coercion.fit_columns(&filter_record_batch(&batch, applies).map_err(internal)?.columns()[ROW_FROM..])?;
        checks.check(Some(session), &old).await?;
    }
    Ok(found)
}

/// Locks the rows that were found and for which WHERE does not hold. Returns the incoming rows that have met them.
async fn lock_skipped(session: &mut Session, table: &TableDef, found: &Spool) -> Result<RowSet> {
    let (mut portions, mut skipped, mut locked) = (found.portions(), RowSet::default(), Met::default());
    while let Some(batch) = portions.next().await? {
        let applies = batch.column(ROW_FROM - 1).as_boolean();
        let left = applies.iter().map(|applies| Some(applies != Some(true))).collect::<BooleanArray>();
        if left.true_count() == 0 {
            continue;
        }
        let batch = filter_record_batch(&batch, &left).map_err(internal)?;
        numbers(&batch)?.values().iter().for_each(|number| _ = skipped.insert(*number));
        let rows = addresses(&batch)?;
        lock_rows(session, table, &rows.chosen(&locked.first(&rows))?).await?;
    }
    Ok(skipped)
}

/// Locks rows that DO UPDATE has met and leaves as they are.
pub(crate) async fn lock_rows(session: &mut Session, table: &TableDef, rows: &Addresses) -> Result<()> {
    session.nested_removals().check(rows)?;
    let transaction = session.transaction();
    let mut transaction = transaction.lock().await;
    transaction.claim(table, rows, WriteKind::Lock).await?;
    transaction.flush().await
}

/// What becomes of some consecutive incoming rows.
#[derive(Default)]
struct Choice {
    /// The positions of the incoming rows that are inserted.
    inserted: Vec<u32>,
    /// The position of each updated row among those that were found, and that of its incoming row.
    updated: Vec<u32>,
    updating: Vec<u32>,
}

impl Choice {
    /// # Errors
    /// `21000` for a key that the statement has written before.
    fn of(rows: Range<i64>, found: Option<&RecordBatch>, skipped: &RowSet, keys: &mut Repeats) -> Result<Choice> {
        let met = found.map(numbers).transpose()?.map_or(&[][..], |numbers| &numbers.values()[..]);
        let applies = found.map(|found| found.column(ROW_FROM - 1).as_boolean());
        let mut choice = Choice::default();
        for (row, number) in rows.enumerate() {
            if keys.is_taken(row) {
                return Err(updated_twice());
            }
            match met.binary_search(&number).ok().zip(applies) {
                None if skipped.contains(number) => continue,
                None => choice.inserted.push(row as u32),
                Some((at, applies)) if applies.is_valid(at) && applies.value(at) => {
                    choice.updated.push(at as u32);
                    choice.updating.push(row as u32);
                }
                Some(_) => continue,
            }
            keys.claim(row);
        }
        Ok(choice)
    }

    /// The updated rows and the inserted ones. They carry their drawn numbers, and last their positions among the `incoming` rows.
    fn changes(
        self,
        upsert: &Upsert<'_>,
        coercion: &RowCoercion<'_>,
        incoming: &RecordBatch,
        found: Option<&RecordBatch>,
    ) -> Result<Vec<Changes>> {
        let [inserted, updated, updating] = [self.inserted, self.updated, self.updating].map(UInt32Array::from);
        let rows = upsert.table_rows(incoming)?;
        let further = |writing: Writing, at: UInt32Array| -> Result<Option<RecordBatch>> {
            let mut columns = upsert.drawn(incoming, &at)?;
            columns.extend([xmax(writing, at.len()), Arc::new(at) as ArrayRef]);
            carried(columns)
        };
        let mut added = Changes::inserted(taken(&rows, &inserted)?, Progress::Admitted);
        added.carried = further(Writing::Insert, inserted)?;
        let Some(found) = found else { return Ok(vec![added]) };
        let (table, found) = (&upsert.target.table, taken(found, &updated)?);
        let mut removed = addresses(&found)?;
        if let Some((time, _)) = table.time_column() {
            // The time is part of the key in which they met.
            removed = removed.at_times(&take(rows.column(time), &updating, None).map_err(internal)?)?;
        }
        let (new, old) = found.columns()[ROW_FROM..].split_at(table.columns.len());
        let changed = Changes {
            addresses: Some(removed.into_batch()),
            old: coercion.partial(&upsert.conflict.event.old_columns(table), old)?,
            new: Some(coercion.fit_columns(new)?),
            carried: further(Writing::Update, updating)?,
            ..Changes::of(Writing::Update)
        };
        Ok(vec![changed, added])
    }
}
