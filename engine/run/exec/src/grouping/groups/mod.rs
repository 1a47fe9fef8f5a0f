//! The hash tables of GROUP BY: rows with equal keys get one number, and no number is left out.
//!
//! Each key column is numbered by itself: `integers` for all of a fixed width, `numerics`, `texts`, and DataFusion's table for other types. Several
//! keys are combined two at a time, by numbering the pairs of their numbers. So keys of few values cost a look into a small array
//! each, and a text is hashed once for each entry of its dictionary.

mod integers;
mod numerics;
mod pairs;
#[cfg(test)]
mod tests;
mod texts;

use crate::columns::dictionary;
use arrow::array::{ArrayRef, AsArray, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Schema, UInt32Type};
use datafusion::common::Result;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupClustering;
use integers::Integers;
use numerics::Numerics;
pub(crate) use pairs::Pairs;
use std::sync::Arc;
use texts::Texts;

/// Each further key costs a table of all groups; DataFusion has one for all keys.
const PAIRED_KEYS_MAX: usize = 7;
/// Rows whose slots are loaded before the first of them is looked up, so that their cache misses overlap.
const PREFETCH_ROWS: usize = 128;
/// A hash table of so many keys stays in the cache.
const CACHED_KEYS: usize = 1024;

pub struct Groups {
    /// Of the keys as they leave.
    types: Vec<DataType>,
    table: Table,
}

enum Table {
    /// `pairs[n]` numbers the combinations of `columns[..=n]` with `columns[n + 1]`.
    Paired {
        columns: Vec<Column>,
        pairs: Vec<Pairs>,
    },
    Wide(Box<dyn GroupValues>),
}

enum Column {
    Integers(Integers),
    Numerics(Numerics),
    Texts(Texts),
    Other(Box<dyn GroupValues>),
}

impl Groups {
    /// Texts may come as codes; they leave as texts.
    pub fn new(types: Vec<DataType>) -> Result<Groups> {
        let types = types.into_iter().map(|ty| if dictionary::is_coded(&ty) { DataType::Utf8 } else { ty });
        let types = types.collect::<Vec<_>>();
        let table = match types.len() {
            1..=PAIRED_KEYS_MAX => Table::Paired {
                columns: types.iter().map(Column::new).collect::<Result<_>>()?,
                pairs: types[1..].iter().map(|_| Pairs::default()).collect(),
            },
            _ => Table::Wide(theirs(&types)?),
        };
        Ok(Groups { types, table })
    }

    /// Puts the group of each row into `found`.
    pub fn find(&mut self, keys: &[ArrayRef], found: &mut Vec<usize>) -> Result<()> {
        let (columns, pairs) = match &mut self.table {
            Table::Paired { columns, pairs } => (columns, pairs),
            Table::Wide(table) => {
                return table.intern(&keys.iter().map(dictionary::texts).collect::<Result<Vec<_>>>()?, found);
            }
        };
        let mut numbers = columns[0].numbers(&keys[0])?;
        let mut count = columns[0].len();
        for ((column, key), pairs) in columns[1..].iter_mut().zip(&keys[1..]).zip(pairs) {
            let next = column.numbers(key)?;
            numbers = pairs.numbers((&numbers, count), (&next, column.len()));
            count = pairs.len();
        }
        found.clear();
        found.extend(numbers.iter().map(|number| *number as usize));
        Ok(())
    }

    pub fn len(&self) -> usize {
        match &self.table {
            Table::Paired { columns, pairs } => pairs.last().map_or_else(|| columns[0].len(), Pairs::len),
            Table::Wide(table) => table.len(),
        }
    }

    pub fn size_bytes(&self) -> usize {
        match &self.table {
            Table::Paired { columns, pairs } => {
                columns.iter().map(Column::size_bytes).chain(pairs.iter().map(Pairs::size_bytes)).sum()
            }
            Table::Wide(table) => table.size(),
        }
    }

    /// The keys of all groups by their numbers. It is empty afterwards.
    pub fn take_keys(&mut self) -> Result<Vec<ArrayRef>> {
        let Groups { types, table } = std::mem::replace(self, Groups::new(self.types.clone())?);
        let (columns, mut pairs) = match table {
            Table::Paired { columns, pairs } => (columns, pairs),
            Table::Wide(mut table) => return table.emit(EmitTo::All),
        };
        // From the last key to the first. `None`: the groups themselves.
        let mut wanted: Option<Vec<u32>> = None;
        let mut keys = Vec::with_capacity(columns.len());
        for (column, ty) in columns.into_iter().zip(&types).rev() {
            let own = match pairs.pop() {
                Some(pairs) => {
                    let (before, own) = pairs.halves(wanted.as_deref());
                    wanted = Some(before);
                    Some(own)
                }
                None => wanted.take(),
            };
            let values = column.into_values(ty)?;
            keys.push(match own {
                Some(own) => take(&values, &UInt32Array::from(own), None)?,
                None => values,
            });
        }
        keys.reverse();
        Ok(keys)
    }
}

impl Column {
    fn new(ty: &DataType) -> Result<Column> {
        Ok(match ty {
            DataType::Utf8 => Column::Texts(Texts::default()),
            DataType::BinaryView | DataType::Decimal128(..) => Column::Numerics(Numerics::new()?),
            ty if Integers::takes(ty) => Column::Integers(Integers::default()),
            ty => Column::Other(theirs(std::slice::from_ref(ty))?),
        })
    }

    fn numbers(&mut self, values: &ArrayRef) -> Result<Vec<u32>> {
        match self {
            Column::Texts(table) => table.numbers(values),
            _ if let Some(codes) = values.as_dictionary_opt::<UInt32Type>() => {
                self.of_codes(codes.keys().values(), codes.values())
            }
            Column::Integers(table) => Ok(table.numbers(values)),
            Column::Numerics(table) => table.numbers(values),
            Column::Other(table) => {
                let mut found = Vec::new();
                table.intern(std::slice::from_ref(values), &mut found)?;
                Ok(found.into_iter().map(|number| number as u32).collect())
            }
        }
    }

    /// For a step function or a `CASE`, whose codes are never NULL. Each entry in use is looked up once.
    fn of_codes(&mut self, codes: &[u32], entries: &ArrayRef) -> Result<Vec<u32>> {
        let (mut numbers, mut used) = (vec![u32::MAX; entries.len()], Vec::new());
        for code in codes {
            if numbers[*code as usize] == u32::MAX {
                numbers[*code as usize] = 0;
                used.push(*code);
            }
        }
        let used = UInt32Array::from(used);
        let found = self.numbers(&take(entries, &used, None)?)?;
        used.values().iter().zip(found).for_each(|(code, number)| numbers[*code as usize] = number);
        Ok(codes.iter().map(|code| numbers[*code as usize]).collect())
    }

    fn len(&self) -> usize {
        match self {
            Column::Integers(table) => table.len(),
            Column::Numerics(table) => table.len(),
            Column::Texts(table) => table.len(),
            Column::Other(table) => table.len(),
        }
    }

    fn size_bytes(&self) -> usize {
        match self {
            Column::Integers(table) => table.size_bytes(),
            Column::Numerics(table) => table.size_bytes(),
            Column::Texts(table) => table.size_bytes(),
            Column::Other(table) => table.size(),
        }
    }

    fn into_values(self, ty: &DataType) -> Result<ArrayRef> {
        match self {
            Column::Integers(table) => table.into_values(ty),
            Column::Numerics(table) => table.into_values(ty),
            Column::Texts(table) => Ok(table.into_values()),
            Column::Other(mut table) => Ok(table.emit(EmitTo::All)?.swap_remove(0)),
        }
    }
}

fn theirs(types: &[DataType]) -> Result<Box<dyn GroupValues>> {
    let fields = types.iter().enumerate().map(|(at, ty)| Field::new(at.to_string(), ty.clone(), true));
    new_group_values(Arc::new(Schema::new(fields.collect::<Vec<_>>())), &GroupClustering::None)
}

/// A hash table grows before it has fewer slots. In the cache a collision costs more than anything else, so small tables are sparse.
fn slots_min(keys: usize) -> usize {
    (8 * keys.min(CACHED_KEYS)).max(2 * keys)
}

/// Slots for so many keys, a power of two. Small tables grow in larger steps: each step moves all keys.
fn slots_count(keys: usize) -> usize {
    let needed = slots_min(keys).next_power_of_two().max(16);
    if needed <= 1 << 16 { 2 * needed } else { needed }
}

/// All are valid but the group of NULL.
fn validity(count: usize, null: Option<u32>) -> Option<arrow::buffer::NullBuffer> {
    null.map(|null| arrow::buffer::BooleanBuffer::collect_bool(count, |at| at != null as usize).into())
}
