//! Makes larger batches of rows that are scattered over time, over many nodes, or over many small batches.
//!
//! Each chunk's part of a batch is one write, which costs about 1 KiB on the wire and in the log, and 3 KiB in write memory. A batch
//! that spans hundreds of chunks has only a few rows for each. Each node's part is also one call. On a few nodes, large batches in order
//! of time pass without delay.

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use definitions::continuous::times_of;
use definitions::{Hypertable, TableDef};
use futures::stream;
use futures::stream::{BoxStream, StreamExt};
use proto::budget::Buffered;
use proto::{Error, Result, TimeSlicing, budget};
use std::collections::HashSet;

/// Rows of a batch whose time slices are counted.
const SAMPLED_ROWS: usize = 256;
/// A batch with fewer time slices is not scattered.
const SLICES_MIN: usize = 8;
/// With so much for each time slice, the cost of a write no longer matters.
const SLICE_BYTES: usize = 128 << 10;
/// With so many bytes of rows for each node, the fixed cost of a call no longer matters.
pub(crate) const NODE_BYTES: usize = 512 << 10;
/// The usual batches are large enough for so many nodes.
const FEW_NODES: usize = 3;
/// A query's batches are gathered until they have this many rows. A cross join gives a batch for each row of its left side.
const QUERY_ROWS_MIN: usize = 1024;

/// The batches have all columns of the table, in its order. Their rows keep their order.
pub struct ScatteredRows {
    /// The position of the time column, and its slices. `None` for a plain table.
    time: Option<(usize, TimeSlicing)>,
    held: Vec<(RecordBatch, Buffered)>,
    held_bytes: usize,
    held_rows: usize,
    rows_min: usize,
    bytes_min: usize,
}

impl ScatteredRows {
    pub fn new(table: &TableDef) -> ScatteredRows {
        let time = table.time_column().zip(table.hypertable.as_ref());
        let nodes_count = |it: &Hypertable| Some(usize::from(it.space.as_ref()?.hash_slices).min(it.data_nodes.len()));
        let nodes_count = table.hypertable.as_ref().and_then(nodes_count).filter(|count| *count > FEW_NODES);
        ScatteredRows {
            time: time.map(|((at, _), hypertable)| (at, hypertable.slicing)),
            held: Vec::new(),
            held_bytes: 0,
            held_rows: 0,
            rows_min: 0,
            bytes_min: nodes_count.unwrap_or(0) * NODE_BYTES,
        }
    }

    /// Gives the batches that are to be written now.
    pub fn push(&mut self, batch: RecordBatch) -> Vec<Result<RecordBatch>> {
        let mut ready = Vec::new();
        let (wanted_bytes, bytes) = (self.wanted_bytes(&batch).max(self.bytes_min), batch.get_array_memory_size());
        let bytes_max = budget::share(64, 4 << 20..=16 << 20);
        if bytes >= bytes_max || self.held.last().is_some_and(|(last, _)| last.schema_ref() != batch.schema_ref()) {
            ready.extend(self.take());
        }
        self.held_rows += batch.num_rows();
        self.held.push((batch, Buffered::new(bytes)));
        self.held_bytes += bytes;
        let is_enough = self.held_bytes >= wanted_bytes && self.held_rows >= self.rows_min;
        if is_enough || self.held_bytes >= bytes_max || !Buffered::has_room() {
            ready.extend(self.take());
        }
        ready
    }

    /// All rows that are held.
    pub fn take(&mut self) -> Option<Result<RecordBatch>> {
        (self.held_bytes, self.held_rows) = (0, 0);
        let mut held = std::mem::take(&mut self.held);
        if held.len() < 2 {
            return held.pop().map(|(batch, _)| Ok(batch));
        }
        let all = concat_batches(held[0].0.schema_ref(), held.iter().map(|(batch, _)| batch));
        Some(all.map_err(|error| Error::internal(error.to_string())))
    }

    /// The rows of a query in larger batches. An error comes after the rows that preceded it.
    pub fn gather(mut self, rows: BoxStream<'static, Result<RecordBatch>>) -> BoxStream<'static, Result<RecordBatch>> {
        self.rows_min = QUERY_ROWS_MIN;
        let with_end = rows.map(Some).chain(stream::iter([None]));
        let ready = with_end.flat_map(move |next| {
            stream::iter(match next {
                Some(Ok(batch)) => self.push(batch),
                last => self.take().into_iter().chain(last).collect::<Vec<_>>(),
            })
        });
        ready.boxed()
    }

    /// How large batches of such rows should be.
    fn wanted_bytes(&self, batch: &RecordBatch) -> usize {
        let Some((at, slicing)) = self.time.filter(|_| batch.num_rows() >= SLICES_MIN) else { return 0 };
        // Routing reports bad times.
        let Ok(times) = times_of(&batch.column(at).slice(0, batch.num_rows().min(SAMPLED_ROWS))) else { return 0 };
        match times.iter().flatten().map(|time| slicing.slice(time).start()).collect::<HashSet<_>>().len() {
            ..SLICES_MIN => 0,
            slices_count => slices_count * SLICE_BYTES,
        }
    }
}
