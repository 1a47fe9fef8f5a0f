//! Texts or byte strings of a page: themselves, or as places in the dictionary of their row group, from which they are made for
//! the rows that are wanted only.

use crate::columns::Form;
use crate::encodings::{hybrid, packed};
use crate::error::Result;
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, DictionaryArray, GenericByteArray, StringArray, StringBuilder,
    UInt32Array, make_array,
};
use arrow::buffer::{Buffer, NullBuffer, OffsetBuffer};
use arrow::compute::{concat, take};
use arrow::datatypes::{ByteArrayType, DataType};
use kernels::arrays::filter;
use std::ops::Range;
use std::sync::Arc;

/// Texts that follow themselves at least this often on average are copied run by run.
const RUN_ROWS_MIN: usize = 8;
/// A copy of this fixed length needs no call, so a shorter text is copied with what follows it.
const SHORT_BYTES: usize = 32;
const CUT_OFF: &str = "a text is cut off";

type Decoded<T> = std::result::Result<T, String>;

/// Rows of a page as they were decoded.
pub(super) enum Page {
    Values(ArrayRef),
    Codes {
        codes: UInt32Array,
        texts: ArrayRef,
    },
    /// Numbers, texts or byte strings, without gaps for the NULLs between them.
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
            // The first page of byte strings is always coded, even if no value repeats. Long ones are not worth a copy.
            Page::Codes { codes, texts } if *texts.data_type() == DataType::Binary && are_consecutive(&codes) => {
                Ok(texts.slice(codes.value(0) as usize, codes.len()))
            }
            Page::Codes { codes, texts } => match texts.as_string_opt().and_then(|texts| of_runs(&codes, texts)) {
                Some(texts) => Ok(Arc::new(texts)),
                None => Ok(take(&texts, &codes, None)?),
            },
        }
    }
}

fn are_consecutive(codes: &UInt32Array) -> bool {
    !codes.is_empty() && codes.null_count() == 0 && codes.values().is_sorted_by(|code, next| *code + 1 == *next)
}

fn with_gaps(values: &ArrayRef, nulls: NullBuffer) -> Result<ArrayRef> {
    match values.data_type() {
        DataType::Utf8 => return bytes_with_gaps(values.as_string::<i32>(), nulls),
        DataType::Binary => return bytes_with_gaps(values.as_binary::<i32>(), nulls),
        _ => {}
    }
    let data = values.to_data();
    let buffer = match data.data_type().primitive_width() {
        Some(1) => Buffer::from_vec(in_rows(data.buffer::<i8>(0), &nulls, 0)),
        Some(2) => Buffer::from_vec(in_rows(data.buffer::<i16>(0), &nulls, 0)),
        Some(4) => Buffer::from_vec(in_rows(data.buffer::<i32>(0), &nulls, 0)),
        Some(8) => Buffer::from_vec(in_rows(data.buffer::<i64>(0), &nulls, 0)),
        _ => Buffer::from_vec(in_rows(data.buffer::<i128>(0), &nulls, 0)),
    };
    Ok(make_array(data.into_builder().offset(0).len(nulls.len()).nulls(Some(nulls)).buffers(vec![buffer]).build()?))
}

/// It shares the bytes of `values`, but only theirs: Arrow checks all that a new array of texts refers to.
fn bytes_with_gaps<T: ByteArrayType<Offset = i32>>(
    values: &GenericByteArray<T>,
    nulls: NullBuffer,
) -> Result<ArrayRef> {
    let offsets = values.value_offsets();
    let bytes = values.values().slice_with_length(offsets[0] as usize, (offsets[values.len()] - offsets[0]) as usize);
    let offsets = OffsetBuffer::new(offsets_of_rows(offsets, &nulls).into());
    Ok(Arc::new(GenericByteArray::<T>::try_new(offsets, bytes, Some(nulls))?))
}

/// The offsets of values without gaps, repeated for each NULL, and counted from the first.
fn offsets_of_rows(offsets: &[i32], nulls: &NullBuffer) -> Vec<i32> {
    let mut all = Vec::with_capacity(nulls.len() + 1);
    for (row, offset) in nulls.valid_indices().chain([nulls.len()]).zip(offsets) {
        all.resize(row + 1, offset - offsets[0]);
    }
    all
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
pub(super) fn codes_of(bytes: &[u8], entries: usize, part: Range<usize>) -> Decoded<Vec<u32>> {
    let (width, runs) = bytes.split_first().ok_or("an empty page of a dictionary")?;
    let codes = hybrid::decode_codes(runs, usize::from(*width), part)?;
    let limit = u32::try_from(entries).unwrap_or(u32::MAX);
    if codes.iter().fold(false, |any, code| any | (*code >= limit)) {
        return Err(format!("an entry beyond a dictionary of {entries}"));
    }
    Ok(codes)
}

/// The first of some plain texts, and the others.
#[inline]
fn split_text(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, after) = bytes.split_first_chunk::<4>()?;
    after.split_at_checked(u32::from_le_bytes(*length) as usize)
}

/// What follows so many plain texts.
fn after_texts(bytes: &[u8], count: usize) -> Decoded<&[u8]> {
    (0..count).try_fold(bytes, |rest, _| Some(split_text(rest)?.1)).ok_or_else(|| CUT_OFF.to_owned())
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

/// The parts of an array of texts or byte strings. In a sorted segment one follows itself thousands of times.
pub(super) struct Texts {
    bytes: Vec<u8>,
    offsets: Vec<i32>,
}

impl Texts {
    /// `bytes` have `count` texts, each after its length.
    pub(super) fn plain(bytes: &[u8], count: usize) -> Decoded<Texts> {
        let (mut rest, mut texts) =
            (bytes, Vec::<u8>::with_capacity(bytes.len().saturating_sub(count.saturating_mul(4)) + SHORT_BYTES));
        let mut offsets = Vec::with_capacity(count.min(bytes.len()) + 1);
        offsets.push(0);
        for _ in 0..count {
            let (text, after) = split_text(rest).ok_or(CUT_OFF)?;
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
        Ok(Texts { bytes: texts, offsets })
    }

    /// As `plain`, for a `part` of the texts.
    pub(super) fn plain_part(bytes: &[u8], count: usize, part: Range<usize>) -> Decoded<Texts> {
        let rest = after_texts(bytes, part.start)?;
        let later_bytes = if part.end == count { 0 } else { after_texts(rest, part.len())?.len() };
        Texts::plain(&rest[..rest.len() - later_bytes], part.len())
    }

    /// A `part` of the `count` values of a page in Parquet's DELTA_BYTE_ARRAY, which `packed::SLACK_BYTES` follow.
    ///
    /// ```text
    /// how much each value shares with the one before, packed | how much is its own, packed | the own bytes of all
    /// ```
    pub(super) fn prefixed(padded: &[u8], count: usize, part: Range<usize>, bytes_max: usize) -> Decoded<Texts> {
        let mut offsets = vec![0];
        if part.is_empty() {
            return Ok(Texts { bytes: Vec::new(), offsets });
        }
        let lengths = |padded: &[u8]| -> Decoded<Vec<usize>> {
            Ok(packed::decode(padded, count, 0..part.end)?.into_iter().map(|length| length as u32 as usize).collect())
        };
        let second = packed::after(padded, count)?;
        let (shared, own, rest) = (lengths(padded)?, lengths(second)?, packed::after(second, count)?);
        // The values before one that shares nothing are not needed.
        let first = shared[..=part.start].iter().rposition(|length| *length == 0).unwrap_or(0);
        let own_bytes = own[..first].iter().sum::<usize>()..rest.len() - packed::SLACK_BYTES;
        let mut rest = rest.get(own_bytes).ok_or(CUT_OFF)?;
        let all_bytes = shared[first..].iter().chain(&own[first..]).sum::<usize>();
        if all_bytes > bytes_max {
            return Err(format!("a page stands for {all_bytes} bytes"));
        }
        let (mut bytes, mut previous_start) = (Vec::<u8>::with_capacity(all_bytes), 0);
        offsets.reserve_exact(part.end - first);
        for (shared, own) in shared[first..].iter().zip(&own[first..]) {
            let start = bytes.len();
            if previous_start + shared > start {
                return Err("a value shares more than the one before it has".to_owned());
            }
            bytes.extend_from_within(previous_start..previous_start + shared);
            bytes.extend_from_slice(rest.split_off(..*own).ok_or(CUT_OFF)?);
            offsets.push(bytes.len() as i32);
            previous_start = start;
        }
        offsets.drain(..part.start - first);
        let skipped_bytes = offsets[0];
        if skipped_bytes > 0 {
            bytes = bytes[skipped_bytes as usize..].to_vec();
            offsets = offsets.iter().map(|offset| offset - skipped_bytes).collect();
        }
        Ok(Texts { bytes, offsets })
    }

    /// They are the values of the rows that are not NULL.
    pub(super) fn array(mut self, form: Form, nulls: Option<NullBuffer>) -> Decoded<ArrayRef> {
        if let Some(nulls) = &nulls {
            self.offsets = offsets_of_rows(&self.offsets, nulls);
        }
        if form == Form::Bytes {
            let values = BinaryArray::try_new(OffsetBuffer::new(self.offsets.into()), self.bytes.into(), nulls);
            return Ok(Arc::new(values.map_err(|error| error.to_string())?));
        }
        Ok(Arc::new(self.checked(nulls).ok_or("a text is not UTF-8")?))
    }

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
        let all = Texts::plain(&page.collect::<Vec<_>>(), texts.iter().flatten().count())?;
        Ok(all.array(Form::Text, Some(nulls))?.as_string::<i32>().clone())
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

    #[test]
    fn values_that_share_prefixes_come_back_and_wrong_lengths_are_refused() {
        // The example of Parquet's documentation.
        let read = |shared: [i64; 4], part: Range<usize>, bytes_max| {
            let mut page = Vec::new();
            for lengths in [shared, [4, 2, 6, 5]] {
                packed::encode(&lengths, true, packed::Packing::Bits, &mut page);
            }
            page.extend(b"axislebabbleyhood".iter().chain(&[0; packed::SLACK_BYTES]));
            let all = Texts::prefixed(&page, 4, part, bytes_max).ok()?.array(Form::Text, None).unwrap();
            Some(Vec::from_iter(all.as_string::<i32>().iter().flatten()).join(" "))
        };
        assert_eq!(read([0, 2, 0, 3], 0..4, 22).unwrap(), "axis axle babble babyhood");
        assert_eq!(read([0, 2, 0, 3], 1..3, 22).unwrap(), "axle babble");
        assert_eq!(read([0, 2, 0, 3], 3..4, 22).unwrap(), "babyhood");
        assert_eq!(read([0, 2, 0, 3], 0..4, 21), None);
        for shared in [[1, 2, 0, 3], [0, 5, 0, 3], [0, 2, 0, -1]] {
            assert_eq!(read(shared, 0..4, 100), None, "{shared:?}");
        }
    }
}
