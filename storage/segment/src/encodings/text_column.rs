//! A column of texts as the pages of one row group: a dictionary and codes where texts repeat, else the texts themselves.
//! The former are written without hashing, comparing or copying a text for each row.

use crate::encodings::chunk::{ColumnChunk, Payload};
use crate::encodings::packed_column::ColumnPacker;
use crate::encodings::{PAGE_ROWS, SHORT_PAGE_ROWS, hybrid};
use arrow::array::{Array, UInt32Array};
use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::bloom_filter::Sbbf;
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::ByteArray;
use parquet::errors::Result;
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::schema::types::ColumnDescPtr;

/// A reader of one row reads the whole dictionary, so a larger one than this has to save more.
const SMALL_DICTIONARY_BYTES_MAX: usize = 4 << 20;
/// A page of long texts ends early.
const PAGE_BYTES: usize = 1 << 20;
/// The compression of plain texts is chosen by this part of their first page.
const SAMPLED_PART: usize = 4;
/// Longer texts are shortened in statistics.
const BOUND_BYTES_MAX: usize = 64;
const BLOOM_FALSE_POSITIVES: f64 = 0.05;

/// The least and the greatest of some texts.
type Bounds<'a> = Option<(&'a str, &'a str)>;

/// When texts without a dictionary get pages of `SHORT_PAGE_ROWS`. A scan of all rows has to copy those together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShortPages {
    Never,
    IfRandom,
    Always,
}

impl ColumnPacker {
    /// The rows of one row group: `array` has their positions in `dictionary`. That has no text twice, unless no position repeats.
    pub fn texts(
        &mut self,
        description: &ColumnDescPtr,
        dictionary: &[&str],
        array: &UInt32Array,
        with_bloom_filter: bool,
        short: ShortPages,
    ) -> Result<(Bytes, ColumnCloseResult)> {
        let texts = Texts::of_codes(array, dictionary);
        let (chunk, bounds) = match texts.repeat() {
            true => self.coded_pages(description, array, &texts)?,
            false => self.plain_pages(description, array, &texts, short)?,
        };
        let (min, max) = bounds.map(shortened).unzip();
        let statistics = ValueStatistics::new(
            min.map(ByteArray::from),
            max.map(ByteArray::from),
            None,
            Some(array.null_count() as u64),
            false,
        )
        .with_min_is_exact(bounds.is_some_and(|(min, _)| min.len() <= BOUND_BYTES_MAX))
        .with_max_is_exact(bounds.is_some_and(|(_, max)| max.len() <= BOUND_BYTES_MAX));
        let (bytes, mut close) = chunk.finish(Statistics::ByteArray(statistics))?;
        if with_bloom_filter {
            let mut filter = Sbbf::new_with_ndv_fpp(texts.entries.len().max(1) as u64, BLOOM_FALSE_POSITIVES)?;
            texts.entries.iter().for_each(|text| filter.insert(text.as_bytes()));
            close.bloom_filter = Some(filter);
        }
        Ok((bytes, close))
    }

    fn coded_pages<'a>(
        &mut self,
        description: &ColumnDescPtr,
        array: &UInt32Array,
        texts: &Texts<'a>,
    ) -> Result<(ColumnChunk, Bounds<'a>)> {
        let Texts { entries, codes } = texts;
        let mut chunk = ColumnChunk::new(description, Encoding::RLE_DICTIONARY);
        chunk.add_dictionary(&plain(entries), entries.len(), &mut self.words)?;
        let width = (entries.len() - 1).max(1).ilog2() as usize + 1;
        let (mut rest, mut last_page) = (&codes[..], vec![usize::MAX; entries.len()]);
        for start in (0..array.len()).step_by(PAGE_ROWS) {
            let rows = array.slice(start, PAGE_ROWS.min(array.len() - start));
            let codes = rest.split_off(..rows.len() - rows.null_count()).expect("each value has a code");
            let mut encoded = vec![width as u8];
            hybrid::encode(codes, width, &mut encoded);
            let distinct =
                codes.iter().filter(|code| std::mem::replace(&mut last_page[**code as usize], start) != start);
            let bounds = bounds_of(distinct.map(|code| entries[*code as usize]));
            chunk.add_page(&rows, Payload::new(encoded, Some(&mut self.repetitions))?, bounds.map(shortened))?;
        }
        Ok((chunk, bounds_of(entries.iter().copied())))
    }

    fn plain_pages<'a>(
        &mut self,
        description: &ColumnDescPtr,
        array: &UInt32Array,
        texts: &Texts<'a>,
        short: ShortPages,
    ) -> Result<(ColumnChunk, Bounds<'a>)> {
        let mut chunk = ColumnChunk::new(description, Encoding::PLAIN);
        let (mut values, nulls) = (texts.codes.iter().map(|code| texts.entries[*code as usize]), array.nulls());
        let (mut page, mut start, mut bytes, mut all_bounds) = (Vec::new(), 0, 0, Vec::new());
        let mut first_bytes = 0;
        let first = values.clone().take(PAGE_ROWS).take_while(|text| {
            first_bytes += text.len();
            first_bytes - text.len() < PAGE_BYTES
        });
        let first = first.collect::<Vec<_>>();
        let is_random =
            first.len() < texts.codes.len() && self.is_random(&first[..first.len().div_ceil(SAMPLED_PART)])?;
        let is_short = short == ShortPages::Always || (short == ShortPages::IfRandom && is_random);
        let page_rows = if is_short { SHORT_PAGE_ROWS } else { PAGE_ROWS };
        for end in 1..=array.len() {
            if nulls.is_none_or(|nulls| nulls.is_valid(end - 1)) {
                let text = values.next().expect("each value has a code");
                page.push(text);
                bytes += text.len();
            }
            if end.is_multiple_of(page_rows) || bytes >= PAGE_BYTES || end == array.len() {
                let compressor = if is_random { &mut self.symbols } else { &mut self.words };
                let payload = Payload::new(plain(&page), Some(compressor))?;
                let bounds = bounds_of(page.drain(..));
                chunk.add_page(&array.slice(start, end - start), payload, bounds.map(shortened))?;
                all_bounds.extend(bounds.into_iter().flat_map(|(min, max)| [min, max]));
                (start, bytes) = (end, 0);
            }
        }
        Ok((chunk, bounds_of(all_bounds.into_iter())))
    }

    /// Whether a search for repetitions gains next to nothing, as with ids and hashes.
    fn is_random(&mut self, sample: &[&str]) -> Result<bool> {
        let bytes = plain(sample);
        let searched = self.words.compress(&bytes)?.len();
        Ok(self.symbols.compress(&bytes)?.len() <= searched + searched / 32)
    }
}

/// The values of a row group, without its NULLs. Every entry is used.
struct Texts<'a> {
    entries: Vec<&'a str>,
    codes: Vec<u32>,
}

impl<'a> Texts<'a> {
    fn of_codes(codes: &UInt32Array, dictionary: &[&'a str]) -> Texts<'a> {
        let (mut entries, mut own_codes) = (Vec::new(), vec![u32::MAX; dictionary.len()]);
        let mut codes = match codes.nulls() {
            None => codes.values().to_vec(),
            Some(nulls) => nulls.valid_indices().map(|row| codes.value(row)).collect(),
        };
        for code in &mut codes {
            let own = &mut own_codes[*code as usize];
            if *own == u32::MAX {
                *own = entries.len() as u32;
                entries.push(dictionary[*code as usize]);
            }
            *code = *own;
        }
        Texts { entries, codes }
    }

    /// Whether a dictionary is worth it. Plain texts can be read page by page, and compress well too.
    fn repeat(&self) -> bool {
        let repeats = self.codes.len() / self.entries.len().max(1);
        repeats >= 4 || (repeats >= 2 && plain_bytes(&self.entries) <= SMALL_DICTIONARY_BYTES_MAX)
    }
}

fn plain_bytes(texts: &[&str]) -> usize {
    texts.iter().map(|text| size_of::<u32>() + text.len()).sum()
}

fn plain(texts: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(plain_bytes(texts));
    for text in texts {
        bytes.extend_from_slice(&(text.len() as u32).to_le_bytes());
        bytes.extend_from_slice(text.as_bytes());
    }
    bytes
}

fn bounds_of<'a>(mut texts: impl Iterator<Item = &'a str>) -> Bounds<'a> {
    let first = texts.next()?;
    Some(texts.fold((first, first), |(min, max), text| if text > max { (min, text) } else { (min.min(text), max) }))
}

/// Short bounds that enclose these. They are valid UTF-8.
fn shortened((min, max): (&str, &str)) -> (Vec<u8>, Vec<u8>) {
    let raised = |(at, last): (usize, char)| Some(format!("{}{}", &max[..at], char::from_u32(u32::from(last) + 1)?));
    let start = &max[..max.floor_char_boundary(BOUND_BYTES_MAX)];
    let above = if start.len() < max.len() { start.char_indices().rev().find_map(raised) } else { None };
    (
        min.as_bytes()[..min.floor_char_boundary(BOUND_BYTES_MAX)].to_vec(),
        above.unwrap_or_else(|| max.to_owned()).into_bytes(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn shortened_bounds_enclose_their_text(text in "[a\u{7f}é\u{d7ff}\u{10ffff}]{0,60}") {
            let (min, max) = shortened((&text, &text));
            prop_assert!(String::from_utf8(min).unwrap() <= text && text <= String::from_utf8(max).unwrap());
        }
    }
}
