//! What the text of a `jsonb` must contain if a condition is to hold: `doc ->> 'city' = 'Oslo'` needs `Oslo`. Searching for that is
//! several times as quick as finding the member, and rejects most rows.
//!
//! It is valid because a part of a document is a slice of its text, and `jsonb` escapes only quotes, backslashes and control characters.

use crate::conditions::{Expr, call_with_text, equated, operands, text};
use arrow::array::{Array, StringArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::contains;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::Column;
use functions::{ScalarKind, physical_call};
use std::cmp::Reverse;
use types::JsonbPart;

/// More searches cost about as much as the condition.
const SEARCHES_MAX: usize = 6;
/// Of the values on the right of `@>`, so many of the longest are searched for.
const VALUES_MAX: usize = 2;

/// A qualifying document contains all substrings of one of these lists.
#[derive(Debug)]
pub(super) struct JsonSubstrings(Vec<Vec<String>>);

impl JsonSubstrings {
    /// `condition` reads one column.
    pub(super) fn of(condition: &Expr) -> Option<JsonSubstrings> {
        let mut lists = Vec::new();
        for term in operands(condition, Operator::Or) {
            if let Some((whole, part)) = call_with_text(term, ScalarKind::JsonbContains) {
                is_part_of_column(whole).then_some(())?;
                lists.push(longest_values(part));
            } else if let Some((whole, name)) = call_with_text(term, ScalarKind::JsonbExists) {
                is_part_of_column(whole).then_some(())?;
                lists.push(vec![as_written(name)?]);
            } else {
                let (value, items) = equated(term)?;
                is_part_of_column(document_of(value, [ScalarKind::JsonbGetText, ScalarKind::JsonbGetPathText])?)
                    .then_some(())?;
                for item in items {
                    lists.push(vec![as_written(text(item)?)?]);
                }
            }
        }
        let searches_count = lists.iter().map(Vec::len).sum::<usize>();
        (searches_count <= SEARCHES_MAX && !lists.iter().any(Vec::is_empty)).then_some(JsonSubstrings(lists))
    }

    /// The documents that may qualify. The answer for a NULL is arbitrary.
    pub(super) fn found_in(&self, documents: &StringArray) -> Option<BooleanBuffer> {
        let mut any = BooleanBuffer::new_unset(documents.len());
        for list in &self.0 {
            let mut all = BooleanBuffer::new_set(documents.len());
            for substring in list {
                all = &all & contains(documents, &StringArray::new_scalar(substring)).ok()?.values();
            }
            any = &any | &all;
        }
        Some(any)
    }
}

fn is_part_of_column(value: &Expr) -> bool {
    value.is::<Column>()
        || document_of(value, [ScalarKind::JsonbGet, ScalarKind::JsonbGetPath]).is_some_and(is_part_of_column)
}

/// The first argument of a call of one of the functions.
fn document_of(value: &Expr, kinds: [ScalarKind; 2]) -> Option<&Expr> {
    let (kind, args) = physical_call(value)?;
    args.first().filter(|_| kinds.contains(&kind))
}

/// `None` if a document would have the text with escapes.
fn as_written(text: &str) -> Option<String> {
    (!text.contains(|c: char| c == '"' || c == '\\' || c.is_control())).then(|| text.to_owned())
}

/// Strings, numbers and words of a document, in the form in which `@>` compares them.
fn longest_values(document: &str) -> Vec<String> {
    let (mut open, mut values) = (vec![JsonbPart::new(document)], Vec::new());
    while let Some(part) = open.pop() {
        match part {
            JsonbPart::Object(members) => open.extend(members.into_iter().map(|(_, value)| value)),
            JsonbPart::Array(elements) => open.extend(elements),
            JsonbPart::Number(value) | JsonbPart::Other(value) => values.push(value),
        }
    }
    values.sort_by_key(|value| Reverse(value.len()));
    values.into_iter().take(VALUES_MAX).map(str::to_owned).collect()
}
