//! Locks the rows of a [`LockingPlan`]'s query in their order, as many as are wanted. With SKIP LOCKED it passes over those that
//! other transactions hold.
//!
//! A refused lock costs four messages, so SKIP LOCKED avoids them in two ways. It skips the rows at which another statement of its
//! server has the turn. And after a refusal it asks the nodes which of the next rows are held.

use super::locking::{LockingPlan, addresses, lock, taken};
use super::row_locks::unless_held;
use crate::state::{Address, Sources, TransactionState, address_at};
use arrow::array::RecordBatch;
use gateway::{RowName, RowTurn};
use proto::{Result, Shortcut};
use resources::Spool;
use resources::spool::Reader;
use std::collections::HashSet;
use tree::LockWait;

/// After a refusal, the nodes are asked about the rows that were tried and this many more.
const ASKED_AHEAD_ROWS: usize = 1024;

pub struct Candidates {
    reader: Reader,
    /// What is left of the reader's last batch.
    rest: Option<RecordBatch>,
    /// How many rows it has locked or skipped.
    pub passed_count: usize,
}

/// A row of a batch, with the turn at it.
type Candidate = (u32, Option<RowTurn>);

/// The rows that the nodes have named as held, each with the number of its target.
#[derive(Default)]
struct Held(HashSet<(usize, Address)>);

impl Candidates {
    pub fn new(rows: &Spool) -> Candidates {
        Candidates { reader: rows.batches(), rest: None, passed_count: 0 }
    }

    /// Locks the next `count` rows, and no more. It skips those that `sources` know as superseded, and those at which others had
    /// the turn before the query ran (`queued`).
    ///
    /// # Errors
    /// As [`lock`].
    pub async fn lock_next(
        &mut self,
        txn: &mut TransactionState,
        plan: &LockingPlan,
        count: u64,
        queued: &HashSet<RowName>,
        sources: &Sources,
    ) -> Result<Spool> {
        let (count, skips_by_turns) = (usize::try_from(count).unwrap_or(usize::MAX), plan.skips_by_turns(txn));
        let (mut locked, mut held, transaction) = (txn.spool(), Held::default(), txn.handle());
        while locked.rows_count() < count {
            if self.rest.is_none() {
                self.rest = self.reader.next().await?;
            }
            let Some(batch) = self.rest.take() else { break };
            // A join may show one row several times, so it notes the turns that it takes.
            let (mut chosen, mut taken_turns, mut end) = (Vec::<Candidate>::new(), HashSet::new(), 0);
            while end < batch.num_rows() && locked.rows_count() + chosen.len() < count {
                let row = end;
                end += 1;
                if held.has(plan, &batch, row) || sources.is_superseded(&batch, row).await? {
                    continue;
                }
                let mut turn = None;
                if skips_by_turns && let Some(address) = address_at(&batch, plan.address_position(0), row) {
                    let (name, transaction) = (RowName::Address(address), transaction.lock().await);
                    if !taken_turns.contains(&name) && !transaction.has_turn(name) {
                        turn =
                            (!queued.contains(&name)).then(|| transaction.join_queue(name)).filter(RowTurn::is_first);
                        if turn.is_none() {
                            continue;
                        }
                        taken_turns.insert(name);
                    }
                }
                chosen.push((row as u32, turn));
            }
            self.passed_count += end;
            self.rest = (end < batch.num_rows()).then(|| batch.slice(end, batch.num_rows() - end));
            if plan.wait == LockWait::Skip {
                let free = lock_free(txn, plan, &batch, chosen, &mut held).await?;
                locked.push(&taken(&batch, &free)?)?;
            } else if !chosen.is_empty() {
                let rows = taken(&batch, &numbers(&chosen))?;
                lock(txn, plan, &rows, plan.wait == LockWait::Fail).await?;
                locked.push(&rows)?;
            }
        }
        Ok(locked)
    }
}

/// The rows that an OFFSET leaves.
///
/// # Errors
/// Those of the spool.
pub async fn after_offset(rows: Spool, offset: u64) -> Result<Spool> {
    if offset == 0 {
        return Ok(rows);
    }
    let mut left = usize::try_from(offset).unwrap_or(usize::MAX);
    let rest = move |batch: RecordBatch| {
        let count = left.min(batch.num_rows());
        left -= count;
        Ok(batch.slice(count, batch.num_rows() - count))
    };
    rows.mapped(rest).await
}

/// Those of the rows that could be locked. They are tried together; where one is held and the nodes do not name it, by halves.
async fn lock_free(
    txn: &mut TransactionState,
    plan: &LockingPlan,
    batch: &RecordBatch,
    rows: Vec<Candidate>,
    held: &mut Held,
) -> Result<Vec<u32>> {
    let (mut tries, mut locked) = (vec![rows], Vec::new());
    let mut may_ask = txn.variables.shortcuts().allows(Shortcut::RowQueues);
    while let Some(mut tried) = tries.pop() {
        let rows = numbers(&tried);
        let (Some(&first), Some(&last)) = (rows.first(), rows.last()) else { continue };
        let wanted = taken(batch, &rows)?;
        let before = txn.handle().lock().await.savepoint().await?;
        let attempt = lock(txn, plan, &wanted, true).await;
        if unless_held(txn, before, attempt).await? {
            locked.extend(rows);
            txn.handle().lock().await.keep_turns(tried.into_iter().filter_map(|(_, turn)| turn));
            continue;
        }
        let asked_count = batch.num_rows().min(last as usize + 1 + ASKED_AHEAD_ROWS) - first as usize;
        if std::mem::take(&mut may_ask) && asked_count > 1 {
            held.ask(txn, plan, &batch.slice(first as usize, asked_count)).await?;
        }
        tried.retain(|(row, _)| !held.has(plan, batch, *row as usize));
        if tried.len() < rows.len() {
            tries.push(tried);
        } else if tried.len() > 1 {
            let later = tried.split_off(tried.len() / 2);
            tries.extend([later, tried]);
        }
    }
    Ok(locked)
}

fn numbers(candidates: &[Candidate]) -> Vec<u32> {
    candidates.iter().map(|(row, _)| *row).collect()
}

impl Held {
    async fn ask(&mut self, txn: &mut TransactionState, plan: &LockingPlan, rows: &RecordBatch) -> Result<()> {
        for (number, (target, kind)) in plan.targets.iter().enumerate() {
            let asked = addresses(plan, rows, number)?;
            let held = txn.handle().lock().await.held(&target.table, &asked, *kind).await?;
            self.0.extend(held.into_iter().map(|address| (number, address)));
        }
        Ok(())
    }

    fn has(&self, plan: &LockingPlan, batch: &RecordBatch, row: usize) -> bool {
        (0..plan.targets.len()).any(|number| {
            let address = address_at(batch, plan.address_position(number), row);
            address.is_some_and(|address| self.0.contains(&(number, address)))
        })
    }
}
