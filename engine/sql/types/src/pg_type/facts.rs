//! What is declared about a built-in type.

use super::{TYPES, TimeLimits};
use crate::TimeContext;
use proto::Result;
use std::borrow::Cow;

pub(super) struct Facts {
    pub internal_name: &'static str,
    /// As `format_type` shows it.
    pub name: &'static str,
    pub oid: u32,
    /// 0 if there are no arrays of it.
    pub array_oid: u32,
    pub len: i16,
    pub category: Category,
    pub is_preferred: bool,
    pub has_bloom_filters: bool,
    pub precision: Precision,
    pub canonical_text: Option<&'static CanonicalText>,
    pub canonical_bytes: Option<&'static CanonicalBytes>,
}

/// `pg_type.typcategory`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Category {
    Array,
    BitString,
    Boolean,
    Composite,
    DateTime,
    Enum,
    Geometric,
    Internal,
    Network,
    Number,
    Pseudo,
    Range,
    String,
    Timespan,
    User,
}

/// Which numbers of decimals of seconds a type records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Precision {
    None,
    Any,
    /// With all six decimals, it is stored as the plain type.
    BelowMax,
}

/// The forms of a type whose columns hold the text that PostgreSQL prints. Equal values must have equal texts in all sessions.
/// Storage, output, hashing and tests for equality then need to know nothing of the type. The exceptions have a
/// [folding](super::PgType::folding).
pub struct CanonicalText {
    /// Turns any input into the canonical text, as `typinput` and `typoutput` do together.
    pub(crate) from_text: fn(&str, &TimeContext, TimeLimits) -> Result<String>,
    pub(crate) from_binary: fn(&[u8], TimeLimits) -> Result<String>,
    pub(crate) write_binary: fn(&str, &mut Vec<u8>) -> Result<()>,
    /// The engine's function whose results sort as the values do, unless the texts themselves do. It must never fail.
    pub order_key: Option<&'static str>,
}

impl CanonicalText {
    pub fn is_order_key(function: &str) -> bool {
        TYPES.iter().filter_map(|(_, facts)| facts.canonical_text?.order_key).any(|key| key == function)
    }
}

/// The forms of a type whose columns are binary, because its text would be slow to compute with.
pub struct CanonicalBytes {
    pub(crate) from_text: fn(&str) -> Result<Vec<u8>>,
    pub(crate) from_binary: fn(&[u8]) -> Result<Vec<u8>>,
    pub(crate) write_text: fn(&[u8], &mut Vec<u8>),
    pub(crate) write_binary: fn(&[u8], &mut Vec<u8>),
    pub(crate) fit: Fit,
}

/// Checks a stored value against a modifier, and may adapt it.
type Fit = fn(&[u8], u32) -> Result<Cow<'_, [u8]>>;

pub(super) const fn facts(name: &'static str, oid: u32, array_oid: u32, len: i16, category: Category) -> Facts {
    Facts {
        internal_name: name,
        name,
        oid,
        array_oid,
        len,
        category,
        is_preferred: false,
        has_bloom_filters: false,
        precision: Precision::None,
        canonical_text: None,
        canonical_bytes: None,
    }
}

impl Facts {
    pub const fn shown_as(self, name: &'static str) -> Facts {
        Facts { name, ..self }
    }

    pub const fn preferred(self) -> Facts {
        Facts { is_preferred: true, ..self }
    }

    pub const fn bloom_filtered(self) -> Facts {
        Facts { has_bloom_filters: true, ..self }
    }

    pub const fn precision(self, precision: Precision) -> Facts {
        Facts { precision, ..self }
    }

    pub const fn encoded_as(self, bytes: &'static CanonicalBytes) -> Facts {
        Facts { canonical_bytes: Some(bytes), ..self }
    }

    pub const fn stored_as(self, text: &'static CanonicalText) -> Facts {
        Facts { canonical_text: Some(text), ..self }
    }
}
