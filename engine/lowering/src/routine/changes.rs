//! The elements that assignments have given to an array, kept beside the array as it was.
//!
//! Arrow's arrays cannot be changed, and others may share them. So a new one is made only when the whole value is needed.

use arrow::array::{Array, ArrayRef, AsArray, ListArray, MutableArrayData, make_array};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{HashMap, Result, ScalarValue};
use datafusion::logical_expr::ColumnarValue;
use proto::footprint::array_bytes;
use std::sync::{Arc, OnceLock};

/// The changes may take this much, and more in proportion to the array, so that copying it costs little for each of them.
const BYTES_MIN: usize = 1 << 20;
const BYTES_PER_ELEMENT: usize = 16;
const BYTES_MAX: usize = 32 << 20;

#[derive(Debug, Clone)]
pub(super) struct Changes {
    item: FieldRef,
    before: ArrayRef,
    /// By their positions, from zero. A position that neither this nor `before` has is NULL.
    elements: HashMap<usize, ScalarValue>,
    length: usize,
    bytes: usize,
    bytes_max: usize,
    whole: OnceLock<ColumnarValue>,
}

impl Changes {
    /// `list` has one row. `None` if that is NULL.
    pub fn of(list: &ListArray) -> Option<Changes> {
        let DataType::List(item) = list.data_type() else { return None };
        let before = list.is_valid(0).then(|| list.value(0))?;
        Some(Changes {
            item: Arc::clone(item),
            elements: HashMap::default(),
            length: before.len(),
            bytes: 0,
            bytes_max: (BYTES_MIN + array_bytes(before.as_ref()) + BYTES_PER_ELEMENT * before.len()).min(BYTES_MAX),
            whole: OnceLock::new(),
            before,
        })
    }

    pub fn length(&self) -> usize {
        self.length
    }

    /// It is NULL beyond the end.
    pub fn element(&self, position: usize) -> Result<ScalarValue> {
        match self.elements.get(&position) {
            Some(element) => Ok(element.clone()),
            None if position < self.before.len() => ScalarValue::try_from_array(&self.before, position),
            None => ScalarValue::try_from(self.before.data_type()),
        }
    }

    /// Sets the elements from this position on. It changes nothing if there is no room for them, or if the whole array was made:
    /// the evaluator then makes the next array, whose size is checked.
    pub fn put(&mut self, first: usize, elements: &[ScalarValue]) -> bool {
        let bytes = self.bytes + elements.iter().map(ScalarValue::size).sum::<usize>();
        let have_type = elements.iter().all(|element| element.data_type() == *self.before.data_type());
        if bytes > self.bytes_max || !have_type || self.whole.get().is_some() {
            return false;
        }
        for (position, element) in (first..).zip(elements) {
            let element = element.clone();
            self.bytes += element.size();
            self.bytes -= self.elements.insert(position, element).map_or(0, |former| former.size());
            self.length = self.length.max(position + 1);
        }
        true
    }

    pub fn whole(&self) -> Result<&ColumnarValue> {
        if let Some(whole) = self.whole.get() {
            return Ok(whole);
        }
        let offsets = OffsetBuffer::from_lengths([self.length]);
        let list = ListArray::try_new(Arc::clone(&self.item), offsets, self.all_elements()?, None)?;
        Ok(self.whole.get_or_init(|| ColumnarValue::Scalar(ScalarValue::List(Arc::new(list)))))
    }

    fn all_elements(&self) -> Result<ArrayRef> {
        if self.elements.is_empty() {
            return Ok(Arc::clone(&self.before));
        }
        let mut positions = self.elements.keys().copied().collect::<Vec<_>>();
        positions.sort_unstable();
        let changed = ScalarValue::iter_to_array(positions.iter().map(|position| self.elements[position].clone()))?;
        let (before, changed) = (self.before.to_data(), changed.to_data());
        let (mut all, mut changed_count) = (MutableArrayData::try_new(vec![&before, &changed], true, self.length)?, 0);
        // Each run of changes follows the elements that have stayed. The last run is empty.
        let runs = positions.chunk_by(|left, right| left + 1 == *right).map(|run| (run[0], run.len()));
        for (start, count) in runs.chain([(self.length, 0)]) {
            let kept_end = start.min(before.len());
            if all.len() < kept_end {
                all.try_extend(0, all.len(), kept_end)?;
            }
            all.try_extend_nulls(start - all.len())?;
            all.try_extend(1, changed_count, changed_count + count)?;
            changed_count += count;
        }
        let all = make_array(all.freeze());
        // Views would keep the bytes of replaced elements alive.
        if let Some(views) = all.as_binary_view_opt() {
            return Ok(Arc::new(views.gc()));
        }
        Ok(all)
    }
}
