//! The rows that a transaction removes, by their addresses.

use arrow::array::{Array, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use bytes::Bytes;
use proto::ColumnId;
use proto::data_node::FIELD_ID;
use proto::test_mode::Threshold;
use roaring::RoaringBitmap;
use segment::address::{Part, SET_OVERHEAD_BYTES};
use std::collections::BTreeMap;
use std::sync::Arc;
use wal::error::{Result, StorageError};

/// A set is searched for runs of consecutive rows when it has gained so many rows at once.
const RUN_ROWS_MIN: Threshold<u64> = Threshold { usual: 256, in_tests: 3 };

/// The addresses of one or more writes. Many rows of a part take a bit each at most, and consecutive ones next to nothing.
#[derive(Debug, Clone)]
pub struct Removal {
    /// Ordered by part.
    pub parts: Vec<(Part, RoaringBitmap)>,
    pub bytes: usize,
}

/// Rows by their addresses.
pub type RowSet = BTreeMap<Part, RoaringBitmap>;

impl Removal {
    /// # Errors
    /// `BadWrite` for bytes that are no batch of addresses.
    pub fn decode(body: &Bytes) -> Result<Removal> {
        let batch = proto::ipc::decode_body(body.clone()).map_err(|error| StorageError::BadWrite(error.message))?;
        let (parts, rows) = (address_column(&batch, ColumnId::PART)?, address_column(&batch, ColumnId::ROW)?);
        let mut pairs = Vec::with_capacity(batch.num_rows());
        for (part, row) in parts.values().iter().zip(rows.values()) {
            let row = u32::try_from(*row).map_err(|_| StorageError::BadWrite(format!("{row} is no row of a part")))?;
            pairs.push((Part(*part), row));
        }
        Ok(Removal::of_addresses(pairs))
    }

    pub fn of_addresses(mut pairs: Vec<(Part, u32)>) -> Removal {
        pairs.sort_unstable();
        pairs.dedup();
        let sets = pairs.chunk_by(|a, b| a.0 == b.0).map(|same| {
            let rows = RoaringBitmap::from_sorted_iter(same.iter().map(|(_, row)| *row));
            (same[0].0, rows.expect("they are sorted and differ"))
        });
        Removal::of_set(sets.collect())
    }

    pub fn of_set(set: RowSet) -> Removal {
        Removal { bytes: set.values().map(set_bytes).sum(), parts: set.into_iter().collect() }
    }

    pub fn absorb(&mut self, other: &Removal) {
        for (part, rows) in &other.parts {
            let at = self.parts.partition_point(|(before, _)| before < part);
            match self.parts.get(at).filter(|(same, _)| same == part) {
                Some((_, known)) => self.bytes -= set_bytes(known),
                None => self.parts.insert(at, (*part, RoaringBitmap::new())),
            }
            unite(&mut self.parts[at].1, rows);
            self.bytes += set_bytes(&self.parts[at].1);
        }
    }

    /// The body that `decode` reads.
    pub fn encode(addresses: &[(Part, u32)]) -> Result<Bytes> {
        let field = |id: ColumnId| Field::new("", DataType::Int64, false).with_metadata([(FIELD_ID, id.to_string())]);
        let schema = Arc::new(Schema::new(vec![field(ColumnId::PART), field(ColumnId::ROW)]));
        let parts = Int64Array::from_iter_values(addresses.iter().map(|(part, _)| part.0));
        let rows = Int64Array::from_iter_values(addresses.iter().map(|(_, row)| i64::from(*row)));
        let batch = RecordBatch::try_new(schema, vec![Arc::new(parts), Arc::new(rows)])?;
        proto::ipc::encode_body(&batch).map_err(|error| StorageError::BadWrite(error.message))
    }

    pub fn contains(&self, part: Part, row: u32) -> bool {
        self.of(part).is_some_and(|rows| rows.contains(row))
    }

    pub fn of(&self, part: Part) -> Option<&RoaringBitmap> {
        let at = self.parts.binary_search_by_key(&part, |(part, _)| *part).ok()?;
        Some(&self.parts[at].1)
    }
}

fn set_bytes(rows: &RoaringBitmap) -> usize {
    rows.serialized_size() + SET_OVERHEAD_BYTES
}

/// Adds rows to a set, and keeps it compact.
pub fn unite(set: &mut RoaringBitmap, rows: &RoaringBitmap) {
    *set |= rows;
    if rows.len() >= RUN_ROWS_MIN.get() {
        set.optimize();
    }
}

fn address_column(batch: &RecordBatch, id: ColumnId) -> Result<Int64Array> {
    let bad = |what: &str| StorageError::BadWrite(format!("a removal {what}"));
    let wanted = id.to_string();
    let schema = batch.schema();
    let at = schema.fields().iter().position(|field| field.metadata().get(FIELD_ID) == Some(&wanted));
    let column = batch.column(at.ok_or_else(|| bad(&format!("lacks the column {id}")))?);
    if *column.data_type() != DataType::Int64 || column.null_count() > 0 {
        return Err(bad("has an address that is no bigint"));
    }
    Ok(column.as_primitive::<Int64Type>().clone())
}
