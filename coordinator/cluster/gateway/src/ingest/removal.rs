//! Addresses of rows to remove, as a scan gave them, as what nodes take: one body per chunk, columns all the way.

use super::blocks::checked_body;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use proto::data_node::FIELD_ID;
use proto::ipc::{decode_body, encode_body};
use proto::{ChunkLayout, ChunkWrite, ColumnId, Error, ReplicaId, Result, WriteKind};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Three columns of one length without NULLs: chunk, part, row.
#[derive(Debug, Clone)]
pub struct Addresses {
    /// The rows get successors with the same values in all unique keys, so the key cache stays valid.
    pub keeps_keys: bool,
    chunks: Int64Array,
    parts: Int64Array,
    rows: Int64Array,
    /// Of each row, where the statement knows them.
    times: Option<Int64Array>,
}

impl Addresses {
    /// Out of the first three columns of a batch.
    pub fn of(batch: &RecordBatch) -> Result<Addresses> {
        let column = |index: usize| {
            let column = batch.columns().get(index).and_then(|column| column.as_primitive_opt::<Int64Type>());
            let column = column.filter(|column| column.null_count() == 0);
            column.cloned().ok_or_else(|| Error::internal("rows to be changed came without their addresses"))
        };
        Ok(Addresses { keeps_keys: false, chunks: column(0)?, parts: column(1)?, rows: column(2)?, times: None })
    }

    pub(crate) fn one((chunk, part, row): (i64, i64, i64)) -> Addresses {
        let [chunks, parts, rows] = [chunk, part, row].map(|value| Int64Array::from(vec![value]));
        Addresses { keeps_keys: false, chunks, parts, rows, times: None }
    }

    /// Those in one of [`Addresses::writes`].
    pub(crate) fn of_write(write: &ChunkWrite) -> Result<Addresses> {
        let body = decode_body(write.body.clone())?;
        let chunks: ArrayRef = Arc::new(Int64Array::from_value(i64::from(write.chunk.0), body.num_rows()));
        let columns = [&chunks].into_iter().chain(body.columns()).map(|column| ("", Arc::clone(column)));
        Addresses::of(&RecordBatch::try_from_iter(columns).map_err(|e| Error::internal(e.to_string()))?)
    }

    /// With the time column of their rows, so that continuous aggregates need not take the whole chunk for changed.
    pub fn at_times(self, times: &dyn Array) -> Result<Addresses> {
        Ok(Addresses { times: Some(definitions::continuous::times_of(times)?), ..self })
    }

    /// As columns, with the times if they are known.
    pub fn into_batch(self) -> RecordBatch {
        let columns = [self.chunks, self.parts, self.rows].into_iter().chain(self.times);
        RecordBatch::try_from_iter(columns.map(|column| ("", Arc::new(column) as ArrayRef)))
            .expect("the columns have one length")
    }

    /// Reads what [`Addresses::into_batch`] has made.
    pub fn from_batch(batch: &RecordBatch) -> Result<Addresses> {
        let times = batch.columns().get(3).map(|times| times.as_primitive::<Int64Type>().clone());
        Ok(Addresses { times, ..Addresses::of(batch)? })
    }

    /// The times of the rows, if the statement knows them.
    pub fn times(&self) -> Option<&[i64]> {
        self.times.as_ref().map(|times| &times.values()[..])
    }

    /// Empty when they are not known.
    pub(crate) fn times_by_replica(&self) -> BTreeMap<ReplicaId, Vec<i64>> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for (chunk, time) in self.chunks.values().iter().zip(self.times.iter().flat_map(|times| times.values())) {
            found.entry(ReplicaId(*chunk as u32)).or_default().push(*time);
        }
        found
    }

    #[expect(clippy::len_without_is_empty, reason = "no caller asks")]
    pub fn len(&self) -> usize {
        self.chunks.len()
    }

    /// Chunk, part and row of one address.
    pub fn get(&self, index: usize) -> (i64, i64, i64) {
        (self.chunks.value(index), self.parts.value(index), self.rows.value(index))
    }

    pub fn chosen(&self, indices: &UInt32Array) -> Result<Addresses> {
        let taken = |array: &Int64Array| -> Result<Int64Array> {
            let taken = take(array, indices, None).map_err(|e| Error::internal(e.to_string()))?;
            Ok(taken.as_primitive::<Int64Type>().clone())
        };
        Ok(Addresses {
            keeps_keys: false,
            chunks: taken(&self.chunks)?,
            parts: taken(&self.parts)?,
            rows: taken(&self.rows)?,
            times: self.times.as_ref().map(taken).transpose()?,
        })
    }

    /// A write for each replica that was read.
    pub fn writes(&self, layout: &ChunkLayout, kind: WriteKind) -> Result<Vec<ChunkWrite>> {
        let mut of_chunk: BTreeMap<i64, Vec<u32>> = BTreeMap::new();
        for (index, chunk) in self.chunks.values().iter().enumerate() {
            of_chunk.entry(*chunk).or_default().push(index as u32);
        }
        let write = |(chunk, indices): (i64, Vec<u32>)| {
            let chunk = u32::try_from(chunk).map_err(|_| Error::internal(format!("there is no chunk {chunk}")))?;
            let chosen = self.chosen(&UInt32Array::from(indices))?;
            let columns: Vec<ArrayRef> = vec![Arc::new(chosen.parts), Arc::new(chosen.rows)];
            let body = RecordBatch::try_new(body_schema(), columns).map_err(|e| Error::internal(e.to_string()))?;
            let body = checked_body(encode_body(&body)?)?;
            Ok(ChunkWrite::new(ReplicaId(chunk), layout.clone(), kind, body))
        };
        of_chunk.into_iter().map(write).collect()
    }
}

fn body_schema() -> Arc<Schema> {
    let field = |name: &str, id: ColumnId| {
        let metadata = [(FIELD_ID.to_owned(), id.to_string())];
        Field::new(name, DataType::Int64, false).with_metadata(metadata)
    };
    Arc::new(Schema::new(vec![field("part", ColumnId::PART), field("row", ColumnId::ROW)]))
}

/// Numbers of rows, from 0, as one bit each.
#[derive(Default)]
pub struct RowSet(Vec<u64>);

impl RowSet {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, row: i64) -> bool {
        self.0.get((row / 64) as usize).is_some_and(|word| word & (1 << (row % 64)) != 0)
    }

    /// Whether it is new.
    pub fn insert(&mut self, row: i64) -> bool {
        let (is_new, word) = (!self.contains(row), (row / 64) as usize);
        self.0.resize(self.0.len().max(word + 1), 0);
        self.0[word] |= 1 << (row % 64);
        is_new
    }
}

/// Rows a statement has met, as one bit each: a row that matches several times counts once.
#[derive(Default)]
pub struct Met {
    /// By chunk and part, by row.
    parts: BTreeMap<(i64, i64), RowSet>,
}

impl Met {
    pub fn contains(&self, (chunk, part, row): (i64, i64, i64)) -> bool {
        self.parts.get(&(chunk, part)).is_some_and(|rows| rows.contains(row))
    }

    /// The positions of the addresses met for the first time.
    pub fn first(&mut self, addresses: &Addresses) -> UInt32Array {
        let is_new = |index: &u32| {
            let (chunk, part, row) = addresses.get(*index as usize);
            self.parts.entry((chunk, part)).or_default().insert(row)
        };
        (0..addresses.len() as u32).filter(is_new).collect::<Vec<_>>().into()
    }
}
