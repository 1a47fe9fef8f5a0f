//! `tid`, the type of `ctid`, kept as `(4194310,7)`.
//!
//! During a rolling upgrade, the nodes of release 0.3 still give a row's whole address in hexadecimal digits. Such a text passes
//! as it is, and has no binary form.

use super::CanonicalText;
use crate::plain::{fixed, syntax};
use proto::{Result, Tid};

pub const TID_KEY: &str = "tid_key";

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |given, _, _| if is_address(given) { Ok(given.to_owned()) } else { Ok(parse(given)?.to_string()) },
    from_binary: |bytes, _| {
        let [block @ .., high, low] = fixed::<6>(bytes)?;
        Ok(Tid { block: u32::from_be_bytes(block), offset: u16::from_be_bytes([high, low]) }.to_string())
    },
    write_binary: |given, out| parse(given).map(|tid| out.extend(binary(tid))),
    order_key: Some(TID_KEY),
};

/// Bytes that sort as the values do.
pub fn key(text: &str) -> Vec<u8> {
    Tid::parse(text).filter(|_| !is_address(text)).map_or_else(|| text.into(), |tid| binary(tid).collect())
}

fn parse(text: &str) -> Result<Tid> {
    Tid::parse(text).ok_or_else(|| syntax("tid", text))
}

fn binary(tid: Tid) -> impl Iterator<Item = u8> {
    tid.block.to_be_bytes().into_iter().chain(tid.offset.to_be_bytes())
}

fn is_address(text: &str) -> bool {
    let halves = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')?.split_once(','));
    let is_hex = |digits: &str, count: usize| digits.len() == count && digits.bytes().all(|it| it.is_ascii_hexdigit());
    halves.is_some_and(|(part, row)| is_hex(part, 24) && is_hex(row, 8))
}
