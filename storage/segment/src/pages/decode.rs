//! Decodes the bytes of one page into the values that readers see.

use super::layout::PAGE_VALUES_BYTES_MAX;
use super::{ColumnPages, Decoded, Form, Loaded, worth_bytes};
use crate::columns::{POWERS, Stored, restore, restored_type, unscale};
use crate::encodings::hybrid;
use crate::encodings::packed::{self, SLACK_BYTES};
use crate::encodings::page::Kind;
use crate::texts::{Page, Texts, codes_of, spread};
use arrow::array::{ArrayData, ArrayRef, BooleanArray, UInt32Array, make_array};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::datatypes::{ArrowNativeType, DataType};
use kernels::Kernels;
use parquet::basic::Encoding;
use std::ops::Range;
use std::sync::Arc;

impl ColumnPages {
    /// A `part` of its `rows`. `compacts`: it is the whole page, and is meant for the cache. `page` ends in `SLACK_BYTES` that are not its own.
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
        let nulls = nulls.map(|nulls| nulls.slice(part.start, part.len())).filter(|it| it.null_count() > 0);
        let wanted = there - (part.len() - nulls.as_ref().map_or(0, NullBuffer::null_count))..there;
        let fits = |bytes: usize| !compacts || bytes <= worth_bytes(rows, page.len());
        // Integers without gaps are quickest to decode. Other values leave them out only if the cache would not take them otherwise.
        let is_sparse = 2 * wanted.len() < part.len()
            && match self.form {
                Form::Packed { .. } => {
                    let is_numeric = matches!(self.segment.columns[self.root].stored, Stored::Numeric { .. });
                    !is_numeric && fits(wanted.len() * size_of::<i64>() + rows / 8)
                }
                Form::Floats { bytes } => !fits(rows * bytes),
                Form::Booleans => false,
                Form::Text | Form::Bytes => {
                    matches!(encoding, Encoding::PLAIN) && !fits(rows * size_of::<i32>() + page.len())
                }
            };
        let (gaps, nulls) = if is_sparse { (nulls, None) } else { (None, nulls) };
        let values = match (self.form, encoding) {
            (Form::Packed { .. }, _) => {
                let mut values = packed::decode(padded, stored, wanted)?;
                if compacts
                    && !is_sparse
                    && let Some(page) = self.compacted(&mut values, nulls.as_ref(), page.len())
                {
                    return Ok(Loaded::Compact(Arc::new(page)));
                }
                self.restored(values, nulls)?
            }
            (Form::Floats { bytes }, _) if values.len() != stored * bytes => {
                return Err(format!("a page has {} bytes in place of {}", values.len(), stored * bytes));
            }
            (Form::Floats { bytes }, _) => self.floats(values, encoding, bytes, wanted, nulls)?,
            (Form::Booleans, _) => booleans(values, wanted, nulls)?,
            (form, Encoding::PLAIN) => Texts::plain_part(values, stored, wanted)?.array(form, nulls)?,
            (form, Encoding::DELTA_BYTE_ARRAY) => {
                Texts::prefixed(padded, stored, wanted, PAGE_VALUES_BYTES_MAX)?.array(form, nulls)?
            }
            _ => {
                let texts = Arc::clone(texts.ok_or("a page without its dictionary")?);
                let codes = codes_of(padded, texts.len(), wanted)?;
                let mut wide = compacts.then(|| Vec::from_iter(codes.iter().map(|code| i64::from(*code))));
                return Ok(match wide.as_mut().and_then(|wide| self.compacted(wide, nulls.as_ref(), page.len())) {
                    Some(page) => Loaded::Codes(Arc::new(page), texts),
                    None => {
                        let codes = UInt32Array::new(spread(codes, nulls.as_ref()).into(), nulls);
                        Loaded::Decoded(Page::Codes { codes, texts })
                    }
                });
            }
        };
        Ok(Loaded::Decoded(match gaps {
            Some(nulls) => Page::Sparse { values, nulls },
            None => Page::Values(values),
        }))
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

    /// The `wanted` values of the page.
    fn floats(
        &self,
        bytes: &[u8],
        encoding: Encoding,
        width: usize,
        wanted: Range<usize>,
        nulls: Option<NullBuffer>,
    ) -> Decoded<ArrayRef> {
        let data_type = self.segment.metadata.schema().field(self.root).data_type();
        if encoding == Encoding::PLAIN {
            let bytes = &bytes[wanted.start * width..wanted.end * width];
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
        let there = wanted.len();
        let stream = |byte: usize| &bytes[byte * (bytes.len() / width) + wanted.start..][..there];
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
fn booleans(bytes: &[u8], wanted: Range<usize>, nulls: Option<NullBuffer>) -> Decoded<ArrayRef> {
    let all = hybrid::decode_validity(bytes.get(4..).unwrap_or_default(), wanted.end)?;
    let mut values = all.slice(wanted.start, wanted.len());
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
