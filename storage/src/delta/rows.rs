//! Rows of one write, or of several: an immutable Arrow batch. Unsorted; sealing sorts them. The arrays of a write point into
//! one copy of its bytes.

use crate::deletes::is_address;
use crate::error::{Result, StorageError};
use crate::keys::KeyRows;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions};
use arrow::compute::{cast, concat, filter, max, min};
use arrow::datatypes::{DataType, Int64Type};
use bytes::Bytes;
use parking_lot::Mutex;
use proto::data_node::FIELD_ID;
use proto::{ChunkLayout, ColumnId, ColumnPredicate, PredicateKind, Scalar};
use segment::{SEQ, comparable, storable};
use std::sync::Arc;

/// What a batch costs beyond its body: schema, arrays, list entries.
const BATCH_OVERHEAD_BYTES: usize = 2 << 10;
/// What a row costs beyond it in each unique key: its hash and number.
const KEY_ROW_BYTES: usize = 16;

/// A key's columns, and the rows by it; `None` when they lack a column.
type KnownKey = (Vec<ColumnId>, Option<Arc<KeyRows>>);

pub(crate) struct DeltaRows {
    pub(crate) batch: RecordBatch,
    /// One per column of `batch`.
    pub(crate) ids: Vec<ColumnId>,
    pub(crate) time_column: Option<ColumnId>,
    /// Smallest and largest value of the time column, both included.
    pub(crate) time: Option<(i64, i64)>,
    pub(crate) bytes: usize,
    /// How many unique keys the rows have.
    keys_count: usize,
    /// Made when a key is first asked for.
    keys: Mutex<Vec<KnownKey>>,
}

impl DeltaRows {
    /// # Errors
    /// `BadWrite` for bytes that are no batch, or a batch that does not fit the layout; `Unsupported` for a column type
    /// that cannot be sealed.
    pub(crate) fn decode(body: &Bytes, layout: &ChunkLayout) -> Result<DeltaRows> {
        // The body is a slice of a message or a log file, and would keep all of that in memory. A copy is also aligned, so that
        // Arrow does not copy some of the columns and keep the original for the others.
        let batch = proto::ipc::decode_body(Bytes::copy_from_slice(body))
            .map_err(|error| StorageError::BadWrite(error.message))?;
        let schema = batch.schema();
        let ids = schema.fields().iter().map(|field| {
            if !storable(field.data_type()) {
                let column = format!("storing column \"{}\" of type {}", field.name(), field.data_type());
                return Err(StorageError::Unsupported(format!("{column} is not supported yet")));
            }
            let id = field.metadata().get(FIELD_ID).and_then(|id| id.parse().ok()).map(ColumnId);
            id.ok_or_else(|| StorageError::BadWrite(format!("column \"{}\" has no field id", field.name())))
        });
        let ids = ids.collect::<Result<Vec<_>>>()?;
        if let Some(id) = ids.iter().find(|id| is_address(**id) || **id == SEQ) {
            return Err(StorageError::BadWrite(format!("{id} is no column of a table")));
        }
        if let Some(twice) = ids.iter().enumerate().find_map(|(at, id)| ids[..at].contains(id).then_some(id)) {
            return Err(StorageError::BadWrite(format!("column {twice} comes twice")));
        }
        let time = layout.time.map(|time| time_bounds(&batch, &ids, time)).transpose()?.flatten();
        let keys_count = layout.keys.len();
        let bytes = body.len() + BATCH_OVERHEAD_BYTES + batch.num_rows() * KEY_ROW_BYTES * keys_count;
        Ok(DeltaRows { batch, ids, time_column: layout.time, time, bytes, keys_count, keys: Mutex::default() })
    }

    /// Whether the rows can be put together with others.
    pub(super) fn is_like(&self, other: &DeltaRows) -> bool {
        let timed = |rows: &DeltaRows| (rows.time_column, rows.time.is_some());
        let schema = self.batch.schema();
        self.ids == other.ids
            && timed(self) == timed(other)
            && schema == other.batch.schema()
            && !schema.fields().iter().any(|field| is_list_of_views(field.data_type()))
    }

    /// The rows of all, one after the other, in memory of their own. They are alike.
    pub(super) fn concatenated(all: &[&DeltaRows]) -> DeltaRows {
        let first = all[0];
        let columns = (0..first.batch.num_columns()).map(|at| {
            let parts = all.iter().map(|rows| rows.batch.column(at).as_ref()).collect::<Vec<_>>();
            compact(concat(&parts).expect("columns of one type, far from any limit"))
        });
        let times = all.iter().filter_map(|rows| rows.time);
        let time = times.reduce(|(low, high), (min, max)| (low.min(min), high.max(max)));
        first.with_columns(columns.collect(), all.iter().map(|rows| rows.batch.num_rows()).sum(), time)
    }

    /// Some of the rows, in memory of their own.
    pub(crate) fn filtered(&self, kept: &BooleanArray) -> DeltaRows {
        let columns = self.batch.columns().iter();
        let columns = columns.map(|column| compact(filter(column, kept).expect("a mask as long as the column")));
        self.with_columns(columns.collect(), kept.true_count(), self.time)
    }

    fn with_columns(&self, columns: Vec<ArrayRef>, rows: usize, time: Option<(i64, i64)>) -> DeltaRows {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(self.batch.schema(), columns, &options);
        let batch = batch.expect("columns as the schema has them");
        let bytes = batch.get_array_memory_size() + BATCH_OVERHEAD_BYTES + rows * KEY_ROW_BYTES * self.keys_count;
        let (ids, time_column, keys_count) = (self.ids.clone(), self.time_column, self.keys_count);
        DeltaRows { batch, ids, time_column, time, bytes, keys_count, keys: Mutex::default() }
    }

    /// `None` when the rows lack a column of the key: no row has a key then.
    pub(crate) fn key_rows(&self, key: &[ColumnId]) -> Result<Option<Arc<KeyRows>>> {
        let mut keys = self.keys.lock();
        if let Some((_, rows)) = keys.iter().find(|(other, _)| other == key) {
            return Ok(rows.clone());
        }
        let rows = KeyRows::of(&self.batch, &self.ids, key)?.map(Arc::new);
        keys.push((key.to_vec(), rows.clone()));
        Ok(rows)
    }

    /// Whether any row can satisfy the predicates: looks at the time column's bounds only.
    pub(crate) fn may_match(&self, predicates: &[ColumnPredicate]) -> bool {
        let Some((low, high)) = self.time else { return true };
        predicates.iter().filter(|predicate| Some(predicate.column) == self.time_column).all(|predicate| {
            let below = |value: &Scalar| matches!(value, Scalar::Int(value) if *value < low);
            let above = |value: &Scalar| matches!(value, Scalar::Int(value) if *value > high);
            match &predicate.kind {
                PredicateKind::Range { min, max } => {
                    !min.as_ref().is_some_and(above) && !max.as_ref().is_some_and(below)
                }
                PredicateKind::Test(_) => true,
                PredicateKind::Within(ranges) => ranges.has_any_of(low, high),
                PredicateKind::OneOf(values) => !values.iter().all(|value| below(value) || above(value)),
            }
        })
    }
}

/// Views hold on to the memory that they were made from.
pub(crate) fn compact(column: ArrayRef) -> ArrayRef {
    match column.data_type() {
        DataType::BinaryView => Arc::new(column.as_binary_view().gc()),
        DataType::Utf8View => Arc::new(column.as_string_view().gc()),
        _ => column,
    }
}

fn is_list_of_views(data_type: &DataType) -> bool {
    use DataType::{BinaryView, List, Utf8View};
    matches!(data_type, List(element) if matches!(element.data_type(), BinaryView | Utf8View) || is_list_of_views(element.data_type()))
}

/// `None` when there is no row with a time.
fn time_bounds(batch: &RecordBatch, ids: &[ColumnId], time: ColumnId) -> Result<Option<(i64, i64)>> {
    let at = ids.iter().position(|id| *id == time);
    let at = at.ok_or_else(|| StorageError::BadWrite(format!("the time column {time} is missing")))?;
    if comparable(batch.column(at).data_type()) { bounds(batch.column(at)) } else { Ok(None) }
}

/// Smallest and largest value of a column of times; `None` when all are NULL.
pub(crate) fn bounds(times: &ArrayRef) -> Result<Option<(i64, i64)>> {
    let integers = cast(times, &DataType::Int64)?;
    let integers = integers.as_primitive::<Int64Type>();
    Ok(min(integers).zip(max(integers)))
}
