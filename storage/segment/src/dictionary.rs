//! The texts of a column on their way into a segment. Batches bring them plain or with dictionaries of their own; here they get one
//! dictionary for all, so that sorting and writing move only codes.

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, StringArray, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::compute::{cast, concat};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt32Type};
use arrow::error::Result;
use foldhash::fast::{FixedState, RandomState};
use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;
use std::sync::Arc;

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

/// All parts in one array. It has codes if texts repeat or `is_key`, and then no text is in the dictionary twice, nor unused. The
/// codes of a key are in the order of their texts.
pub(crate) fn united(parts: &[&ArrayRef], is_key: bool) -> Result<ArrayRef> {
    if !is_key && !repeat(parts) {
        let parts = parts.iter().map(|part| expanded(part)).collect::<Result<Vec<_>>>()?;
        return concat(&parts.iter().map(|part| part.as_ref()).collect::<Vec<_>>());
    }
    let (mut entries, mut codes) = numbered(parts);
    if is_key && !entries.is_sorted() {
        let mut sorted = entries.iter().copied().zip(0..).collect::<Vec<(&str, usize)>>();
        sorted.sort();
        let mut ranks = vec![0; sorted.len()];
        for (rank, (text, code)) in sorted.into_iter().enumerate() {
            (entries[rank], ranks[code]) = (text, rank as u32);
        }
        codes.iter_mut().for_each(|code| *code = ranks.get(*code as usize).copied().unwrap_or(NULL));
    }
    let nulls = codes.contains(&NULL).then(|| codes.iter().map(|code| *code != NULL).collect::<NullBuffer>());
    codes.iter_mut().for_each(|code| *code = if *code == NULL { 0 } else { *code });
    let entries = Arc::new(StringArray::from_iter_values(entries));
    Ok(Arc::new(DictionaryArray::try_new(UInt32Array::new(codes.into(), nulls), entries)?))
}

/// The codes of a column that has any, else its values.
pub(crate) fn codes_or_values(array: &ArrayRef) -> ArrayRef {
    match array.as_dictionary_opt::<UInt32Type>().filter(|_| is_text(array.data_type())) {
        Some(coded) => Arc::new(coded.keys().clone()),
        None => Arc::clone(array),
    }
}

/// The mean length of the texts in a column's dictionary, or 0.
pub(crate) fn entry_bytes(array: &ArrayRef) -> usize {
    let entries = array.as_dictionary_opt::<UInt32Type>().and_then(|coded| coded.values().as_string_opt::<i32>());
    entries.map_or(0, |entries| entries.value_data().len() / entries.len().max(1))
}

/// The column with texts in place of codes.
pub(crate) fn expanded(array: &ArrayRef) -> Result<ArrayRef> {
    Ok(if is_text(array.data_type()) { cast(array, &DataType::Utf8)? } else { Arc::clone(array) })
}

/// The schema of columns that are `expanded`.
pub(crate) fn expanded_schema(schema: &Schema) -> SchemaRef {
    let plain = |field: Field| if is_text(field.data_type()) { field.with_data_type(DataType::Utf8) } else { field };
    Arc::new(Schema::new(schema.fields().iter().map(|field| plain(field.as_ref().clone())).collect::<Vec<_>>()))
}

/// The memory that a column would take if it were `expanded`.
pub(crate) fn expanded_bytes(array: &ArrayRef) -> usize {
    let Some(coded) = array.as_dictionary_opt::<UInt32Type>().filter(|_| is_text(array.data_type())) else {
        return proto::footprint::array_bytes(array.as_ref());
    };
    let entries = coded.values().as_string::<i32>();
    let lengths = coded.keys().iter().flatten().map(|code| entries.value_length(code as usize) as usize);
    lengths.sum::<usize>() + coded.len() * size_of::<i32>()
}

/// Whether a column has so many texts that statistics do not find one among them: a bloom filter does.
pub(crate) fn is_diverse(array: &ArrayRef) -> bool {
    let sample = array.len().min(SAMPLE_ROWS);
    let distinct = || texts(array).take(sample).flatten().collect::<HashSet<_, RandomState>>().len();
    is_text(array.data_type()) && distinct() >= DIVERSE_VALUES_MIN.max(sample / 2 + 1)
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

/// The different texts, and the place among them of each row's.
fn numbered<'a>(parts: &[&'a ArrayRef]) -> (Vec<&'a str>, Vec<u32>) {
    let (mut entries, mut known) = (Vec::new(), HashMap::<&str, u32, RandomState>::default());
    let mut code_of = |text: &'a str| {
        *known.entry(text).or_insert_with(|| {
            entries.push(text);
            entries.len() as u32 - 1
        })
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
