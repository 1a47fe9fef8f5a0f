//! What a scan may skip: conjunctive bounds on columns, without any SQL. They are hints. A store may return rows that
//! do not satisfy them; it must never leave out one that does.

use crate::ColumnId;
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ColumnPredicate {
    pub column: ColumnId,
    pub kind: PredicateKind,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum PredicateKind {
    /// `min <= value <= max`, both ends included; NULL never qualifies.
    Range { min: Option<Scalar>, max: Option<Scalar> },
    /// `value = ANY (…)`; NULL never qualifies.
    OneOf(Vec<Scalar>),
    /// Of values that are compared as `Scalar::Int`; NULL never qualifies.
    Within(crate::TimeRanges),
    /// Any other condition; NULL never qualifies. A node makes it from the filters of its plan, so it is never sent.
    #[serde(skip)]
    Test(Arc<dyn ValueTest>),
}

/// A condition on the values of one column that the store cannot look into. It gives equal values the same answer, and has no
/// effects. So it may be asked about the values of rows that the reader does not see.
pub trait ValueTest: fmt::Debug + Send + Sync {
    /// Which of the values may qualify. They have the column's own type, and are not dictionary-encoded. `None` if that is
    /// unknown, for example because the condition fails on one of them.
    fn matches(&self, values: &ArrayRef) -> Option<BooleanBuffer>;

    /// As `matches`, for a value of each row. The reader tests the remaining rows again, so this may decline if most remain.
    fn matches_rows(&self, values: &ArrayRef) -> Option<BooleanBuffer> {
        self.matches(values)
    }

    /// For a search in sorted texts: a greater text, such that none qualifies from `text` up to just before it.
    fn skip_to(&self, _text: &str) -> Option<String> {
        None
    }

    /// What an index can look up of a condition on JSON.
    fn json(&self) -> Option<&JsonCondition> {
        None
    }

    /// `None` unless the values are keys of series, and the test is a selector of PromQL.
    fn selector(&self) -> Option<SeriesSelector<'_>> {
        None
    }

    /// For a listing: a hash of what the key adds to it, or `None` if the key does not qualify.
    fn class_of(&self, _key: &str) -> Option<u128> {
        None
    }
}

/// What a store needs to know to cache its work for a selector.
#[derive(Debug, Clone, Copy)]
pub struct SeriesSelector<'a> {
    /// Tests with the same text give the same answers.
    pub text: &'a str,
    /// The scan's range of keys is that of one metric, so other selectors will come with the same range.
    pub has_one_metric: bool,
    /// The reader applies no other conditions than this test and the scan's ranges. If it also gives a [`LastPoint`], it needs
    /// only one qualifying row of each class ([`ValueTest::class_of`]).
    pub is_listing: bool,
}

impl PartialEq for dyn ValueTest {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::addr_eq(self, other)
    }
}

/// A condition that every qualifying `jsonb` value meets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JsonCondition {
    /// `value -> path[0] … ->> path[n]` is one of the texts.
    Member { path: Vec<String>, texts: Vec<String> },
    /// `value @> document`, which is in the stored form of `jsonb`.
    Contains(String),
}

/// What the first rows of an order leave of a column: once they are found, others must come before the last of them. It gets
/// narrower while rows are read. A hint as well.
#[derive(Debug, Clone)]
pub struct MovingBound {
    pub column: ColumnId,
    /// Rows without a value qualify too.
    pub nulls: bool,
    kind: Arc<Mutex<Option<PredicateKind>>>,
}

impl MovingBound {
    pub fn new(column: ColumnId, nulls: bool) -> MovingBound {
        MovingBound { column, nulls, kind: Arc::default() }
    }

    /// `None`: every row qualifies.
    pub fn kind(&self) -> Option<PredicateKind> {
        self.kind.lock().clone()
    }

    pub fn move_to(&self, kind: Option<PredicateKind>) {
        *self.kind.lock() = kind;
    }
}

/// Of rows that agree in all columns of `of`, only one with the largest `time` is wanted; with `ties`, all that have it. A
/// hint as well: more rows may be returned. Rows that fail a `Range` on the time do not count.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LastPoint {
    pub of: Vec<ColumnId>,
    pub time: ColumnId,
    pub ties: bool,
    /// The smallest time is wanted instead.
    #[serde(default)]
    pub earliest: bool,
}

/// A value as it is compared: dates as days, timestamps as microseconds, all integers as i64.
#[derive(Debug, Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Scalar {
    Int(i64),
    /// On the wire its bits: a bound that is off by one in the last place would leave rows out.
    Float(#[serde(with = "bits")] f64),
    Text(String),
    Bytes(Vec<u8>),
}

mod bits {
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(value.to_bits())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
        u64::deserialize(deserializer).map(f64::from_bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decimal text is not read back exactly by every reader.
    #[test]
    fn a_bound_keeps_its_last_bit_on_the_wire() {
        let mut bits = 0x9e37_79b9_7f4a_7c15_u64;
        for _ in 0..10_000 {
            bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let value = f64::from_bits(bits);
            let json = serde_json::to_vec(&Scalar::Float(value)).unwrap();
            let Scalar::Float(back) = serde_json::from_slice(&json).unwrap() else { panic!("another kind") };
            assert_eq!(back.to_bits(), bits);
        }
    }
}
