//! The terms that an inverted index keeps of a value, and those that a condition requires.
//!
//! A scalar of JSON is hashed as `->>` gives it, seeded with the names that lead to it. Arrays add nothing to that path. So the same
//! terms serve `->>` and `@>`.

use super::matching::{Inputs, are_alike, coalesced};
use super::recipe::Recipe;
use super::shapes;
use crate::conditions::{Expr, call_with_text, like, listed, pieces, starting_with, text};
use arrow::array::{Array, ArrayBuilder, ArrayRef, AsArray, BinaryBuilder, ListBuilder};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::expressions::Literal;
use definitions::RecipeForm;
use functions::{ScalarKind, ScalarProperty, physical_call};
use geometry::cells::Space;
use proto::IndexCondition::{self, All, Any, Is};
use proto::letter_case::caseless;
use proto::{KeyPart, PredicateKind, Scalar, jsonb};
use std::sync::Arc;
use textsearch::{Configuration, Query, Requirement, Vector};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Once a batch of rows has so many terms, its other rows count as having all.
const TERMS_MAX: usize = 16 << 20;
/// Further terms of a pattern or a document would cost more to look up than they exclude.
const LOOKED_UP_MAX: usize = 32;
/// Trigrams are not looked up for a longer list of texts.
const TEXTS_MAX: usize = 64;
/// Scalars inside more objects and arrays are neither kept nor looked up.
const DEPTH_MAX: usize = 8;
/// The outermost names of an object are hashed with it.
const NAMES_SEED: u64 = 1;

/// As in [`RecipeForm`].
pub(super) enum Terms {
    Lexemes(Option<Configuration>),
    Elements,
    Members,
    Trigrams,
    Cells(Space),
}

impl Terms {
    pub fn of(form: &RecipeForm) -> Option<Terms> {
        Some(match form {
            RecipeForm::Lexemes(name) => Terms::Lexemes(name.as_deref().map(Configuration::parse).transpose().ok()?),
            RecipeForm::Elements => Terms::Elements,
            RecipeForm::Members => Terms::Members,
            RecipeForm::Trigrams => Terms::Trigrams,
            RecipeForm::Cells { is_on_earth } => Terms::Cells(if *is_on_earth { Space::Earth } else { Space::Plane }),
            RecipeForm::Sorted(_) => return None,
        })
    }

    /// A list of terms for each value.
    pub fn of_values(&self, values: &ArrayRef) -> Option<ArrayRef> {
        match self {
            Terms::Cells(space) => shapes::cells(values, *space),
            Terms::Elements => values.as_list_opt::<i32>().map(|_| Arc::clone(values)),
            Terms::Lexemes(Some(configuration)) => lists(values, |text, terms| {
                configuration.lexemes(text).for_each(|(lexeme, _)| terms.append_value(lexeme.as_bytes()));
            }),
            Terms::Lexemes(None) => lists(values, |text, terms| match Vector::parse(text) {
                Ok(vector) => vector.lexemes().for_each(|lexeme| terms.append_value(lexeme)),
                Err(_) => terms.append_null(),
            }),
            Terms::Members => lists(values, |document, terms| {
                of_scalars(document, 0, 0, &mut |term| terms.append_value(term));
                for (name, _) in jsonb::members(document) {
                    terms.append_value(hashed(NAMES_SEED, &jsonb::unescaped(name)));
                }
            }),
            Terms::Trigrams => lists(values, |text, terms| {
                trigrams(&[text]).into_iter().for_each(|trigram| terms.append_value(trigram));
            }),
        }
    }

    /// What holds for the terms of `recipe` in each row for which `term` is true.
    pub fn required(&self, term: &Expr, recipe: &Recipe, scanned: Inputs<'_>) -> Option<IndexCondition> {
        match self {
            Terms::Lexemes(configuration) => lexemes(*configuration, term, recipe, scanned),
            Terms::Elements => elements(term, recipe, scanned),
            Terms::Members => members(term, recipe, scanned),
            Terms::Trigrams => patterns(term, recipe, scanned),
            Terms::Cells(space) => shapes::required(*space, term, recipe, scanned),
        }
    }
}

/// `add` appends the terms of one text.
fn lists(texts: &ArrayRef, add: impl Fn(&str, &mut BinaryBuilder)) -> Option<ArrayRef> {
    let mut lists = ListBuilder::new(BinaryBuilder::new());
    for text in texts.as_string_opt::<i32>()? {
        match text {
            Some(_) if lists.values().len() > TERMS_MAX => lists.values().append_null(),
            Some(text) => add(text, lists.values()),
            None => {}
        }
        lists.append(true);
    }
    Some(Arc::new(lists.finish()))
}

fn has_any<T: AsRef<[u8]>>(part: &KeyPart, terms: impl IntoIterator<Item = T>) -> IndexCondition {
    Is(part.clone(), PredicateKind::one_of(terms.into_iter().map(|term| Scalar::Bytes(term.as_ref().to_vec()))))
}

/// `None` if there are no terms.
fn has_all<T: AsRef<[u8]>>(part: &KeyPart, terms: Vec<T>) -> Option<IndexCondition> {
    let step = terms.len().div_ceil(LOOKED_UP_MAX);
    (step > 0).then(|| All(terms.into_iter().step_by(step).map(|term| has_any(part, [term])).collect()))
}

fn lexemes(
    configuration: Option<Configuration>,
    term: &Expr,
    recipe: &Recipe,
    scanned: Inputs<'_>,
) -> Option<IndexCondition> {
    fn required(part: &KeyPart, requirement: Requirement<'_>) -> IndexCondition {
        let each = |all: Vec<Requirement<'_>>| all.into_iter().map(|inner| required(part, inner)).collect::<Vec<_>>();
        match requirement {
            Requirement::Lexeme(lexeme) => has_any(part, [lexeme]),
            Requirement::Prefix(prefix) => {
                starting_with(prefix.to_owned()).map_or(All(Vec::new()), |range| Is(part.clone(), range))
            }
            Requirement::All(all) => All(each(all)),
            Requirement::Any(any) => Any(each(any)),
        }
    }
    let (vector, query) = call_with_text(term, ScalarKind::TsMatch)?;
    let document = match (configuration, physical_call(scanned.bare(vector))) {
        (None, _) => vector,
        (Some(own), Some((ScalarKind::ToTsvector, [name, document]))) => {
            (Configuration::parse(text(name)?).ok()? == own).then_some(document)?
        }
        _ => return None,
    };
    let own = recipe.inputs();
    own.is_same(unless_empty(&recipe.value, own), unless_empty(document, scanned), scanned).then_some(())?;
    let query = Query::parse(query).ok()?;
    query.requirement().map(|requirement| required(&recipe.part, requirement))
}

/// Without a `coalesce(…, '')` around it. An empty document has no more lexemes than NULL has.
fn unless_empty<'a>(document: &'a Expr, inputs: Inputs<'_>) -> &'a Expr {
    let document = inputs.bare(document);
    let is_empty = |default: &Expr| text(inputs.bare(default)) == Some("");
    coalesced(document).filter(|(_, default)| is_empty(default)).map_or(document, |(known, _)| inputs.bare(known))
}

fn elements(term: &Expr, recipe: &Recipe, scanned: Inputs<'_>) -> Option<IndexCondition> {
    let (array, wanted, needs_all) = match physical_call(term)? {
        (ScalarKind::ArrayContains, [array, wanted]) => (array, items(wanted)?, true),
        (ScalarKind::ArrayOverlaps, [a, b]) if a.is::<Literal>() => (b, items(a)?, false),
        (ScalarKind::ArrayOverlaps, [a, b]) => (a, items(b)?, false),
        (ScalarKind::CompareAny, [wanted, array, operator]) if text(operator) == Some("=") => {
            (array, wanted.downcast_ref::<Literal>()?.value().to_array().ok()?, false)
        }
        _ => return None,
    };
    let DataType::List(element) = array.data_type(scanned.schema).ok()? else { return None };
    (are_alike(element.data_type(), wanted.data_type()) && recipe.is_value(array, scanned)).then_some(())?;
    let any = PredicateKind::covering(&wanted, usize::MAX)?;
    if !needs_all {
        return Some(Is(recipe.part.clone(), any));
    }
    let keys = any.keys().filter(|keys| !keys.is_empty())?;
    let each = keys.iter().take(LOOKED_UP_MAX).map(|key| Is(recipe.part.clone(), PredicateKind::one_of([key])));
    Some(All(each.collect()))
}

/// The elements of a constant array.
fn items(array: &Expr) -> Option<ArrayRef> {
    let ScalarValue::List(list) = array.downcast_ref::<Literal>()?.value() else { return None };
    list.is_valid(0).then(|| list.value(0))
}

fn members(term: &Expr, recipe: &Recipe, scanned: Inputs<'_>) -> Option<IndexCondition> {
    let (part, is_own) = (&recipe.part, |value: &Expr| recipe.is_value(value, scanned));
    // `?` also finds a string, or a string in an array.
    let named = |name: &str| has_any(part, [hashed(NAMES_SEED, name), of_scalar(0, name)]);
    match physical_call(term) {
        Some((ScalarKind::JsonbContains, [whole, document])) if is_own(whole) => {
            let mut terms = Vec::new();
            of_scalars(text(document)?, 0, 0, &mut |term| terms.push(term));
            has_all(part, terms)
        }
        Some((ScalarKind::JsonbExists, [whole, name])) if is_own(whole) => Some(named(text(name)?)),
        Some((kind @ (ScalarKind::JsonbExistsAny | ScalarKind::JsonbExistsAll), [whole, names])) if is_own(whole) => {
            let names = items(names)?;
            let each = names.as_string_opt::<i32>()?.iter().flatten().map(named).collect::<Vec<_>>();
            (!each.is_empty()).then(|| if kind == ScalarKind::JsonbExistsAny { Any(each) } else { All(each) })
        }
        _ => {
            let (member, texts) = listed(term)?;
            let path = path(member, ScalarKind::JsonbGetText, &is_own).filter(|path| path.len() <= DEPTH_MAX)?;
            let seed = path.iter().fold(0, |seed, name| xxh3_64_with_seed(name.as_bytes(), seed));
            let texts = texts.as_string_opt::<i32>()?.iter().flatten();
            let terms = texts.map(|text| is_scalar(text).then(|| of_scalar(seed, text)));
            Some(has_any(part, terms.collect::<Option<Vec<_>>>()?))
        }
    }
}

/// What `whole @> document` requires of a sorted recipe such as `whole ->> 'name'`.
pub(super) fn contained_member(term: &Expr, recipe: &Recipe, scanned: Inputs<'_>) -> Option<IndexCondition> {
    let (whole, document) = call_with_text(term, ScalarKind::JsonbContains).filter(|_| recipe.has_no_key())?;
    let is_whole = |own: &Expr| recipe.inputs().is_same(own, scanned.bare(whole), scanned);
    let path = path(&recipe.value, ScalarKind::JsonbGetText, &is_whole)?;
    let member = path.iter().try_fold(document, |value, name| jsonb::member(value, name)).filter(|it| is_scalar(it))?;
    let (written, part) = (jsonb::text(member)?, &recipe.part);
    let equals = |text: &str| Is(part.clone(), PredicateKind::one_of([Scalar::Text(text.to_owned())]));
    if !member.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        return Some(equals(&written));
    }
    // The number may be stored with any scale.
    let number = without_padding(&written);
    let padded = format!("{number}{}0", if number.contains('.') { "" } else { "." });
    Some(Any(vec![equals(number), Is(part.clone(), starting_with(padded)?)]))
}

/// The names of `whole -> 'a' ->> 'b'`. `function` implements the last operator.
fn path<'a>(expr: &'a Expr, function: ScalarKind, is_whole: &dyn Fn(&Expr) -> bool) -> Option<Vec<&'a str>> {
    let (outer, name) = call_with_text(expr, function)?;
    let mut names = if is_whole(outer) { Vec::new() } else { path(outer, ScalarKind::JsonbGet, is_whole)? };
    names.push(name);
    Some(names)
}

fn is_scalar(text: &str) -> bool {
    !text.starts_with(['{', '['])
}

fn hashed(seed: u64, text: &str) -> [u8; 4] {
    (xxh3_64_with_seed(text.as_bytes(), seed) as u32).to_be_bytes()
}

/// To `@>`, 1.50 equals 1.5 and 2.0 equals 2. A `jsonb` has no exponents.
fn without_padding(text: &str) -> &str {
    if text.ends_with('0') && text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

fn of_scalar(seed: u64, text: &str) -> [u8; 4] {
    hashed(seed, without_padding(text))
}

fn of_scalars(value: &str, seed: u64, depth: usize, add: &mut dyn FnMut([u8; 4])) {
    match value.as_bytes().first() {
        Some(b'{' | b'[') if depth == DEPTH_MAX => {}
        Some(b'{') => {
            for (name, inner) in jsonb::members(value) {
                of_scalars(inner, xxh3_64_with_seed(jsonb::unescaped(name).as_bytes(), seed), depth + 1, add);
            }
        }
        Some(b'[') => jsonb::elements(value).for_each(|inner| of_scalars(inner, seed, depth + 1, add)),
        _ => add(of_scalar(seed, jsonb::text(value).as_deref().unwrap_or(value))),
    }
}

fn patterns(term: &Expr, recipe: &Recipe, scanned: Inputs<'_>) -> Option<IndexCondition> {
    let containing = |pieces: &[&str]| has_all(&recipe.part, trigrams(pieces));
    let is_own = |value: &Expr| recipe.inputs().is_same(in_any_case(&recipe.value), in_any_case(value), scanned);
    if let Some((_, pattern)) = like(term).filter(|(value, _)| is_own(value)) {
        return containing(&pieces(pattern).iter().map(String::as_str).collect::<Vec<_>>());
    }
    if let Some((_, prefix)) = call_with_text(term, ScalarKind::StartsWith).filter(|(value, _)| is_own(value)) {
        return containing(&[prefix]);
    }
    let (_, texts) = listed(term).filter(|(value, texts)| texts.len() <= TEXTS_MAX && is_own(value))?;
    texts.as_string_opt::<i32>()?.iter().flatten().map(|text| containing(&[text])).collect::<Option<_>>().map(Any)
}

/// The text within `lower(text)` and the like, which has the same trigrams.
fn in_any_case(value: &Expr) -> &Expr {
    match physical_call(value) {
        Some((kind, [inner, ..])) if kind.has(ScalarProperty::KeepsLetters) => in_any_case(inner),
        _ => value,
    }
}

/// Each is also a trigram of every text that contains all the pieces, in whatever case.
fn trigrams(pieces: &[&str]) -> Vec<[u8; 3]> {
    let mut all = Vec::new();
    for piece in pieces {
        all.extend(caseless(piece).as_bytes().windows(3).map(|run| [run[0], run[1], run[2]]));
    }
    all.sort_unstable();
    all.dedup();
    all
}
