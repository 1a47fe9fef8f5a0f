//! The functions that ignore case when they search a `citext`. Each calls those of `text`.

use crate::columns::text_at;
use crate::registry::invoked;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{INT4, TEXT, text_array};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ColumnarValue;
use std::sync::Arc;

const SPLIT: &str = "regexp_split_to_array";

pub(crate) fn functions() -> Vec<Function> {
    let matches = DataType::new_list(text_array(), true);
    vec![
        Function::fixed("citext", [TEXT], TEXT, |call| call.array(0)),
        Function::fixed("citext_match", [TEXT; 3], text_array(), |call| caseless(call, "regexp_match")),
        Function::fixed("citext_matches", [TEXT; 3], matches, |call| caseless(call, "regexp_matches_list")),
        Function::fixed("citext_split", [TEXT; 3], text_array(), |call| caseless(call, SPLIT)),
        Function::fixed("citext_regexp_replace", [TEXT; 4], TEXT, |call| caseless(call, "regexp_replace")),
        Function::fixed("citext_replace", [TEXT; 3], TEXT, |call| {
            of_text(call, "regexp_replace", [call.arrays()?, vec![flags(call, "giq")?]].concat())
        }),
        Function::fixed("citext_split_part", [TEXT, TEXT, INT4], TEXT, split_part),
        Function::fixed("citext_strpos", [TEXT; 2], INT4, |call| {
            let lower = |at| of_text(call, "lower", vec![call.array(at)?]);
            of_text(call, "strpos", vec![lower(0)?, lower(1)?])
        }),
        Function::fixed("citext_translate", [TEXT; 3], TEXT, |call| {
            ["lower", "upper"].into_iter().try_fold(call.array(0)?, |texts, case| {
                of_text(call, "translate", vec![texts, of_text(call, case, vec![call.array(1)?])?, call.array(2)?])
            })
        }),
    ]
}

fn of_text(call: &Call, function: &str, args: Vec<ArrayRef>) -> Result<ArrayRef> {
    invoked(function, args.into_iter().map(ColumnarValue::Array).collect(), call.rows, Arc::new(call.config.clone()))
}

fn flags(call: &Call, letters: &str) -> Result<ArrayRef> {
    ScalarValue::from(letters).to_array_of_size(call.rows)
}

/// The last argument has the flags. A `c` among them overrides the `i` that is put before them.
fn caseless(call: &Call, function: &str) -> Result<ArrayRef> {
    let mut args = call.arrays()?;
    let given = args.pop().expect("the flags have a default");
    args.push(Output::of(call, given.as_string::<i32>().iter().map(|own| Some(format!("i{}", own?))))?.texts()?);
    of_text(call, function, args)
}

/// Unlike that of `text`, it gives NULL for a part that is not there.
fn split_part(call: &Call) -> Result<ArrayRef> {
    let (lists, numbers) =
        (of_text(call, SPLIT, vec![call.array(0)?, call.array(1)?, flags(call, "iq")?])?, call.array(2)?);
    let parts = lists.as_list::<i32>().iter().zip(numbers.as_primitive::<Int32Type>()).map(|(parts, number)| {
        let (parts, at) = (parts?, usize::try_from(number?).ok()?.checked_sub(1)?);
        (at < parts.len()).then(|| text_at(&parts, at).map(str::to_owned))?
    });
    Output::of(call, parts)?.texts()
}
