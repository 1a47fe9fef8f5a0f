//! A spool keeps rows that a statement needs later: in memory up to its share of query memory, and beyond that in a `file`. It
//! gives them back in their order, any number of times, or in another order (`sort`).
//!
//! Batches may have different schemas. Neighbors with equal schemas may be joined, and a large batch may be split.
//!
//! Invariants
//! - A spool of a few rows touches neither the memory pool nor the disk.
//! - No row is lost when spilling fails, so a spool may outlive a statement that is rolled back.

mod file;
mod sort;

pub use file::ScratchFile;

use crate::interrupt::blocking;
use crate::workers::Rows;
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::error::ArrowError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::execution::runtime_env::RuntimeEnv;
use file::Extent;
use futures::{StreamExt, TryStreamExt, stream};
use proto::footprint::{bytes_of, detached, slices};
use proto::{Error, Result, SqlState};
use std::fmt;
use std::iter::Peekable;
use std::sync::Arc;

/// The memory of a column apart from its values.
pub const COLUMN_BYTES: usize = 256;
/// A smaller spool is not counted as query memory.
const COUNTED_BYTES_MIN: usize = 32 << 10;
/// A portion is one part in so many of query memory, within these bounds.
const PORTION_PART: usize = 32;
const PORTION_BYTES_MIN: usize = 64 << 10;
const PORTION_BYTES_MAX: usize = 8 << 20;
/// A spool may hold one part in so many of query memory.
const HELD_PART: usize = 16;
/// A portion is this many batches of a file.
const PORTION_BATCHES: usize = 16;

pub struct Spool {
    runtime: Arc<RuntimeEnv>,
    spilled: Vec<Extent>,
    /// The last extent reaches to the end of its file, and no other spool appends to it.
    may_append: bool,
    /// The rows after the spilled ones. No batch is empty.
    held: Vec<RecordBatch>,
    held_bytes: usize,
    memory: Option<Arc<MemoryReservation>>,
    rows_count: usize,
    bytes: usize,
}

impl Spool {
    pub fn new(runtime: &Arc<RuntimeEnv>) -> Spool {
        Spool {
            runtime: Arc::clone(runtime),
            spilled: Vec::new(),
            may_append: false,
            held: Vec::new(),
            held_bytes: 0,
            memory: None,
            rows_count: 0,
            bytes: 0,
        }
    }

    /// An empty spool under the same limits.
    pub fn new_empty(&self) -> Spool {
        Spool::new(&self.runtime)
    }

    pub fn can_spill(&self) -> bool {
        self.runtime.disk_manager.tmp_files_enabled()
    }

    /// A file for bytes that are no rows, under the same limit of disk space.
    ///
    /// # Errors
    /// `53200` when spilling is turned off.
    pub fn scratch_file(&self) -> Result<ScratchFile> {
        if !self.can_spill() {
            return Err(Error::new(SqlState::OUT_OF_MEMORY, "the statement needs a temporary file")
                .hint("Allow temporary files with --spill-mib."));
        }
        ScratchFile::create(&self.runtime.disk_manager)
    }

    /// Leaves it empty.
    pub fn take(&mut self) -> Spool {
        let empty = self.new_empty();
        std::mem::replace(self, empty)
    }

    pub fn rows_count(&self) -> usize {
        self.rows_count
    }

    pub fn is_empty(&self) -> bool {
        self.rows_count == 0
    }

    /// What all its rows would take in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes of rows that a statement works on at once. It may make a few copies of them.
    pub fn portion_bytes(&self) -> usize {
        (self.query_bytes() / PORTION_PART).clamp(PORTION_BYTES_MIN, PORTION_BYTES_MAX)
    }

    fn batch_bytes(&self) -> usize {
        self.portion_bytes() / PORTION_BATCHES
    }

    fn query_bytes(&self) -> usize {
        if let MemoryLimit::Finite(bytes) = self.runtime.memory_pool.memory_limit() { bytes } else { usize::MAX }
    }

    /// # Errors
    /// `53100` when there is no room on disk. `53200` when there is no memory, and spilling is turned off.
    pub fn push(&mut self, rows: &RecordBatch) -> Result<()> {
        for rows in slices(rows.clone(), self.portion_bytes()).iter().filter(|rows| rows.num_rows() > 0) {
            let rows = detached(rows)?;
            let bytes = weight(&rows);
            self.rows_count += rows.num_rows();
            self.bytes += bytes;
            self.held_bytes += bytes;
            self.held.push(rows);
            if self.held_bytes >= COUNTED_BYTES_MIN && !self.reserve() {
                self.spill()?;
            }
        }
        Ok(())
    }

    /// Reads the stream to its end.
    ///
    /// # Errors
    /// The stream's, and those of [`Spool::push`].
    pub async fn filled(mut self, mut rows: Rows) -> Result<Spool> {
        while let Some(batch) = rows.try_next().await? {
            self.push(&batch)?;
        }
        Ok(self)
    }

    /// A spool of what `change` makes of each batch.
    ///
    /// # Errors
    /// Those of `change`, and of reading and writing spools.
    pub async fn mapped(&self, mut change: impl FnMut(RecordBatch) -> Result<RecordBatch>) -> Result<Spool> {
        let (mut batches, mut changed) = (self.batches(), self.new_empty());
        while let Some(batch) = batches.next().await? {
            changed.push(&change(batch)?)?;
        }
        Ok(changed)
    }

    /// Whether the held rows may stay in memory.
    fn reserve(&mut self) -> bool {
        let can_spill = self.runtime.disk_manager.tmp_files_enabled();
        let share = if self.spilled.is_empty() { self.query_bytes() / HELD_PART } else { 2 * self.batch_bytes() };
        if can_spill && self.held_bytes > share {
            return false;
        }
        let pool = &self.runtime.memory_pool;
        let register = || Arc::new(MemoryConsumer::new("rows of a statement").with_can_spill(can_spill).register(pool));
        let memory = self.memory.get_or_insert_with(register);
        memory.try_grow(self.held_bytes.saturating_sub(memory.size())).is_ok()
    }

    /// Frees its memory, unless spilling is turned off.
    ///
    /// # Errors
    /// `53100` when there is no room on disk.
    pub fn set_aside(mut self) -> Result<Spool> {
        if !self.held.is_empty() && self.runtime.disk_manager.tmp_files_enabled() {
            self.spill()?;
        }
        Ok(self)
    }

    fn spill(&mut self) -> Result<()> {
        if !self.runtime.disk_manager.tmp_files_enabled() {
            return Err(Error::new(SqlState::OUT_OF_MEMORY, "out of memory for the rows of the statement")
                .hint("Allow temporary files with --spill-mib, or raise --query-memory-mib."));
        }
        let bytes_max = self.batch_bytes();
        blocking(|| -> Result<()> {
            if !std::mem::take(&mut self.may_append) {
                self.spilled.push(Extent::create(&self.runtime.disk_manager)?);
            }
            let parts = self.held.iter().flat_map(|rows| slices(rows.clone(), bytes_max));
            let mut parts = parts.map(Ok::<RecordBatch, Error>).peekable();
            let extent = self.spilled.last_mut().expect("it has an extent to append to");
            extent.append(std::iter::from_fn(|| joined(&mut parts, bytes_max).transpose()))
        })?;
        (self.held, self.held_bytes, self.memory, self.may_append) = (Vec::new(), 0, None, true);
        Ok(())
    }

    /// All its rows, unless some are on disk.
    pub fn in_memory(&self) -> Option<&[RecordBatch]> {
        self.spilled.is_empty().then_some(self.held.as_slice())
    }

    /// Reads the rows that it has now, in batches of a size that suits queries and clients.
    pub fn batches(&self) -> Reader {
        self.reader(self.batch_bytes())
    }

    /// The same in batches of about [`Spool::portion_bytes`].
    pub fn portions(&self) -> Reader {
        self.reader(self.portion_bytes())
    }

    fn reader(&self, bytes: usize) -> Reader {
        let Spool { spilled, held, memory, .. } = self.clone();
        let reads_disk = !spilled.is_empty();
        let batches: Batches = Box::new(spilled.into_iter().flat_map(Extent::batches).chain(held.into_iter().map(Ok)));
        Reader { batches: batches.peekable(), bytes, reads_disk, rows_left: self.rows_count, _memory: memory }
    }
}

/// A clone shares the rows so far, and then goes its own way.
impl Clone for Spool {
    fn clone(&self) -> Spool {
        let (spilled, held, memory) = (self.spilled.clone(), self.held.clone(), self.memory.clone());
        Spool { runtime: Arc::clone(&self.runtime), spilled, may_append: false, held, memory, ..*self }
    }
}

impl fmt::Debug for Spool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Spool of {} rows", self.rows_count)
    }
}

type Batches = Box<dyn Iterator<Item = Result<RecordBatch>> + Send>;

/// One pass over a spool. It keeps the rows alive by itself.
pub struct Reader {
    batches: Peekable<Batches>,
    bytes: usize,
    reads_disk: bool,
    rows_left: usize,
    _memory: Option<Arc<MemoryReservation>>,
}

impl Reader {
    /// No batch is empty.
    ///
    /// # Errors
    /// `58030` when a file cannot be read.
    pub async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let rows = if self.reads_disk {
            // A loop over a large spool can be cancelled here.
            tokio::task::yield_now().await;
            blocking(|| joined(&mut self.batches, self.bytes))?
        } else {
            joined(&mut self.batches, self.bytes)?
        };
        self.rows_left -= rows.as_ref().map_or(0, RecordBatch::num_rows);
        Ok(rows)
    }

    pub fn has_ended(&self) -> bool {
        self.rows_left == 0
    }

    pub fn into_stream(self) -> Rows {
        let step = |mut reader: Reader| async move {
            let rows = reader.next().await?;
            Ok::<_, Error>(rows.map(|rows| (rows, reader)))
        };
        stream::try_unfold(self, step).boxed()
    }
}

/// The next batch, joined with those after it that have its schema, until it has `bytes`.
fn joined(
    batches: &mut Peekable<impl Iterator<Item = Result<RecordBatch>>>,
    bytes: usize,
) -> Result<Option<RecordBatch>> {
    let Some(first) = batches.next().transpose()? else { return Ok(None) };
    if batches.peek().is_none() {
        return Ok(Some(first));
    }
    let (schema, mut total, mut parts) = (first.schema(), weight(&first), vec![first]);
    while total < bytes
        && let Some(Ok(next)) = batches.next_if(|next| next.as_ref().is_ok_and(|next| *next.schema_ref() == schema))
    {
        total += weight(&next);
        parts.push(next);
    }
    concat_batches(&schema, &parts).map(Some).map_err(internal)
}

fn weight(rows: &RecordBatch) -> usize {
    bytes_of(rows) + rows.num_columns().max(1) * COLUMN_BYTES
}

fn internal(error: ArrowError) -> Error {
    Error::internal(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, AsArray, Int64Array};
    use arrow::datatypes::Int64Type;
    use datafusion::execution::runtime_env::RuntimeEnvBuilder;

    fn batch(values: impl Iterator<Item = i64>) -> RecordBatch {
        RecordBatch::try_from_iter([("n", Arc::new(Int64Array::from_iter_values(values)) as ArrayRef)]).unwrap()
    }

    async fn values(spool: &Spool) -> Vec<i64> {
        let batches: Vec<RecordBatch> = spool.batches().into_stream().try_collect().await.unwrap();
        batches.iter().flat_map(|rows| rows.column(0).as_primitive::<Int64Type>().values().to_vec()).collect()
    }

    #[tokio::test]
    async fn rows_survive_spilling_a_full_disk_a_clone_and_a_sort() {
        let runtime = RuntimeEnvBuilder::new().with_memory_limit(1 << 20, 1.0).build_arc().unwrap();
        let (mut spool, disk) = (Spool::new(&runtime), &runtime.disk_manager);
        let mut model = (0..200_000).map(|n| n * 7919 % 50_021).collect::<Vec<i64>>();
        spool.push(&batch(model[..50_000].iter().copied())).unwrap();
        let mut clone = spool.clone();
        clone.push(&batch(0..50_000)).unwrap();
        disk.set_max_temp_directory_size(disk.used_disk_space() + 5000).unwrap();
        assert_eq!(spool.push(&batch(model[50_000..58_000].iter().copied())).unwrap_err().code, SqlState::DISK_FULL);
        disk.set_max_temp_directory_size(1 << 30).unwrap();
        spool.push(&batch(model[58_000..].iter().copied())).unwrap();
        assert_eq!(values(&spool).await, model);
        assert_eq!(values(&clone).await, model[..50_000].iter().copied().chain(0..50_000).collect::<Vec<_>>());
        model.sort_unstable();
        assert_eq!(values(&spool.sorted(1).await.unwrap()).await, model);
        drop(clone);
        assert_eq!((disk.used_disk_space(), runtime.memory_pool.reserved()), (0, 0));
    }
}
