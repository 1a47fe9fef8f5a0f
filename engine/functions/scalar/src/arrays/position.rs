//! `array_position` and `array_positions`. NULL is found like any other value. Where equal elements may be written differently,
//! lowering passes their keys.

use crate::raise;
use crate::scalar::{Call, Function, Overload};
use arrow::array::{Array, ArrayRef, AsArray, DynComparator, Int32Array, ListArray, make_comparator};
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::PgType;

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("array_position", |types| overload(types, DataType::Int32), position),
        Function::new(
            "array_positions",
            |types| overload(types, PgType::Array(Box::new(PgType::Int4)).arrow()),
            positions,
        ),
    ]
}

fn overload(types: &[DataType], result: DataType) -> Option<Overload> {
    let [array @ DataType::List(_), _, ..] = types else { return None };
    let args = [array.clone(), crate::lists::innermost(array).0.clone(), DataType::Int32];
    Some(Overload::new(args.get(..types.len())?, result))
}

fn position(call: &Call) -> Result<ArrayRef> {
    let (search, starts) = (Search::new(call)?, (call.args.len() == 3).then(|| call.array(2)).transpose()?);
    let starts = starts.as_ref().map(|starts| starts.as_primitive::<Int32Type>());
    let first = |row: usize| -> Result<Option<i32>> {
        let Some(mut found) = search.matches(row) else { return Ok(None) };
        if starts.is_some_and(|starts| starts.is_null(row)) && search.lists.value_length(search.list_of(row)) > 0 {
            return Err(raise(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "initial position must not be null")));
        }
        Ok(found.find(|position| starts.is_none_or(|starts| *position >= starts.value(row))))
    };
    Ok(Arc::new((0..call.rows).map(first).collect::<Result<Int32Array>>()?))
}

fn positions(call: &Call) -> Result<ArrayRef> {
    let search = Search::new(call)?;
    let found = (0..call.rows).map(|row| search.matches(row).map(|found| found.map(Some)));
    Ok(cast(&ListArray::from_iter_primitive::<Int32Type, _, _>(found), call.result)?)
}

struct Search {
    /// A constant is not repeated for each row.
    lists: ListArray,
    /// Compares an element with the value that a row looks for.
    compare: DynComparator,
}

impl Search {
    fn new(call: &Call) -> Result<Search> {
        let lists = call.args[0].to_array(1)?.as_list::<i32>().clone();
        if matches!(lists.value_type(), DataType::List(_)) {
            let message = "searching for elements in multidimensional arrays is not supported";
            return Err(raise(
                Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint("Use unnest WITH ORDINALITY."),
            ));
        }
        let compare = make_comparator(lists.values(), &call.array(1)?, SortOptions::default())?;
        Ok(Search { lists, compare })
    }

    fn list_of(&self, row: usize) -> usize {
        row.min(self.lists.len() - 1)
    }

    /// `None` if the array is NULL.
    fn matches(&self, row: usize) -> Option<impl Iterator<Item = i32>> {
        let (list, offsets) = (self.list_of(row), self.lists.value_offsets());
        let found = (offsets[list]..offsets[list + 1]).filter(move |at| (self.compare)(*at as usize, row).is_eq());
        self.lists.is_valid(list).then(|| found.map(move |at| at - offsets[list] + 1))
    }
}
