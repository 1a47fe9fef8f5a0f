//! `tid`, the type of `ctid`, kept as `(4194310,7)`.

use super::CanonicalText;
use crate::plain::{fixed, syntax};
use proto::{Result, Tid};

pub const TID_KEY: &str = "tid_key";

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |given, _, _| Ok(parse(given)?.to_string()),
    from_binary: |bytes, _| {
        let [block @ .., high, low] = fixed::<6>(bytes)?;
        Ok(Tid { block: u32::from_be_bytes(block), offset: u16::from_be_bytes([high, low]) }.to_string())
    },
    write_binary: |given, out| parse(given).map(|tid| out.extend(binary(tid))),
    order_key: Some(TID_KEY),
};

/// Bytes that sort as the values do.
pub fn key(text: &str) -> Vec<u8> {
    Tid::parse(text).map_or_else(|| text.into(), |tid| binary(tid).collect())
}

fn parse(text: &str) -> Result<Tid> {
    Tid::parse(text).ok_or_else(|| syntax("tid", text))
}

fn binary(tid: Tid) -> impl Iterator<Item = u8> {
    tid.block.to_be_bytes().into_iter().chain(tid.offset.to_be_bytes())
}
