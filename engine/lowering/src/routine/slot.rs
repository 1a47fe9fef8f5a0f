//! The value of one variable. A part of it can be read or changed without a copy of the rest.

use super::changes::Changes;
use super::outline::{OUTLINED_BYTES_MIN, Outline};
use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use functions::error::from_datafusion;
use proto::Result;
use proto::footprint::array_bytes;
use std::sync::Arc;

/// Copying a value of this size takes about as long as a step for a single row.
const BULKY_ELEMENTS_MIN: usize = 256;
const BULKY_BYTES_MIN: usize = 4096;
/// A text grows unchecked by this much, or by up to a quarter.
const UNCHECKED_BYTES_MIN: usize = 1 << 20;

/// It holds one value for all rows of its frame, or one for each.
#[derive(Debug, Clone)]
pub(super) struct Slot {
    /// With `changes`, it is the array as it was before them.
    value: ColumnarValue,
    changes: Option<Arc<Changes>>,
    outline: Outline,
}

impl From<ColumnarValue> for Slot {
    fn from(value: ColumnarValue) -> Slot {
        Slot { value, changes: None, outline: Outline::default() }
    }
}

impl From<ScalarValue> for Slot {
    fn from(value: ScalarValue) -> Slot {
        Slot::from(ColumnarValue::Scalar(value))
    }
}

impl Slot {
    pub fn whole(&self) -> Result<&ColumnarValue> {
        match &self.changes {
            Some(changes) => changes.whole().map_err(from_datafusion),
            None => Ok(&self.value),
        }
    }

    /// It drops what only served to read or to change parts.
    pub fn settled(self) -> Result<Slot> {
        Ok(Slot::from(if self.changes.is_some() { self.whole()?.clone() } else { self.value }))
    }

    /// Its value for all rows, unless that would have to be made first.
    pub fn scalar(&self) -> Option<&ScalarValue> {
        match (&self.value, &self.changes) {
            (ColumnarValue::Scalar(value), None) => Some(value),
            _ => None,
        }
    }

    /// Its values, if the rows have their own.
    pub fn of_each_row(&self) -> Option<&ArrayRef> {
        if let ColumnarValue::Array(values) = &self.value { Some(values) } else { None }
    }

    /// `None` if the rows have their own values.
    pub fn is_null(&self) -> Option<bool> {
        if self.changes.is_some() { Some(false) } else { self.scalar().map(ScalarValue::is_null) }
    }

    /// Whether the evaluator would have to copy much of it, even to read a small part.
    pub fn is_costly(&self) -> bool {
        self.changes.is_some() || self.text().is_some_and(|(text, _)| text.len() >= OUTLINED_BYTES_MIN)
    }

    /// Whether it holds a large array or text for the average row.
    pub fn is_bulky(&self) -> bool {
        let Some(values) = self.of_each_row() else {
            return self.length().is_some_and(|length| length >= BULKY_ELEMENTS_MIN)
                || self.text().is_some_and(|(text, _)| text.len() >= BULKY_BYTES_MIN);
        };
        let elements_count = values.as_list_opt::<i32>().map_or(0, |lists| {
            let offsets = lists.value_offsets();
            (offsets[lists.len()] - offsets[0]) as usize
        });
        elements_count >= BULKY_ELEMENTS_MIN * values.len()
            || array_bytes(values.as_ref()) >= BULKY_BYTES_MIN * values.len()
    }

    /// Its one text, with the outline that it has as a document.
    pub fn text(&self) -> Option<(&str, &Outline)> {
        match self.scalar()? {
            ScalarValue::Utf8(Some(text)) => Some((text, &self.outline)),
            _ => None,
        }
    }

    /// The length of its one array, unless that is NULL.
    pub fn length(&self) -> Option<usize> {
        match (&self.changes, self.scalar()) {
            (Some(changes), _) => Some(changes.length()),
            (None, Some(ScalarValue::List(list))) if list.is_valid(0) => Some(list.value_length(0) as usize),
            _ => None,
        }
    }

    /// An element of its one array, counted from zero. It is NULL if there is no such element.
    pub fn element(&self, position: usize) -> Option<ScalarValue> {
        match (&self.changes, self.scalar()) {
            (Some(changes), _) => changes.element(position).ok(),
            (None, Some(ScalarValue::List(list))) if position < self.length().unwrap_or(0) => {
                ScalarValue::try_from_array(list.values(), list.value_offsets()[0] as usize + position).ok()
            }
            (None, Some(ScalarValue::List(list))) => ScalarValue::try_from(list.values().data_type()).ok(),
            _ => None,
        }
    }

    /// As [`Changes::put`].
    pub fn put(&mut self, first: usize, elements: &[ScalarValue]) -> bool {
        if let Some(ScalarValue::List(list)) = self.scalar() {
            self.changes = Changes::of(list).map(Arc::new);
        }
        self.changes.as_mut().is_some_and(|changes| Arc::make_mut(changes).put(first, elements))
    }

    /// Appends to its one text. Now and then it declines, so that the evaluator sees to the limits of length and memory.
    pub fn push(&mut self, pieces: &[&str]) -> bool {
        let ColumnarValue::Scalar(ScalarValue::Utf8(Some(text))) = &mut self.value else { return false };
        let length = text.len() + pieces.iter().map(|piece| piece.len()).sum::<usize>();
        let unchecked_bytes = (length.next_power_of_two() / 8).max(UNCHECKED_BYTES_MIN);
        if length / unchecked_bytes != text.len() / unchecked_bytes {
            return false;
        }
        text.extend(pieces.iter().copied());
        self.outline = Outline::default();
        true
    }
}
