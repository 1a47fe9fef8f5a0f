//! Decodes the bytes of one page into the values that readers see.

use super::{ColumnPages, Decoded, Form, Loaded};
use crate::columns::{POWERS, Stored, restore, restored_type, unscale};
use crate::encodings::hybrid;
use crate::encodings::packed::{self, SLACK_BYTES};
use crate::encodings::page::Kind;
use crate::texts::{Page, spread, texts_of};
use arrow::array::{ArrayData, ArrayRef, BooleanArray, make_array};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::datatypes::{ArrowNativeType, DataType};
use kernels::Kernels;
use parquet::basic::Encoding;
use std::ops::Range;
use std::sync::Arc;

impl ColumnPages {
    /// A `part` of its `rows`, which begins with the first unless they are packed. `page` ends in `SLACK_BYTES` that are not its own.
    pub(super) fn decode(
        &self,
        kind: &Kind,
        page: &[u8],
        rows: usize,
        part: &Range<usize>,
        texts: Option<&ArrayRef>,
        compacts: bool,
    ) -> Decoded<Loaded> {
        let Kind::Data { rows: told, nulls: null_count, encoding, levels } = *kind else {
            return Err("a page of rows is missing".to_owned());
        };
        if told != rows {
            return Err(format!("a page has {told} rows in place of {rows}"));
        }
        let (count, levels) = (part.end, if self.nullable { levels } else { 0 });
        if levels + SLACK_BYTES > page.len() || null_count > rows {
            return Err("a page is shorter than its levels".to_owned());
        }
        let (levels, padded) = page.split_at(levels);
        let values = &padded[..padded.len() - SLACK_BYTES];
        let nulls = match null_count {
            0 => None,
            _ => Some(NullBuffer::new(hybrid::decode_validity(levels, count)?)).filter(|nulls| nulls.null_count() > 0),
        };
        let (stored, there) = (rows - null_count, count - nulls.as_ref().map_or(0, NullBuffer::null_count));
        if there > stored || count - there > null_count {
            return Err("a page has other NULLs than it says".to_owned());
        }
        let page = match self.form {
            Form::Packed { .. } => {
                let nulls = nulls.map(|nulls| nulls.slice(part.start, part.len())).filter(|it| it.null_count() > 0);
                let skipped = there - (part.len() - nulls.as_ref().map_or(0, NullBuffer::null_count));
                let mut values = packed::decode(padded, stored, skipped..there)?;
                let is_numeric = matches!(self.segment.columns[self.root].stored, Stored::Numeric { .. });
                match nulls {
                    Some(nulls) if nulls.null_count() > values.len() && !is_numeric => {
                        Ok(Page::Sparse { values: self.restored(values, None)?, nulls })
                    }
                    nulls => {
                        if compacts && let Some(page) = self.compacted(&mut values, nulls.as_ref(), page.len()) {
                            return Ok(Loaded::Compact(Arc::new(page)));
                        }
                        self.restored(values, nulls).map(Page::Values)
                    }
                }
            }
            Form::Floats { bytes } if values.len() != stored * bytes => {
                Err(format!("a page has {} bytes in place of {}", values.len(), stored * bytes))
            }
            Form::Floats { bytes } => self.floats(values, encoding, bytes, there, nulls).map(Page::Values),
            Form::Booleans => booleans(values, there, nulls).map(Page::Values),
            Form::Text => {
                texts_of(if encoding == Encoding::PLAIN { values } else { padded }, encoding, texts, there, nulls)
            }
        };
        page.map(Loaded::Decoded)
    }

    /// Stored integers as readers see them.
    pub(super) fn restored(&self, mut values: Vec<i64>, nulls: Option<NullBuffer>) -> Decoded<ArrayRef> {
        fn mapped<T>(values: &[i64], value: impl Fn(i64) -> T) -> Vec<T> {
            values.iter().copied().map(value).collect()
        }
        let ((stored, data_type), narrow) = (self.stored(), self.form == Form::Packed { narrow: true });
        let wanted = &restored_type(stored, data_type);
        match (stored, data_type) {
            (Stored::Numeric { .. }, _) => Ok(restore(stored, primitive(values, nulls, data_type)?)),
            (Stored::Float64 { scale }, _) => {
                Kernels::best().unscale(&mut values, POWERS[usize::from(scale)]);
                primitive(values, nulls, wanted)
            }
            (Stored::Float32 { scale }, _) => {
                primitive(mapped(&values, |value| unscale(value, scale) as f32), nulls, wanted)
            }
            (_, DataType::Decimal128(..)) if narrow => {
                primitive(mapped(&values, |value| i128::from(value as i32)), nulls, wanted)
            }
            (_, DataType::Decimal128(..)) => primitive(mapped(&values, i128::from), nulls, wanted),
            (_, DataType::Int8) => primitive(mapped(&values, |value| value as i8), nulls, wanted),
            (_, DataType::Int16) => primitive(mapped(&values, |value| value as i16), nulls, wanted),
            _ if narrow => primitive(mapped(&values, |value| value as i32), nulls, wanted),
            _ => primitive(values, nulls, wanted),
        }
    }

    /// The first `there` values of the page.
    fn floats(
        &self,
        bytes: &[u8],
        encoding: Encoding,
        width: usize,
        there: usize,
        nulls: Option<NullBuffer>,
    ) -> Decoded<ArrayRef> {
        let data_type = self.segment.metadata.schema().field(self.root).data_type();
        if encoding == Encoding::PLAIN {
            let bytes = &bytes[..there * width];
            return match width {
                4 => {
                    let values = bytes.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes));
                    primitive(values.collect(), nulls, data_type)
                }
                _ => {
                    let values = bytes.as_chunks().0.iter().map(|bytes| f64::from_le_bytes(*bytes));
                    primitive(values.collect(), nulls, data_type)
                }
            };
        }
        let stream = |byte: usize| &bytes[byte * (bytes.len() / width)..][..there];
        if width == 4 {
            let streams: [&[u8]; 4] = std::array::from_fn(stream);
            let values = (0..there).map(|at| f32::from_le_bytes(std::array::from_fn(|byte| streams[byte][at])));
            return primitive(values.collect(), nulls, data_type);
        }
        let streams: [&[u8]; 8] = std::array::from_fn(stream);
        let values = (0..there).map(|at| f64::from_le_bytes(std::array::from_fn(|byte| streams[byte][at])));
        primitive(values.collect(), nulls, data_type)
    }
}

/// The runs follow their length, which has four bytes.
fn booleans(bytes: &[u8], there: usize, nulls: Option<NullBuffer>) -> Decoded<ArrayRef> {
    let mut values = hybrid::decode_validity(bytes.get(4..).unwrap_or_default(), there)?;
    if nulls.is_some() {
        values = spread(values.iter().collect(), nulls.as_ref()).into();
    }
    Ok(Arc::new(BooleanArray::new(values, nulls)))
}

/// An array of the values, with NULLs where there are none.
pub(super) fn primitive<T: ArrowNativeType>(
    values: Vec<T>,
    nulls: Option<NullBuffer>,
    data_type: &DataType,
) -> Decoded<ArrayRef> {
    let values = spread(values, nulls.as_ref());
    let data =
        ArrayData::builder(data_type.clone()).len(values.len()).nulls(nulls).add_buffer(Buffer::from_vec(values));
    data.build().map(make_array).map_err(|error| error.to_string())
}
