//! The hashes that an index keeps of a value, and those that it looks up for a predicate. They are part of the file format.
//!
//! A scalar of JSON is hashed as `->>` gives it, seeded with the names that lead to it. Arrays add nothing to that path. So an index
//! of one member and an index of all scalars both serve `->>` and `@>`.

use super::{grams, labels};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use proto::letter_case::caseless;
use proto::{IndexTerms, JsonCondition, PredicateKind, TextCondition, jsonb};
use std::sync::Arc;
use textsearch::{Configuration, Vector};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Scalars inside more objects and arrays are neither kept nor looked up.
const DEPTH_MAX: usize = 8;
/// An index is not asked for more texts, patterns or sets of labels than this.
pub(super) const ALTERNATIVES_MAX: usize = 64;

/// A page can only have a matching row if its filter has any of the hashes, or all of one of the lists.
pub(crate) enum Lookup {
    Any(Arc<Hashes>),
    All(Vec<Vec<u64>>),
}

/// Those of a key list are in its order.
pub(crate) struct Hashes(pub(super) Vec<u64>);

impl Lookup {
    /// `None` if an index of a column of this type knows nothing about the predicate.
    pub(crate) fn of(terms: &IndexTerms, data_type: &DataType, kind: &PredicateKind) -> Option<Lookup> {
        match (terms, kind) {
            (IndexTerms::Value, PredicateKind::OneOf(keys)) if data_type.is_signed_integer() => {
                let hashes = keys.as_ints()?.iter().copied().map(of_integer);
                Some(Lookup::Any(keys.derived(|| Hashes(hashes.collect()))))
            }
            (IndexTerms::Value, PredicateKind::OneOf(keys)) if *data_type == DataType::Utf8 => {
                let hashes = keys.as_texts()?.iter().flatten().map(|text| xxh3_64(text.as_bytes()));
                Some(Lookup::Any(keys.derived(|| Hashes(hashes.collect()))))
            }
            (IndexTerms::Value, PredicateKind::Range { min: Some(min), max: Some(max) }) if min == max => {
                Lookup::of(terms, data_type, &PredicateKind::one_of([min.clone()]))
            }
            (IndexTerms::Caseless | IndexTerms::Trigrams, PredicateKind::Test(test)) => {
                Lookup::of_text(terms, test.text()?)
            }
            (IndexTerms::Trigrams, PredicateKind::OneOf(keys)) => {
                let texts = keys.as_texts()?.iter().flatten().take(ALTERNATIVES_MAX + 1).map(str::to_owned).collect();
                Lookup::of_text(terms, &TextCondition { texts, patterns: Vec::new() })
            }
            (IndexTerms::Lexemes(configuration), PredicateKind::Test(test)) => {
                let wanted = test.lexemes().filter(|wanted| wanted.configuration == *configuration)?;
                let hashes = |all: &Vec<String>| all.iter().map(|lexeme| xxh3_64(lexeme.as_bytes())).collect();
                Some(Lookup::All(wanted.alternatives.iter().map(hashes).collect()))
            }
            (IndexTerms::Labels, PredicateKind::Test(test)) => labels::of_conditions(test.labels()).map(Lookup::All),
            (_, PredicateKind::Test(test)) => Lookup::of_json(terms, test.json()?),
            _ => None,
        }
    }

    fn of_text(terms: &IndexTerms, TextCondition { texts, patterns }: &TextCondition) -> Option<Lookup> {
        if *terms == IndexTerms::Caseless {
            return patterns
                .is_empty()
                .then(|| Lookup::Any(Arc::new(Hashes(texts.iter().map(|text| of_caseless(text)).collect()))));
        }
        (texts.len() + patterns.len() <= ALTERNATIVES_MAX).then_some(())?;
        let alternatives = texts.chunks(1).chain(patterns.iter().map(Vec::as_slice));
        alternatives.map(grams::of_pieces).collect::<Option<_>>().map(Lookup::All)
    }

    fn of_json(terms: &IndexTerms, condition: &JsonCondition) -> Option<Lookup> {
        let is_scalar = |text: &str| !text.starts_with(['{', '[']);
        match (terms, condition) {
            (IndexTerms::Member(_) | IndexTerms::Scalars, JsonCondition::Member { path, texts }) => {
                let is_kept = match terms {
                    IndexTerms::Member(own) => own == path,
                    _ => path.len() <= DEPTH_MAX && texts.iter().all(|text| is_scalar(text)),
                };
                let hashes = texts.iter().map(|text| of_json_text(seed_of(path), text));
                is_kept.then(|| Lookup::Any(Arc::new(Hashes(hashes.collect()))))
            }
            (IndexTerms::Member(path), JsonCondition::Contains(document)) => {
                let text = jsonb::text(member(document, path).filter(|value| is_scalar(value))?)?;
                Some(Lookup::All(vec![vec![of_json_text(seed_of(path), &text)]]))
            }
            (IndexTerms::Scalars, JsonCondition::Contains(document)) => {
                let mut hashes = Vec::new();
                of_scalars(document, 0, 0, &mut |hash| hashes.push(hash));
                Some(Lookup::All(vec![hashes]))
            }
            _ => None,
        }
    }
}

/// Passes the hashes of the values to `add`. `None` for a type that has none.
pub(super) fn of_values(terms: &IndexTerms, values: &ArrayRef, add: &mut impl FnMut(u64)) -> Option<()> {
    if *terms == IndexTerms::Value && values.data_type().is_signed_integer() {
        let values = cast(values, &DataType::Int64).ok()?;
        values.as_primitive::<Int64Type>().iter().flatten().map(of_integer).for_each(add);
        return Some(());
    }
    let texts = values.as_string_opt::<i32>()?.iter().flatten();
    match terms {
        IndexTerms::Value => texts.for_each(|text| add(xxh3_64(text.as_bytes()))),
        IndexTerms::Member(path) => {
            let seed = seed_of(path);
            texts
                .filter_map(|document| jsonb::text(member(document, path)?))
                .for_each(|text| add(of_json_text(seed, &text)));
        }
        IndexTerms::Caseless => texts.map(of_caseless).for_each(add),
        IndexTerms::Trigrams => {
            texts.collect::<foldhash::HashSet<_>>().into_iter().for_each(|text| grams::of_text(text, add))
        }
        IndexTerms::Lexemes(Some(configuration)) => {
            let (configuration, distinct) =
                (Configuration::parse(configuration).ok()?, texts.collect::<foldhash::HashSet<_>>());
            distinct
                .into_iter()
                .flat_map(|text| configuration.lexemes(text))
                .for_each(|(lexeme, _)| add(xxh3_64(lexeme.as_bytes())));
        }
        IndexTerms::Lexemes(None) => {
            for text in texts {
                Vector::parse(text).ok()?.lexemes().for_each(|lexeme| add(xxh3_64(lexeme.as_bytes())));
            }
        }
        IndexTerms::Scalars => texts.for_each(|document| of_scalars(document, 0, 0, add)),
        IndexTerms::Labels => {
            let mut last = None;
            texts.filter(|key| last.replace(*key) != Some(key)).for_each(|key| labels::of_key(key, add));
        }
    }
    Some(())
}

fn of_caseless(text: &str) -> u64 {
    xxh3_64(caseless(text).as_bytes())
}

fn of_integer(value: i64) -> u64 {
    xxh3_64(&value.to_le_bytes())
}

fn member<'a>(document: &'a str, path: &[String]) -> Option<&'a str> {
    path.iter().try_fold(document, |value, name| jsonb::member(value, name))
}

fn seed_of(path: &[String]) -> u64 {
    path.iter().fold(0, |seed, name| xxh3_64_with_seed(name.as_bytes(), seed))
}

/// To `@>`, 1.50 equals 1.5 and 2.0 equals 2. A `jsonb` has no exponents.
fn of_json_text(seed: u64, text: &str) -> u64 {
    let has_padding = text.ends_with('0') && text.contains('.');
    let text = if has_padding { text.trim_end_matches('0').trim_end_matches('.') } else { text };
    xxh3_64_with_seed(text.as_bytes(), seed)
}

fn of_scalars(value: &str, seed: u64, depth: usize, add: &mut impl FnMut(u64)) {
    match value.as_bytes().first() {
        Some(b'{' | b'[') if depth == DEPTH_MAX => {}
        Some(b'{') => {
            for (name, inner) in jsonb::members(value) {
                of_scalars(inner, xxh3_64_with_seed(jsonb::unescaped(name).as_bytes(), seed), depth + 1, add);
            }
        }
        Some(b'[') => jsonb::elements(value).for_each(|inner| of_scalars(inner, seed, depth + 1, add)),
        _ => add(of_json_text(seed, jsonb::text(value).as_deref().unwrap_or(value))),
    }
}
