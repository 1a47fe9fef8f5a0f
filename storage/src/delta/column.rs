//! One column of a block in the form that memory holds, with its statistics and its index. Both are made on first use.

use super::dictionary::{Dictionary, SharedEntries};
use super::id_filter::IdFilter;
use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, Int64Array, UInt32Array};
use arrow::compute::{cast, concat, max, min, take};
use arrow::datatypes::{DataType, Float64Type, Int16Type, Int32Type, Int64Type, TimestampMicrosecondType, UInt32Type};
use segment::{comparable, uuids};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

pub struct Column {
    pub(super) array: ArrayRef,
    pub(super) form: Form,
    /// Those of `array`, which may hold codes.
    bounds: OnceLock<Bounds>,
    /// Positions in the order of `array`. It is empty if the rows have that order.
    order: OnceLock<Vec<u16>>,
    /// The positions of the smallest and the largest value, for types without `bounds`.
    pub(super) extremes: OnceLock<Option<[u32; 2]>>,
    pub(super) ids: IdFilter,
}

#[derive(Clone)]
pub(super) enum Form {
    Plain,
    /// Texts as 32-bit codes.
    Encoded(Arc<Dictionary>),
    /// Texts as `uuids` keeps them.
    Uuid,
}

/// The smallest and the largest value. They are unknown if one is NaN, or all are NULL.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Bounds {
    Unknown,
    Int(i64, i64),
    Float(f64, f64),
}

/// Some rows of a block.
#[derive(Clone)]
pub(super) enum Positions {
    Range(Range<u32>),
    List(UInt32Array),
}

impl Column {
    pub(super) fn new(array: ArrayRef, form: Form) -> Column {
        let (bounds, order, extremes, ids) = Default::default();
        Column { array, form, bounds, order, extremes, ids }
    }

    /// Columns of one type, one after the other. If their forms differ, the result is plain.
    pub(super) fn concatenated(all: &[&Column]) -> Column {
        let is_uniform = all.iter().all(|column| column.form == all[0].form);
        let arrays = all.iter().map(|column| if is_uniform { Arc::clone(&column.array) } else { column.plain() });
        let arrays = arrays.collect::<Vec<_>>();
        let array = concat(&arrays.iter().map(|array| array.as_ref()).collect::<Vec<_>>());
        let form = if is_uniform { all[0].form.clone() } else { Form::Plain };
        Column::new(array.expect("columns of one type, far from any limit"), form)
    }

    pub(super) fn at(&self, positions: &Positions) -> Column {
        let array = match positions {
            Positions::Range(range) if range.len() == self.array.len() => Arc::clone(&self.array),
            Positions::Range(range) => self.array.slice(range.start as usize, range.len()),
            Positions::List(list) => take(&self.array, list, None).expect("the positions are in the block"),
        };
        Column::new(array, self.form.clone())
    }

    /// The values as they were written.
    pub fn plain(&self) -> ArrayRef {
        match &self.form {
            Form::Plain => Arc::clone(&self.array),
            Form::Encoded(dictionary) => dictionary.entries(self.entries_needed()).texts(self.array.as_primitive()),
            Form::Uuid => Arc::new(uuids::decode(self.array.as_primitive())),
        }
    }

    /// As `plain`, but dictionary-encoded texts stay so.
    pub(super) fn encoded(&self, shared: &SharedEntries) -> ArrayRef {
        let Some(dictionary) = self.dictionary() else { return self.plain() };
        Arc::new(DictionaryArray::new(self.array.as_primitive::<UInt32Type>().clone(), shared.of(dictionary)))
    }

    pub(crate) fn dictionary(&self) -> Option<&Arc<Dictionary>> {
        if let Form::Encoded(dictionary) = &self.form { Some(dictionary) } else { None }
    }

    fn entries_needed(&self) -> usize {
        if let Bounds::Int(_, last) = self.stored_bounds() { last as usize + 1 } else { 0 }
    }

    pub fn nulls_count(&self) -> usize {
        self.array.logical_null_count()
    }

    pub fn bounds(&self) -> Bounds {
        if self.form == Form::Plain { self.stored_bounds() } else { Bounds::Unknown }
    }

    /// Of dictionary-encoded texts, these are the bounds of the codes.
    pub(super) fn stored_bounds(&self) -> Bounds {
        *self.bounds.get_or_init(|| self.find_bounds().unwrap_or(Bounds::Unknown))
    }

    fn find_bounds(&self) -> Option<Bounds> {
        if self.dictionary().is_some() {
            let codes = self.array.as_primitive::<UInt32Type>();
            return Some(Bounds::Int(min(codes)?.into(), max(codes)?.into()));
        }
        if self.array.data_type().is_floating() {
            let floats = cast(&self.array, &DataType::Float64).ok()?;
            let floats = floats.as_primitive::<Float64Type>();
            // Arrow puts a NaN at one end or the other.
            let (low, high) = (min(floats)?, max(floats)?);
            return (low <= high).then_some(Bounds::Float(low, high));
        }
        let values = integers(&self.array)?;
        Some(Bounds::Int(min(&values)?, max(&values)?))
    }

    /// The positions of the rows with one of these integers or codes, ascending; NULLs may be among them. `None` for other
    /// types. The column has at most 65,536 rows.
    pub(super) fn look_up(&self, wanted: &[i64]) -> Option<Vec<u32>> {
        Some(match self.array.data_type() {
            DataType::UInt32 => self.search::<u32>(self.array.as_primitive::<UInt32Type>().values(), wanted),
            DataType::Int16 => self.search::<i16>(self.array.as_primitive::<Int16Type>().values(), wanted),
            DataType::Int32 => self.search::<i32>(self.array.as_primitive::<Int32Type>().values(), wanted),
            DataType::Int64 => self.search::<i64>(self.array.as_primitive::<Int64Type>().values(), wanted),
            _ => return None,
        })
    }

    fn search<T: Copy + Ord + Into<i64>>(&self, values: &[T], wanted: &[i64]) -> Vec<u32> {
        let order = self.order.get_or_init(|| {
            let count = if values.is_sorted() { 0 } else { values.len() };
            let mut order = (0..count).map(|at| at as u16).collect::<Vec<_>>();
            order.sort_by_key(|at| values[usize::from(*at)]);
            order
        });
        let number = |value: T| -> i64 { value.into() };
        let mut found = Vec::new();
        for wanted in wanted {
            let first = match order.is_empty() {
                true => values.partition_point(|value| number(*value) < *wanted),
                false => order.partition_point(|at| number(values[usize::from(*at)]) < *wanted),
            };
            let positions = (first..values.len()).map(|rank| order.get(rank).map_or(rank, |at| usize::from(*at)));
            found.extend(positions.take_while(|at| number(values[*at]) == *wanted).map(|at| at as u32));
        }
        found.sort_unstable();
        found
    }
}

impl PartialEq for Form {
    fn eq(&self, other: &Form) -> bool {
        match (self, other) {
            (Form::Encoded(a), Form::Encoded(b)) => Arc::ptr_eq(a, b),
            (a, b) => matches!((a, b), (Form::Plain, Form::Plain) | (Form::Uuid, Form::Uuid)),
        }
    }
}

impl Positions {
    /// They ascend.
    pub(super) fn of(list: Vec<u32>) -> Positions {
        match (list.first().copied(), list.last().copied()) {
            (Some(first), Some(last)) if (last - first) as usize == list.len() - 1 => Positions::Range(first..last + 1),
            (None, _) => Positions::Range(0..0),
            _ => Positions::List(list.into()),
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Positions::Range(range) => range.len(),
            Positions::List(list) => list.len(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn get(&self, at: usize) -> u32 {
        match self {
            Positions::Range(range) => range.start + at as u32,
            Positions::List(list) => list.value(at),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        (0..self.len()).map(|at| self.get(at))
    }

    pub(super) fn slice(&self, part: Range<usize>) -> Positions {
        match self {
            Positions::Range(range) => Positions::Range(range.start + part.start as u32..range.start + part.end as u32),
            Positions::List(list) => Positions::List(list.slice(part.start, part.len())),
        }
    }
}

/// Whether values of the type are compared as `Scalar::Int`.
pub fn is_integer(ty: &DataType) -> bool {
    comparable(ty) && ty.is_primitive() && !ty.is_floating()
}

/// `None` unless the type `is_integer`.
pub fn integers(array: &ArrayRef) -> Option<Int64Array> {
    match array.data_type() {
        DataType::Int32 => Some(array.as_primitive::<Int32Type>().unary::<_, Int64Type>(i64::from)),
        DataType::Int16 => Some(array.as_primitive::<Int16Type>().unary::<_, Int64Type>(i64::from)),
        _ if let Some(times) = array.as_primitive_opt::<TimestampMicrosecondType>() => {
            Some(Int64Array::new(times.values().clone(), times.nulls().cloned()))
        }
        ty if is_integer(ty) => Some(cast(array, &DataType::Int64).ok()?.as_primitive::<Int64Type>().clone()),
        _ => None,
    }
}

/// Views hold on to the memory that they were made from.
pub fn compact(column: ArrayRef) -> ArrayRef {
    match column.data_type() {
        DataType::BinaryView => Arc::new(column.as_binary_view().gc()),
        DataType::Utf8View => Arc::new(column.as_string_view().gc()),
        _ => column,
    }
}
