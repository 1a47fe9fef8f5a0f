//! Texts of a page: themselves, or as places in the dictionary of their row group, from which they are made for the rows that
//! are wanted only.

use crate::encodings::hybrid;
use crate::error::Result;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, DictionaryArray, StringArray, StringBuilder, UInt32Array, make_array,
};
use arrow::buffer::{Buffer, NullBuffer, OffsetBuffer};
use arrow::compute::{concat, take};
use kernels::arrays::filter;
use parquet::basic::Encoding;
use std::sync::Arc;

/// Texts that follow themselves at least this often on average are copied run by run.
const RUN_ROWS_MIN: usize = 8;
/// A copy of this fixed length needs no call, so a shorter text is copied with what follows it.
const SHORT_BYTES: usize = 32;

type Decoded<T> = std::result::Result<T, String>;

/// Rows of a page as they were decoded.
pub(super) enum Page {
    Values(ArrayRef),
    Codes {
        codes: UInt32Array,
        texts: ArrayRef,
    },
    /// Numbers of a fixed width, without gaps for the NULLs between them.
    Sparse {
        values: ArrayRef,
        nulls: NullBuffer,
    },
}

impl Page {
    pub(super) fn len(&self) -> usize {
        match self {
            Page::Values(values) => values.len(),
            Page::Codes { codes, .. } => codes.len(),
            Page::Sparse { nulls, .. } => nulls.len(),
        }
    }

    pub(super) fn slice(&self, offset: usize, length: usize) -> Page {
        match self {
            Page::Values(values) if length == values.len() => Page::Values(Arc::clone(values)),
            Page::Values(values) => Page::Values(values.slice(offset, length)),
            Page::Sparse { values, nulls } => {
                let (before, nulls) = (nulls.inner().slice(0, offset).count_set_bits(), nulls.slice(offset, length));
                Page::Sparse { values: values.slice(before, length - nulls.null_count()), nulls }
            }
            Page::Codes { codes, texts } => {
                Page::Codes { codes: codes.slice(offset, length), texts: Arc::clone(texts) }
            }
        }
    }

    pub(super) fn filtered(self, kept: &BooleanArray) -> Result<Page> {
        Ok(match self {
            Page::Values(values) => Page::Values(filter(&values, kept)?),
            sparse @ Page::Sparse { .. } => Page::Values(filter(&sparse.values()?, kept)?),
            Page::Codes { codes, texts } => Page::Codes { codes: filter(&codes, kept)?.to_data().into(), texts },
        })
    }

    fn values(self) -> Result<ArrayRef> {
        match self {
            Page::Values(values) => Ok(values),
            Page::Sparse { values, nulls } => with_gaps(&values, nulls),
            Page::Codes { codes, texts } => match of_runs(&codes, texts.as_string()) {
                Some(texts) => Ok(Arc::new(texts)),
                None => Ok(take(&texts, &codes, None)?),
            },
        }
    }
}

fn with_gaps(values: &ArrayRef, nulls: NullBuffer) -> Result<ArrayRef> {
    let (data, gaps) = (values.to_data(), Some(&nulls));
    let buffer = match data.data_type().primitive_width() {
        Some(1) => Buffer::from_vec(spread(data.buffer::<i8>(0).to_vec(), gaps)),
        Some(2) => Buffer::from_vec(spread(data.buffer::<i16>(0).to_vec(), gaps)),
        Some(4) => Buffer::from_vec(spread(data.buffer::<i32>(0).to_vec(), gaps)),
        Some(8) => Buffer::from_vec(spread(data.buffer::<i64>(0).to_vec(), gaps)),
        _ => Buffer::from_vec(spread(data.buffer::<i128>(0).to_vec(), gaps)),
    };
    Ok(make_array(data.into_builder().offset(0).len(nulls.len()).nulls(Some(nulls)).buffers(vec![buffer]).build()?))
}

/// The values of all, one after the other; if `coded`, as places in their dictionary where they have one in common.
pub(super) fn joined(mut parts: Vec<Page>, coded: bool) -> Result<ArrayRef> {
    if let Some(codes) = same_dictionary(&parts) {
        parts = vec![codes?];
    }
    if let ([Page::Codes { codes, texts }], true) = (&parts[..], coded) {
        return Ok(Arc::new(DictionaryArray::try_new(codes.clone(), Arc::clone(texts))?));
    }
    let parts = parts.into_iter().map(Page::values).collect::<Result<Vec<_>>>()?;
    match &parts[..] {
        [one] => Ok(Arc::clone(one)),
        parts => Ok(concat(&parts.iter().map(|part| part.as_ref()).collect::<Vec<_>>())?),
    }
}

/// Codes of one dictionary are put together before texts are made of them.
fn same_dictionary(parts: &[Page]) -> Option<Result<Page>> {
    let [Page::Codes { texts: first, .. }, _, ..] = parts else { return None };
    let codes = parts.iter().map(|part| match part {
        Page::Codes { codes, texts } if Arc::ptr_eq(texts, first) => Some(codes as &dyn Array),
        _ => None,
    });
    let codes = concat(&codes.collect::<Option<Vec<_>>>()?);
    let texts = Arc::clone(first);
    Some(codes.map(|codes| Page::Codes { codes: codes.to_data().into(), texts }).map_err(Into::into))
}

pub(super) fn texts_of(
    bytes: &[u8],
    encoding: Encoding,
    dictionary: Option<&ArrayRef>,
    there: usize,
    nulls: Option<NullBuffer>,
) -> Decoded<Page> {
    if encoding != Encoding::PLAIN {
        let texts = dictionary.ok_or("a page without its dictionary")?;
        let codes = spread(codes_of(bytes, texts.len(), there)?, nulls.as_ref());
        return Ok(Page::Codes { codes: UInt32Array::new(codes.into(), nulls), texts: Arc::clone(texts) });
    }
    Ok(Page::Values(Arc::new(plain_texts(bytes, there, nulls)?)))
}

/// The values in the places of their rows, with zeros for NULLs.
pub(super) fn spread<T: Copy + Default>(values: Vec<T>, nulls: Option<&NullBuffer>) -> Vec<T> {
    let Some(nulls) = nulls else { return values };
    in_rows(&values, nulls, T::default())
}

/// As `spread`, with `filler` for NULLs.
pub(super) fn in_rows<T: Copy>(mut values: &[T], nulls: &NullBuffer, filler: T) -> Vec<T> {
    let mut all = vec![filler; nulls.len()];
    for (rows, mut valid) in all.chunks_mut(64).zip(nulls.inner().bit_chunks().iter_padded()) {
        let own = values.split_off(..valid.count_ones() as usize).expect("each row that is not NULL has a value");
        if own.len() == rows.len() {
            rows.copy_from_slice(own);
            continue;
        }
        for value in own {
            rows[valid.trailing_zeros() as usize] = *value;
            valid &= valid - 1;
        }
    }
    all
}

/// The places of a page's texts in their dictionary.
fn codes_of(bytes: &[u8], entries: usize, count: usize) -> Decoded<Vec<u32>> {
    let (width, runs) = bytes.split_first().ok_or("an empty page of a dictionary")?;
    let codes = hybrid::decode_codes(runs, usize::from(*width), count)?;
    let limit = u32::try_from(entries).unwrap_or(u32::MAX);
    if codes.iter().fold(false, |any, code| any | (*code >= limit)) {
        return Err(format!("an entry beyond a dictionary of {entries}"));
    }
    Ok(codes)
}

/// `bytes` have `count` texts, which are those of the rows that are not NULL.
pub(super) fn plain_texts(bytes: &[u8], count: usize, nulls: Option<NullBuffer>) -> Decoded<StringArray> {
    let (mut rest, mut texts) =
        (bytes, Vec::<u8>::with_capacity(bytes.len().saturating_sub(count.saturating_mul(4)) + SHORT_BYTES));
    let mut offsets = Vec::with_capacity(count.min(bytes.len()) + 1);
    offsets.push(0);
    for _ in 0..count {
        let split = rest.split_first_chunk::<4>();
        let split = split.and_then(|(length, after)| after.split_at_checked(u32::from_le_bytes(*length) as usize));
        let (text, after) = split.ok_or("a text is cut off")?;
        match rest[4..].first_chunk::<SHORT_BYTES>() {
            Some(more) if text.len() <= SHORT_BYTES => {
                let end = texts.len() + text.len();
                texts.extend_from_slice(more);
                texts.truncate(end);
            }
            _ => texts.extend_from_slice(text),
        }
        // A page is no longer than that counts.
        offsets.push(texts.len() as i32);
        rest = after;
    }
    if let Some(nulls) = &nulls {
        let mut texts_before = 0;
        let spread = [false].into_iter().chain(nulls).map(|there| {
            texts_before += usize::from(there);
            offsets[texts_before]
        });
        offsets = spread.collect();
    }
    Texts { bytes: texts, offsets }.checked(nulls).ok_or_else(|| "a text is not UTF-8".to_owned())
}

/// The texts of codes that come in long runs and without NULLs.
fn of_runs(codes: &UInt32Array, dictionary: &StringArray) -> Option<StringArray> {
    let changes = codes.values().windows(2).filter(|pair| pair[0] != pair[1]).count();
    if codes.null_count() > 0 || changes * RUN_ROWS_MIN > codes.len() {
        return None;
    }
    let bytes = codes.len() * (dictionary.value_data().len() / dictionary.len().max(1) + 1).min(256);
    let mut texts = Texts { bytes: Vec::with_capacity(bytes), offsets: Vec::with_capacity(codes.len() + 1) };
    texts.offsets.push(0);
    for run in codes.values().chunk_by(|a, b| a == b) {
        texts.repeat(dictionary.value(run[0] as usize), run.len())?;
    }
    texts.checked(None)
}

/// The parts of an array of texts. In a sorted segment one follows itself thousands of times.
struct Texts {
    bytes: Vec<u8>,
    offsets: Vec<i32>,
}

impl Texts {
    /// `None` unless each text is UTF-8. Beyond ASCII, Arrow's check takes longer than a vectorized one and a copy together.
    fn checked(self, nulls: Option<NullBuffer>) -> Option<StringArray> {
        if self.bytes.is_ascii() {
            return StringArray::try_new(OffsetBuffer::new(self.offsets.into()), self.bytes.into(), nulls).ok();
        }
        let all = encoding_rs::UTF_8.decode_without_bom_handling_and_without_replacement(&self.bytes)?;
        let mut texts = StringBuilder::with_capacity(self.offsets.len() - 1, all.len());
        for (row, ends) in self.offsets.windows(2).enumerate() {
            let text = all.get(ends[0] as usize..ends[1] as usize)?;
            texts.append_option(nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)).then_some(text));
        }
        Some(texts.finish())
    }

    /// `None` when it is more than an array holds.
    fn repeat(&mut self, text: &str, count: usize) -> Option<()> {
        let (start, length) = (self.bytes.len(), text.len());
        let end = length.checked_mul(count).and_then(|more| start.checked_add(more));
        let end = end.filter(|end| *end <= i32::MAX as usize)?;
        self.bytes.extend_from_slice(&text.as_bytes()[..length.min(end - start)]);
        while self.bytes.len() < end {
            let twice = (self.bytes.len() - start).min(end - self.bytes.len());
            self.bytes.extend_from_within(start..start + twice);
        }
        self.offsets.extend((1..=count).map(|n| (start + n * length) as i32));
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(texts: &[Option<&[u8]>]) -> Decoded<StringArray> {
        let page = texts.iter().flatten().flat_map(|text| [&(text.len() as u32).to_le_bytes()[..], text].concat());
        let nulls = texts.iter().map(Option::is_some).collect();
        plain_texts(&page.collect::<Vec<_>>(), texts.iter().flatten().count(), Some(nulls))
    }

    #[test]
    fn texts_of_any_script_are_read_and_broken_characters_are_refused() {
        let long = "погода ".repeat(30);
        let texts = [None, Some("\u{feff}a"), Some(""), None, Some(long.as_str()), Some("🌧"), None];
        assert_eq!(read(&texts.map(|text| text.map(str::as_bytes))), Ok(StringArray::from(texts.to_vec())));
        let (first, rest) = long.as_bytes().split_at(1);
        assert!(read(&[Some(rest)]).is_err());
        assert!(read(&[Some(first), Some(rest)]).is_err());
    }
}
