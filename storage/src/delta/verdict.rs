//! What the statistics of a column tell about a predicate.

use super::column::{Bounds, Column};
use proto::{PredicateKind, Scalar, ScalarRef};

/// Which rows satisfy a predicate.
#[derive(PartialEq)]
pub(super) enum Verdict {
    None,
    Unknown,
    All,
}

pub(super) fn verdict(kind: &PredicateKind, column: &Column) -> Verdict {
    let nulls_count = column.nulls_count();
    if nulls_count == column.array.len() {
        return Verdict::None;
    }
    let bounds = column.bounds();
    // How a value compares with each bound.
    let compare = |value: &Scalar| match (value, bounds) {
        (Scalar::Int(value), Bounds::Int(low, high)) => Some((value.cmp(&low), value.cmp(&high))),
        (Scalar::Float(value), Bounds::Float(low, high)) => value.partial_cmp(&low).zip(value.partial_cmp(&high)),
        _ => None,
    };
    let below = |value: &Scalar| compare(value).is_some_and(|(low, _)| low.is_lt());
    let above = |value: &Scalar| compare(value).is_some_and(|(_, high)| high.is_gt());
    let (none, all) = match (kind, bounds) {
        (PredicateKind::Range { min, max }, _) => (
            min.as_ref().is_some_and(above) || max.as_ref().is_some_and(below),
            min.as_ref().is_none_or(|min| compare(min).is_some_and(|(low, _)| low.is_le()))
                && max.as_ref().is_none_or(|max| compare(max).is_some_and(|(_, high)| high.is_ge())),
        ),
        (PredicateKind::OneOf(keys), Bounds::Int(low, high)) => {
            (keys.between(ScalarRef::Int(low), ScalarRef::Int(high)).is_empty(), false)
        }
        (PredicateKind::OneOf(keys), Bounds::Float(low, high)) => {
            (keys.between(ScalarRef::Float(low), ScalarRef::Float(high)).is_empty(), false)
        }
        (PredicateKind::OneOf(keys), _) => (keys.is_empty(), false),
        (PredicateKind::Within(ranges), Bounds::Int(low, high)) => {
            (!ranges.has_any_of(low, high), ranges.has_all_of(low, high))
        }
        _ => (false, false),
    };
    match (none, all && nulls_count == 0) {
        (true, _) => Verdict::None,
        (false, true) => Verdict::All,
        (false, false) => Verdict::Unknown,
    }
}
