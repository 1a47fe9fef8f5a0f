//! Streams of batches, and the blocks of them that fit into memory.

use crate::unread::bytes_of;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt, stream};

/// An operator holds this much even when it is refused, so that it always advances.
pub const HELD_BYTES_MIN: usize = 256 << 10;
/// What a batch costs beside its rows.
pub const BATCH_BYTES: usize = 256;
/// What a row costs in a hash table or a sort, beside its columns.
pub const ROW_BYTES: usize = 32;

pub type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The first rows of a stream.
pub struct Block {
    pub batches: Vec<RecordBatch>,
    pub memory: MemoryReservation,
    /// `None` if all rows have fitted.
    pub rest: Option<Input>,
}

/// A stream that blocks are read from.
pub struct Input {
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

/// The work begins when the first batch is asked for.
pub fn deferred(work: impl Future<Output = Result<Batches>> + Send + 'static) -> Batches {
    stream::once(work).try_flatten().boxed()
}

pub fn listed(batches: Vec<RecordBatch>) -> Batches {
    stream::iter(batches).map(Ok).boxed()
}

/// Each stream is dropped before the next one begins.
pub fn chained(streams: Vec<Batches>) -> Batches {
    stream::iter(streams).flatten().boxed()
}

/// `kept` lives until the rows have ended.
pub fn keeping(rows: Batches, kept: impl Send + 'static) -> Batches {
    let rows = rows.inspect(move |_| {
        let _kept = &kept;
    });
    chained(vec![rows.boxed()])
}

pub fn with_columns(
    schema: SchemaRef,
    rows: impl Stream<Item = Result<RecordBatch>> + Send + 'static,
) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}
