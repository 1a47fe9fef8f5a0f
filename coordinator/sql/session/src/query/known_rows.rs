//! The rows that a locking cursor must recognize when it runs its query again: those that it has passed, and those that its own
//! transaction has removed, which a rollback may revive.
//!
//! A row is recognized by its addresses. If no row has them any more, it has moved or was changed, and its identity is used.

use super::locking::taken;
use crate::state::{Address, ROWS, Sources, values_at};
use arrow::array::RecordBatch;
use datafusion::scalar::ScalarValue;
use planner::{Engine, Memory};
use proto::{Error, Result, SqlState};
use resources::Spool;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

/// About what a row takes in the maps that recognize it, apart from its values.
const ENTRY_BYTES: usize = 256;

/// One for each locked table.
type Addresses = Vec<Option<Address>>;

pub struct KnownRows {
    /// Where the query's rows have the identities of all locked tables.
    positions: Range<usize>,
    rows: BTreeMap<Addresses, KnownRow>,
    memory: Option<Memory>,
}

struct KnownRow {
    identity: Vec<ScalarValue>,
    /// Otherwise the transaction has removed it.
    is_passed: bool,
}

impl KnownRows {
    pub fn new(positions: Range<usize>) -> KnownRows {
        KnownRows { positions, rows: BTreeMap::new(), memory: None }
    }

    /// Notes the rows of a run that has ended after the first `passed_count` of them.
    ///
    /// # Errors
    /// `53200`; those of the spool.
    pub async fn note(&mut self, rows: &Spool, passed_count: usize, sources: &Sources, engine: &Engine) -> Result<()> {
        self.rows.retain(|_, row| row.is_passed);
        let bytes = |row: &KnownRow| ENTRY_BYTES + ScalarValue::size_of_vec(&row.identity);
        let memory = self.memory.insert(engine.memory(ROWS));
        memory.grow(self.rows.values().map(bytes).sum())?;
        let (mut batches, mut number) = (rows.batches(), 0);
        while let Some(batch) = batches.next().await? {
            for row in 0..batch.num_rows() {
                let is_passed = number + row < passed_count;
                if is_passed || sources.is_removed_in_place(&batch, row) {
                    let identity = values_at(&batch.slice(row, 1), self.positions.clone())?;
                    let known = KnownRow { identity, is_passed };
                    memory.grow(bytes(&known))?;
                    self.rows.insert(sources.addresses(&batch, row), known);
                }
            }
            number += batch.num_rows();
        }
        Ok(())
    }

    /// The `rows` of a new run without the passed ones, and the former addresses of removed rows that have moved. `sources` are
    /// those of the last run.
    ///
    /// # Errors
    /// `40001` if a passed row `may_lose_identity`, and one of the rows could be its new version.
    #[allow(clippy::mutable_key_type, reason = "the arrays in a value never change")]
    pub async fn recognize(
        &self,
        rows: &Spool,
        sources: &Sources,
        may_lose_identity: bool,
    ) -> Result<(Spool, HashMap<Address, Address>)> {
        let mut absent = self.rows.iter().collect::<BTreeMap<_, _>>();
        each_row(rows, |batch, row| {
            absent.remove(&sources.addresses(batch, row));
        })
        .await?;
        let mut missing = HashMap::<Vec<ScalarValue>, Vec<(&Addresses, bool)>>::new();
        for (addresses, known) in absent {
            missing.entry(known.identity.clone()).or_default().push((addresses, known.is_passed));
        }
        let (mut left, mut formerly, mut has_unknown) = (rows.new_empty(), HashMap::new(), false);
        let mut batches = rows.batches();
        while let Some(batch) = batches.next().await? {
            let mut kept = Vec::new();
            for row in 0..batch.num_rows() {
                let addresses = sources.addresses(&batch, row);
                let is_passed = match self.rows.get(&addresses) {
                    Some(known) => known.is_passed,
                    // A row that has kept its address is no other, even if it is the duplicate of a missing one.
                    None if missing.is_empty() || sources.has_read(&batch, row) => false,
                    None => {
                        let identity = values_at(&batch.slice(row, 1), self.positions.clone())?;
                        let found = missing.get_mut(&identity).and_then(Vec::pop);
                        if let Some((former, false)) = found {
                            formerly.extend(addresses.iter().zip(former).filter_map(|(now, then)| now.zip(*then)));
                        }
                        has_unknown |= found.is_none();
                        found.is_some_and(|(_, is_passed)| is_passed)
                    }
                };
                if !is_passed {
                    kept.push(row as u32);
                }
            }
            left.push(&taken(&batch, &kept)?)?;
        }
        if may_lose_identity && has_unknown && missing.values().flatten().any(|(_, is_passed)| *is_passed) {
            let error = cannot_read_again("a row that a rollback has released may have changed since it was fetched");
            return Err(error.hint("Give the table a primary key, or fetch before the savepoint."));
        }
        Ok((left, formerly))
    }
}

pub fn cannot_read_again(cause: &str) -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
        .detail(format!("The cursor cannot read the row again, because {cause}."))
}

/// Whether two rows may have the same addresses, so that they could not be told apart.
///
/// # Errors
/// Those of the spool.
pub async fn has_duplicates(rows: &Spool, sources: &Sources) -> Result<bool> {
    let (hasher, mut hashes) = (RandomState::new(), HashSet::new());
    each_row(rows, |batch, row| {
        hashes.insert(hasher.hash_one(sources.addresses(batch, row)));
    })
    .await?;
    Ok(hashes.len() < rows.rows_count())
}

async fn each_row(rows: &Spool, mut see: impl FnMut(&RecordBatch, usize) + Send) -> Result<()> {
    let mut batches = rows.batches();
    while let Some(batch) = batches.next().await? {
        (0..batch.num_rows()).for_each(|row| see(&batch, row));
    }
    Ok(())
}
