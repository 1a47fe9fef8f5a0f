//! A skip scan over sorted texts: a test that rejects one text may tell how far the following ones are rejected, too.

use super::matching::bytes_of;
use proto::{PredicateKind, ValueTest};
use std::ops::Range;

/// The scan gives up once it has taken this many steps that have not paid.
const CREDIT_STEPS: u32 = 128;
/// A step costs as much as testing this many texts together.
const STEP_TEXTS: u32 = 8;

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

/// Which of `count` ascending texts lie in all ranges among `kinds`, and are not skipped by the first test.
pub(super) fn search<'a>(kinds: &[PredicateKind], count: u32, text: impl Fn(u32) -> &'a str) -> Vec<Range<u32>> {
    let mut left = 0..count;
    for kind in kinds {
        let PredicateKind::Range { min, max } = kind else { continue };
        if let Some(min) = min.as_ref().and_then(bytes_of) {
            left.start = partition_point(left.clone(), |at| text(at).as_bytes() < min);
        }
        if let Some(max) = max.as_ref().and_then(bytes_of) {
            left.end = partition_point(left.clone(), |at| text(at).as_bytes() <= max);
        }
    }
    match kinds.iter().find_map(|kind| if let PredicateKind::Test(test) = kind { Some(&**test) } else { None }) {
        Some(test) => skip_scan(test, left, text),
        None => (!left.is_empty()).then_some(left).into_iter().collect(),
    }
}

pub(super) fn partition_point(mut range: Range<u32>, is_before: impl Fn(u32) -> bool) -> u32 {
    while range.start < range.end {
        let middle = range.start.midpoint(range.end);
        if is_before(middle) { range.start = middle + 1 } else { range.end = middle }
    }
    range.start
}
