//! DO UPDATE. What the join has found is sorted by the numbers of the incoming rows, and both are then read side by side.

use super::repeats::{ByNumber, Repeats};
use super::{Upsert, addresses, filtered, needs_old, taken};
use crate::Session;
use crate::query::QueryPlan;
use crate::write::assign::RowCoercion;
use crate::write::change_buffer::{ChangeBuffer, Effects};
use crate::write::computed::{RowRules, begin, refer};
use crate::write::concat;
use crate::write::expressions::{internal, numbers};
use crate::write::foreign_keys::take_away;
use crate::write::returning::Returned;
use crate::write::row_checks::RowChecks;
use arrow::array::{Array, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{filter_record_batch, take};
use catalog::row_security::Clause;
use cluster::ingest::{Addresses, Met, RowSet};
use definitions::policy::PolicyCommand;
use definitions::{KeyDef, TableDef};
use proto::{Error, Result, SqlState, WriteKind};
use resources::Spool;
use std::ops::Range;
use std::sync::Arc;

/// The join's columns are the number, the address, and whether WHERE holds. The row as it is to be begins here. For triggers and
/// foreign keys, the row as it is follows.
const ROW_FROM: usize = 5;

/// Returns the number of rows that it has written.
pub(super) async fn run(session: &mut Session, upsert: &Upsert<'_>, returned: &mut Returned) -> Result<u64> {
    let Upsert { conflict, target, incoming, .. } = upsert;
    let [(key, query), ..] = &conflict.arbiters[..] else { return Err(Error::internal("DO UPDATE has an arbiter")) };
    let rules = RowRules::of(session, &target.table, Some(&conflict.event)).await?;
    begin(session, rules.as_ref()).await?;
    if let Some(guard) = &conflict.guard {
        Box::pin(permitted(session, upsert, key, guard)).await?;
    }
    let mut skipped = RowSet::default();
    if let Some(screen) = &conflict.screen {
        let found = Box::pin(permitted(session, upsert, key, screen)).await?;
        skipped = Box::pin(lock_skipped(session, &target.table, &found)).await?;
    }
    let left = if skipped.is_empty() { incoming.clone() } else { filtered(incoming, &skipped, false).await? };
    let found = incoming.new_empty().filled(upsert.found(session, &left, key, query).await?).await?;
    drop(left);
    if conflict.screen.is_none() && !conflict.always_writes {
        Box::pin(lock_skipped(session, &target.table, &found)).await?;
    }
    let checks = match found.is_empty() {
        true => RowChecks::default(),
        false => RowChecks::of(session, target, PolicyCommand::Update).await?,
    };
    let mut found = ByNumber::of(found).await?;
    let mut keys = Repeats::of(incoming, &conflict.places(key)).await?;

    let runs_queries = checks.run_queries()
        || upsert.check_options.run_queries()
        || rules.as_deref().is_some_and(RowRules::run_queries);
    let effects = Effects { keeps_keys: conflict.event.keeps_keys(&target.table), runs_queries };
    let mut changes = ChangeBuffer::new(session, &target.table, effects);
    let update = Update { upsert, rules, checks };
    let (mut portions, mut start, mut count) = (incoming.portions(), 0_i64, 0_u64);
    while let Some(portion) = portions.next().await? {
        let all = start..start + portion.num_rows() as i64;
        while start < all.end {
            let (met, end) = found.next_below(all.end).await?;
            let rows = upsert.table_rows(&portion.slice((start - all.start) as usize, (end - start) as usize))?;
            keys.advance(start..end).await?;
            let choice = Choice::of(start..end, met.as_ref(), &skipped, &mut keys)?;
            let written = update.written(session, &rows, met, choice).await?;
            upsert.check_options.check(session, &written.inserted).await?;
            refer(upsert.rules.as_ref(), &written.inserted)?;
            returned.push_inserted(&written.rows, |at| written.is_updated[at])?;
            changes.push(written.removed, Some(&written.rows)).await?;
            (start, count) = (end, count + written.rows.num_rows() as u64);
        }
    }
    changes.finish().await?;
    Ok(count)
}

/// What the guard or the screen finds, once the policies and views have passed the rows for which its condition holds.
///
/// # Errors
/// `42501` for a row that the role may not update, `55000` for one that a view hides.
async fn permitted(session: &mut Session, upsert: &Upsert<'_>, key: &KeyDef, query: &QueryPlan) -> Result<Spool> {
    let target = upsert.target;
    let mut checks = RowChecks::of_policies(session, target, PolicyCommand::Update, Clause::Using).await?;
    checks.add_visible(session, target, &upsert.conflict.visible).await?;
    let coercion = RowCoercion::new(&target.table, session.times()?);
    let old_columns = (ROW_FROM..ROW_FROM + target.table.columns.len()).collect::<Vec<_>>();
    let found = upsert.found(session, &upsert.incoming, key, query).await?;
    let found = upsert.incoming.new_empty().filled(found).await?;
    let mut portions = found.portions();
    while let Some(batch) = portions.next().await? {
        let applies = batch.column(ROW_FROM - 1).as_boolean();
        let old = filter_record_batch(&batch.project(&old_columns).map_err(internal)?, applies);
        let old = coercion.fit(&old.map_err(internal)?)?;
        checks.check(session, &old).await?;
    }
    Ok(found)
}

/// Locks the rows that were found and for which WHERE does not hold. Returns the incoming rows that have met them.
async fn lock_skipped(session: &mut Session, table: &TableDef, found: &Spool) -> Result<RowSet> {
    let (mut portions, mut skipped, mut locked) = (found.portions(), RowSet::default(), Met::default());
    let transaction = session.transaction();
    while let Some(batch) = portions.next().await? {
        let applies = batch.column(ROW_FROM - 1).as_boolean();
        let left = applies.iter().map(|applies| Some(applies != Some(true))).collect::<BooleanArray>();
        if left.true_count() == 0 {
            continue;
        }
        let batch = filter_record_batch(&batch, &left).map_err(internal)?;
        numbers(&batch)?.values().iter().for_each(|number| _ = skipped.insert(*number));
        let rows = addresses(&batch)?;
        let rows = rows.chosen(&locked.first(&rows))?;
        let mut transaction = transaction.lock().await;
        transaction.claim(table, &rows, WriteKind::Lock).await?;
        transaction.flush().await?;
    }
    Ok(skipped)
}

/// What becomes of some consecutive incoming rows.
#[derive(Default)]
struct Choice {
    /// Where each written row is: among the incoming ones or, after them, among those that are updated.
    places: Vec<u32>,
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
        let (mut choice, rows_count) = (Choice::default(), (rows.end - rows.start) as usize);
        for (row, number) in rows.enumerate() {
            if keys.is_taken(row) {
                let text = "ON CONFLICT DO UPDATE command cannot affect row a second time";
                let hint = "Ensure that no rows proposed for insertion within the same command have duplicate \
                            constrained values.";
                return Err(Error::new(SqlState::CARDINALITY_VIOLATION, text).hint(hint));
            }
            match met.binary_search(&number).ok().zip(applies) {
                None if skipped.contains(number) => continue,
                None => choice.places.push(row as u32),
                Some((at, applies)) if applies.is_valid(at) && applies.value(at) => {
                    choice.places.push((rows_count + choice.updated.len()) as u32);
                    choice.updated.push(at as u32);
                    choice.updating.push(row as u32);
                }
                Some(_) => continue,
            }
            keys.claim(row);
        }
        Ok(choice)
    }
}

/// What the updated rows must pass.
struct Update<'a> {
    upsert: &'a Upsert<'a>,
    rules: Option<Arc<RowRules>>,
    checks: RowChecks,
}

impl Update<'_> {
    async fn written(
        &self,
        session: &mut Session,
        rows: &RecordBatch,
        found: Option<RecordBatch>,
        choice: Choice,
    ) -> Result<Written> {
        let (table, Choice { mut places, updated, updating }) = (&self.upsert.target.table, choice);
        let first = rows.num_rows() as u32;
        let Some(found) = found else {
            let rows = taken(rows, &places.into())?;
            return Ok(Written::all_new(rows));
        };
        let updated = UInt32Array::from(updated);
        let mut removed = addresses(&found)?.chosen(&updated)?;
        if let Some((time, _)) = table.time_column() {
            // The time is part of the key in which they met.
            removed =
                removed.at_times(&take(rows.column(time), &UInt32Array::from(updating), None).map_err(internal)?)?;
        }
        let (coercion, width) = (RowCoercion::new(table, session.times()?), table.columns.len());
        let part = |from: usize| {
            let columns = found.project(&(from..from + width).collect::<Vec<_>>()).map_err(internal)?;
            coercion.fit(&taken(&columns, &updated)?)
        };
        let mut new = part(ROW_FROM)?;
        let mut old = needs_old(table, &self.upsert.conflict.event).then(|| part(ROW_FROM + width)).transpose()?;
        if let Some(rules) = &self.rules {
            let left = rules.left(session, old.as_ref(), Some(new)).await?;
            new = left.rows;
            if let Some(kept) = left.places {
                removed = removed.chosen(&kept)?;
                old = old.as_ref().map(|old| taken(old, &kept)).transpose()?;
                let left = places.into_iter().filter_map(|place: u32| match place.checked_sub(first) {
                    None => Some(place),
                    Some(at) => kept.values().binary_search(&at).ok().map(|at| first + at as u32),
                });
                places = left.collect();
            }
            rules.written(old.as_ref(), Some(&new), false)?;
        }
        if let Some(old) = &old {
            let columns = table.columns.iter().map(|column| column.id).zip(old.columns().iter().cloned());
            take_away(session, table, &columns.collect::<Vec<_>>(), Some(&new)).await?;
        }
        self.checks.check(session, &new).await?;
        let inserted = places.iter().copied().filter(|place| *place < first).collect::<UInt32Array>();
        let all = concat(&coercion.schema(), &[rows.clone(), new])?;
        let is_updated = places.iter().map(|place| *place >= first).collect();
        Ok(Written {
            removed: Some(removed),
            is_updated,
            inserted: taken(rows, &inserted)?,
            rows: taken(&all, &places.into())?,
        })
    }
}

struct Written {
    removed: Option<Addresses>,
    rows: RecordBatch,
    is_updated: Vec<bool>,
    /// Those of them that were not there.
    inserted: RecordBatch,
}

impl Written {
    fn all_new(rows: RecordBatch) -> Written {
        Written { removed: None, is_updated: vec![false; rows.num_rows()], inserted: rows.clone(), rows }
    }
}
