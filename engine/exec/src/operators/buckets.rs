//! Rows that are divided among spill files, so that an operator can work on one file at a time.

use super::substitute::Run;
use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SpillFile, TaskContext};
use datafusion::physical_plan::SpillManager;
use datafusion::physical_plan::metrics::SpillMetrics;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use resources::bytes_of;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Each bucket keeps a file open.
pub(super) const BUCKETS_COUNT: usize = 16;
/// How often rows are divided at most. That makes four billion buckets.
pub(super) const DEPTH_MAX: u64 = 8;
/// An operator holds this much even when it is refused, so that it always advances.
pub(super) const HELD_BYTES_MIN: usize = 256 << 10;
/// Small batches are read back together, up to this size.
const READ_BYTES: usize = 64 << 10;
/// What a batch costs beside its rows.
const BATCH_BYTES: usize = 256;
/// What a row costs in a hash table or a sort, beside its columns.
pub(super) const ROW_BYTES: usize = 32;

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The memory and the disk of one stream of an operator.
#[derive(Clone)]
pub(super) struct Workspace {
    pub context: Arc<TaskContext>,
    metrics: SpillMetrics,
}

/// Rows on disk, in the order in which they came. They can be read many times. The last clone removes the files.
#[derive(Clone)]
pub(super) struct Bucket {
    manager: Arc<SpillManager>,
    files: Vec<Arc<dyn SpillFile>>,
    pub rows_count: usize,
}

/// The first rows of a stream.
pub(super) struct Block {
    pub batches: Vec<RecordBatch>,
    pub memory: MemoryReservation,
    /// `None` if all rows have fitted.
    pub rest: Option<Input>,
}

/// A stream that blocks are read from.
pub(super) struct Input {
    /// Batches that were put back. The last one comes first.
    ahead: Vec<RecordBatch>,
    rows: SendableRecordBatchStream,
}

impl Input {
    pub fn new(rows: SendableRecordBatchStream) -> Input {
        Input { ahead: Vec::new(), rows }
    }

    pub fn batches(self) -> Batches {
        stream::iter(self.ahead.into_iter().rev()).map(Ok).chain(self.rows).boxed()
    }

    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        match self.ahead.pop() {
            Some(batch) => Ok(Some(batch)),
            None => self.rows.try_next().await,
        }
    }
}

impl Workspace {
    pub fn new(run: &Run) -> Workspace {
        Workspace { context: Arc::clone(&run.context), metrics: SpillMetrics::new(&run.all_metrics, run.stream) }
    }

    /// Writes each row to the one of `count` buckets that `choose` gives it.
    pub async fn scatter(
        &self,
        mut rows: SendableRecordBatchStream,
        count: usize,
        choose: &(dyn Fn(&RecordBatch) -> Result<Vec<usize>> + Sync),
    ) -> Result<Vec<Bucket>> {
        let manager = Arc::new(SpillManager::new(self.context.runtime_env(), self.metrics.clone(), rows.schema()));
        let mut buckets = vec![Bucket { manager: Arc::clone(&manager), files: Vec::new(), rows_count: 0 }; count];
        let mut writers = (0..count).map(|_| None).collect::<Vec<_>>();
        while let Some(batch) = rows.try_next().await? {
            let mut chosen = vec![Vec::<u32>::new(); count];
            (0..).zip(choose(&batch)?).for_each(|(row, at)| chosen[at].push(row));
            for (at, own) in chosen.into_iter().enumerate().filter(|(_, own)| !own.is_empty()) {
                buckets[at].rows_count += own.len();
                let mut writer = match writers[at].take() {
                    None => manager.create_in_progress_file("spilling a join or an aggregate")?,
                    Some(writer) => writer,
                };
                writer.append_batch(&taken(&batch, own)?)?;
                writers[at] = Some(writer);
            }
            tokio::task::yield_now().await;
        }
        for (bucket, writer) in buckets.iter_mut().zip(writers) {
            if let Some(mut writer) = writer {
                bucket.files.extend(writer.finish()?);
            }
        }
        Ok(buckets)
    }
}

impl Bucket {
    pub fn schema(&self) -> SchemaRef {
        Arc::clone(self.manager.schema())
    }

    /// A bucket with the same columns and no rows.
    pub fn emptied(&self) -> Bucket {
        Bucket { manager: Arc::clone(&self.manager), files: Vec::new(), rows_count: 0 }
    }

    pub fn append(&mut self, other: Bucket) {
        self.files.extend(other.files);
        self.rows_count += other.rows_count;
    }

    pub fn read(&self) -> SendableRecordBatchStream {
        let (mut small, mut files) = (stream::empty().boxed(), self.files.clone());
        while let Some(file) = files.pop() {
            let manager = Arc::clone(&self.manager);
            let own = deferred(async move { Ok(manager.read_spill_as_stream_unbuffered(file, None)?.boxed()) });
            small = own.chain(small).boxed();
        }
        with_columns(self.schema(), stream::try_unfold(small.fuse().boxed(), coalesced))
    }
}

async fn coalesced(mut rows: Batches) -> Result<Option<(RecordBatch, Batches)>> {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    while bytes < READ_BYTES {
        let Some(batch) = rows.try_next().await? else { break };
        bytes += bytes_of(&batch) + BATCH_BYTES;
        batches.push(batch);
    }
    let Some(first) = batches.first() else { return Ok(None) };
    Ok(Some((concat_batches(first.schema_ref(), &batches)?, rows)))
}

impl Block {
    /// Reads rows for as long as there is memory for them, and at least one row.
    ///
    /// # Errors
    /// Also the lack of memory, in a process that cannot spill.
    pub async fn read(rows: Input, context: &TaskContext) -> Result<Block> {
        Block::read_up_to(rows, usize::MAX, ROW_BYTES, context).await
    }

    /// The same, but it also ends with the batch that reaches `rows_max`. A row costs `row_bytes` beside its columns.
    pub async fn read_up_to(
        mut rows: Input,
        rows_max: usize,
        row_bytes: usize,
        context: &TaskContext,
    ) -> Result<Block> {
        let can_spill = context.runtime_env().disk_manager.tmp_files_enabled();
        let memory = MemoryConsumer::new("HashJoin").with_can_spill(can_spill).register(context.memory_pool());
        let (mut batches, mut rows_count) = (Vec::new(), 0);
        while let Some(batch) = rows.next_batch().await? {
            let bytes = bytes_of(&batch) + BATCH_BYTES + batch.num_rows() * row_bytes;
            match memory.try_grow(bytes) {
                Ok(()) => {}
                Err(refusal) if !can_spill => return Err(refusal),
                Err(_) if memory.size() + bytes <= HELD_BYTES_MIN => memory.grow(bytes),
                Err(_) if batches.is_empty() && batch.num_rows() <= 1 => memory.grow(bytes),
                Err(_) if batches.is_empty() => {
                    let half = batch.num_rows() / 2;
                    rows.ahead.extend([batch.slice(half, batch.num_rows() - half), batch.slice(0, half)]);
                    continue;
                }
                Err(_) => {
                    rows.ahead.push(batch);
                    return Ok(Block { batches, memory, rest: Some(rows) });
                }
            }
            rows_count += batch.num_rows();
            batches.push(batch);
            if rows_count >= rows_max {
                return Ok(Block { batches, memory, rest: Some(rows) });
            }
        }
        Ok(Block { batches, memory, rest: None })
    }
}

/// The bucket of each row. Equal keys get the same one, and each `depth` divides the keys differently.
pub(super) fn by_hash(keys: &[ArrayRef], rows_count: usize, depth: u64) -> Result<Vec<usize>> {
    let mut hashes = vec![0_u64; rows_count];
    create_hashes(keys, &RandomState::with_seed(depth), &mut hashes)?;
    // An exchange may have chosen these rows by the same hash.
    Ok(hashes.iter().map(|hash| xxh3_64_with_seed(&hash.to_le_bytes(), depth) as usize % BUCKETS_COUNT).collect())
}

pub(super) fn taken(batch: &RecordBatch, rows: Vec<u32>) -> Result<RecordBatch> {
    match batch.num_columns() {
        0 => Ok(batch.slice(0, rows.len())),
        _ => Ok(take_record_batch(batch, &UInt32Array::from(rows))?),
    }
}

/// The work begins when the first batch is asked for.
pub(super) fn deferred(work: impl Future<Output = Result<Batches>> + Send + 'static) -> Batches {
    stream::once(work).try_flatten().boxed()
}

pub(super) fn listed(batches: Vec<RecordBatch>) -> Batches {
    stream::iter(batches).map(Ok).boxed()
}

/// Each stream is dropped before the next one begins.
pub(super) fn chained(streams: Vec<Batches>) -> Batches {
    stream::iter(streams).flatten().boxed()
}

/// `kept` lives until the rows have ended.
pub(super) fn keeping(rows: Batches, kept: impl Send + 'static) -> Batches {
    let rows = rows.inspect(move |_| {
        let _kept = &kept;
    });
    chained(vec![rows.boxed()])
}

pub(super) fn with_columns(
    schema: SchemaRef,
    rows: impl Stream<Item = Result<RecordBatch>> + Send + 'static,
) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}
