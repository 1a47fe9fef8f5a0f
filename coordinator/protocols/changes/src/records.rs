//! Any number of pairs of byte strings, in a spool.

use arrow::array::{ArrayBuilder, ArrayRef, AsArray, BinaryBuilder, RecordBatch};
use proto::{Error, Result, SqlState};
use resources::Spool;
use std::sync::Arc;

const BATCH_BYTES: usize = 256 << 10;
/// Clients refuse larger messages.
const RECORD_BYTES_MAX: usize = 1 << 30;

pub struct Records {
    keys: BinaryBuilder,
    values: BinaryBuilder,
    spool: Spool,
}

impl Records {
    /// Under the limits of `spool`.
    pub fn new(spool: &Spool) -> Records {
        Records { keys: BinaryBuilder::new(), values: BinaryBuilder::new(), spool: spool.new_empty() }
    }

    /// # Errors
    /// `54000` for a record that is too long, and those of [`Spool::push`].
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if key.len().max(value.len()) > RECORD_BYTES_MAX {
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a row is too long to be replicated"));
        }
        self.keys.append_value(key);
        self.values.append_value(value);
        if self.keys.values_slice().len() + self.values.values_slice().len() >= BATCH_BYTES {
            self.end_batch()?;
        }
        Ok(())
    }

    /// Leaves it empty. The keys are the spool's first column.
    pub fn take(&mut self) -> Result<Spool> {
        if !self.keys.is_empty() {
            self.end_batch()?;
        }
        Ok(self.spool.take())
    }

    fn end_batch(&mut self) -> Result<()> {
        let columns = [("key", self.keys.finish()), ("value", self.values.finish())];
        let batch = RecordBatch::try_from_iter(columns.map(|(name, column)| (name, Arc::new(column) as ArrayRef)));
        self.spool.push(&batch.expect("each key has a value"))
    }
}

/// The key and the value in a row of such a spool.
pub fn record(batch: &RecordBatch, row: usize) -> (&[u8], &[u8]) {
    (batch.column(0).as_binary::<i32>().value(row), batch.column(1).as_binary::<i32>().value(row))
}
