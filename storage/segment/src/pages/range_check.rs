//! The range that a filter requires of a column, applied exactly. A page's statistics decide if they can, and the page is then not
//! read. Otherwise its values are compared in the form in which they are cached.

use super::{ColumnPages, Form, Loaded, Place};
use crate::columns::{EXACT_MAX, Stored, restored_type, unscale};
use crate::error::Result;
use crate::matching::{matches, of_decimals};
use arrow::array::{Array, ArrayRef, AsArray, BooleanBufferBuilder, Float64Array};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::DataType;
use kernels::Kernels;
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use proto::{FilterRange, NumberBounds, PredicateKind, Scalar};
use std::ops::Range;
use std::sync::Arc;

pub(crate) struct RangeCheck {
    /// The column's position in the file.
    pub root: usize,
    pub range: FilterRange,
    /// The bounds of the values as they are stored.
    stored: NumberBounds,
    /// One value within the bounds, many times.
    stand_ins: Option<ArrayRef>,
}

impl RangeCheck {
    /// `None` if the stored values cannot be compared in place of the `wanted` ones.
    pub fn new(pages: &mut ColumnPages, range: FilterRange, wanted: &DataType) -> Option<RangeCheck> {
        let (stored, data_type) = pages.stored();
        let stored = match (range.bounds, stored, pages.form) {
            _ if restored_type(stored, data_type) != *wanted => return None,
            (NumberBounds::Integers(..), Stored::Plain, Form::Packed { .. })
            | (NumberBounds::Floats(..), Stored::Plain, Form::Floats { bytes: 8 }) => range.bounds,
            (NumberBounds::Floats(min, max), Stored::Float64 { scale }, _) => NumberBounds::Integers(
                first_integer(|integer| unscale(integer, scale) >= min),
                first_integer(|integer| unscale(integer, scale) > max) - 1,
            ),
            _ => return None,
        };
        if !range.is_only_use {
            pages.keep_row_group();
        }
        Some(RangeCheck { root: pages.root, range, stored, stand_ins: None })
    }

    pub fn scalars(&self) -> (Scalar, Scalar) {
        match self.range.bounds {
            NumberBounds::Integers(min, max) => (Scalar::Int(min), Scalar::Int(max)),
            NumberBounds::Floats(min, max) => (Scalar::Float(min), Scalar::Float(max)),
        }
    }

    /// Which of the rows have a value within the bounds. `None` if statistics show that all have.
    pub fn passing(&self, pages: &mut ColumnPages, rows: &[Range<u32>]) -> Result<Option<BooleanBuffer>> {
        pages.forget_before(rows.first().map_or(0, |first| first.start));
        let (mut found, mut count) = (BooleanBufferBuilder::new(0), 0);
        for mut range in rows.iter().cloned() {
            while !range.is_empty() {
                let place = pages.locate(range.start)?;
                let part = range.start..range.end.min(place.rows.end);
                let passing = match self.by_statistics(pages, &place) {
                    Some(true) => None,
                    Some(false) => Some(BooleanBuffer::new_unset(part.len())),
                    None => Some(self.by_values(pages, part.clone())?),
                };
                if rows == std::slice::from_ref(&part) {
                    return Ok(passing);
                }
                if let Some(passing) = passing {
                    found.append_n(count - found.len(), true);
                    found.append_buffer(&passing);
                }
                (range.start, count) = (part.end, count + part.len());
            }
        }
        Ok((!found.is_empty()).then(|| {
            found.append_n(count - found.len(), true);
            found.finish()
        }))
    }

    /// What the reader gets for so many rows that have passed, if the range is its only use of the column.
    pub fn stand_ins(&mut self, pages: &ColumnPages, count: usize) -> Result<ArrayRef> {
        if let Some(known) = self.stand_ins.as_ref().filter(|known| known.len() >= count) {
            return Ok(known.slice(0, count));
        }
        // The value lies between zero and one that has passed, so the column's type has it.
        let length = count.next_power_of_two();
        let all: ArrayRef = match self.stored {
            NumberBounds::Floats(min, max) => Arc::new(Float64Array::from_value(min.max(0.0).min(max), length)),
            NumberBounds::Integers(min, max) => {
                pages.restored(vec![min.max(0).min(max); length], None).map_err(|reason| pages.damaged(reason))?
            }
        };
        Ok(self.stand_ins.insert(all).slice(0, count))
    }

    /// Whether all rows of the page pass, or none.
    fn by_statistics(&self, pages: &ColumnPages, place: &Place) -> Option<bool> {
        fn decided<T: PartialOrd>(page: (T, T), min: T, max: T) -> Option<bool> {
            if page.1 < min || max < page.0 { Some(false) } else { (min <= page.0 && page.1 <= max).then_some(true) }
        }
        let (index, at) = (pages.segment.parquet().page_index()?.column_index(place.group, pages.leaf)?, place.number);
        let passes = match (index, self.stored) {
            (ColumnIndexMetaData::INT32(all), NumberBounds::Integers(min, max)) => {
                decided((i64::from(*all.min_value(at)?), i64::from(*all.max_value(at)?)), min, max)
            }
            (ColumnIndexMetaData::INT64(all), NumberBounds::Integers(min, max)) => {
                decided((*all.min_value(at)?, *all.max_value(at)?), min, max)
            }
            (ColumnIndexMetaData::DOUBLE(all), NumberBounds::Floats(min, max)) => {
                decided((*all.min_value(at)?, *all.max_value(at)?), min, max)
            }
            _ => None,
        };
        passes.filter(|passes| !passes || !pages.nullable || index.null_count(at) == Some(0))
    }

    /// For rows of one page.
    fn by_values(&self, pages: &mut ColumnPages, rows: Range<u32>) -> Result<BooleanBuffer> {
        let at = pages.page_of(rows.start)?;
        if let ((all, Loaded::Compact(page)), NumberBounds::Integers(min, max)) = (&pages.pages[at], self.stored) {
            let (start, count) = ((rows.start - all.start) as usize, rows.len());
            let mask = Kernels::best().between_compact(&page.values, start..start + count, min, max);
            let found = BooleanBuffer::new(mask.into(), 0, count);
            return Ok(if let Some(nulls) = &page.nulls { &found & &nulls.inner().slice(start, count) } else { found });
        }
        let values = pages.read(&[rows])?;
        let found = match (values.as_primitive_opt(), self.scalars()) {
            (Some(decimals), (Scalar::Int(min), Scalar::Int(max))) => Some(of_decimals(decimals, min, max)),
            (_, (min, max)) => matches(&PredicateKind::Range { min: Some(min), max: Some(max) }, &values),
        };
        Ok(found.expect("the bounds are of the column's type").into_parts().0)
    }
}

/// The least integer of a scaled column for which `holds` is true, as it is for all greater ones.
fn first_integer(holds: impl Fn(i64) -> bool) -> i64 {
    let (mut low, mut high) = (-EXACT_MAX as i64, EXACT_MAX as i64 + 1);
    while low < high {
        let middle = low + (high - low) / 2;
        if holds(middle) { high = middle } else { low = middle + 1 }
    }
    low
}
