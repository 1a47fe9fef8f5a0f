//! The kinds of range types. Their values and operators are in `range`.

use super::PgType;
use serde::{Deserialize, Serialize};

/// How a range type holds its values, named after the type of its bounds. Several user-defined types may share one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RangeType {
    Int4,
    Int8,
    Numeric,
    Date,
    Timestamp,
    Timestamptz,
    /// A continuous range keeps its bounds as they are given: `[1,2]` does not become `[1,3)`.
    ContinuousInt4,
    ContinuousInt8,
    ContinuousDate,
    Float8,
    Time,
    Uuid,
    Text,
}

impl RangeType {
    const DISCRETE: [RangeType; 3] = [RangeType::Int4, RangeType::Int8, RangeType::Date];
    /// Those that a user-defined type can have.
    pub const CONTINUOUS: [RangeType; 10] = [
        RangeType::ContinuousInt4,
        RangeType::ContinuousInt8,
        RangeType::Numeric,
        RangeType::Float8,
        RangeType::ContinuousDate,
        RangeType::Time,
        RangeType::Timestamp,
        RangeType::Timestamptz,
        RangeType::Uuid,
        RangeType::Text,
    ];

    /// Its number in plans and in the metadata of fields. These are stored, so new variants go last.
    pub fn code(self) -> i32 {
        self as i32
    }

    pub fn from_code(code: i32) -> Option<RangeType> {
        RangeType::DISCRETE.into_iter().chain(RangeType::CONTINUOUS).find(|own| own.code() == code)
    }

    pub fn subtype(self) -> &'static PgType {
        match self {
            RangeType::Int4 | RangeType::ContinuousInt4 => &PgType::Int4,
            RangeType::Int8 | RangeType::ContinuousInt8 => &PgType::Int8,
            RangeType::Numeric => &PgType::Numeric(None),
            RangeType::Date | RangeType::ContinuousDate => &PgType::Date,
            RangeType::Timestamp => &PgType::Timestamp,
            RangeType::Timestamptz => &PgType::Timestamptz,
            RangeType::Float8 => &PgType::Float8,
            RangeType::Time => &PgType::Time,
            RangeType::Uuid => &PgType::Uuid,
            RangeType::Text => &PgType::Text,
        }
    }

    /// Whether its text depends on the session's zone or styles.
    pub fn has_times(self) -> bool {
        matches!(self.subtype(), PgType::Date | PgType::Timestamp | PgType::Timestamptz)
    }
}
