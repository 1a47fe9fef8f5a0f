//! The keys of the held rows. A key is known by the first row that has it.
//!
//! Integers, dates and times become one code, as the digits of a number whose bases are their ranges. Any other key is hashed and compared.

use crate::columns::dictionary::{is_same, texts};
use crate::joins::NONE;
use crate::joins::table::Table;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, make_comparator};
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::{DataType, Int32Type, Int64Type, UInt32Type};
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::common::{NullEquality, Result};

pub(crate) struct Keys {
    table: Table,
    form: Form,
    /// Whether a key with a NULL can be found.
    has_nulls: bool,
}

enum Form {
    Integers(Vec<Digit>),
    Hashed(Vec<ArrayRef>),
}

#[derive(Clone, Copy)]
struct Digit {
    least: i64,
    base: u64,
}

/// The dictionary that a stream has looked up last.
pub(crate) struct Entries {
    entries: ArrayRef,
    rows_count: usize,
    /// The key of each entry, once as many rows have come.
    firsts: Option<Vec<u32>>,
}

impl Keys {
    /// Also returns the key of each row, which is `NONE` if it matches nothing.
    pub fn new(columns: &[ArrayRef], nulls: NullEquality) -> Result<(Keys, Vec<u32>)> {
        let has_nulls = nulls == NullEquality::NullEqualsNull && columns.iter().any(|it| it.logical_null_count() > 0);
        let mut firsts = vec![0; columns[0].len()];
        if !has_nulls {
            leave_out_nulls(columns, &mut firsts);
        }
        if !has_nulls && columns.iter().all(|column| is_integer(column.data_type())) {
            let columns = integers(columns)?;
            if let Some(digits) = columns.iter().map(Digit::of).collect::<Option<Vec<_>>>()
                && let Some(count) = digits.iter().try_fold(1, |count, digit| digit.base.checked_mul(count))
            {
                let table = Table::new(codes(&digits, &columns), count - 1, &mut firsts, |_, _| true);
                return Ok((Keys { table, form: Form::Integers(digits), has_nulls }, firsts));
            }
        }
        let columns = comparable(columns)?;
        let table = Table::new(hashes(&columns)?, u64::MAX, &mut firsts, equality(&columns, &columns)?);
        Ok((Keys { table, form: Form::Hashed(columns), has_nulls }, firsts))
    }

    /// The key of each row, or `NONE`. The columns have the types of the held ones, but texts may be dictionary-encoded.
    pub fn find(&self, columns: &[ArrayRef]) -> Result<Vec<u32>> {
        let mut found = match &self.form {
            Form::Integers(digits) => self.of_integers(digits, columns)?,
            Form::Hashed(held) => {
                let columns = comparable(columns)?;
                self.table.find(&hashes(&columns)?, |hash| hash, equality(held, &columns)?)
            }
        };
        if !self.has_nulls {
            leave_out_nulls(columns, &mut found);
        }
        Ok(found)
    }

    /// The same, but the entries of a dictionary are looked up only once.
    pub fn find_by_entries(&self, columns: &[ArrayRef], last: &mut Option<Entries>) -> Result<Vec<u32>> {
        let codes = columns[0].as_dictionary_opt::<UInt32Type>().filter(|_| columns.len() == 1 && !self.has_nulls);
        let Some(codes) = codes else { return self.find(columns) };
        last.take_if(|last| !is_same(&last.entries, codes.values()));
        let last = last.get_or_insert_with(|| Entries { entries: codes.values().clone(), rows_count: 0, firsts: None });
        last.rows_count += codes.len();
        if last.firsts.is_none() && last.rows_count >= last.entries.len() {
            last.firsts = Some(self.find(std::slice::from_ref(&last.entries))?);
        }
        let Some(firsts) = &last.firsts else { return self.find(columns) };
        // Any code may lie under a NULL.
        let found = codes.keys().values().iter().map(|code| firsts.get(*code as usize).copied().unwrap_or(NONE));
        let mut found = found.collect::<Vec<_>>();
        leave_out_nulls(columns, &mut found);
        Ok(found)
    }

    fn of_integers(&self, digits: &[Digit], columns: &[ArrayRef]) -> Result<Vec<u32>> {
        let (table, exact) = (&self.table, |_, _| true);
        Ok(match (digits, columns[0].data_type()) {
            (&[digit], DataType::Int32 | DataType::Date32) => {
                let column = cast(&columns[0], &DataType::Int32)?;
                table.find(column.as_primitive::<Int32Type>().values(), |value: i32| digit.code(value.into()), exact)
            }
            (&[digit], _) => table.find(integers(columns)?[0].values(), |value| digit.code(value), exact),
            _ => table.find(&codes(digits, &integers(columns)?), |code| code, exact),
        })
    }
}

impl Digit {
    fn of(column: &Int64Array) -> Option<Digit> {
        let widen = |(least, most): (i64, i64), value: i64| (least.min(value), most.max(value));
        let (least, most) = match column.null_count() {
            0 => column.values().iter().copied().fold((i64::MAX, i64::MIN), widen),
            _ => column.iter().flatten().fold((i64::MAX, i64::MIN), widen),
        };
        (least <= most).then_some(Digit { least, base: most.abs_diff(least).checked_add(1)? })
    }

    /// At least the base, if the value is out of range.
    fn code(self, value: i64) -> u64 {
        value.wrapping_sub(self.least) as u64
    }
}

/// The rows of each key, in their order. Those of `key` are at `starts[key]..starts[key + 1]`. Returns `starts` and the rows.
pub(crate) fn rows_by_key(firsts: &[u32]) -> (Vec<u32>, Vec<u32>) {
    let mut starts = vec![0_u32; firsts.len() + 1];
    firsts.iter().filter(|key| **key != NONE).for_each(|key| starts[*key as usize] += 1);
    (1..starts.len()).for_each(|key| starts[key] += starts[key - 1]);
    let mut rows = vec![0; starts[firsts.len()] as usize];
    for (row, key) in firsts.iter().enumerate().rev().filter(|(_, key)| **key != NONE) {
        starts[*key as usize] -= 1;
        rows[starts[*key as usize] as usize] = row as u32;
    }
    (starts, rows)
}

fn is_integer(ty: &DataType) -> bool {
    ty.is_signed_integer() || matches!(ty, DataType::UInt32 | DataType::Date32 | DataType::Timestamp(..))
}

fn integers(columns: &[ArrayRef]) -> Result<Vec<Int64Array>> {
    let widened = |column: &ArrayRef| match column.as_primitive_opt::<Int32Type>() {
        Some(narrow) => Ok(narrow.unary::<_, Int64Type>(i64::from)),
        None => Ok(cast(column, &DataType::Int64)?.as_primitive::<Int64Type>().clone()),
    };
    columns.iter().map(widened).collect()
}

/// A row with a value out of range gets `u64::MAX`, which no key has.
fn codes(digits: &[Digit], columns: &[Int64Array]) -> Vec<u64> {
    let mut codes = vec![0_u64; columns[0].len()];
    for (digit, column) in digits.iter().zip(columns) {
        for (code, value) in codes.iter_mut().zip(column.values().iter()) {
            let own = digit.code(*value);
            let is_outside = (own >= digit.base) | (*code == u64::MAX);
            *code = code.wrapping_mul(digit.base).wrapping_add(own) | u64::from(is_outside).wrapping_neg();
        }
    }
    codes
}

fn comparable(columns: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    columns.iter().map(|column| Ok(normalize_floats(&texts(column)?))).collect()
}

fn hashes(columns: &[ArrayRef]) -> Result<Vec<u64>> {
    let mut hashes = vec![0; columns[0].len()];
    create_hashes(columns, &RandomState::with_seed(0), &mut hashes)?;
    Ok(hashes)
}

fn equality(held: &[ArrayRef], others: &[ArrayRef]) -> Result<impl Fn(usize, usize) -> bool + use<>> {
    let orders = held.iter().zip(others).map(|(held, other)| make_comparator(held, other, SortOptions::default()));
    let orders = orders.collect::<Result<Vec<_>, _>>()?;
    Ok(move |held, other| orders.iter().all(|order| order(held, other).is_eq()))
}

fn leave_out_nulls(columns: &[ArrayRef], keys: &mut [u32]) {
    for nulls in columns.iter().filter_map(|column| column.logical_nulls()) {
        (!nulls.inner()).set_indices().for_each(|row| keys[row] = NONE);
    }
}
