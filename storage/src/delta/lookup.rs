//! Rows of blocks by a unique key, where a reader wants one value of each of its columns. The order by hashes that writes
//! look through for duplicates finds them without a look at all the others.

use super::rows::DeltaRows;
use crate::error::Result;
use crate::keys::KeyRows;
use arrow::array::{ArrayRef, Int64Array, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, TimeUnit};
use proto::{ColumnId, ColumnPredicate, PredicateKind, Scalar, UniqueKey};
use std::sync::Arc;

pub(crate) struct KeyLookup {
    columns: Vec<ColumnId>,
    values: Vec<Scalar>,
    /// The values in the types of a block; others mostly have the same.
    probe: Option<(Vec<DataType>, KeyRows)>,
}

impl KeyLookup {
    /// `None`: the predicates leave several values of each key, or any.
    pub(crate) fn of(keys: &[UniqueKey], predicates: &[ColumnPredicate]) -> Option<KeyLookup> {
        let value = |column: &ColumnId| {
            predicates
                .iter()
                .filter(|predicate| predicate.column == *column)
                .find_map(|predicate| only(&predicate.kind))
        };
        keys.iter().find_map(|key| {
            let values = key.columns.iter().map(value).collect::<Option<Vec<_>>>()?;
            Some(KeyLookup { columns: key.columns.clone(), values, probe: None })
        })
    }

    /// Whether to use it for these rows. An index of series serves as well, and needs less memory than new hashes.
    pub(super) fn pays(&self, rows: &DeltaRows) -> bool {
        rows.indexed_column().is_none_or(|id| !self.columns.contains(&id)) || rows.key_hashes(&self.columns).is_some()
    }

    /// Positions of the rows, removed ones included. `None`: only a look at each row can tell.
    pub(crate) fn positions(&mut self, rows: &DeltaRows) -> Result<Option<Vec<u32>>> {
        let types = self.columns.iter().map(|id| rows.data_type(*id).cloned()).collect::<Option<Vec<_>>>();
        let Some(types) = types else { return Ok(None) };
        if self.probe.as_ref().is_none_or(|(known, _)| *known != types) {
            let values = self.values.iter().zip(&types).map(|(value, ty)| array(value, ty)).collect::<Option<Vec<_>>>();
            let Some(values) = values else { return Ok(None) };
            self.probe = Some((types, KeyRows::new(values)?));
        }
        let Some((_, probe)) = &self.probe else { return Ok(None) };
        let mut positions = rows.key_matches(&self.columns, probe)?.into_iter().map(|(_, row)| row).collect::<Vec<_>>();
        positions.sort_unstable();
        Ok(Some(positions))
    }
}

fn only(kind: &PredicateKind) -> Option<Scalar> {
    match kind {
        PredicateKind::Range { min: Some(min), max: Some(max) } if min == max => Some(min.clone()),
        PredicateKind::OneOf(values) if values.len() == 1 => values.first().cloned(),
        _ => None,
    }
}

/// NULL, which equals nothing, for a number that the type does not hold. `None` for types whose equal values differ.
fn array(value: &Scalar, ty: &DataType) -> Option<ArrayRef> {
    use DataType::{Date32, Int16, Int32, Int64, Timestamp, Utf8};
    match (value, ty) {
        (Scalar::Int(value), Int16 | Int32 | Int64 | Timestamp(TimeUnit::Microsecond, _)) => {
            cast(&Int64Array::from(vec![*value]), ty).ok()
        }
        (Scalar::Int(value), Date32) => cast(&cast(&Int64Array::from(vec![*value]), &Int32).ok()?, ty).ok(),
        (Scalar::Text(value), Utf8) => Some(Arc::new(StringArray::from(vec![value.as_str()]))),
        _ => None,
    }
}
