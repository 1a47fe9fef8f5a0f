//! Functions of two texts for which DataFusion's time is the product of both lengths. Its kernels are quicker for ordinary
//! texts, so these take over only if the second text is long. They take linear time, or can be cancelled.

use arrow::array::{ArrayRef, AsArray, Int32Array, StringArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};
use proto::budget::allowance;
use std::collections::BTreeSet;
use std::sync::Arc;

const SHORT_BYTES_MAX: usize = 255;

enum Kernel {
    Trim { at_start: bool, at_end: bool },
    Count(fn(&str, &str) -> usize),
}

/// `None` if DataFusion's kernel is to compute the call.
pub fn computed(name: &str, call: &ScalarFunctionArgs) -> Result<Option<ColumnarValue>> {
    let kernel = match name {
        "btrim" | "ltrim" | "rtrim" => Kernel::Trim { at_start: name != "rtrim", at_end: name != "ltrim" },
        "strpos" => Kernel::Count(position),
        "levenshtein" => Kernel::Count(edit_distance),
        _ => return Ok(None),
    };
    let [first, second] = &call.args[..] else { return Ok(None) };
    let texts = |arg: &ColumnarValue, rows: usize| -> Result<StringArray> {
        Ok(cast(&arg.to_array(rows)?, &DataType::Utf8)?.as_string::<i32>().clone())
    };
    if texts(second, 1)?.iter().flatten().all(|text| text.len() <= SHORT_BYTES_MAX) {
        return Ok(None);
    }
    let is_constant = matches!((first, second), (ColumnarValue::Scalar(_), ColumnarValue::Scalar(_)));
    let rows = if is_constant { 1 } else { call.number_rows };
    let (first, second) = (texts(first, rows)?, texts(second, rows)?);
    let pairs = first.iter().zip(second.iter());
    let results: ArrayRef = match kernel {
        Kernel::Trim { at_start, at_end } => {
            Arc::new(pairs.map(|(text, set)| Some(trimmed(text?, set?, at_start, at_end))).collect::<StringArray>())
        }
        Kernel::Count(count) => Arc::new(pairs.map(|(a, b)| Some(count(a?, b?) as i32)).collect::<Int32Array>()),
    };
    let results = cast(&results, call.return_type())?;
    Ok(Some(match is_constant {
        true => ColumnarValue::Scalar(ScalarValue::try_from_array(&results, 0)?),
        false => ColumnarValue::Array(results),
    }))
}

fn trimmed<'a>(text: &'a str, characters: &str, at_start: bool, at_end: bool) -> &'a str {
    let set = characters.chars().collect::<BTreeSet<char>>();
    text.trim_start_matches(|c: char| at_start && set.contains(&c))
        .trim_end_matches(|c: char| at_end && set.contains(&c))
}

/// It counts characters from one, and is zero if the part is missing.
fn position(text: &str, part: &str) -> usize {
    text.find(part).map_or(0, |at| text[..at].chars().count() + 1)
}

/// Wagner and Fischer's algorithm, with one row of the matrix.
fn edit_distance(from: &str, to: &str) -> usize {
    let length = to.chars().count();
    allowance::require(length * size_of::<usize>());
    let mut row = (0..=length).collect::<Vec<usize>>();
    for old in from.chars() {
        allowance::checkpoint();
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, new) in to.chars().enumerate() {
            let least = (diagonal + usize::from(old != new)).min(row[at].min(row[at + 1]) + 1);
            diagonal = std::mem::replace(&mut row[at + 1], least);
        }
    }
    row[length]
}
