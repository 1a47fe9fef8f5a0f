//! Columns of `numeric` (`numeric_bytes`) as texts, and back. No decimal type holds all their values, so only text gives the files of
//! a tier one type.

use arrow::array::{ArrayRef, BinaryViewArray, BinaryViewBuilder, StringArray, StringBuilder};
use std::sync::Arc;

/// A number of a few bytes can have 131,072 digits, and the offsets of texts have 31 bits.
const TEXT_BYTES_MAX: usize = 1 << 30;

/// As PostgreSQL prints them. `None` if the texts are too long, or would not give back the same bytes.
pub fn of_numerics(values: &BinaryViewArray) -> Option<ArrayRef> {
    let (mut texts, mut back) = (StringBuilder::new(), Vec::new());
    for value in values {
        let text = value.map(numeric_bytes::text);
        if let Some((bytes, text)) = value.zip(text.as_deref()) {
            back.clear();
            write(text, &mut back);
            if back != bytes || texts.values_slice().len() > TEXT_BYTES_MAX {
                return None;
            }
        }
        texts.append_option(text);
    }
    Some(Arc::new(texts.finish()))
}

/// The inverse of [`of_numerics`].
pub fn to_numerics(texts: &StringArray) -> ArrayRef {
    let (mut values, mut bytes) = (BinaryViewBuilder::new(), Vec::new());
    for text in texts {
        bytes.clear();
        if let Some(text) = text {
            write(text, &mut bytes);
        }
        values.append_option(text.map(|_| bytes.as_slice()));
    }
    Arc::new(values.finish())
}

/// Appends the bytes of a text from `numeric_bytes::text`.
fn write(text: &str, out: &mut Vec<u8>) {
    match text {
        "NaN" => return out.extend([numeric_bytes::NAN, 0, 0]),
        "Infinity" => return out.extend([numeric_bytes::INFINITY, 0, 0]),
        "-Infinity" => return out.extend([numeric_bytes::NEGATIVE_INFINITY, 0, 0]),
        _ => {}
    }
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    // The decimal point lies between two pairs.
    let padding = |part: &str| std::iter::repeat_n(b'0', part.len() % 2);
    let digits = padding(whole).chain(whole.bytes()).chain(fraction.bytes()).chain(padding(fraction));
    let digits = digits.map(|digit| digit & 0x0f).collect::<Vec<u8>>();
    let pairs = digits.chunks(2).map(|pair| 10 * pair[0] + pair[1]).collect::<Vec<u8>>();
    let end = pairs.iter().rposition(|pair| *pair != 0).map_or(0, |last| last + 1);
    let start = pairs[..end].iter().take_while(|pair| **pair == 0).count();
    let exponent = whole.len().div_ceil(2) as i32 - start as i32;
    numeric_bytes::write_pairs(text.starts_with('-'), exponent, &pairs[start..end], fraction.len() as u16, out);
}
