//! Finds the spans whose rows have changed by computing their partials again, and comparing those with the stored ones.
//!
//! This is for spans that may have changed, but of which no data node can tell. Refreshing them all would give finished rows today's
//! prices after a mere restart.

use crate::{Host, Partials};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type};
use arrow::error::ArrowError;
use arrow::row::{RowConverter, SortField};
use definitions::continuous::{Imported, RANGES_MAX, times_of};
use futures::TryStreamExt;
use planner::{Layout, Maintenance};
use proto::{Error, Result, TimeRange, TimeRanges};
use std::collections::{BTreeSet, HashMap};

/// The memory for the stored partials of one pass.
const STORED_BYTES_MAX: usize = 32 << 20;
/// Sums of the same floats differ in their last digits if they are added in another order.
const RELATIVE_ERROR_MAX: f64 = 1e-12;
/// The class of SQLSTATEs for values that an expression cannot compute.
const DATA_EXCEPTION: &str = "22";

/// What a partial has beside the bytes of its exact columns.
struct Partial {
    start: i64,
    floats: Vec<Option<f64>>,
}

impl Partials {
    /// Those of the `spans` in which the source's rows do not give the stored partials. Without partials, that is all of them.
    pub(crate) async fn changed_among(&self, session: &mut dyn Host, spans: &TimeRanges) -> Result<TimeRanges> {
        let count_column = self.aggregate.finished.and_then(|finished| finished.count_column);
        let Some(first_state) = count_column.filter(|_| !spans.is_empty()) else { return Ok(spans.clone()) };
        // A bucket without stored partials has no values to keep, and its rows need not be read twice.
        let bucket = &self.aggregate.bucket;
        let stored = self.spans_in(session, Maintenance::Stored(bucket.buckets_around(spans))).await?;
        let mut changed = spans.without(&bucket.buckets_around(&stored));
        let mut parts = vec![spans.without(&changed)];
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            let later = bucket.spans_around(&part.latest(part.length().div_ceil(2))).intersection(&part);
            match self.differing(session, &part, first_state).await {
                Ok(Some(differing)) => changed = changed.union(&differing),
                Ok(None) if later != part => parts.extend([part.without(&later), later]),
                // A bad row must fail only a refresh whose window has it.
                Err(error) if error.code.class() != DATA_EXCEPTION => return Err(error),
                Ok(None) | Err(_) => changed = changed.union(&part),
            }
        }
        Ok(changed.coarsened(RANGES_MAX).intersection(spans))
    }

    /// `None` if the stored partials of these spans are too many for one pass.
    async fn differing(
        &self,
        session: &mut dyn Host,
        spans: &TimeRanges,
        first_state: usize,
    ) -> Result<Option<TimeRanges>> {
        let (mut stored, mut bytes, mut starts) = (HashMap::new(), 0, BTreeSet::new());
        let mut rows = self.query(session, Maintenance::Stored(spans.clone())).await?;
        while let Some(batch) = rows.try_next().await? {
            for (exact, partial) in self.live_partials(&batch, first_state)? {
                bytes += size_of::<(Vec<u8>, Partial)>() + exact.len() + size_of_val(&partial.floats[..]);
                starts.extend(stored.insert(exact, partial).map(|twin| twin.start));
            }
            if bytes > STORED_BYTES_MAX {
                return Ok(None);
            }
        }
        let (times, late) = (spans.without(&self.coverage.history), self.coverage.archived.clone());
        let mut rows = self.query(session, Maintenance::Compute { times, chunks: None, late }).await?;
        while let Some(batch) = rows.try_next().await? {
            for (exact, partial) in self.live_partials(&batch, first_state)? {
                if !stored.remove(&exact).is_some_and(|former| former.is_close_to(&partial)) {
                    starts.insert(partial.start);
                }
            }
        }
        starts.extend(stored.into_values().map(|gone| gone.start));
        let starts = starts.into_iter().filter_map(|start| TimeRange::new(start, start.saturating_add(1)));
        Ok(Some(self.aggregate.bucket.spans_around(&starts.collect())))
    }

    /// The partials of the batch that are not history, each after the bytes of its start, its keys and its exact states.
    fn live_partials(&self, batch: &RecordBatch, first_state: usize) -> Result<Vec<(Vec<u8>, Partial)>> {
        let internal = |error: ArrowError| Error::internal(error.to_string());
        let (mut exact, mut floats) = (Vec::<ArrayRef>::new(), Vec::<ArrayRef>::new());
        let own = self.table.columns.iter().take_while(|column| Imported::position_of(column.id).is_none());
        for (at, column) in own.enumerate() {
            match column.ty.arrow() {
                DataType::Float64 if at >= first_state => {
                    floats.push(cast(batch.column(at), &DataType::Float64).map_err(internal)?)
                }
                ty => exact.push(cast(batch.column(at), &ty).map_err(internal)?),
            }
        }
        let late = exact.remove(Layout::LATE);
        let fields = exact.iter().map(|column| SortField::new(column.data_type().clone())).collect();
        let rows =
            RowConverter::new(fields).and_then(|converter| converter.convert_columns(&exact)).map_err(internal)?;
        let (starts, mut partials) = (times_of(exact[Layout::START].as_ref())?, Vec::new());
        for (row, start) in starts.values().iter().copied().enumerate() {
            if late.as_boolean().value(row) || !self.coverage.archived.contains(start) {
                let value =
                    |column: &ArrayRef| column.is_valid(row).then(|| column.as_primitive::<Float64Type>().value(row));
                partials.push((
                    rows.row(row).data().to_vec(),
                    Partial { start, floats: floats.iter().map(value).collect() },
                ));
            }
        }
        Ok(partials)
    }
}

impl Partial {
    fn is_close_to(&self, other: &Partial) -> bool {
        self.floats.iter().zip(&other.floats).all(|pair| match pair {
            (Some(a), Some(b)) if a.is_finite() => (a - b).abs() <= RELATIVE_ERROR_MAX * a.abs(),
            (a, b) => a.map(f64::to_bits) == b.map(f64::to_bits),
        })
    }
}
