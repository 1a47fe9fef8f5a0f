//! The step that locks rows, wherever the locking clause stands. It takes a batch of rows with their addresses, and locks as many
//! of them as are wanted, in their order. With SKIP LOCKED it passes over those that other transactions hold.
//!
//! A refused lock costs four messages, so SKIP LOCKED avoids them in two ways. It skips the rows at which another statement of its
//! server has the turn. And after a refusal it asks the nodes which of the next rows are held.

use crate::state::{Address, TransactionState, address_at};
use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::{filter_record_batch, is_not_null, take_record_batch};
use arrow::error::ArrowError;
use definitions::TableDef;
use gateway::ingest::{Addresses, Met};
use gateway::{RowName, RowTurn, Watch};
use planner::target::ADDRESS;
use proto::{Error, ReplicaId, Result, Shortcut, SqlState, WriteKind};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tree::LockWait;

/// After a refusal, the nodes are asked about the rows that were tried and this many more.
const ASKED_AHEAD_ROWS: usize = 1024;

/// How each row of a query locks the row of one table that it comes from.
#[derive(Clone, Copy)]
pub struct Lock {
    /// Where the query's rows have the address.
    pub position: usize,
    pub kind: WriteKind,
    pub wait: LockWait,
}

/// A row of a batch, with the turn at it.
pub type Candidate = (u32, Option<RowTurn>);

pub struct RowLocker<'a> {
    locks: &'a [Lock],
    /// All tables that the rows may come from.
    tables: &'a [Arc<TableDef>],
    /// The rows at which others had the turn before the query ran.
    queued: HashSet<RowName>,
    /// The rows that the nodes have named as held, each with the position of its address.
    held: HashSet<(usize, Address)>,
}

impl<'a> RowLocker<'a> {
    pub fn new(locks: &'a [Lock], tables: &'a [Arc<TableDef>], queued: HashSet<RowName>) -> RowLocker<'a> {
        RowLocker { locks, tables, queued, held: HashSet::new() }
    }

    /// The first `wanted` rows that are worth trying, and how many rows it has looked at for them. It leaves out those that the
    /// transaction itself has updated or deleted since the `watch` began.
    ///
    /// # Errors
    /// As [`Watch::removed_in`].
    pub async fn choose(
        &self,
        txn: &mut TransactionState,
        batch: &RecordBatch,
        wanted: usize,
        watch: Option<&Watch>,
    ) -> Result<(Vec<Candidate>, usize)> {
        let (skips_by_turns, transaction) = (skips_by_turns(self.locks, txn), txn.handle());
        // A join may show one row several times, so it notes the turns that it takes.
        let (mut chosen, mut taken_turns, mut end) = (Vec::new(), HashSet::new(), 0);
        while end < batch.num_rows() && chosen.len() < wanted {
            let row = end;
            end += 1;
            if self.is_held(batch, row) || self.is_superseded(batch, row, watch).await? {
                continue;
            }
            let mut turn = None;
            if skips_by_turns && let Some(address) = address_at(batch, self.locks[0].position, row) {
                let (name, transaction) = (RowName::Address(address), transaction.lock().await);
                if !taken_turns.contains(&name) && !transaction.has_turn(name) {
                    turn = (!self.queued.contains(&name)).then(|| transaction.join_queue(name));
                    if !turn.as_ref().is_some_and(RowTurn::is_first) {
                        continue;
                    }
                    taken_turns.insert(name);
                }
            }
            chosen.push((row as u32, turn));
        }
        Ok((chosen, end))
    }

    /// Locks the chosen rows, and returns those that it has not skipped. They are tried together; where one is held and the nodes
    /// do not name it, by halves.
    ///
    /// # Errors
    /// `55P03` for NOWAIT, or after `lock_timeout`; `40001` for a row that has changed since it was read; `40P01`.
    pub async fn lock(
        &mut self,
        txn: &mut TransactionState,
        batch: &RecordBatch,
        chosen: Vec<Candidate>,
    ) -> Result<Vec<u32>> {
        let (mut tries, mut locked) = (vec![chosen], Vec::new());
        let mut may_ask = txn.variables.shortcuts().allows(Shortcut::RowQueues);
        while let Some(mut tried) = tries.pop() {
            let rows = tried.iter().map(|(row, _)| *row).collect::<Vec<_>>();
            let (Some(&first), Some(&last)) = (rows.first(), rows.last()) else { continue };
            if self.try_lock(txn, &taken(batch, &rows)?).await? {
                locked.extend(rows);
                txn.handle().lock().await.keep_turns(tried.into_iter().filter_map(|(_, turn)| turn));
                continue;
            }
            let asked_count = batch.num_rows().min(last as usize + 1 + ASKED_AHEAD_ROWS) - first as usize;
            if std::mem::take(&mut may_ask) && asked_count > 1 {
                self.ask_held(txn, &batch.slice(first as usize, asked_count)).await?;
            }
            tried.retain(|(row, _)| !self.is_held(batch, *row as usize));
            if tried.len() < rows.len() {
                tries.push(tried);
            } else if tried.len() > 1 {
                let later = tried.split_off(tried.len() / 2);
                tries.extend([later, tried]);
            }
        }
        Ok(locked)
    }

    /// Locks all rows, or none if one is to be skipped. The attempt is then rolled back: a node that has refused the first block
    /// of a transaction does not know it, and could not commit it.
    async fn try_lock(&self, txn: &mut TransactionState, rows: &RecordBatch) -> Result<bool> {
        let mut before = None;
        if self.locks.iter().any(|lock| lock.wait == LockWait::Skip) {
            before = Some(txn.handle().lock().await.savepoint().await?);
        }
        for lock in self.locks {
            let Some((table, addresses)) = self.locked_rows(txn, rows, lock.position).await? else { continue };
            let Err(error) = claim(txn, table, &addresses, *lock).await else { continue };
            return match (error.code == SqlState::LOCK_NOT_AVAILABLE, lock.wait, before) {
                (true, LockWait::Skip, Some(before)) => {
                    txn.handle().lock().await.rollback_to(before).await.map(|()| false)
                }
                (true, LockWait::Fail, _) => Err(row_is_held(table)),
                _ => Err(error),
            };
        }
        Ok(true)
    }

    async fn ask_held(&mut self, txn: &mut TransactionState, rows: &RecordBatch) -> Result<()> {
        for lock in self.locks {
            if lock.wait == LockWait::Skip
                && let Some((table, addresses)) = self.locked_rows(txn, rows, lock.position).await?
            {
                let held = txn.handle().lock().await.held(table, &addresses, lock.kind).await?;
                self.held.extend(held.into_iter().map(|address| (lock.position, address)));
            }
        }
        Ok(())
    }

    fn is_held(&self, batch: &RecordBatch, row: usize) -> bool {
        let is_held = |lock: &Lock| {
            address_at(batch, lock.position, row).is_some_and(|address| self.held.contains(&(lock.position, address)))
        };
        !self.held.is_empty() && self.locks.iter().any(is_held)
    }

    async fn is_superseded(&self, batch: &RecordBatch, row: usize, watch: Option<&Watch>) -> Result<bool> {
        let Some(watch) = watch else { return Ok(false) };
        for lock in self.locks {
            if let Some(address) = address_at(batch, lock.position, row)
                && watch.removed_in(address).await?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The addresses at this position, and their table. `None` if an outer join has made up all those rows.
    async fn locked_rows(
        &self,
        txn: &mut TransactionState,
        rows: &RecordBatch,
        position: usize,
    ) -> Result<Option<(&'a TableDef, Addresses)>> {
        let addresses = rows.project(&Vec::from_iter(position..position + ADDRESS.len())).map_err(internal)?;
        let is_found = is_not_null(addresses.column(0)).map_err(internal)?;
        let addresses = Addresses::of(&filter_record_batch(&addresses, &is_found).map_err(internal)?)?;
        if addresses.len() == 0 {
            return Ok(None);
        }
        let table = table_of(txn, self.tables, addresses.get(0).0).await?;
        Ok(Some((table, addresses)))
    }
}

/// Whether rows at which another statement has the turn are skipped without asking their nodes.
pub fn skips_by_turns(locks: &[Lock], txn: &TransactionState) -> bool {
    txn.variables.shortcuts().allows(Shortcut::RowQueues)
        && matches!(locks, [Lock { kind: WriteKind::Lock, wait: LockWait::Skip, .. }])
}

/// Whether the transaction has updated or deleted the row at the address that was read. This asks no node.
pub fn is_removed_in_place(locks: &[Lock], batch: &RecordBatch, row: usize, watch: &Watch) -> bool {
    let mut addresses = locks.iter().filter_map(|lock| address_at(batch, lock.position, row));
    addresses.any(|address| watch.removed_in_place(address).is_some())
}

async fn claim(txn: &mut TransactionState, table: &TableDef, rows: &Addresses, lock: Lock) -> Result<()> {
    let (limit, rows) = (txn.lock_timeout(), rows.chosen(&Met::default().first(rows))?);
    let transaction = txn.handle();
    let mut transaction = transaction.lock().await;
    transaction.set_lock_timeout(if lock.wait == LockWait::Wait { limit } else { Some(Duration::ZERO) });
    let locked = match transaction.claim(table, &rows, lock.kind).await {
        Ok(()) => transaction.flush().await,
        refused => refused,
    };
    transaction.set_lock_timeout(limit);
    locked
}

/// The topmost of the tables that has this replica. Other rows at the same position may be in other partitions of it.
async fn table_of<'a>(txn: &mut TransactionState, tables: &'a [Arc<TableDef>], replica: i64) -> Result<&'a TableDef> {
    if let [first, others @ ..] = tables
        && others.iter().all(|other| other.id == first.id)
    {
        return Ok(&**first);
    }
    let (own, newest, replica) = (txn.catalog().await, txn.cluster.catalog(), ReplicaId(replica as u32));
    let found = own.chunk_of_replica(replica).or_else(|| newest.chunk_of_replica(replica)).and_then(|chunk| {
        let above = tables.iter().filter(|table| own.is_within(chunk.table, table.id));
        above.min_by_key(|table| own.ancestors(table.id).count())
    });
    let moved = || Error::new(SqlState::SERIALIZATION_FAILURE, "a row to be locked was moved to another replica");
    found.map(|table| &**table).ok_or_else(moved)
}

pub fn row_is_held(table: &TableDef) -> Error {
    Error::new(SqlState::LOCK_NOT_AVAILABLE, format!("could not obtain lock on row in relation \"{}\"", table.name))
}

/// The rows with these numbers, which ascend.
pub fn taken(batch: &RecordBatch, rows: &[u32]) -> Result<RecordBatch> {
    if rows.len() == batch.num_rows() {
        return Ok(batch.clone());
    }
    take_record_batch(batch, &UInt32Array::from(rows.to_vec())).map_err(internal)
}

pub fn internal(error: ArrowError) -> Error {
    Error::internal(error.to_string())
}
