//! Searches in sorted values. Ranges and key lists are found by bisection. In a skip scan, a test that rejects one text tells how far
//! the following ones are rejected, too.

use proto::scan::key_list::partition_point;
use proto::{PredicateKind, Scalar, ScalarRef, ValueTest};
use std::ops::Range;

/// The scan gives up once it has taken this many steps that have not paid.
const CREDIT_STEPS: u32 = 128;
/// A step costs as much as testing this many texts together.
const STEP_TEXTS: u32 = 8;
/// Finding a key by bisection costs as much as testing this many values.
const KEY_VALUES: usize = 64;

/// Whether it is a test that can tell how far to skip.
pub fn can_skip(kind: &PredicateKind) -> bool {
    matches!(kind, PredicateKind::Test(test) if test.selector().is_some())
}

/// The positions that are left to be tested. `text` must ascend within `sorted`.
pub fn skip_scan<'a>(test: &dyn ValueTest, sorted: Range<u32>, text: impl Fn(u32) -> &'a str) -> Vec<Range<u32>> {
    let (mut left, mut start, mut at, mut steps) = (Vec::new(), sorted.start, sorted.start, 0);
    while at < sorted.end && steps < CREDIT_STEPS + (at - sorted.start) / STEP_TEXTS {
        steps += 1;
        let Some(next) = test.skip_to(text(at)) else {
            at += 1;
            continue;
        };
        left.extend((start < at).then_some(start..at));
        at = partition_point(at + 1..sorted.end, |other| text(other) < next.as_str());
        start = at;
    }
    left.extend((start < sorted.end).then_some(start..sorted.end));
    left
}

/// Exactly the positions whose value qualifies. `value` must ascend within `sorted`. `None` unless bisection is the way to find them.
pub(super) fn bisect<'a>(
    kind: &'a PredicateKind,
    sorted: Range<u32>,
    value: impl Fn(u32) -> ScalarRef<'a>,
) -> Option<Vec<Range<u32>>> {
    let mut found = Vec::<Range<u32>>::new();
    if sorted.is_empty() {
        return Some(found);
    }
    let mut find = |min: Option<ScalarRef<'a>>, max: Option<ScalarRef<'a>>| {
        let start = partition_point(sorted.clone(), |at| min.is_some_and(|min| value(at) < min));
        let end = partition_point(start..sorted.end, |at| !max.is_some_and(|max| value(at) > max));
        match found.last_mut() {
            Some(last) if last.end == start => last.end = end,
            _ => found.extend((start < end).then_some(start..end)),
        }
    };
    match kind {
        PredicateKind::Range { min, max } => {
            find(min.as_ref().map(Scalar::borrowed), max.as_ref().map(Scalar::borrowed))
        }
        PredicateKind::OneOf(keys) if keys.compares_with(value(sorted.start)) => {
            let cut = keys.between(value(sorted.start), value(sorted.end - 1));
            if cut.len() > sorted.len().div_ceil(KEY_VALUES) {
                return None;
            }
            cut.for_each(|at| find(Some(keys.get(at)), Some(keys.get(at))));
        }
        _ => return None,
    }
    Some(found)
}

/// Which of `count` ascending values are left once all of `kinds` that allow it are bisected.
pub(super) fn search<'a>(
    kinds: &'a [PredicateKind],
    count: u32,
    value: impl Fn(u32) -> ScalarRef<'a>,
) -> Vec<Range<u32>> {
    kinds.iter().fold(Vec::from_iter((count > 0).then_some(0..count)), |left, kind| {
        left.into_iter().flat_map(|rows| bisect(kind, rows.clone(), &value).unwrap_or_else(|| vec![rows])).collect()
    })
}
