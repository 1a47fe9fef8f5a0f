//! The rows that a locking cursor must recognize when it runs its whole query again: those that it has passed, and those that its
//! own transaction has removed, which a rollback may revive.
//!
//! Each earlier row is paired with at most one row of the new run, so duplicates keep their number. Rows that have kept their
//! addresses and their identity are paired first. Then come those that have moved or changed, by their identity. The last are
//! paired by their addresses, because only a table that is not locked has changed.

use super::locking_plan::LockingPlan;
use super::row_locks::{is_removed_in_place, taken};
use crate::state::{Address, ROWS, address_at};
use arrow::array::RecordBatch;
use datafusion::common::hash_utils::{QualityRandomState, create_hashes};
use functions::error::to_error;
use gateway::Watch;
use planner::target::ADDRESS;
use planner::{Engine, Memory};
use proto::{Error, Result, SqlState};
use resources::Spool;
use std::collections::HashMap;
use std::hash::BuildHasher;

/// About what an earlier row and its counterpart take while they are paired.
const PAIR_BYTES: usize = 96;
/// The same for the addresses of a removed row.
const REMOVED_BYTES: usize = 128;

#[derive(Default)]
pub struct KnownRows {
    /// The rows that all runs have passed, and then the others of the last run.
    rows: Vec<Hashes>,
    passed_count: usize,
    /// The addresses of those others that the transaction has removed, by their positions in `rows`.
    removed: HashMap<usize, Vec<Option<Address>>>,
    memory: Option<Memory>,
}

#[derive(Clone, Copy)]
struct Hashes {
    addresses: u64,
    identity: u64,
}

impl KnownRows {
    /// Notes the rows of a run that has ended after the first `passed_count` of them.
    ///
    /// # Errors
    /// `53200`; those of the spool.
    pub async fn note(
        &mut self,
        plan: &LockingPlan,
        rows: &Spool,
        passed_count: usize,
        watch: &Watch,
        engine: &Engine,
    ) -> Result<()> {
        self.rows.truncate(self.passed_count);
        self.removed.clear();
        let memory = self.memory.insert(engine.memory(ROWS));
        memory.grow(PAIR_BYTES * (self.passed_count + rows.rows_count()))?;
        self.passed_count += passed_count;
        let mut batches = rows.batches();
        while let Some(batch) = batches.next().await? {
            for (row, position) in (0..batch.num_rows()).zip(self.rows.len()..) {
                if position >= self.passed_count && is_removed_in_place(&plan.locks, &batch, row, watch) {
                    memory.grow(REMOVED_BYTES)?;
                    self.removed.insert(position, addresses(plan, &batch, row).collect());
                }
            }
            self.rows.extend(hashes(plan, &batch)?);
        }
        Ok(())
    }

    /// The `rows` of a new run without the passed ones, and the former addresses of the removed ones.
    ///
    /// # Errors
    /// `40001` if a rollback `has_released` a passed row that has no key, and one of the rows could be its new version.
    pub async fn recognize(
        &self,
        plan: &LockingPlan,
        rows: &Spool,
        has_released: bool,
    ) -> Result<(Spool, HashMap<Address, Address>)> {
        let (mut batches, mut new) = (rows.batches(), Vec::with_capacity(rows.rows_count()));
        while let Some(batch) = batches.next().await? {
            new.extend(hashes(plan, &batch)?);
        }
        let pairs = paired(&self.rows, &new);
        let found_count = pairs.iter().flatten().filter(|earlier| **earlier < self.passed_count).count();
        let has_key = plan.identity.as_ref().is_some_and(|identity| identity.is_key);
        if has_released && !has_key && found_count < self.passed_count && pairs.contains(&None) {
            let error = cannot_read_again("a row that a rollback has released may have changed since it was fetched");
            return Err(error.hint("Give the table a primary key, or fetch before the savepoint."));
        }
        let (mut left, mut formerly, mut first) = (rows.new_empty(), HashMap::new(), 0);
        let mut batches = rows.batches();
        while let Some(batch) = batches.next().await? {
            let mut kept = Vec::new();
            for (row, earlier) in pairs[first..first + batch.num_rows()].iter().enumerate() {
                if let Some(former) = earlier.and_then(|earlier| self.removed.get(&earlier)) {
                    formerly.extend(addresses(plan, &batch, row).zip(former).filter_map(|(now, then)| now.zip(*then)));
                }
                if earlier.is_none_or(|earlier| earlier >= self.passed_count) {
                    kept.push(row as u32);
                }
            }
            first += batch.num_rows();
            left.push(&taken(&batch, &kept)?)?;
        }
        Ok((left, formerly))
    }
}

pub fn cannot_read_again(cause: &str) -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
        .detail(format!("The cursor cannot read the row again, because {cause}."))
}

/// For each new row, the position of its earlier one. Equal rows are paired in their order.
fn paired(earlier: &[Hashes], new: &[Hashes]) -> Vec<Option<usize>> {
    let (mut pairs, mut is_paired) = (vec![None; new.len()], vec![false; earlier.len()]);
    let keys: [fn(Hashes) -> u64; 3] = [|row| row.addresses ^ row.identity, |row| row.identity, |row| row.addresses];
    for key in keys {
        let free = (0..earlier.len()).filter(|at| !is_paired[*at]).map(|at| (key(earlier[at]), at));
        let wanted = (0..new.len()).filter(|at| pairs[*at].is_none()).map(|at| (key(new[at]), at));
        let (mut free, mut wanted) = (free.collect::<Vec<_>>(), wanted.collect::<Vec<_>>());
        free.sort_unstable();
        wanted.sort_unstable();
        let mut free = free.into_iter().peekable();
        for (hash, at) in wanted {
            while free.next_if(|(other, _)| *other < hash).is_some() {}
            if let Some((_, found)) = free.next_if(|(other, _)| *other == hash) {
                (pairs[at], is_paired[found]) = (Some(found), true);
            }
        }
    }
    pairs
}

/// One for each lock.
fn addresses(plan: &LockingPlan, batch: &RecordBatch, row: usize) -> impl Iterator<Item = Option<Address>> {
    plan.locks.iter().map(move |lock| address_at(batch, lock.position, row))
}

fn hashes(plan: &LockingPlan, batch: &RecordBatch) -> Result<Vec<Hashes>> {
    let addresses = hashed(batch, plan.locks.iter().flat_map(|lock| lock.position..lock.position + ADDRESS.len()))?;
    let identities = hashed(batch, plan.identity.iter().flat_map(|identity| identity.positions.iter().copied()))?;
    Ok(addresses.into_iter().zip(identities).map(|(addresses, identity)| Hashes { addresses, identity }).collect())
}

/// Each column is hashed by itself, because `create_hashes` would not tell in which of several a NULL stands.
fn hashed(batch: &RecordBatch, positions: impl Iterator<Item = usize>) -> Result<Vec<u64>> {
    let (hasher, mut hashes) = (QualityRandomState::default(), vec![0; batch.num_rows()]);
    for at in positions {
        let mut own = vec![0; batch.num_rows()];
        create_hashes(&batch.columns()[at..=at], &hasher, &mut own).map_err(to_error)?;
        hashes.iter_mut().zip(own).for_each(|(hash, own)| *hash = hasher.hash_one((*hash, own, at)));
    }
    Ok(hashes)
}
