//! Rows of one write, or of several: immutable columns in memory of their own. Unsorted; sealing sorts them.

use super::budget::Charge;
use super::column::{Column, Form, Positions, compact};
use super::dictionary::SharedEntries;
use super::intake::Intakes;
use super::verdict::{Verdict, verdict};
use super::watermarks::{Arrival, Stamp};
use crate::delta::threshold;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions};
use arrow::compute::{cast, max, min};
use arrow::datatypes::{DataType, Int64Type, Schema, SchemaRef, TimestampMicrosecondType};
use bytes::Bytes;
use parking_lot::Mutex;
use proto::data_node::FIELD_ID;
use proto::{ChunkWrite, ColumnId, ColumnPredicate, IndexKey, in_place};
use roaring::RoaringBitmap;
use segment::address::is_address;
use segment::keys::{KeyHashes, KeyRows};
use segment::{SEQ, SortedIndex, comparable, storable};
use std::sync::Arc;
use wal::error::{Result, StorageError};

/// What a batch costs beyond its values: schema, arrays, list entries.
const BATCH_OVERHEAD_BYTES: usize = 2 << 10;
/// What a row costs in each unique key that is searched: its hash and number. Rows that came in time order are not charged,
/// although a late row makes the blocks of its time build their hashes.
const KEY_ROW_BYTES: usize = 16;
/// Blocks of these sizes have an index of series, at two bytes a row.
const INDEXED_ROWS_MIN: usize = threshold(256, 8);
const INDEXED_ROWS_MAX: usize = 1 << 16;
/// Smaller writes to a table without a time stay plain. Such rows are mostly read and changed one by one.
const ENCODED_BYTES_MIN: usize = 16 << 10;

pub struct DeltaRows {
    /// With the types that were written.
    pub schema: SchemaRef,
    /// One per field of `schema`.
    pub ids: Vec<ColumnId>,
    columns: Vec<Column>,
    len: usize,
    pub time_column: Option<ColumnId>,
    /// No value of the time column is outside of this range, both ends included.
    pub time: Option<(i64, i64)>,
    /// The first column that segments are sorted by, unless that is the time.
    series_column: Option<ColumnId>,
    /// Without the dictionaries.
    pub bytes: usize,
    /// About the size of the rows with their texts decoded.
    pub plain_bytes: usize,
    /// Only the rows of one write have it.
    pub arrival: Option<Arrival>,
    pub stamp: Option<Stamp>,
    /// How many unique keys the rows are charged for.
    keys_count: usize,
    /// Made when a key is first asked for.
    keys: Mutex<Vec<(Vec<ColumnId>, KeyHashes)>>,
    pub(super) indexes: Mutex<Vec<IndexSlot>>,
}

/// An index that a scan has wanted of the rows.
pub(super) struct IndexSlot {
    pub key: IndexKey,
    /// `None` until it has been built, and if there was no room.
    pub index: Option<(Arc<SortedIndex>, Charge)>,
}

impl DeltaRows {
    /// # Errors
    /// `BadWrite` for bytes that are no batch, or a batch that does not fit the layout; `Unsupported` for a column type
    /// that cannot be sealed.
    pub fn decode(write: &ChunkWrite, intakes: &Intakes) -> Result<DeltaRows> {
        let (body, layout) = (&write.body, &write.layout);
        let decode = |body: Bytes| proto::ipc::decode_body(body).map_err(|error| StorageError::BadWrite(error.message));
        // The body is a slice of a message or a log file, and would keep all of that in memory. Either each column is copied
        // as it is encoded, or all values together, or the body as a whole.
        let (tiny, tiny_bytes) = layout.time.and_then(|_| proto::ipc::decode_tiny(body)).unzip();
        let borrowed = (layout.time.is_some() || proto::ipc::values_bytes(body) >= ENCODED_BYTES_MIN)
            .then(|| tiny.map_or_else(|| decode(body.clone()), Ok));
        let is_copyable = |ty: &DataType| !is_list_of_views(ty) && !matches!(ty, DataType::Dictionary(..));
        let borrowed =
            borrowed.transpose()?.filter(|batch| batch.columns().iter().all(|array| is_copyable(array.data_type())));
        let is_encoded = borrowed.is_some();
        let batch = borrowed.map_or_else(|| decode(Bytes::copy_from_slice(body)), Ok)?;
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
        if !ids.is_sorted_by(|a, b| a < b)
            && let Some(twice) = ids.iter().enumerate().find_map(|(at, id)| ids[..at].contains(id).then_some(id))
        {
            return Err(StorageError::BadWrite(format!("column {twice} comes twice")));
        }
        let time = layout.time.map(|time| time_bounds(&batch, &ids, time)).transpose()?.flatten();
        let intake = is_encoded.then(|| intakes.for_write(write.chunk));
        let arrival = intake.as_ref().and_then(|intake| intake.arrive(&batch, &ids, layout));
        let columns = match &intake {
            Some(intake) => intake.encode(&batch, tiny_bytes.is_some(), &ids, layout),
            None => batch.columns().iter().map(|array| Column::new(Arc::clone(array), Form::Plain)).collect(),
        };
        let is_unique = layout.sort.len() == 1 && layout.is_sorted_by_key();
        let rows = DeltaRows {
            schema,
            ids,
            bytes: match tiny_bytes {
                Some(bytes) => bytes + columns.iter().map(|column| size_of_val(&*column.array)).sum::<usize>(),
                None if is_encoded => bytes_of(&columns),
                None => body.len(),
            },
            columns,
            len: batch.num_rows(),
            time_column: layout.time,
            time,
            series_column: layout.sort.first().copied().filter(|id| Some(*id) != layout.time && !is_unique),
            plain_bytes: body.len(),
            stamp: arrival.as_ref().map(Arrival::stamp),
            keys_count: layout.keys.len() - usize::from(arrival.as_ref().is_some_and(|arrival| arrival.late.is_none())),
            arrival,
            keys: Mutex::default(),
            indexes: Mutex::default(),
        };
        Ok(rows.with_overhead())
    }

    fn with_overhead(mut self) -> DeltaRows {
        let row_bytes = KEY_ROW_BYTES * self.keys_count + self.indexed_column().map_or(0, |_| size_of::<u16>());
        self.bytes += BATCH_OVERHEAD_BYTES + self.len * row_bytes;
        self
    }

    #[allow(clippy::len_without_is_empty, reason = "callers need the count")]
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn column(&self, id: ColumnId) -> Option<&Column> {
        Some(&self.columns[self.position(id)?])
    }

    /// A scan asks for each of its columns, which may be very many. Their ids nearly always ascend.
    fn position(&self, id: ColumnId) -> Option<usize> {
        self.ids.binary_search(&id).ok().or_else(|| self.ids.iter().position(|other| *other == id))
    }

    /// The type in which a column was written.
    pub(super) fn data_type(&self, id: ColumnId) -> Option<&DataType> {
        Some(self.schema.field(self.position(id)?).data_type())
    }

    /// The column in which `Column::look_up` may be used.
    pub(super) fn indexed_column(&self) -> Option<ColumnId> {
        let has_integers = |id: &ColumnId| self.column(*id).is_some_and(|column| column.array.data_type().is_integer());
        self.series_column.filter(|id| (INDEXED_ROWS_MIN..=INDEXED_ROWS_MAX).contains(&self.len) && has_integers(id))
    }

    /// How many series the chunk's dictionary has, or 0.
    pub fn series_count(&self) -> usize {
        self.series_column.and_then(|id| self.column(id)?.dictionary()).map_or(0, |dictionary| dictionary.len())
    }

    /// The rows as they were written.
    pub fn plain(&self) -> RecordBatch {
        batch_of(Arc::clone(&self.schema), self.columns.iter().map(Column::plain).collect(), self.len)
    }

    /// Some rows as they were written, in memory of their own.
    pub fn taken(&self, positions: &[u32]) -> RecordBatch {
        let list = Positions::List(positions.to_vec().into());
        let columns = self.columns.iter().map(|column| compact(column.at(&list).plain()));
        batch_of(Arc::clone(&self.schema), columns.collect(), positions.len())
    }

    /// Some values of a column as they were written.
    pub fn values_at(&self, id: ColumnId, positions: &[u32]) -> Option<ArrayRef> {
        Some(self.column(id)?.at(&Positions::List(positions.to_vec().into())).plain())
    }

    /// As `plain`, but dictionary-encoded texts stay so.
    pub fn encoded(&self, shared: &SharedEntries) -> RecordBatch {
        let columns = self.columns.iter().map(|column| column.encoded(shared)).collect::<Vec<_>>();
        let fields = self.schema.fields().iter().zip(&columns);
        let fields = fields.map(|(field, array)| field.as_ref().clone().with_data_type(array.data_type().clone()));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        batch_of(schema, columns, self.len)
    }

    /// Whether the rows can be put together with others.
    pub(super) fn is_like(&self, other: &DeltaRows) -> bool {
        let timed = |rows: &DeltaRows| (rows.time_column, rows.time.is_some());
        self.ids == other.ids
            && timed(self) == timed(other)
            && self.schema == other.schema
            && !self.schema.fields().iter().any(|field| is_list_of_views(field.data_type()))
    }

    /// Whether they can be put together without decoding a column.
    pub(super) fn has_forms_of(&self, other: &DeltaRows) -> bool {
        self.columns.iter().zip(&other.columns).all(|(a, b)| a.form == b.form)
    }

    /// The rows of all, one after the other, in memory of their own. They are alike.
    pub(super) fn concatenated(all: &[&DeltaRows]) -> DeltaRows {
        let column = |at: usize| Column::concatenated(&all.iter().map(|rows| &rows.columns[at]).collect::<Vec<_>>());
        let times = all.iter().filter_map(|rows| rows.time);
        let rows = DeltaRows {
            time: times.reduce(|(low, high), (min, max)| (low.min(min), high.max(max))),
            plain_bytes: all.iter().map(|rows| rows.plain_bytes).sum(),
            stamp: Stamp::common(all.iter().map(|rows| rows.stamp.clone())),
            keys_count: all.iter().map(|rows| rows.keys_count).max().unwrap_or(0),
            ..all[0].with_columns((0..all[0].ids.len()).map(column), all.iter().map(|rows| rows.len).sum())
        };
        rows.with_overhead()
    }

    /// Some of the rows, in memory of their own.
    pub fn filtered(&self, kept: &BooleanArray) -> DeltaRows {
        let kept = Positions::List(kept.values().set_indices_u32().collect::<Vec<_>>().into());
        self.with_columns(self.columns.iter().map(|column| column.at(&kept)), kept.len()).with_overhead()
    }

    fn with_columns(&self, columns: impl Iterator<Item = Column>, len: usize) -> DeltaRows {
        let columns = columns.map(|column| Column::new(compact(column.array), column.form)).collect::<Vec<_>>();
        DeltaRows {
            schema: Arc::clone(&self.schema),
            ids: self.ids.clone(),
            bytes: bytes_of(&columns),
            columns,
            len,
            plain_bytes: self.plain_bytes * len / self.len.max(1),
            arrival: None,
            stamp: self.stamp.clone(),
            keys: Mutex::default(),
            indexes: Mutex::default(),
            ..*self
        }
    }

    /// Decodes a key's columns, and remembers their hashes. `None` when the rows lack one: no row has a key then.
    pub fn key_rows(&self, key: &[ColumnId]) -> Result<Option<Arc<KeyRows>>> {
        let columns = key.iter().map(|id| Some(self.column(*id)?.plain())).collect::<Option<Vec<_>>>();
        let Some(columns) = columns else { return Ok(None) };
        let rows = in_place::blocking_if(self.len() > super::SMALL_ROWS as usize, || KeyRows::new(columns))?;
        let mut keys = self.keys.lock();
        keys.retain(|(other, _)| other != key);
        keys.push((key.to_vec(), rows.shared_hashes()));
        Ok(Some(Arc::new(rows)))
    }

    /// `None` before the first search for the key.
    pub fn key_hashes(&self, key: &[ColumnId]) -> Option<KeyHashes> {
        self.keys.lock().iter().find(|(other, _)| other == key).map(|(_, hashes)| Arc::clone(hashes))
    }

    /// Pairs of a row of `probe` and one of these with the same key. The rows at the `skipped` positions are not compared.
    pub fn key_matches(&self, key: &[ColumnId], probe: &KeyRows, skipped: &RoaringBitmap) -> Result<Vec<(u32, u32)>> {
        if skipped.len() == self.len as u64 {
            return Ok(Vec::new());
        }
        let is_same_type = probe.has_types(key.iter().filter_map(|id| self.data_type(*id)));
        if let Some(hashes) = self.key_hashes(key).filter(|_| is_same_type) {
            return probe.matches_by(&hashes, skipped, |rows| {
                let rows = Positions::List(rows.into());
                key.iter().filter_map(|id| Some(self.column(*id)?.at(&rows).plain())).collect()
            });
        }
        let Some(rows) = self.key_rows(key)? else { return Ok(Vec::new()) };
        let mut matches = probe.matches(&*rows.with_types_of(probe)?)?;
        matches.retain(|(_, own)| !skipped.contains(*own));
        Ok(matches)
    }

    /// Whether any row can satisfy the predicates, by the statistics of the columns.
    pub(crate) fn may_match(&self, predicates: &[ColumnPredicate]) -> bool {
        predicates.iter().all(|predicate| {
            self.column(predicate.column).is_none_or(|column| verdict(&predicate.kind, column) != Verdict::None)
        })
    }
}

fn bytes_of(columns: &[Column]) -> usize {
    columns.iter().map(|column| column.array.get_array_memory_size()).sum()
}

fn batch_of(schema: SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> RecordBatch {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(schema, columns, &options).expect("columns as the schema has them")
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
pub fn bounds(times: &ArrayRef) -> Result<Option<(i64, i64)>> {
    if let Some(times) = times.as_primitive_opt::<TimestampMicrosecondType>() {
        return Ok(min(times).zip(max(times)));
    }
    let integers = cast(times, &DataType::Int64)?;
    let integers = integers.as_primitive::<Int64Type>();
    Ok(min(integers).zip(max(integers)))
}
