//! What a scan may skip: conjunctive bounds on columns, without any SQL. They are hints. A store may return rows that
//! do not satisfy them; it must never leave out one that does.

use super::key_list::KeyList;
use super::scalar::Scalar;
use crate::{ColumnId, IndexCondition};
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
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
    OneOf(KeyList),
    /// Of values that are compared as `Scalar::Int`; NULL never qualifies.
    Within(crate::TimeRanges),
    /// Any other condition; NULL never qualifies. A node makes it from the filters of its plan, so it is never sent.
    #[serde(skip)]
    Test(Arc<dyn ValueTest>),
    /// A row satisfies at least one of these, which are about different columns. It is about [`ColumnId::ROW`] itself, so it says
    /// nothing about any stored column. Like a test, it is never sent.
    #[serde(skip)]
    AnyOf(Vec<ColumnPredicate>),
    /// Only indexes can make use of it. It is about [`ColumnId::ROW`] too, and is never sent.
    #[serde(skip)]
    Indexed(Arc<IndexCondition>),
}

impl PredicateKind {
    pub fn one_of(values: impl IntoIterator<Item = Scalar>) -> PredicateKind {
        PredicateKind::OneOf(values.into_iter().collect())
    }

    /// What everything that equals one of the values satisfies: their list, or their range if more than `keys_max` differ. `None` if
    /// scans cannot compare them, as with NaN.
    pub fn covering(values: &ArrayRef, keys_max: usize) -> Option<PredicateKind> {
        let (keys, is_complete) = KeyList::of_array(values, keys_max)?;
        let list = (keys.is_empty() || keys.compares_with(keys.get(0))).then_some(PredicateKind::OneOf(keys))?;
        Some(if is_complete { list } else { list.without_list() })
    }

    /// Its values, if it names them one by one.
    pub fn keys(&self) -> Option<KeyList> {
        match self {
            PredicateKind::OneOf(keys) => Some(keys.clone()),
            PredicateKind::Range { min, max } if min.is_some() && min == max => Some(min.iter().cloned().collect()),
            _ => None,
        }
    }

    /// The same, with the range of a key list in its place.
    pub fn without_list(&self) -> PredicateKind {
        match self {
            PredicateKind::OneOf(keys) if !keys.is_empty() => {
                PredicateKind::Range { min: keys.iter().next(), max: keys.iter().next_back() }
            }
            other => other.clone(),
        }
    }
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

    /// What an index can look up of a selector of PromQL.
    fn labels(&self) -> &[LabelCondition] {
        &[]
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

/// Every qualifying key of a series has the label with one of the `values`, unless the key is opaque.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabelCondition {
    pub name: String,
    pub values: Vec<String>,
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
