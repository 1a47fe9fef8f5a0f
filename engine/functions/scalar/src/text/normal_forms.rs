//! The normal forms of Unicode: `normalize` and `IS NORMALIZED`.

use crate::columns::text_at;
use crate::error::invalid;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{BOOL, TEXT};
use arrow::array::{ArrayRef, BooleanArray};
use datafusion::common::Result;
use std::sync::Arc;
use unicode_normalization::UnicodeNormalization;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("normalize", [TEXT, TEXT], TEXT, normalize),
        Function::fixed("is_normalized", [TEXT, TEXT], BOOL, is_normalized),
    ]
}

/// A text can grow to eleven times its size, so the result is counted as it is written.
fn normalize(call: &Call) -> Result<ArrayRef> {
    let (texts, forms, mut output) = (call.array(0)?, call.array(1)?, Output::new(call));
    for row in 0..call.rows {
        let Some((text, form)) = text_at(&texts, row).zip(text_at(&forms, row)) else {
            output.null();
            continue;
        };
        for character in characters(text, form)? {
            output.push(character.encode_utf8(&mut [0; 4]).as_bytes())?;
        }
        output.end();
    }
    output.texts()
}

fn is_normalized(call: &Call) -> Result<ArrayRef> {
    let (texts, forms) = (call.array(0)?, call.array(1)?);
    let answers = (0..call.rows).map(|row| {
        let given = text_at(&texts, row).zip(text_at(&forms, row));
        given.map(|(text, form)| characters(text, form).map(|normal| normal.eq(text.chars()))).transpose()
    });
    Ok(Arc::new(answers.collect::<Result<BooleanArray>>()?))
}

fn characters<'a>(text: &'a str, form: &str) -> Result<Box<dyn Iterator<Item = char> + 'a>> {
    Ok(match form.to_ascii_uppercase().as_str() {
        "NFC" => Box::new(text.nfc()),
        "NFD" => Box::new(text.nfd()),
        "NFKC" => Box::new(text.nfkc()),
        "NFKD" => Box::new(text.nfkd()),
        _ => return Err(raise(invalid(format!("invalid normalization form: {form}")))),
    })
}
