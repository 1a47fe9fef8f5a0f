//! Texts of a page: themselves, or as places in the dictionary of their row group, from which they are made for the rows that
//! are wanted only.

use crate::error::Result;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, DictionaryArray, StringArray, UInt32Array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{concat, filter, take};
use encodings::hybrid::{self, Run};
use parquet::basic::Encoding;
use std::sync::Arc;

/// Texts that follow themselves less often than this on average stay codes.
const CODED_RUN_ROWS: usize = 8;

type Decoded<T> = std::result::Result<T, String>;

/// Rows of a page as they were decoded.
pub(super) enum Page {
    Values(ArrayRef),
    Codes { codes: UInt32Array, texts: ArrayRef },
}

impl Page {
    pub(super) fn len(&self) -> usize {
        match self {
            Page::Values(values) => values.len(),
            Page::Codes { codes, .. } => codes.len(),
        }
    }

    pub(super) fn slice(&self, offset: usize, length: usize) -> Page {
        match self {
            Page::Values(values) => Page::Values(values.slice(offset, length)),
            Page::Codes { codes, texts } => {
                Page::Codes { codes: codes.slice(offset, length), texts: Arc::clone(texts) }
            }
        }
    }

    pub(super) fn filtered(self, kept: &BooleanArray) -> Result<Page> {
        Ok(match self {
            Page::Values(values) => Page::Values(filter(&values, kept)?),
            Page::Codes { codes, texts } => Page::Codes { codes: filter(&codes, kept)?.to_data().into(), texts },
        })
    }

    fn values(self) -> Result<ArrayRef> {
        match self {
            Page::Values(values) => Ok(values),
            Page::Codes { codes, texts } => Ok(take(&texts, &codes, None)?),
        }
    }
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
    coded: bool,
) -> Decoded<Page> {
    let dense = match encoding {
        Encoding::PLAIN => plain_texts(bytes, there)?,
        _ => {
            let texts = dictionary.ok_or("a page without its dictionary")?;
            if let Some(codes) = codes_of(bytes, texts.len(), there, coded)? {
                let codes = match nulls {
                    None => codes.into(),
                    Some(nulls) => {
                        let mut spread = vec![0; nulls.len()];
                        nulls.valid_indices().zip(codes).for_each(|(row, code)| spread[row] = code);
                        UInt32Array::new(spread.into(), Some(nulls))
                    }
                };
                return Ok(Page::Codes { codes, texts: Arc::clone(texts) });
            }
            dictionary_texts(bytes, texts.as_string(), there)?
        }
    };
    let Some(nulls) = nulls else { return Ok(Page::Values(Arc::new(dense))) };
    let (ends, bytes, _) = dense.into_parts();
    let mut texts_before = 0;
    let spread = [false].into_iter().chain(&nulls).map(|there| {
        texts_before += usize::from(there);
        ends[texts_before]
    });
    let spread = StringArray::try_new(OffsetBuffer::new(spread.collect()), bytes, Some(nulls));
    Ok(Page::Values(Arc::new(spread.map_err(|error| error.to_string())?)))
}

/// The places of a page's texts in their dictionary; `None` when most follow themselves many times: then the texts are
/// quicker made at once, unless somebody wants the `coded` ones.
fn codes_of(bytes: &[u8], entries: usize, count: usize, coded: bool) -> Decoded<Option<Vec<u32>>> {
    let (width, runs) = bytes.split_first().ok_or("an empty page of a dictionary")?;
    let (width, mut changes) = (usize::from(*width), 0);
    if !coded {
        hybrid::decode(runs, width, count, |run| {
            changes += if let Run::Packed { count, .. } = run { count } else { 1 };
            Ok(())
        })?;
        if changes * CODED_RUN_ROWS <= count {
            return Ok(None);
        }
    }
    let (mut codes, mut done) = (vec![0; count], 0);
    hybrid::decode(runs, width, count, |run| {
        let (Run::Repeated { count, .. } | Run::Packed { count, .. }) = run;
        let out = &mut codes[done..done + count];
        match run {
            Run::Repeated { value, .. } => out.fill(value),
            Run::Packed { bytes, .. } => hybrid::unpack(bytes, width, out),
        }
        done += count;
        Ok(())
    })?;
    let limit = u32::try_from(entries).unwrap_or(u32::MAX);
    if codes.iter().fold(false, |any, code| any | (*code >= limit)) {
        return Err(format!("an entry beyond a dictionary of {entries}"));
    }
    Ok(Some(codes))
}

pub(super) fn plain_texts(bytes: &[u8], count: usize) -> Decoded<StringArray> {
    let (mut rest, mut texts) = (bytes, Vec::with_capacity(bytes.len()));
    let mut offsets = Vec::with_capacity(count.min(bytes.len()) + 1);
    offsets.push(0);
    for _ in 0..count {
        let split = rest.split_first_chunk::<4>();
        let split = split.and_then(|(length, after)| after.split_at_checked(u32::from_le_bytes(*length) as usize));
        let (text, after) = split.ok_or("a text is cut off")?;
        texts.extend_from_slice(text);
        // A page is no longer than that counts.
        offsets.push(texts.len() as i32);
        rest = after;
    }
    // All texts are checked to be UTF-8 in one go.
    StringArray::try_new(OffsetBuffer::new(offsets.into()), texts.into(), None).map_err(|error| error.to_string())
}

fn dictionary_texts(bytes: &[u8], dictionary: &StringArray, count: usize) -> Decoded<StringArray> {
    let (width, runs) = bytes.split_first().ok_or("an empty page of a dictionary")?;
    let width = usize::from(*width);
    let outside = |index: u32| format!("entry {index} of a dictionary of {}", dictionary.len());
    let entry = |index: u32| {
        let there = (index as usize) < dictionary.len();
        if there { Ok(dictionary.value(index as usize)) } else { Err(outside(index)) }
    };
    let mut texts = Texts { bytes: Vec::with_capacity(count * 8), offsets: Vec::with_capacity(count + 1) };
    texts.offsets.push(0);
    hybrid::decode(runs, width, count, |run| {
        match run {
            Run::Repeated { value, count } => texts.repeat(entry(value)?, count)?,
            Run::Packed { bytes, count } => {
                for at in 0..count {
                    texts.repeat(entry(hybrid::packed_value(bytes, width, at))?, 1)?;
                }
            }
        }
        Ok(())
    })?;
    let offsets = OffsetBuffer::new(texts.offsets.into());
    StringArray::try_new(offsets, texts.bytes.into(), None).map_err(|error| error.to_string())
}

/// The parts of an array of texts. In a sorted segment one follows itself thousands of times.
struct Texts {
    bytes: Vec<u8>,
    offsets: Vec<i32>,
}

impl Texts {
    fn repeat(&mut self, text: &str, count: usize) -> Decoded<()> {
        let (start, length) = (self.bytes.len(), text.len());
        let end = length.checked_mul(count).and_then(|more| start.checked_add(more));
        let end = end.filter(|end| *end <= i32::MAX as usize).ok_or("a page of more text than an array holds")?;
        self.bytes.extend_from_slice(&text.as_bytes()[..length.min(end - start)]);
        while self.bytes.len() < end {
            let twice = (self.bytes.len() - start).min(end - self.bytes.len());
            self.bytes.extend_from_within(start..start + twice);
        }
        self.offsets.extend((1..=count).map(|n| (start + n * length) as i32));
        Ok(())
    }
}
