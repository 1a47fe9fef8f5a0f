//! A `uuid` arrives as a text of 36 characters and seldom repeats. The delta keeps it in 16 bytes, as it does any text of that form.

use arrow::array::{Array, Decimal128Array, StringArray};
use arrow::buffer::{BooleanBuffer, Buffer, OffsetBuffer};
use proto::Scalar;

const TEXT_BYTES: usize = 36;
const HYPHENS: [usize; 4] = [8, 13, 18, 23];
/// Where the two digits of each byte are.
const PAIRS: [usize; 16] = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];
const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// The value of each digit, and 255 for other characters.
static VALUES: [u8; 256] = {
    let (mut values, mut value) = ([u8::MAX; 256], 0);
    while value < DIGITS.len() {
        values[DIGITS[value] as usize] = value as u8;
        value += 1;
    }
    values
};

/// The digits of each byte.
static TEXTS: [[u8; 2]; 256] = {
    let (mut texts, mut byte) = ([[0; 2]; 256], 0);
    while byte < texts.len() {
        texts[byte] = [DIGITS[byte / 16], DIGITS[byte % 16]];
        byte += 1;
    }
    texts
};

/// `None` unless printing the number gives the same text.
#[inline]
pub fn parse(text: &str) -> Option<i128> {
    let text: &[u8; TEXT_BYTES] = text.as_bytes().try_into().ok()?;
    let (mut bytes, mut all) = ([0u8; 16], 0u8);
    for (byte, at) in bytes.iter_mut().zip(PAIRS) {
        let (high, low) = (VALUES[usize::from(text[at])], VALUES[usize::from(text[at + 1])]);
        all |= high | low;
        *byte = (high << 4) | low;
    }
    (all < 16 && HYPHENS.iter().all(|at| text[*at] == b'-')).then_some(i128::from_le_bytes(bytes))
}

/// The array's type only serves to hold 128 bits.
pub fn encode(texts: &StringArray) -> Option<Decimal128Array> {
    parse(texts.iter().flatten().next()?)?;
    let mut numbers = Vec::with_capacity(texts.len());
    for text in texts {
        numbers.push(text.map_or(Some(0), parse)?);
    }
    Some(Decimal128Array::new(numbers.into(), texts.nulls().map(|nulls| nulls.iter().collect())))
}

pub fn decode(numbers: &Decimal128Array) -> StringArray {
    let mut bytes = vec![b'-'; numbers.len() * TEXT_BYTES];
    for (text, number) in bytes.as_chunks_mut::<TEXT_BYTES>().0.iter_mut().zip(numbers.values()) {
        for (byte, at) in number.to_le_bytes().into_iter().zip(PAIRS) {
            text[at..at + 2].copy_from_slice(&TEXTS[usize::from(byte)]);
        }
    }
    let offsets = OffsetBuffer::from_repeated_length(TEXT_BYTES, numbers.len());
    StringArray::new(offsets, Buffer::from_vec(bytes), numbers.nulls().cloned())
}

/// The rows whose texts lie in `min..=max`. `None` unless the bounds are uuids.
pub fn between(numbers: &Decimal128Array, min: Option<&Scalar>, max: Option<&Scalar>) -> Option<BooleanBuffer> {
    let rank = |number: i128| (number as u128).swap_bytes();
    let bound = |value: &Scalar| if let Scalar::Text(text) = value { parse(text).map(rank) } else { None };
    let range = min.map_or(Some(0), bound)?..=max.map_or(Some(u128::MAX), bound)?;
    Some(BooleanBuffer::collect_bool(numbers.len(), |at| {
        range.contains(&rank(numbers.value(at))) && numbers.is_valid(at)
    }))
}
