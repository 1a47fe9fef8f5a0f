//! The functions and operators of text search, over the crate `textsearch`.

use super::rows::{Argument, by_row};
use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{TEXT, text_array};
use arrow::array::{ArrayRef, AsArray, ListBuilder, StringBuilder};
use arrow::datatypes::DataType;
use proto::{Error, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use textsearch::{
    Configuration, HeadlineOptions, Hits, Operator, Query, Vector, Weight, Weights, cover_density_rank, frequency_rank,
    headline,
};
use types::pg_type::text_search::{configuration_oid, configuration_text};
use types::{json_members, json_text, json_typeof};

pub(crate) fn functions() -> Vec<Function> {
    [of_texts(), of_vectors(), of_queries(), of_matches()].into_iter().flatten().collect()
}

fn of_texts() -> Vec<Function> {
    vec![
        by_row!("regconfig_of_oid", |oid: u32| -> String { configuration_text(*oid) }),
        by_row!("regconfig_to_oid", |name: String| -> u32 { configuration_oid(name)? }),
        by_row!("to_tsvector", |by: Configuration, text: String| -> Vector { Vector::of_texts(*by, &[text])? }),
        by_row!("json_strings_to_tsvector", |by: Configuration, json: String| -> Vector {
            Vector::of_texts(*by, &JsonKinds(vec!["string"]).texts_of(json)?)?
        }),
        by_row!("json_to_tsvector", |by: Configuration, json: String, kinds: JsonKinds| -> Vector {
            Vector::of_texts(*by, &kinds.texts_of(json)?)?
        }),
        by_row!("to_tsquery", |by: Configuration, text: String| -> Query { Query::of_expression(*by, text)? }),
        by_row!("plainto_tsquery", |by: Configuration, text: String| -> Query { Query::of_words(*by, text)? }),
        by_row!("phraseto_tsquery", |by: Configuration, text: String| -> Query { Query::of_phrase(*by, text)? }),
        by_row!("websearch_to_tsquery", |by: Configuration, text: String| -> Query {
            Query::of_search_box(*by, text)?
        }),
    ]
}

fn of_vectors() -> Vec<Function> {
    vec![
        by_row!("tsvector_concat", |a: Vector, b: Vector| -> Vector { a.followed_by(b)? }),
        by_row!("setweight", |vector: Vector, weight: Weight| -> Vector { vector.with_weight(*weight, |_| true) }),
        by_row!("setweight_of_lexemes", |vector: Vector, weight: Weight, chosen: Lexemes| -> Vector {
            vector.with_weight(*weight, |lexeme| chosen.0.contains(lexeme))
        }),
        by_row!("tsvector_length", |vector: Vector| -> i32 { vector.lexemes().len() as i32 }),
        by_row!("tsvector_strip", |vector: Vector| -> Vector { Vector::of_lexemes(vector.lexemes())? }),
        by_row!("ts_delete", |vector: Vector, gone: String| -> Vector { vector.filtered(|lexeme, _| lexeme != gone)? }),
        by_row!("ts_delete_all", |vector: Vector, gone: Lexemes| -> Vector {
            vector.filtered(|lexeme, _| !gone.0.contains(lexeme))?
        }),
        by_row!("ts_filter", |vector: Vector, kept: Vec<Weight>| -> Vector {
            vector.filtered(|_, weight| weight.is_some_and(|weight| kept.contains(&weight)))?
        }),
        by_row!("array_to_tsvector", |all: Vec<String>| -> Vector {
            Vector::of_lexemes(all.iter().map(String::as_str))?
        }),
        Function::fixed("tsvector_to_array", [TEXT], text_array(), lexemes),
    ]
}

fn of_queries() -> Vec<Function> {
    vec![
        by_row!("tsquery_and", |a: Query, b: Query| -> Query { a.clone().joined(Operator::And, b.clone())? }),
        by_row!("tsquery_or", |a: Query, b: Query| -> Query { a.clone().joined(Operator::Or, b.clone())? }),
        by_row!("tsquery_next", |a: Query, b: Query| -> Query {
            a.clone().joined(Operator::FollowedBy(1), b.clone())?
        }),
        by_row!("tsquery_phrase", |a: Query, b: Query, distance: i32| -> Query {
            a.clone().joined(Operator::followed_by(*distance)?, b.clone())?
        }),
        by_row!("tsquery_not", |query: Query| -> Query { query.clone().negated()? }),
        by_row!("numnode", |query: Query| -> i32 { query.nodes_count() as i32 }),
    ]
}

fn of_matches() -> Vec<Function> {
    vec![
        by_row!("ts_match", |vector: String, query: Query| -> bool { Hits::of(vector, query)?.is_match() })
            .operator("@@"),
        by_row!("ts_rank", |vector: String, query: Query, bits: i32| -> f32 {
            frequency_rank(&Weights::USUAL, &Hits::of(vector, query)?, *bits)
        }),
        by_row!("weighted_ts_rank", |weights: Vec<f32>, vector: String, query: Query, bits: i32| -> f32 {
            frequency_rank(&Weights::new(weights)?, &Hits::of(vector, query)?, *bits)
        }),
        by_row!("ts_rank_cd", |vector: String, query: Query, bits: i32| -> f32 {
            cover_density_rank(&Weights::USUAL, &Hits::of(vector, query)?, *bits)
        }),
        by_row!("weighted_ts_rank_cd", |weights: Vec<f32>, vector: String, query: Query, bits: i32| -> f32 {
            cover_density_rank(&Weights::new(weights)?, &Hits::of(vector, query)?, *bits)
        }),
        by_row!("ts_headline", |by: Configuration, text: String, query: Query, options: HeadlineOptions| -> String {
            headline(*by, text, query, options)
        }),
    ]
}

fn lexemes(call: &Call) -> datafusion::common::Result<ArrayRef> {
    let mut lists = ListBuilder::new(StringBuilder::new());
    for text in call.array(0)?.as_string::<i32>() {
        lists.values().extend(Vector::parse(text.unwrap_or_default()).map_err(raise)?.lexemes().map(Some));
        lists.append(text.is_some());
    }
    Ok(Arc::new(lists.finish()))
}

/// The elements of an array that are not NULL.
struct Lexemes(BTreeSet<String>);

impl Argument for Lexemes {
    fn arrow() -> DataType {
        text_array()
    }

    fn read(values: &ArrayRef, row: usize) -> Result<Lexemes> {
        Ok(Lexemes(values.as_list::<i32>().value(row).as_string::<i32>().iter().flatten().map(str::to_owned).collect()))
    }
}

/// Which parts of a document are searched: `key`, and results of `json_typeof`.
struct JsonKinds(Vec<&'static str>);

impl Argument for JsonKinds {
    fn read(values: &ArrayRef, row: usize) -> Result<JsonKinds> {
        const ALL: [&str; 4] = ["key", "string", "number", "boolean"];
        let mut kinds = Vec::new();
        for flag in JsonKinds(ALL.to_vec()).texts_of(values.as_string::<i32>().value(row))? {
            match ["key", "string", "numeric", "boolean"].iter().position(|name| name.eq_ignore_ascii_case(&flag)) {
                Some(at) => kinds.push(ALL[at]),
                None if flag.eq_ignore_ascii_case("all") => kinds.extend(ALL),
                None => {
                    return Err(Error::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        format!("wrong flag in flag array: \"{flag}\""),
                    ));
                }
            }
        }
        Ok(JsonKinds(kinds))
    }
}

impl JsonKinds {
    /// In the order of the document.
    fn texts_of(&self, document: &str) -> Result<Vec<String>> {
        let (mut open, mut texts) = (vec![(None, document)], Vec::new());
        while let Some((key, value)) = open.pop() {
            texts.extend(key.filter(|_| self.0.contains(&"key")));
            match json_typeof(value) {
                "object" | "array" => open.extend(json_members(value)?.into_iter().rev()),
                kind if self.0.contains(&kind) => texts.extend(json_text(value.trim())?),
                _ => {}
            }
        }
        Ok(texts)
    }
}
