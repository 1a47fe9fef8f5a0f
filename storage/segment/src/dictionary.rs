//! The texts of a column on their way into a segment. Batches bring them plain or with dictionaries of their own; here they get one
//! dictionary for all, which borrows their texts, so that sorting and writing move only codes.

use arrow::array::{Array, ArrayRef, AsArray, StringArray, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, UInt32Type};
use foldhash::fast::{FixedState, RandomState};
use hashbrown::HashTable;
use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

/// The first rows of a column, which are looked at before the others.
const SAMPLE_ROWS: usize = 4096;
/// A column needs this many different texts among them to get a bloom filter.
const DIVERSE_VALUES_MIN: usize = 512;
/// One in so many texts tells how often they repeat.
const REPEATS_SAMPLED: u64 = 16;
const NULL: u32 = u32::MAX;
const UNKNOWN: u32 = u32::MAX - 1;

/// Whether a column has texts, plain or as codes.
pub(crate) fn is_text(data_type: &DataType) -> bool {
    match data_type {
        DataType::Dictionary(code, text) => **code == DataType::UInt32 && **text == DataType::Utf8,
        other => *other == DataType::Utf8,
    }
}

/// The dictionary and the codes of all parts. No entry is unused. If texts repeat or `is_key`, none is in the dictionary twice. The
/// codes of a key are in the order of their texts.
pub(crate) fn united<'a>(parts: &[&'a ArrayRef], is_key: bool) -> (Vec<&'a str>, UInt32Array) {
    let (mut entries, mut codes) = if is_key || repeat(parts) { numbered(parts) } else { listed(parts) };
    if is_key && !entries.is_sorted() {
        let sorted = in_order(&entries);
        let mut ranks = vec![0; sorted.len()];
        sorted.iter().zip(0u32..).for_each(|(code, rank)| ranks[*code as usize] = rank);
        entries = sorted.iter().map(|code| entries[*code as usize]).collect();
        codes.iter_mut().for_each(|code| *code = ranks.get(*code as usize).copied().unwrap_or(NULL));
    }
    let nulls = codes.contains(&NULL).then(|| codes.iter().map(|code| *code != NULL).collect::<NullBuffer>());
    codes.iter_mut().for_each(|code| *code = if *code == NULL { 0 } else { *code });
    (entries, UInt32Array::new(codes.into(), nulls))
}

/// The positions of the texts in their order. Ids mostly differ in their first bytes, which are compared without following a pointer.
fn in_order(texts: &[&str]) -> Vec<u32> {
    let prefix =
        |text: &str| u64::from_be_bytes(std::array::from_fn(|at| text.as_bytes().get(at).copied().unwrap_or(0)));
    let mut keyed = texts.iter().map(|text| prefix(text)).zip(0u32..).collect::<Vec<_>>();
    keyed.sort_by_key(|(prefix, _)| *prefix);
    keyed.chunk_by_mut(|a, b| a.0 == b.0).for_each(|tied| tied.sort_by_key(|(_, at)| texts[*at as usize]));
    keyed.iter().map(|(_, at)| *at).collect()
}

/// The memory that a column would take with texts in place of codes.
pub(crate) fn expanded_bytes(array: &ArrayRef) -> usize {
    let Some(coded) = array.as_dictionary_opt::<UInt32Type>().filter(|_| is_text(array.data_type())) else {
        return proto::footprint::array_bytes(array.as_ref());
    };
    let entries = coded.values().as_string::<i32>();
    let lengths = coded.keys().iter().flatten().map(|code| entries.value_length(code as usize) as usize);
    lengths.sum::<usize>() + coded.len() * size_of::<i32>()
}

/// Whether a column has so many texts that statistics do not find one among them: a bloom filter does.
pub(crate) fn is_diverse(entries: &[&str], codes: &UInt32Array) -> bool {
    let sample = codes.len().min(SAMPLE_ROWS);
    let texts = codes.iter().take(sample).flatten().map(|code| entries[code as usize]);
    texts.collect::<HashSet<_, RandomState>>().len() >= DIVERSE_VALUES_MIN.max(sample / 2 + 1)
}

fn texts(array: &ArrayRef) -> impl Iterator<Item = Option<&str>> {
    let coded = array.as_dictionary_opt::<UInt32Type>();
    let entries = coded.map_or(array, |coded| coded.values()).as_string::<i32>();
    (0..array.len()).map(move |row| {
        let at = coded.map_or(Some(row), |coded| coded.key(row))?;
        entries.is_valid(at).then(|| entries.value(at))
    })
}

/// Whether each text is there twice on average, among the first rows or among all. Of all, only texts with certain hashes are
/// counted, which includes everything that equals them.
fn repeat(parts: &[&ArrayRef]) -> bool {
    let among = |rows_max: usize, ignored_bits: u64| {
        let hashes = parts.iter().flat_map(|part| texts(part)).flatten().take(rows_max);
        let hashes = hashes.map(|text| FixedState::default().hash_one(text)).filter(|hash| hash & ignored_bits == 0);
        let hashes = hashes.collect::<Vec<_>>();
        hashes.iter().collect::<HashSet<_, RandomState>>().len() * 2 <= hashes.len()
    };
    among(SAMPLE_ROWS, 0) || among(usize::MAX, REPEATS_SAMPLED - 1)
}

/// All texts, and the place among them of each row's.
fn listed<'a>(parts: &[&'a ArrayRef]) -> (Vec<&'a str>, Vec<u32>) {
    let rows_count = parts.iter().map(|part| part.len()).sum();
    let (mut entries, mut codes) = (Vec::with_capacity(rows_count), Vec::with_capacity(rows_count));
    for text in parts.iter().copied().flat_map(texts) {
        codes.push(text.map_or(NULL, |_| entries.len() as u32));
        entries.extend(text);
    }
    (entries, codes)
}

/// The different texts, and the place among them of each row's.
fn numbered<'a>(parts: &[&'a ArrayRef]) -> (Vec<&'a str>, Vec<u32>) {
    let dictionaries = parts.iter().filter_map(|part| part.as_dictionary_opt::<UInt32Type>());
    let expected = dictionaries.map(|coded| coded.values().len()).max().unwrap_or(0);
    let (mut entries, mut known) = (Vec::<&str>::with_capacity(expected), HashTable::<u32>::with_capacity(expected));
    let hasher = RandomState::default();
    let mut code_of = |text: &'a str| {
        let hash = hasher.hash_one(text);
        if let Some(code) = known.find(hash, |code| entries[*code as usize] == text) {
            return *code;
        }
        let code = entries.len() as u32;
        entries.push(text);
        known.insert_unique(hash, code, |code| hasher.hash_one(entries[*code as usize]));
        code
    };
    let mut codes = Vec::with_capacity(parts.iter().map(|part| part.len()).sum());
    // The new codes of the entries of each dictionary, by its address. An entry is hashed when a row first has it.
    let mut translations = HashMap::<*const StringArray, Vec<u32>>::new();
    for &part in parts {
        let Some(coded) = part.as_dictionary_opt::<UInt32Type>() else {
            codes.extend(part.as_string::<i32>().iter().map(|text| text.map_or(NULL, &mut code_of)));
            continue;
        };
        let texts = coded.values().as_string::<i32>();
        let translation = translations.entry(std::ptr::from_ref(texts)).or_insert_with(|| vec![UNKNOWN; texts.len()]);
        codes.extend(coded.keys_iter().map(|at| {
            let Some(at) = at else { return NULL };
            if translation[at] == UNKNOWN {
                translation[at] = if texts.is_valid(at) { code_of(texts.value(at)) } else { NULL };
            }
            translation[at]
        }));
    }
    (entries, codes)
}
