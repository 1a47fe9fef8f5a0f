//! Pages of integers or dictionary codes as the page cache keeps them: as runs or narrow offsets, which a filter compares without decoding them.

use super::decode::primitive;
use super::{ColumnPages, Form, worth_bytes};
use crate::columns::{POWERS, Stored, restored_type};
use crate::error::Result;
use crate::texts::in_rows;
use arrow::array::{Array, ArrayRef, Float64Array, Int32Array, UInt32Array, make_array};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::datatypes::DataType;
use kernels::{Compact, Kernels};
use std::ops::Range;
use std::sync::Arc;

pub(crate) struct CompactPage {
    /// A stored integer for each row. That of a NULL is another row's.
    pub(super) values: Compact,
    pub(super) nulls: Option<NullBuffer>,
}

impl CompactPage {
    pub(crate) fn bytes(&self) -> usize {
        self.values.bytes() + self.nulls.as_ref().map_or(0, |nulls| nulls.buffer().capacity())
    }

    /// These rows of a page of dictionary codes.
    pub(super) fn codes(&self, rows: Range<usize>) -> UInt32Array {
        let nulls = self.nulls.as_ref().map(|nulls| nulls.slice(rows.start, rows.len()));
        let codes = Buffer::from_vec(Kernels::best().expand_i32(&self.values, rows));
        UInt32Array::new(codes.into(), nulls.filter(|nulls| nulls.null_count() > 0))
    }
}

impl ColumnPages {
    pub(super) fn stored(&self) -> (Stored, &DataType) {
        (self.segment.columns[self.root].stored, self.segment.metadata.schema().field(self.root).data_type())
    }

    /// `values` have no gaps for NULLs. `None` unless the page then takes half of its decoded size at most.
    pub(super) fn compacted(
        &self,
        values: &mut [i64],
        nulls: Option<&NullBuffer>,
        packed_bytes: usize,
    ) -> Option<CompactPage> {
        let ((stored, data_type), rows) = (self.stored(), nulls.map_or(values.len(), NullBuffer::len));
        let are_codes = matches!(self.form, Form::Text | Form::Bytes);
        let width = if are_codes { size_of::<u32>() } else { restored_type(stored, data_type).primitive_width()? };
        // A plain table's key and the names of series are worth more memory, because each search would decode a whole page.
        let (record, id) = (&self.segment.record, self.segment.columns[self.root].id);
        let is_key = (record.time.is_none() || are_codes) && id.is_some_and(|id| record.sort.first() == Some(&id));
        let bytes_max = (rows * width / 2).min(if is_key { usize::MAX } else { worth_bytes(rows, packed_bytes) });
        // The sums of narrow values seldom wrap, and it is quicker to look than to cut them.
        let is_wide = |(min, max): (i64, i64)| i32::try_from(min).is_err() || i32::try_from(max).is_err();
        if self.form == (Form::Packed { narrow: true }) && Kernels::best().bounds_i64(values).is_some_and(is_wide) {
            values.iter_mut().for_each(|value| *value = i64::from(*value as i32));
        }
        let first = *values.first()?;
        let filled = nulls.map(|nulls| in_rows(values, nulls, first));
        let values = Kernels::best().compact(filled.as_deref().unwrap_or(values), bytes_max)?;
        Some(CompactPage { values, nulls: nulls.cloned() })
    }

    /// These rows of the page, as readers see them.
    pub(super) fn expanded(&self, page: &CompactPage, rows: Range<usize>) -> Result<ArrayRef> {
        let nulls = page.nulls.as_ref().map(|nulls| nulls.slice(rows.start, rows.len()));
        let (kernels, page) = (Kernels::best(), &page.values);
        let values = match self.stored() {
            (Stored::Float64 { scale }, _) => {
                let bits = kernels.expand_scaled(page, rows, POWERS[usize::from(scale)]);
                return Ok(Arc::new(Float64Array::new(Buffer::from_vec(bits).into(), nulls)));
            }
            (_, DataType::Int32) => return Ok(Arc::new(Int32Array::new(kernels.expand_i32(page, rows).into(), nulls))),
            (_, ty @ DataType::Date32) => primitive(kernels.expand_i32(page, rows), None, ty),
            (_, ty @ DataType::Int16) => primitive(kernels.expand_i16(page, rows), None, ty),
            (Stored::Plain, ty @ DataType::Decimal128(..)) => primitive(kernels.expand_i128(page, rows), None, ty),
            _ => self.restored(kernels.expand_i64(page, rows), None),
        };
        let values = values.map_err(|reason| self.damaged(reason))?;
        Ok(if nulls.is_some() { make_array(values.to_data().into_builder().nulls(nulls).build()?) } else { values })
    }
}
