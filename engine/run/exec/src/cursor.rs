//! Reading chunks, batch by batch, for one stream of a bound scan: where it is, what comes next, and on which thread.

use crate::operators::best_first::BestFirstQueue;
use crate::store::{ADDRESSES, ChunkRequest, ChunkRows, ChunkStore, ScanColumn};
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::common::runtime::SpawnedTask;
use datafusion::physical_plan::metrics::Time;
use functions::error::raise;
use parking_lot::Mutex;
use proto::bucket::Fetch;
use proto::{Clock, Error, ReplicaId};
use resources::admission::Admission;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// About a quarter of a megabyte, which takes a third of `VISIT_TIME` to decode.
const VISIT_CELLS: usize = 32 << 10;
/// A visit that finds few rows ends after this time, so that others have their turn.
const VISIT_TIME: Duration = Duration::from_millis(1);
/// Visits that find no more than this share a turn of `VISIT_TIME` with the work on their rows.
const FEW_CELLS: usize = 1 << 10;
/// A visit that takes longer waits for the disk.
const VISIT_TIME_SLOW: Duration = Duration::from_millis(3);
/// A stream that waits for the bucket has so many of the next chunks fetch their first rows too, up to so many bytes.
const AHEAD_CHUNKS_MAX: usize = 32;
const AHEAD_BYTES_MAX: u64 = 128 << 20;

/// What no stream has taken yet.
pub(crate) struct ChunkQueue {
    work: Mutex<VecDeque<Work>>,
    pub streams: usize,
    /// The queue that is read after this one, with the same request.
    pub next: Option<Arc<ChunkQueue>>,
}

enum Work {
    Chunk(ReplicaId),
    /// Part of a chunk.
    Piece(ChunkRows),
    /// A chunk that was opened early, and about how many bytes it has fetched.
    Ahead(ChunkRows, u64),
}

impl ChunkQueue {
    pub fn new(chunks: impl Iterator<Item = ReplicaId>, streams: usize) -> ChunkQueue {
        ChunkQueue { work: Mutex::new(chunks.map(Work::Chunk).collect()), streams, next: None }
    }

    /// Lets each of the next chunks in the bucket make its next requests. They keep their order.
    fn read_ahead(&self, store: &dyn ChunkStore, template: &ChunkRequest) {
        let (mut chunks_count, mut all_bytes) = (0, 0);
        for queue in std::iter::successors(Some(self), |queue| queue.next.as_deref()) {
            for work in queue.work.lock().iter_mut() {
                // A chunk that cannot be opened fails again in its turn.
                if let Work::Chunk(chunk) = *work
                    && store.reads_bucket(chunk)
                    && let Ok(mut pieces) = template.of_chunk(chunk).and_then(|request| store.scan(request, 1))
                {
                    *work = Work::Ahead(pieces.remove(0), 0);
                }
                if let Work::Ahead(rows, bytes) = work {
                    *bytes = rows.awaited().map_or(0, |fetch| fetch.bytes).max(*bytes);
                    all_bytes += *bytes;
                }
                chunks_count += 1;
                if chunks_count == AHEAD_CHUNKS_MAX || all_bytes >= AHEAD_BYTES_MAX {
                    return;
                }
            }
        }
    }

    /// The next rows to be read. The last chunks are `shared`: cut into pieces, so that all streams end at about the
    /// same time.
    fn take(&self, store: &dyn ChunkStore, template: &ChunkRequest, shared: bool) -> Result<Option<ChunkRows>> {
        let mut work = self.work.lock();
        let chunk = match work.pop_front() {
            None => return Ok(None),
            Some(Work::Piece(rows) | Work::Ahead(rows, _)) => return Ok(Some(rows)),
            Some(Work::Chunk(chunk)) => chunk,
        };
        let request = template.of_chunk(chunk).map_err(raise)?;
        let mut pieces = if shared && work.len() < self.streams {
            // Nobody else is to find the queue empty while the chunk is opened.
            let mut pieces = store.scan(request, self.streams).map_err(raise)?;
            work.extend(pieces.drain(1..).map(Work::Piece));
            pieces
        } else {
            drop(work);
            store.scan(request, 1).map_err(raise)?
        };
        Ok(pieces.pop())
    }
}

/// One stream's place in its chunks. Reads in place as long as the page cache answers, because going to another thread
/// and back costs as much as reading a narrow batch; once a visit is slow, on a blocking thread, and on none while the
/// consumer is busy: threads cannot run out because of slow consumers. Dropping it ends the scan.
pub(crate) struct Cursor {
    pub store: Arc<dyn ChunkStore>,
    pub queue: Arc<ChunkQueue>,
    /// Others may have a part of its chunks.
    pub shares: bool,
    pub template: ChunkRequest,
    pub schema: SchemaRef,
    /// The chunk being read.
    pub rows: Option<ChunkRows>,
    /// What the next visit needs from the bucket.
    pub awaited: Option<Fetch>,
    pub rows_left: usize,
    /// Values to read in one visit.
    pub cells: usize,
    /// From then on it gives way before a visit. A visit begins a turn if this is `None`, as it is at first.
    pub turn_ends: Option<Duration>,
    /// No chunk is left.
    pub ended: bool,
    /// The last visit took long, or any may: the next goes to a thread that may wait, ahead of the consumer.
    pub slow: bool,
    pub clock: Arc<dyn Clock>,
    pub admission: Option<Arc<Admission>>,
    /// It takes the place of `queue`.
    pub best_first: Option<Arc<BestFirstQueue>>,
    /// The other streams of a best-first scan wait for this.
    pub alone: Option<OwnedMutexGuard<()>>,
    /// Time of its visits.
    pub busy: Time,
}

pub(crate) enum Reading {
    Idle(Box<Cursor>),
    Ahead(SpawnedTask<Result<Visited>>),
}

pub(crate) type Visited = (VecDeque<RecordBatch>, Box<Cursor>);

pub(crate) fn addresses(columns: &[ScanColumn]) -> bool {
    columns.iter().any(|column| ADDRESSES.contains(&column.id))
}

/// Whether a visit may wait for something else than the disk.
pub(crate) fn may_wait(store: &dyn ChunkStore, columns: &[ScanColumn]) -> bool {
    addresses(columns) && store.moves_rows()
}

pub(crate) fn joined<T>(outcome: Result<Result<T>, tokio::task::JoinError>) -> Result<T> {
    outcome.unwrap_or_else(|error| Err(raise(Error::internal(format!("a chunk reader stopped: {error}")))))
}

pub(crate) fn blocking(cursor: Box<Cursor>) -> SpawnedTask<Result<Visited>> {
    SpawnedTask::spawn_blocking(move || visit(cursor))
}

/// The next batches. One at first, so that whoever needs few rows has them soon; then more.
pub(crate) fn visit(mut cursor: Box<Cursor>) -> Result<Visited> {
    let (mut batches, mut cells) = (VecDeque::new(), 0);
    let started = cursor.clock.elapsed();
    let mut took = Duration::ZERO;
    while cells < cursor.cells && took < VISIT_TIME && cursor.awaited.is_none() {
        let Some(batch) = step(&mut cursor)? else {
            cursor.ended = true;
            break;
        };
        if batch.num_rows() > 0 {
            cells += batch.num_rows() * batch.num_columns().max(1);
            match cursor.best_first.as_ref().and_then(|queue| queue.split(&batch)) {
                Some(parts) => batches.extend(parts),
                None => batches.push_back(batch),
            }
        }
        took = cursor.clock.elapsed().saturating_sub(started);
    }
    match &cursor.best_first {
        // Each batch may move the bound, so it goes to the consumer before the next is read.
        Some(queue) => drop(cursor.alone.take_if(|_| queue.is_shared())),
        None => cursor.cells = VISIT_CELLS,
    }
    // In place, the work on the rows is light, and giving way would move it to another thread.
    let ends_turn = cells > FEW_CELLS && !proto::in_place::is_active();
    cursor.turn_ends = Some(if ends_turn { started } else { cursor.turn_ends.unwrap_or(started + VISIT_TIME) });
    let took = cursor.clock.elapsed().saturating_sub(started);
    cursor.busy.add_duration(took);
    cursor.slow = took > VISIT_TIME_SLOW || may_wait(cursor.store.as_ref(), &cursor.template.columns);
    if let Some(admission) = &cursor.admission {
        admission.ran(took);
    }
    Ok((batches, cursor))
}

/// The next batch, which may be empty, from this chunk or the next in the queue.
fn step(cursor: &mut Cursor) -> Result<Option<RecordBatch>> {
    cursor.best_first.as_ref().map_or(Ok(()), |queue| queue.renew())?;
    while cursor.rows_left > 0 {
        let Some(rows) = &mut cursor.rows else {
            let rows = match &cursor.best_first {
                Some(queue) => queue.take(cursor.store.as_ref(), &cursor.template, cursor.queue.streams)?,
                None => cursor.queue.take(cursor.store.as_ref(), &cursor.template, cursor.shares)?,
            };
            let Some(rows) = rows else { break };
            cursor.rows = Some(rows);
            continue;
        };
        cursor.awaited = rows.awaited();
        if cursor.awaited.is_some() {
            // Other scans are likely to end early, or take a thread for each chunk.
            if cursor.shares && cursor.best_first.is_none() && cursor.template.window.is_none() {
                cursor.queue.read_ahead(cursor.store.as_ref(), &cursor.template);
            }
            return Ok(Some(RecordBatch::new_empty(Arc::new(Schema::empty()))));
        }
        match rows.next().transpose().map_err(raise)? {
            // Many portions may have no row, and the other streams should not wait for all of them.
            None if cursor.best_first.is_some() => {
                cursor.rows = None;
                return Ok(Some(RecordBatch::new_empty(Arc::new(Schema::empty()))));
            }
            None => cursor.rows = None,
            Some(batch) => {
                let batch = if batch.num_rows() > cursor.rows_left { batch.slice(0, cursor.rows_left) } else { batch };
                let (_, columns, rows_count) = batch.into_parts();
                cursor.rows_left -= rows_count;
                return Ok(Some(proto::batch_of(cursor.schema.clone(), columns, rows_count)?));
            }
        }
    }
    Ok(None)
}
