//! Goes through both sides in the order of time, and remembers the latest right row of each key. Memory grows with the keys, not
//! with the rows.

use super::exec::{Columns, Matching};
use arrow::array::{Array, ArrayRef, RecordBatch, make_comparator, new_null_array};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupClustering;
use datafusion::physical_plan::metrics::BaselineMetrics;
use functions::scalar::copies::Copies;
use futures::TryStreamExt;
use resources::bytes_of;
use std::cmp::Ordering;
use std::sync::Arc;

/// A batch among those that are held, and a row in it.
type Place = (usize, usize);

/// A row of NULLs.
const NO_MATCH: Place = (0, 0);
/// The number of a row with a NULL as its key or time.
const NO_KEY: usize = usize::MAX;
/// Right rows that are held beyond twice as many as are needed.
const SPARE_ROWS_MAX: usize = 65_536;

pub struct Merge {
    matching: Matching,
    schema: SchemaRef,
    /// `None` behind its end.
    right: Option<SendableRecordBatchStream>,
    /// Numbers the keys; `None` when the join has none.
    numbers: Option<Box<dyn GroupValues>>,
    /// The shown columns of right rows. The last batch is being read: it has these times and keys, and `next` is its next row.
    held: Vec<RecordBatch>,
    times: ArrayRef,
    keys: Vec<usize>,
    next: usize,
    /// By key.
    latest: Vec<Place>,
    /// By row of the left batch.
    matches: Vec<Place>,
    /// Rows and bytes of `held`.
    held_size: (usize, usize),
    memory: MemoryReservation,
    metrics: BaselineMetrics,
}

impl Merge {
    pub fn new(
        matching: Matching,
        right: SendableRecordBatchStream,
        schema: SchemaRef,
        memory: MemoryReservation,
        metrics: BaselineMetrics,
    ) -> Result<Merge> {
        let (input, [left_side, side]) = (right.schema(), &matching.sides);
        let keys = side.keys.iter().map(|key| input.field(*key).clone().with_nullable(true)).collect::<Vec<_>>();
        let numbers = (!keys.is_empty())
            .then(|| new_group_values(Arc::new(Schema::new(keys)), &GroupClustering::None))
            .transpose()?;
        let shown = &schema.fields()[left_side.shown..];
        let nulls = shown.iter().map(|field| new_null_array(field.data_type(), 1)).collect();
        Ok(Merge {
            held: vec![proto::batch_of(Arc::new(Schema::new(shown)), nulls, 1)?],
            times: new_null_array(input.field(side.time).data_type(), 0),
            right: Some(right),
            keys: Vec::new(),
            next: 0,
            latest: vec![NO_MATCH],
            matches: Vec::new(),
            held_size: (0, 0),
            matching,
            schema,
            numbers,
            memory,
            metrics,
        })
    }

    /// # Errors
    /// Of the right side; `53200` for more keys than fit into memory.
    pub async fn joined(&mut self, left: &RecordBatch) -> Result<RecordBatch> {
        let time = self.metrics.elapsed_compute().clone();
        let mut timer = time.timer();
        let keys = self.keys_of(left, 0)?;
        while !self.advance(left, &keys)?
            && let Some(right) = &mut self.right
        {
            timer.stop();
            let next = right.try_next().await?;
            timer.restart();
            match next {
                Some(batch) => self.hold(&batch)?,
                None => self.right = None,
            }
        }
        let columns = [left.columns()[..self.matching.sides[0].shown].to_vec(), self.rows_at(&self.matches)?].concat();
        self.matches.clear();
        self.metrics.record_output(left.num_rows());
        Ok(proto::batch_of(Arc::clone(&self.schema), columns, left.num_rows())?)
    }

    /// Whether all left rows have their matches. Else more right rows are needed.
    fn advance(&mut self, left: &RecordBatch, keys: &[usize]) -> Result<bool> {
        let compare = make_comparator(&self.times, left.column(self.matching.sides[0].time), self.matching.order())?;
        let last = if self.matching.takes_equal { Ordering::Equal } else { Ordering::Less };
        for (row, key) in keys.iter().enumerate().skip(self.matches.len()) {
            while self.next < self.keys.len() && compare(self.next, row) <= last {
                if let Some(latest) = self.latest.get_mut(self.keys[self.next]) {
                    *latest = (self.held.len() - 1, self.next);
                }
                self.next += 1;
            }
            if self.next == self.keys.len() && self.right.is_some() {
                return Ok(false);
            }
            self.matches.push(self.latest.get(*key).copied().unwrap_or(NO_MATCH));
        }
        Ok(true)
    }

    fn keys_of(&mut self, rows: &RecordBatch, side: usize) -> Result<Vec<usize>> {
        let Columns { keys, time, .. } = &self.matching.sides[side];
        let (columns, mut found) =
            (keys.iter().map(|key| Arc::clone(rows.column(*key))).collect::<Vec<_>>(), Vec::new());
        match &mut self.numbers {
            Some(numbers) => {
                numbers.intern(&columns, &mut found)?;
                self.latest.resize(numbers.len(), NO_MATCH);
            }
            None => found.resize(rows.num_rows(), 0),
        }
        for nulls in columns.iter().chain([rows.column(*time)]).filter_map(|column| column.logical_nulls()) {
            (!nulls.inner()).set_indices().for_each(|row| found[row] = NO_KEY);
        }
        let keys_bytes = self.numbers.as_ref().map_or(0, |numbers| numbers.size()) + size_of_val(&self.latest[..]);
        self.memory.try_resize(keys_bytes + self.held_size.1)?;
        Ok(found)
    }

    fn hold(&mut self, right: &RecordBatch) -> Result<()> {
        if self.held_size.0 > 2 * (self.latest.len() + self.matches.len()) + SPARE_ROWS_MAX {
            let needed = [&self.latest[..], &self.matches].concat();
            let columns = self.rows_at(&needed)?;
            self.latest.iter_mut().chain(&mut self.matches).enumerate().for_each(|(row, place)| *place = (1, row));
            self.held.truncate(1);
            self.held_size = (0, 0);
            self.push(columns, needed.len())?;
        }
        let Columns { time, shown, .. } = self.matching.sides[1];
        self.push(right.columns()[..shown].to_vec(), right.num_rows())?;
        (self.times, self.keys, self.next) = (Arc::clone(right.column(time)), self.keys_of(right, 1)?, 0);
        Ok(())
    }

    fn push(&mut self, columns: Vec<ArrayRef>, rows_count: usize) -> Result<()> {
        let rows = proto::batch_of(self.held[0].schema(), columns, rows_count)?;
        self.held_size = (self.held_size.0 + rows_count, self.held_size.1 + bytes_of(&rows));
        self.held.push(rows);
        Ok(())
    }

    fn rows_at(&self, places: &[Place]) -> Result<Vec<ArrayRef>> {
        let mut copies = Copies::default();
        let column =
            |at| copies.interleave(&self.held.iter().map(|rows| rows.column(at).as_ref()).collect::<Vec<_>>(), places);
        (0..self.matching.sides[1].shown).map(column).collect()
    }
}
