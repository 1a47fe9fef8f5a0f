//! `pg_lsn`, a position in a log, kept as `16/B374D848`.

use super::CanonicalText;
use crate::plain::{fixed, syntax};
use proto::Result;

pub const LSN_KEY: &str = "pg_lsn_key";

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |given, _, _| parse(given).map(text),
    from_binary: |bytes, _| fixed(bytes).map(u64::from_be_bytes).map(text),
    write_binary: |given, out| parse(given).map(|position| out.extend(position.to_be_bytes())),
    order_key: Some(LSN_KEY),
};

/// # Errors
/// `22P02`.
pub fn parse(text: &str) -> Result<u64> {
    let half =
        |digits: &str| u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= 8 && !digits.starts_with('+'));
    text.split_once('/')
        .and_then(|(high, low)| Some((half(high)? << 32) | half(low)?))
        .ok_or_else(|| syntax("pg_lsn", text))
}

pub fn text(position: u64) -> String {
    format!("{:X}/{:X}", position >> 32, position as u32)
}
