//! Rows that are divided among spill files, so that an operator can work on one file at a time.

use super::substitute::Run;
use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::execution::{SendableRecordBatchStream, SpillFile, TaskContext};
use datafusion::physical_plan::SpillManager;
use datafusion::physical_plan::metrics::SpillMetrics;
use futures::{StreamExt, TryStreamExt, stream};
pub(super) use resources::blocks::{
    BATCH_BYTES, Batches, Block, HELD_BYTES_MIN, Input, ROW_BYTES, chained, deferred, keeping, listed, with_columns,
};
use resources::bytes_of;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Each bucket keeps a file open.
pub(super) const BUCKETS_COUNT: usize = 16;
/// How often rows are divided at most. That makes four billion buckets.
pub(super) const DEPTH_MAX: u64 = 8;
/// Small batches are read back together, up to this size.
const READ_BYTES: usize = 64 << 10;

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
