//! The rows of an outermost locking query between reading and locking. A fetch locks only as many as it returns. A statement is
//! one fetch of all its rows, and a cursor makes one for each FETCH.
//!
//! A fetch succeeds or is rolled back as a whole, so it passes no row before it has all of them.

use super::locking_plan::{LockingPlan, RowsPlan};
use super::row_locks::{RowLocker, internal, is_removed_in_place, skips_by_turns, taken};
use crate::query;
use crate::session::Session;
use crate::state::{ROWS, Start, TransactionState, address_at};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use gateway::{RowName, Watch, Watched};
use planner::Memory;
use proto::Result;
use resources::Spool;
use resources::spool::Reader;
use std::collections::HashSet;
use std::sync::Arc;

/// After so many waits for keys, a fetch keeps each key that it gets, so that a stream of referring rows cannot starve it.
const KEY_WAITS_MAX: usize = 8;

/// The result of one run of the query.
pub struct PendingRows {
    pub rows: Spool,
    pub limit: u64,
    pub offset: u64,
    /// How many rows its guess allows for skipping, if it has one.
    pub skipped: usize,
    /// That guess may have left rows out.
    pub is_cut: bool,
    /// How many of the rows were returned or skipped by fetches that have succeeded.
    pub passed_count: usize,
    /// The rows at which others had the turn before the query ran.
    queued: HashSet<RowName>,
    /// Tells which of a cursor's rows its transaction has changed since.
    watch: Option<(Arc<Watch>, Memory)>,
    reader: Reader,
    /// The reader's last batch, and the position of its first row.
    batch: Option<RecordBatch>,
    batch_start: usize,
}

/// What the attempts of one fetch hand to each other.
pub struct Fetch {
    pub start: Start,
    /// The next run of the query must allow for skipping so many rows.
    pub skipped_min: usize,
    /// Rows may have changed, so each is read again by its keys before it is locked.
    pub reads_by_keys: bool,
    /// A key was gone. Its row may have another key now, and only a new run of the whole query would find it.
    pub has_lost_key: bool,
    key_waits_count: usize,
}

impl PendingRows {
    /// Runs the query.
    ///
    /// # Errors
    /// Those of the query and of its counts.
    pub async fn read(
        session: &mut Session,
        plan: &LockingPlan,
        params: &[ScalarValue],
        skipped_min: usize,
    ) -> Result<PendingRows> {
        let own = plan.relations(session).await?;
        // These may be changed by the time they are tried, and would make a statement begin again. A cursor tries them much later.
        let mut queued = HashSet::new();
        if plan.identity.is_none() && skips_by_turns(&plan.locks, &session.txn) {
            queued = session.txn.cluster.locks().queued_rows();
            // A transaction gives up its turns when it skips a row, and must not then take them for another's.
            let transaction = session.txn.handle();
            let transaction = transaction.lock().await;
            queued.retain(|row| !transaction.has_turn(*row));
        }
        let (chosen, skipped) = plan.guess(session, &own, skipped_min, queued.len()).await?;
        let (_, stream) = query::rows_with(session, chosen, params, &own).await?;
        let rows = session.txn.spool().filled(stream).await?;
        let (limit, offset) = plan.counts(params, &rows).await?;
        let is_cut =
            |skipped: usize| rows.rows_count() as u64 >= limit.saturating_add(offset).saturating_add(skipped as u64);
        Ok(PendingRows {
            limit,
            offset,
            skipped: skipped.unwrap_or(usize::MAX),
            is_cut: skipped.is_some_and(is_cut),
            passed_count: 0,
            queued,
            watch: None,
            reader: rows.portions(),
            batch: None,
            batch_start: 0,
            rows,
        })
    }

    /// For a cursor, which goes on with `rows` of them. From now on it skips those that its transaction updates or deletes.
    ///
    /// # Errors
    /// `53200`.
    pub async fn keep_watching(&mut self, txn: &mut TransactionState, plan: &LockingPlan, rows: Spool) -> Result<()> {
        let memory = txn.engine().memory(ROWS);
        // The watch has each in a map, and may have it in its list of changes.
        memory.grow(3 * size_of::<Watched>() * plan.locks.len() * rows.rows_count())?;
        let (mut watched, mut batches) = (Vec::new(), rows.batches());
        while let Some(batch) = batches.next().await? {
            for lock in &plan.locks {
                let addresses = (0..batch.num_rows()).filter_map(|row| address_at(&batch, lock.position, row));
                watched.extend(addresses.map(Watched::Row));
            }
        }
        // It may meet any other row of the tables when it reads again.
        let catalog = txn.catalog().await;
        for table in &plan.tables {
            watched.extend(Watched::of_read(&catalog, table.id));
        }
        let watch = txn.handle().lock().await.watch(watched);
        (self.watch, self.reader, self.rows) = (Some((watch, memory)), rows.batches(), rows);
        Ok(())
    }

    pub fn watch(&self) -> Option<Arc<Watch>> {
        self.watch.as_ref().map(|(watch, _)| Arc::clone(watch))
    }

    /// Locks the next `count` rows, or all that are left. Returns them, and the position after the last row that it has passed.
    /// `None` if it reads by keys, and one of them is gone.
    async fn lock_next(
        &mut self,
        session: &mut Session,
        plan: &LockingPlan,
        params: &[ScalarValue],
        count: usize,
        reads_by_keys: bool,
    ) -> Result<Option<(Spool, usize)>> {
        let mut locker = RowLocker::new(&plan.locks, &plan.tables, std::mem::take(&mut self.queued));
        let (watch, mut locked, mut position) = (self.watch(), session.txn.spool(), self.passed_count);
        while locked.rows_count() < count {
            let Some(mut rows) = self.rows_from(position).await? else { break };
            let wanted = count - locked.rows_count();
            // At an address that a row has left, the watch could not ask the node for it. It is asked at the new one instead.
            let asked = watch.as_deref().filter(|_| !reads_by_keys);
            let (mut chosen, passed_count) = locker.choose(&mut session.txn, &rows, wanted, asked).await?;
            position += passed_count;
            if let Some(own) = watch.as_deref().filter(|_| reads_by_keys) {
                let mut numbers = Vec::from_iter(chosen.drain(..).map(|(row, _)| row));
                numbers.retain(|row| !is_removed_in_place(&plan.locks, &rows, *row as usize, own));
                if numbers.is_empty() {
                    continue;
                }
                let former = taken(&rows, &numbers)?;
                let by_keys = plan.by_keys.as_ref().expect("only a cursor with this plan reads by keys");
                let newest = Box::pin(read_again(session, plan, &by_keys.newest, params, &former)).await?;
                let lacks_some = |found: Option<&RecordBatch>| found.map_or(0, RecordBatch::num_rows) < numbers.len();
                if lacks_some(newest.as_ref()) {
                    let present = Box::pin(read_again(session, plan, &by_keys.present, params, &former)).await?;
                    if lacks_some(present.as_ref()) {
                        return Ok(None);
                    }
                }
                let Some(newest) = newest else { continue };
                chosen = locker.choose(&mut session.txn, &newest, wanted, Some(own)).await?.0;
                rows = newest;
            }
            let free = locker.lock(&mut session.txn, &rows, chosen).await?;
            locked.push(&taken(&rows, &free)?)?;
        }
        Ok(Some((locked, position)))
    }

    /// The rest of the batch that has the row at this position.
    async fn rows_from(&mut self, position: usize) -> Result<Option<RecordBatch>> {
        if position < self.batch_start {
            (self.reader, self.batch, self.batch_start) = (self.rows.batches(), None, 0);
        }
        loop {
            let (first, count) = (position - self.batch_start, self.batch.as_ref().map_or(0, RecordBatch::num_rows));
            if first < count {
                return Ok(self.batch.as_ref().map(|batch| batch.slice(first, count - first)));
            }
            let Some(next) = self.reader.next().await? else { return Ok(None) };
            (self.batch, self.batch_start) = (Some(next), self.batch_start + count);
        }
    }
}

/// The result of one of the plan's queries by keys, or `None` if it has no rows.
async fn read_again(
    session: &mut Session,
    plan: &LockingPlan,
    by_keys: &RowsPlan,
    params: &[ScalarValue],
    rows: &RecordBatch,
) -> Result<Option<RecordBatch>> {
    let own = plan.relations(session).await?;
    let batches = by_keys.run(session, rows, params, own).await?.try_collect::<Vec<_>>().await?;
    batches.first().map(|first| concat_batches(first.schema_ref(), &batches).map_err(internal)).transpose()
}

impl Fetch {
    /// # Errors
    /// As [`Start::from_here`].
    pub async fn begin(session: &mut Session, skipped_min: usize) -> Result<Fetch> {
        let start = Start::from_here(&mut session.txn, &session.client, &session.nesting, false).await?;
        Ok(Fetch { start, skipped_min, reads_by_keys: false, has_lost_key: false, key_waits_count: 0 })
    }

    /// Locks the next `count` rows, or all that are left, and their keys. `None`: it has rolled back, because the guess was too
    /// small, because a key was gone, or to wait for a key. The rows must then be read again.
    ///
    /// # Errors
    /// As [`RowLocker::lock`]. The caller must roll back before it makes another attempt.
    pub async fn attempt(
        &mut self,
        session: &mut Session,
        plan: &LockingPlan,
        params: &[ScalarValue],
        pending: &mut PendingRows,
        count: u64,
    ) -> Result<Option<Spool>> {
        // A part of another statement is not rolled back as a whole, so it releases the locks of a failed guess here.
        let mut before = None;
        if pending.is_cut && session.nesting.parts.rerun_together() {
            before = Some(session.txn.handle().lock().await.savepoint().await?);
        }
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let Some((locked, position)) = pending.lock_next(session, plan, params, count, self.reads_by_keys).await?
        else {
            self.has_lost_key = true;
            return self.start.roll_back(&mut session.txn, &mut session.client).await.map(|()| None);
        };
        if pending.is_cut && locked.rows_count() < count {
            proto::mark!("retry: a guess of the skipped rows was too small");
            if let Some(before) = before {
                session.txn.handle().lock().await.rollback_to(before).await?;
            }
            self.skipped_min = pending.skipped + 1;
            return self.start.roll_back(&mut session.txn, &mut session.client).await.map(|()| None);
        }
        let Some(busy) = plan.keys.try_lock(&mut session.txn, &locked).await? else {
            pending.passed_count = position;
            return Ok(Some(locked));
        };
        self.start.turn = None;
        self.start.roll_back(&mut session.txn, &mut session.client).await?;
        let locks = Arc::clone(session.txn.cluster.locks());
        locks.acquire(busy.clone(), session.txn.lock_timeout()).await?;
        proto::mark!("retry: a row lock waited for a referring row");
        self.key_waits_count += 1;
        if self.key_waits_count <= KEY_WAITS_MAX {
            locks.release(busy.owner, &busy.object, busy.mode, busy.term);
        }
        session.txn.refresh().await.map(|()| None)
    }
}
