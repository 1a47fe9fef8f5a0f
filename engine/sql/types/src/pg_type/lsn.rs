//! `pg_lsn`, a position in a log, kept as `16/B374D848`.

use super::CanonicalText;
use crate::plain::fixed;
use proto::{Lsn, Result};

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
    text.parse::<Lsn>().map(|position| position.0)
}

pub fn text(position: u64) -> String {
    Lsn(position).to_string()
}
