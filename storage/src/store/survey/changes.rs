//! Which series of a chunk have gained or lost rows since a commit. Rows and removals know their commits, so writes record nothing
//! for this.
//!
//! The chunk's time is cut into cells, and each cell collects its series. A cell gives up when they are too many, when one is NULL, or
//! when most of its rows have changed. Any series counts as changed there.

use super::{Stored, hull, projection_of, scalar_at};
use crate::error::{Result, StorageError};
use crate::store::Store;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use proto::failpoint::Bug;
use proto::statistics::{ChangedSeries, ChangesRequest, ScalarKind};
use proto::{CommitSeq, Scalar};
use roaring::RoaringBitmap;
use segment::SEQ;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

const CELLS_COUNT: usize = 256;
const CELL_SERIES_MAX: usize = if cfg!(test) { 2 } else { 1_000 };
/// Keeps the answer well below the size of a message.
const SERIES_BYTES_MAX: usize = 2 << 20;
/// This many changed rows are always read. Reading more would slow down the usual refresh, in which all series have new rows.
const FEW_ROWS: u64 = if cfg!(test) { 20 } else { 8 << 10 };

impl Store {
    /// # Errors
    /// As [`Store::scan`].
    pub fn changed_series(&self, request: &ChangesRequest) -> Result<Vec<ChangedSeries>, StorageError> {
        self.changed_series_until(request, CommitSeq::MAX)
    }

    /// Leaves out the commits after `until`.
    ///
    /// # Errors
    /// As [`Store::scan`].
    pub fn changed_series_until(
        &self,
        request: &ChangesRequest,
        until: CommitSeq,
    ) -> Result<Vec<ChangedSeries>, StorageError> {
        self.core.check()?;
        Ok(self.changed_cells(request, until)?.map_or_else(ChangedSeries::unknown, Cells::finish))
    }

    /// `None` when the store cannot tell.
    fn changed_cells(&self, request: &ChangesRequest, until: CommitSeq) -> Result<Option<Cells>> {
        let (time, all) = {
            let state = self.core.state.lock();
            state.check_readable(request.chunk, None)?;
            // Rows that were removed up to the horizon may have left no trace.
            let chunk = state.chunks.get(&request.chunk).filter(|chunk| chunk.horizon <= request.after);
            let Some(chunk) = chunk else { return Ok(None) };
            (chunk.layout.time, Stored::all_of(chunk, request.after).collect::<Vec<_>>())
        };
        let Some((time, bounds)) = time.zip(hull(all.iter().map(Stored::time))) else { return Ok(None) };
        let mut changed = Vec::new();
        for stored in all {
            let Some(positions) = self.changed_positions(&stored, request, until)? else { return Ok(None) };
            changed.push((stored, positions));
        }
        let mut cells = Cells::new(bounds);
        if changed.iter().map(|(_, positions)| positions.len()).sum::<u64>() > FEW_ROWS {
            cells.give_up_where_most_changed(&changed);
        }
        let projection = projection_of(&[(time, ScalarKind::Int), request.series]);
        for (stored, positions) in &changed {
            let is_needed = cells.cells[cells.of(stored)].iter().any(Option::is_some);
            if is_needed
                && !stored.read((&*self.core, request.chunk), positions, &projection, |rows| cells.add(rows))?
            {
                return Ok(None);
            }
        }
        Ok(Some(cells))
    }

    /// The rows that later commits up to `until` have added or removed. `None` if the segment is gone.
    fn changed_positions(
        &self,
        stored: &Stored,
        request: &ChangesRequest,
        until: CommitSeq,
    ) -> Result<Option<RoaringBitmap>> {
        let counts = |seq: u64| request.after.0 < seq && seq <= until.0;
        let (mut all, mut changed) = (RoaringBitmap::new(), RoaringBitmap::new());
        all.insert_range(0..stored.rows_count());
        match stored {
            Stored::Segment(segment, _) if segment.record.seq_max <= request.after.0 => {}
            Stored::Segment(segment, _) if counts(segment.record.seq_min) && counts(segment.record.seq_max) => {
                changed = all
            }
            Stored::Segment(..) => {
                let mut start = 0_u32;
                let note = |rows: &RecordBatch| {
                    let seqs = rows.column(0).as_primitive::<Int64Type>().values().iter().zip(start..);
                    changed.extend(seqs.filter(|(seq, _)| counts(seq.cast_unsigned())).map(|(_, at)| at));
                    start += rows.num_rows() as u32;
                };
                if !stored.read((&*self.core, request.chunk), &all, &projection_of(&[(SEQ, ScalarKind::Int)]), note)? {
                    return Ok(None);
                }
            }
            Stored::Block(block) => {
                for (_, (_, rows)) in block.writes().zip(block.parts()).filter(|(write, _)| counts(write.seq.0)) {
                    changed.insert_range(rows);
                }
            }
        }
        for (seq, rows) in stored.deletes().into_iter().flat_map(|deletes| deletes.within(request.after..)) {
            if counts(seq.0) && !Bug::SeriesOfRemovalsMissed.is_on() {
                changed |= rows.as_ref();
            }
        }
        Ok(Some(changed))
    }
}

struct Cells {
    /// The least and the greatest time of the chunk's rows.
    bounds: (i64, i64),
    width: u64,
    /// `None`: the cell has given up.
    cells: Vec<Option<Cell>>,
    series_bytes: usize,
}

#[derive(Clone)]
struct Cell {
    /// The least and the greatest time of its changed rows.
    time: (i64, i64),
    /// By the bytes of the value.
    series: BTreeMap<Vec<u8>, Scalar>,
}

impl Cells {
    fn new(bounds: (i64, i64)) -> Cells {
        let cells = vec![Some(Cell { time: (i64::MAX, i64::MIN), series: BTreeMap::new() }); CELLS_COUNT];
        Cells { bounds, width: bounds.1.abs_diff(bounds.0) / CELLS_COUNT as u64 + 1, cells, series_bytes: 0 }
    }

    fn at(&self, time: i64) -> usize {
        (time.abs_diff(self.bounds.0) / self.width) as usize
    }

    fn of(&self, stored: &Stored) -> RangeInclusive<usize> {
        let (min, max) = stored.time().unwrap_or(self.bounds);
        self.at(min)..=self.at(max)
    }

    /// Assumes that the rows of a segment or block are spread evenly over its time.
    fn give_up_where_most_changed(&mut self, changed: &[(Stored, RoaringBitmap)]) {
        let mut surplus = [0.0_f64; CELLS_COUNT];
        for (stored, positions) in changed {
            let covered = &mut surplus[self.of(stored)];
            let each = (2.0 * positions.len() as f64 - f64::from(stored.rows_count())) / covered.len() as f64;
            covered.iter_mut().for_each(|cell| *cell += each);
        }
        self.cells.iter_mut().zip(surplus).filter(|(_, surplus)| *surplus > 0.0).for_each(|(cell, _)| *cell = None);
    }

    /// `rows` have the time and the series.
    fn add(&mut self, rows: &RecordBatch) {
        let series = rows.column(1);
        let (texts, numbers) = (series.as_string_opt::<i32>(), series.as_primitive_opt::<Int64Type>());
        for (row, time) in rows.column(0).as_primitive::<Int64Type>().values().iter().enumerate() {
            let at = self.at(*time);
            let Some(cell) = &mut self.cells[at] else { continue };
            cell.time = (cell.time.0.min(*time), cell.time.1.max(*time));
            let number = numbers.map(|numbers| numbers.value(row).to_be_bytes());
            let bytes = texts.map(|texts| texts.value(row).as_bytes()).or(number.as_ref().map(|bytes| &bytes[..]));
            match bytes.filter(|_| series.is_valid(row)) {
                Some(bytes) if cell.series.contains_key(bytes) => {}
                Some(bytes)
                    if cell.series.len() < CELL_SERIES_MAX && self.series_bytes + bytes.len() < SERIES_BYTES_MAX =>
                {
                    self.series_bytes += bytes.len();
                    cell.series.extend(scalar_at(series, row).map(|value| (bytes.to_vec(), value)));
                }
                _ => self.cells[at] = None,
            }
        }
    }

    fn finish(self) -> Vec<ChangedSeries> {
        let Cells { bounds, width, cells, .. } = self;
        let changed = cells.into_iter().zip(0_u64..).filter_map(|(cell, at)| match cell {
            Some(cell) if cell.series.is_empty() => None,
            Some(cell) => Some(ChangedSeries { time: cell.time, series: Some(cell.series.into_values().collect()) }),
            None => {
                let start = bounds.0.saturating_add_unsigned(at * width);
                Some(ChangedSeries {
                    time: (start, start.saturating_add_unsigned(width - 1).min(bounds.1)),
                    series: None,
                })
            }
        });
        changed.collect()
    }
}
