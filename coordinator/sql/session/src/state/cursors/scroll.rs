//! The rows of a SCROLL cursor, which goes both ways: all that were read stay in memory. A cursor that says
//! nothing about it goes back too, as long as it has read few rows.

use arrow::array::{RecordBatch, UInt64Array};
use arrow::compute::take_record_batch;
use futures::stream::Fuse;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use planner::Memory;
use proto::{Error, Result};
use service::RowStream;
use std::sync::Arc;
use syntax::ast::FetchDirection;

/// Of the rows that a cursor keeps in case it is asked to go back.
const TRAIL_BYTES_MAX: usize = 256 << 10;

/// The batches that a stream has given, and their bytes; `None` once they were too many.
#[derive(Clone, Default)]
pub struct Trail(Arc<Mutex<Option<Kept>>>);

/// Batches, and their bytes.
type Kept = (Vec<RecordBatch>, usize);

impl Trail {
    pub fn behind(stream: RowStream) -> (Trail, RowStream) {
        let trail = Trail(Arc::new(Mutex::new(Some(Default::default()))));
        let kept = Arc::clone(&trail.0);
        let note = move |batch: &RecordBatch| {
            kept.lock().take_if(|(batches, bytes)| {
                *bytes += batch.get_array_memory_size();
                batches.push(batch.clone());
                *bytes > TRAIL_BYTES_MAX
            });
        };
        (trail, stream.inspect_ok(note).boxed())
    }

    /// Nothing is kept from now on.
    pub fn take(&self) -> Option<Vec<RecordBatch>> {
        self.0.lock().take().map(|(batches, _)| batches)
    }
}

pub struct Scroll {
    stream: Fuse<RowStream>,
    memory: Memory,
    read: Vec<RecordBatch>,
    /// Rows in `read`.
    count: u64,
    /// There are no others.
    ended: bool,
    /// The row it stands on, from 1; 0 before the first, `count + 1` behind the last.
    place: u64,
}

impl Scroll {
    pub fn new(stream: RowStream, memory: Memory) -> Scroll {
        Scroll { stream: stream.fuse(), memory, read: Vec::new(), count: 0, ended: false, place: 0 }
    }

    /// Reads until there are so many rows, or no others.
    ///
    /// # Errors
    /// `53200` when there is no memory for them; the query's own.
    pub async fn read_to(&mut self, count: u64) -> Result<()> {
        while !self.ended && self.count < count {
            match self.stream.next().await.transpose()? {
                Some(batch) => {
                    let batch = self.memory.hold(&batch)?;
                    self.count += batch.num_rows() as u64;
                    self.read.push(batch);
                }
                None => self.ended = true,
            }
        }
        Ok(())
    }

    /// The rows that the direction leads to, in its order; the cursor stands on the last of them, or beyond.
    ///
    /// # Errors
    /// As [`Scroll::read_to`].
    pub async fn go(&mut self, direction: FetchDirection) -> Result<Vec<RecordBatch>> {
        match direction {
            FetchDirection::Forward(0) | FetchDirection::Backward(0) | FetchDirection::Relative(0) => {
                self.rows(self.place, self.place)
            }
            FetchDirection::Forward(count) => {
                let (first, last) = (self.place + 1, self.place.saturating_add(count));
                self.read_to(last).await?;
                self.place = last.min(self.count + 1);
                self.rows(first, last)
            }
            FetchDirection::Backward(count) => {
                let (first, last) = (self.place.saturating_sub(count), self.place.saturating_sub(1));
                self.place = first;
                let rows = self.rows(first.max(1), last)?;
                rows.iter().rev().map(backwards).collect()
            }
            FetchDirection::Relative(distance) => self.to(self.place.saturating_add_signed(distance)).await,
            FetchDirection::Absolute(place @ 0..) => self.to(place.unsigned_abs()).await,
            FetchDirection::Absolute(from_end) => {
                self.read_to(u64::MAX).await?;
                self.to((self.count + 1).saturating_add_signed(from_end)).await
            }
        }
    }

    pub fn place(&self) -> u64 {
        self.place
    }

    /// The number of the row that it stands on, and that row.
    pub fn current(&self) -> Option<(u64, RecordBatch)> {
        Some((self.place, self.rows(self.place, self.place).ok()?.pop()?))
    }

    async fn to(&mut self, place: u64) -> Result<Vec<RecordBatch>> {
        self.read_to(place).await?;
        self.place = place.min(self.count + 1);
        self.rows(place, place)
    }

    /// Of those that were read.
    fn rows(&self, first: u64, last: u64) -> Result<Vec<RecordBatch>> {
        let (mut rows, mut before) = (Vec::new(), 0);
        for batch in &self.read {
            let after = before + batch.num_rows() as u64;
            let (from, to) = (first.max(before + 1), last.min(after));
            if from <= to && first > 0 {
                rows.push(batch.slice((from - before - 1) as usize, (to - from + 1) as usize));
            }
            before = after;
        }
        Ok(rows)
    }
}

fn backwards(batch: &RecordBatch) -> Result<RecordBatch> {
    let places = (0..batch.num_rows() as u64).rev().collect::<UInt64Array>();
    take_record_batch(batch, &places).map_err(|error| Error::internal(error.to_string()))
}
