//! A sort of all rows in memory. Their keys become bytes that compare as the rows do (Arrow's row format); the rows are sorted by
//! the first eight of these as a number, those that are equal there by the next eight, and so on. Equal rows keep their order.
//! What does not fit into memory is left to DataFusion's sort, which spills.

use crate::operators::feed::Feed;
use crate::operators::substitute::{Operator, Run};
use arrow::array::RecordBatch;
use arrow::compute::interleave_record_batch;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::metrics::MetricValue;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures::{StreamExt, TryStreamExt, stream};
use resources::bytes_of;
use std::sync::Arc;

/// Sorting them takes about a second, in which nobody can cancel it.
const ROWS_MAX: usize = 8 << 20;
/// So few rows are compared by all that is left of their keys.
const FEW_ROWS: usize = 8;
const WORD_BYTES: usize = size_of::<u64>();

pub(crate) struct Sort {
    order: LexOrdering,
    fields: Vec<SortField>,
}

impl Sort {
    /// `None` for a sort with a limit, of rows that are in order already, or by types without such bytes.
    pub fn of(sort: &SortExec) -> Result<Option<Sort>> {
        if sort.fetch().is_some() || sort.input().equivalence_properties().ordering_satisfy(sort.expr().clone())? {
            return Ok(None);
        }
        let schema = sort.schema();
        let fields =
            sort.expr().iter().map(|key| Ok(SortField::new_with_options(key.expr.data_type(&schema)?, key.options)));
        let fields = fields.collect::<Result<Vec<_>>>()?;
        let fits = RowConverter::supports_fields(&fields) && !schema.fields().is_empty();
        Ok(fits.then(|| Sort { order: sort.expr().clone(), fields }))
    }
}

impl Operator for Sort {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let schema = Arc::clone(&run.schema);
        let sorted = sorted(self.order.clone(), RowConverter::new(self.fields.clone())?, input, run);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::once(sorted).try_flatten())))
    }
}

/// A row, and the part of its key that is looked at.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    word: u64,
    batch: u32,
    row: u32,
}

async fn sorted(
    order: LexOrdering,
    converter: RowConverter,
    mut input: SendableRecordBatchStream,
    run: Run,
) -> Result<SendableRecordBatchStream> {
    let memory = MemoryConsumer::new(format!("Sort[{}]", run.stream)).with_can_spill(true);
    let memory = memory.register(run.context.memory_pool());
    let (mut batches, mut keys, mut rows) = (Vec::new(), Vec::new(), 0);
    while let Some(batch) = input.try_next().await? {
        let busy = run.metrics.elapsed_compute().timer();
        let columns = order.iter().map(|key| key.expr.evaluate(&batch)?.into_array(batch.num_rows()));
        let own = converter.convert_columns(&columns.collect::<Result<Vec<_>>>()?)?;
        let bytes = bytes_of(&batch) + own.size() + batch.num_rows() * size_of::<Entry>();
        rows += batch.num_rows();
        batches.push(batch);
        keys.push(own);
        busy.done();
        if rows > ROWS_MAX || memory.try_grow(bytes).is_err() {
            let all = stream::iter(batches).map(Ok).chain(input);
            let all = Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&run.schema), all));
            drop((keys, memory));
            let spilling = external(order, all, &run)?;
            let counted = spilling.inspect_ok(move |batch| run.metrics.record_output(batch.num_rows()));
            return Ok(Box::pin(RecordBatchStreamAdapter::new(counted.get_ref().schema(), counted)));
        }
    }
    let busy = run.metrics.elapsed_compute().timer();
    let entries = in_order(&keys);
    memory.shrink(keys.iter().map(Rows::size).sum());
    busy.done();
    Ok(gathered(batches, entries, memory, run))
}

/// DataFusion's sort, which spills. What it spills and its time count as the run's.
fn external(order: LexOrdering, rows: SendableRecordBatchStream, run: &Run) -> Result<SendableRecordBatchStream> {
    let sort = SortExec::new(order, Feed::of(rows));
    let output = sort.execute(0, Arc::clone(&run.context))?;
    for metric in sort.metrics().unwrap_or_default().iter() {
        if matches!(metric.value(), MetricValue::SpilledBytes(_) | MetricValue::ElapsedCompute(_)) {
            run.all_metrics.register(Arc::clone(metric));
        }
    }
    Ok(output)
}

fn in_order(keys: &[Rows]) -> Vec<Entry> {
    let key = |entry: &Entry| keys[entry.batch as usize].row(entry.row as usize).data();
    let mut entries = Vec::with_capacity(keys.iter().map(Rows::num_rows).sum());
    for (batch, rows) in (0..).zip(keys) {
        entries.extend((0..rows.num_rows() as u32).map(|row| Entry { word: 0, batch, row }));
    }
    // Rows in the order in which they came, and how many bytes of their keys are equal.
    let mut ties = vec![(0..entries.len(), 0)];
    while let Some((range, equal)) = ties.pop() {
        let (first, tied) = (range.start, &mut entries[range]);
        if tied.len() <= FEW_ROWS {
            tied.sort_by_key(|entry| &key(entry)[equal..]);
            continue;
        }
        let common = |length: usize, entry: &Entry| {
            let (a, b) = (&key(&tied[0])[equal..], &key(entry)[equal..]);
            Some(a[..length].iter().zip(b).take_while(|(a, b)| a == b).count()).filter(|length| *length > 0)
        };
        let equal = equal + tied.iter().try_fold(key(&tied[0]).len() - equal, common).unwrap_or(0);
        // No key begins with another whole one: if one ends here, all do.
        if key(&tied[0]).len() == equal {
            continue;
        }
        tied.iter_mut().for_each(|entry| entry.word = word(&key(entry)[equal..]));
        tied.sort_unstable();
        let mut start = first;
        for same in tied.chunk_by(|a, b| a.word == b.word) {
            if same.len() > 1 && key(&same[0]).len() > equal + WORD_BYTES {
                ties.push((start..start + same.len(), equal + WORD_BYTES));
            }
            start += same.len();
        }
    }
    entries
}

fn word(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_else(|| {
        let mut padded = [0; WORD_BYTES];
        padded[..bytes.len()].copy_from_slice(bytes);
        padded
    }))
}

fn gathered(
    batches: Vec<RecordBatch>,
    entries: Vec<Entry>,
    memory: MemoryReservation,
    run: Run,
) -> SendableRecordBatchStream {
    let (schema, batch_rows) = (Arc::clone(&run.schema), run.batch_rows());
    let output = stream::iter((0..entries.len()).step_by(batch_rows)).map(move |start| {
        let (_held, _busy) = (&memory, run.metrics.elapsed_compute().timer());
        let places = entries[start..].iter().take(batch_rows).map(|entry| (entry.batch as usize, entry.row as usize));
        let batch = interleave_record_batch(&batches.iter().collect::<Vec<_>>(), &places.collect::<Vec<_>>())?;
        run.metrics.record_output(batch.num_rows());
        Ok(batch)
    });
    datafusion::physical_plan::coop::make_cooperative(Box::pin(RecordBatchStreamAdapter::new(schema, output)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, Int32Array, StringArray};
    use arrow::compute::SortOptions;
    use arrow::datatypes::DataType;
    use proptest::prelude::*;
    use std::cmp::Reverse;

    proptest! {
        /// Texts ascending with NULL first, then numbers descending with NULL last: as Rust orders these.
        #[test]
        fn rows_are_in_the_order_of_a_stable_sort(
            batches in prop::collection::vec(prop::collection::vec(
                (prop::option::of("(a long common beginning|b)?[ab\\x00]{0,3}"), prop::option::of(-3..3i32)), 0..200), 0..5),
        ) {
            let descending = SortOptions { descending: true, nulls_first: false };
            let fields = vec![SortField::new(DataType::Utf8), SortField::new_with_options(DataType::Int32, descending)];
            let converter = RowConverter::new(fields).unwrap();
            let keys = batches.iter().map(|rows| {
                let texts: ArrayRef = Arc::new(rows.iter().map(|row| row.0.clone()).collect::<StringArray>());
                let numbers: ArrayRef = Arc::new(rows.iter().map(|row| row.1).collect::<Int32Array>());
                converter.convert_columns(&[texts, numbers]).unwrap()
            });
            let found = in_order(&keys.collect::<Vec<_>>());
            let places = batches.iter().enumerate().flat_map(|(batch, rows)| (0..rows.len()).map(move |row| (batch, row)));
            let mut wanted = places.collect::<Vec<_>>();
            wanted.sort_by_key(|(batch, row)| (&batches[*batch][*row].0, Reverse(batches[*batch][*row].1)));
            let found = found.iter().map(|entry| (entry.batch as usize, entry.row as usize));
            prop_assert_eq!(found.collect::<Vec<_>>(), wanted);
        }
    }
}
