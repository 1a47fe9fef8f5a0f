//! SKIP LOCKED for a [`LockingPlan`]: it locks those of the query's rows that no other transaction holds.

use super::locking::{LockingPlan, addresses, lock, taken};
use super::row_locks::unless_held;
use crate::state::TransactionState;
use arrow::array::RecordBatch;
use gateway::{RowName, RowTurn};
use proto::Result;
use resources::Spool;
use std::collections::HashSet;

/// The first rows that nobody else holds, now locked. Others had the turn at `held` when the statement began.
pub async fn free(
    txn: &mut TransactionState,
    plan: &LockingPlan,
    (limit, offset): (u64, u64),
    found: &Spool,
    held: &HashSet<RowName>,
) -> Result<Spool> {
    let as_count = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    // No more than is wanted: what is locked stays so.
    let (mut missing, mut offset) =
        (if limit == 0 { 0 } else { as_count(limit.saturating_add(offset)) }, as_count(offset));
    let (mut kept, mut batches) = (found.new_empty(), found.batches());
    while missing > 0
        && let Some(batch) = batches.next().await?
    {
        let mut rows = 0..batch.num_rows();
        while missing > 0 && !rows.is_empty() {
            let candidates = candidates(txn, plan, &batch, &mut rows, missing, held).await?;
            let locked = lock_free(txn, plan, &batch, candidates).await?;
            let passed_over = offset.min(locked.len());
            (missing, offset) = (missing - locked.len(), offset - passed_over);
            if passed_over < locked.len() {
                kept.push(&taken(&batch, &locked[passed_over..])?)?;
            }
        }
    }
    Ok(kept)
}

/// A row of a batch, with the turn at it.
type Candidate = (u32, Option<RowTurn>);

/// The next `count` of the `rows` that nobody else is known to hold.
async fn candidates(
    txn: &mut TransactionState,
    plan: &LockingPlan,
    batch: &RecordBatch,
    rows: &mut std::ops::Range<usize>,
    count: usize,
    held: &HashSet<RowName>,
) -> Result<Vec<Candidate>> {
    let addresses = addresses(plan, batch, 0)?;
    if !plan.skips_by_turns(txn) || addresses.len() != batch.num_rows() {
        return Ok(rows.take(count).map(|row| (row as u32, None)).collect());
    }
    let transaction = txn.handle();
    let transaction = transaction.lock().await;
    // A join may show one row several times.
    let mut own = HashSet::new();
    let candidate = |row: usize| {
        let name = RowName::Address(addresses.get(row));
        if own.contains(&name) || transaction.has_turn(name) {
            return Some((row as u32, None));
        }
        let turn = (!held.contains(&name)).then(|| transaction.join_queue(name)).filter(RowTurn::is_first)?;
        own.insert(name);
        Some((row as u32, Some(turn)))
    };
    Ok(rows.filter_map(candidate).take(count).collect())
}

/// Those of the rows that could be locked. They are tried together; where one of them is held, by halves.
pub async fn lock_free(
    txn: &mut TransactionState,
    plan: &LockingPlan,
    batch: &RecordBatch,
    rows: Vec<Candidate>,
) -> Result<Vec<u32>> {
    let (mut tries, mut locked) = (vec![rows], Vec::new());
    while let Some(mut tried) = tries.pop().filter(|tried| !tried.is_empty()) {
        let rows = tried.iter().map(|(row, _)| *row).collect::<Vec<_>>();
        let wanted = taken(batch, &rows)?;
        let before = txn.handle().lock().await.savepoint().await?;
        let attempt = lock(txn, plan, &wanted, true).await;
        if unless_held(txn, before, attempt).await? {
            locked.extend(rows);
            txn.handle().lock().await.keep_turns(tried.into_iter().filter_map(|(_, turn)| turn));
        } else if tried.len() > 1 {
            let later = tried.split_off(tried.len() / 2);
            tries.extend([later, tried]);
        }
    }
    Ok(locked)
}
