//! Rows of blocks by a unique key, where a reader has a key list for one of its columns and a value for the others. The order by
//! hashes that writes look through for duplicates finds them without a look at all the others.

use super::rows::DeltaRows;
use crate::delta::threshold;
use arrow::array::{ArrayRef, Int64Array, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, TimeUnit};
use proto::{ColumnId, ColumnPredicate, KeyList, UniqueKey};
use roaring::RoaringBitmap;
use segment::keys::KeyRows;
use std::sync::Arc;
use wal::error::Result;

/// Looking a key up costs as much as a look at so many rows.
const KEY_ROWS: usize = threshold(16, 2);

/// Smaller blocks are filtered sooner than the key is hashed.
const BLOCK_ROWS_MIN: usize = threshold(256, 2);

pub struct KeyLookup {
    columns: Vec<ColumnId>,
    values: Vec<KeyList>,
    keys_count: usize,
    /// The values in the types of a block; others mostly have the same.
    probe: Option<(Vec<DataType>, KeyRows)>,
}

impl KeyLookup {
    /// `None` unless the predicates name such values for a key.
    pub fn of(keys: &[UniqueKey], predicates: &[ColumnPredicate]) -> Option<KeyLookup> {
        let list = |column: &ColumnId| {
            let own = predicates.iter().filter(|predicate| predicate.column == *column);
            own.filter_map(|predicate| predicate.kind.keys()).min_by_key(KeyList::len)
        };
        let lookups = keys.iter().filter_map(|key| {
            let values = key.columns.iter().map(list).collect::<Option<Vec<_>>>()?;
            (values.iter().filter(|list| list.len() > 1).count() <= 1).then_some(())?;
            let keys_count = values.iter().map(KeyList::len).product();
            Some(KeyLookup { columns: key.columns.clone(), values, keys_count, probe: None })
        });
        lookups.min_by_key(|lookup| lookup.keys_count)
    }

    /// Whether to use it for these rows. An index of series serves as well, and needs less memory than new hashes.
    pub(super) fn pays(&self, rows: &DeltaRows) -> bool {
        rows.len() >= BLOCK_ROWS_MIN
            && (rows.indexed_column().is_none_or(|id| !self.columns.contains(&id))
                || rows.key_hashes(&self.columns).is_some())
    }

    /// Positions of the rows, without the `skipped` ones. `None`: only a look at each row can tell.
    pub fn positions(&mut self, rows: &DeltaRows, skipped: &RoaringBitmap) -> Result<Option<Vec<u32>>> {
        let types = self.columns.iter().map(|id| rows.data_type(*id).cloned()).collect::<Option<Vec<_>>>();
        let Some(types) = types.filter(|_| self.keys_count <= rows.len().div_ceil(KEY_ROWS)) else {
            return Ok(None);
        };
        if self.probe.as_ref().is_none_or(|(known, _)| *known != types) {
            let values = self.values.iter().zip(&types).map(|(list, ty)| array(list, self.keys_count, ty));
            let Some(values) = values.collect::<Option<Vec<_>>>() else { return Ok(None) };
            self.probe = Some((types, KeyRows::new(values)?));
        }
        let Some((_, probe)) = &self.probe else { return Ok(None) };
        let mut positions =
            rows.key_matches(&self.columns, probe, skipped)?.into_iter().map(|(_, row)| row).collect::<Vec<_>>();
        positions.sort_unstable();
        Ok(Some(positions))
    }
}

/// The keys, repeated to fill `count` rows. A number that the type does not hold becomes NULL, which equals nothing. `None` for types
/// whose equal values differ.
fn array(list: &KeyList, count: usize, ty: &DataType) -> Option<ArrayRef> {
    use DataType::{Date32, Int16, Int32, Int64, Timestamp, Utf8};
    let positions = || (0..count).map(|row| row % list.len());
    let integers = list.as_ints().map(|keys| Int64Array::from_iter_values(positions().map(|at| keys[at])));
    match (ty, list.as_texts()) {
        (Int16 | Int32 | Int64 | Timestamp(TimeUnit::Microsecond, _), _) => cast(&integers?, ty).ok(),
        (Date32, _) => cast(&cast(&integers?, &Int32).ok()?, ty).ok(),
        (Utf8, Some(keys)) => Some(Arc::new(StringArray::from_iter_values(positions().map(|at| keys.value(at))))),
        _ => None,
    }
}
