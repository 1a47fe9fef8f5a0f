//! `tsvector`, `tsquery` and `regconfig`. The crate `textsearch` has their meaning.

use super::CanonicalText;
use crate::plain::fixed;
use proto::Result;
use textsearch::{Configuration, Query, Vector};

pub(super) const VECTOR: CanonicalText = CanonicalText {
    from_text: |text, _, _| Ok(Vector::parse(text)?.to_string()),
    from_binary: |bytes, _| Ok(Vector::decode(bytes)?.to_string()),
    write_binary: |text, out| Vector::parse(text).map(|vector| vector.encode(out)),
    order_key: None,
};

pub(super) const QUERY: CanonicalText = CanonicalText {
    from_text: |text, _, _| Ok(Query::parse(text)?.to_string()),
    from_binary: |bytes, _| Ok(Query::decode(bytes)?.to_string()),
    write_binary: |text, out| Query::parse(text).map(|query| query.encode(out)),
    order_key: None,
};

pub(super) const CONFIGURATION: CanonicalText = CanonicalText {
    from_text: |text, _, _| configuration_oid(text).map(configuration_text),
    from_binary: |bytes, _| fixed(bytes).map(u32::from_be_bytes).map(configuration_text),
    write_binary: |text, out| configuration_oid(text).map(|oid| out.extend(oid.to_be_bytes())),
    order_key: None,
};

/// Any number is a value, even if no configuration has it.
///
/// # Errors
/// `42704` for an unknown name.
pub fn configuration_oid(text: &str) -> Result<u32> {
    text.parse().or_else(|_| Configuration::parse(text).map(Configuration::oid))
}

pub fn configuration_text(oid: u32) -> String {
    let known = Configuration::ALL.into_iter().find(|own| own.oid() == oid);
    known.map_or_else(|| oid.to_string(), |own| own.name().to_owned())
}
