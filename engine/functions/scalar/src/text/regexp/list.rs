//! Regular expressions whose results are arrays: `regexp_match`, `regexp_matches`, `regexp_split_to_array`.

use super::{Rows, each_match, refuse_global, whole};
use crate::columns::text_at;
use crate::error::invalid;
use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{TEXT, text_array};
use arrow::array::{ArrayRef, ListBuilder, StringBuilder};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use proto::budget::{Charge, PATTERNS};
use std::ops::Range;
use std::sync::Arc;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("regexp_match", [TEXT, TEXT, TEXT], text_array(), first).optional(1),
        // One list of groups for each match.
        Function::fixed("regexp_matches_list", [TEXT, TEXT, TEXT], DataType::new_list(text_array(), true), all)
            .optional(1),
        Function::fixed("regexp_split_to_array", [TEXT, TEXT, TEXT], text_array(), split).optional(1),
    ]
}

/// Groups may overlap, so together they can be many times as long as the text.
fn append_groups(
    groups: &[Option<Range<usize>>],
    text: &str,
    out: &mut StringBuilder,
    memory: &mut Charge,
) -> Result<()> {
    for group in groups {
        let part = group.clone().map(|range| &text[range]);
        memory.grow(size_of::<i32>() + part.map_or(0, str::len)).map_err(raise)?;
        out.append_option(part);
    }
    Ok(())
}

/// The groups of the first match, or all of it where there are no groups; NULL without a match.
fn first(call: &Call) -> Result<ArrayRef> {
    let mut rows = Rows::new(call)?;
    let texts = Arc::clone(&rows.arrays[0]);
    let (mut results, mut memory) = (ListBuilder::new(StringBuilder::new()), PATTERNS.empty_charge());
    for row in 0..call.rows {
        if rows.has_null(row) {
            results.append_null();
            continue;
        }
        let (text, flags) = (text_at(&texts, row).unwrap_or(""), rows.text(2, row).to_owned());
        if flags.contains('g') {
            let message = "regexp_match() does not support the \"global\" option".to_owned();
            return Err(raise(invalid(message).hint("Use the regexp_matches function instead.")));
        }
        let (regex, steps) = rows.regex(row, &flags)?;
        match regex.find(text, 0, steps).map_err(raise)? {
            None => results.append_null(),
            Some(groups) => {
                append_groups(&groups[regex.groups_count().min(1)..], text, results.values(), &mut memory)?;
                results.append(true);
            }
        }
    }
    Ok(Arc::new(results.finish()))
}

/// As `first`, for each match with the flag `g`.
fn all(call: &Call) -> Result<ArrayRef> {
    let mut rows = Rows::new(call)?;
    let texts = Arc::clone(&rows.arrays[0]);
    let mut results = ListBuilder::new(ListBuilder::new(StringBuilder::new()));
    let mut memory = PATTERNS.empty_charge();
    for row in 0..call.rows {
        if !rows.has_null(row) {
            let (text, flags) = (text_at(&texts, row).unwrap_or(""), rows.text(2, row).to_owned());
            let found = rows.regex(row, &flags)?;
            let first = found.0.groups_count().min(1);
            each_match(found, text, 0, |groups| {
                append_groups(&groups[first..], text, results.values().values(), &mut memory)?;
                results.values().append(true);
                Ok(flags.contains('g'))
            })?;
        }
        results.append(true);
    }
    Ok(Arc::new(results.finish()))
}

/// What is between matches. Empty ones count neither at the text's ends nor just behind another.
fn split(call: &Call) -> Result<ArrayRef> {
    let mut rows = Rows::new(call)?;
    let texts = Arc::clone(&rows.arrays[0]);
    let mut results = ListBuilder::new(StringBuilder::new());
    for row in 0..call.rows {
        if rows.has_null(row) {
            results.append_null();
            continue;
        }
        let (text, flags) = (text_at(&texts, row).unwrap_or(""), rows.text(2, row).to_owned());
        refuse_global(&flags, "regexp_split_to_array")?;
        let (mut copied, mut last_end) = (0, 0);
        each_match(rows.regex(row, &flags)?, text, 0, |groups| {
            let found = whole(&groups);
            if found.start < text.len() && found.end > last_end {
                results.values().append_value(&text[copied..found.start]);
                copied = found.end;
            }
            last_end = found.end;
            Ok(true)
        })?;
        results.values().append_value(&text[copied..]);
        results.append(true);
    }
    Ok(Arc::new(results.finish()))
}
