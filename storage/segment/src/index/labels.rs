//! The terms of an index of labels, which finds the few series of one host among millions. A label is only ever looked up with its
//! whole value, so a hash of both stands for it, which is quicker to sort.
//!
//! Only segments of many short series get a file. Long series are found through their directory, and few series are quick to index in
//! memory.

use crate::SegmentRecord;
use crate::slices::SERIES_ROWS_MIN;
use proto::series_key::Members;
use proto::test_mode::Threshold;
use proto::{LabelCondition, PredicateKind, Scalar};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const SERIES_MIN: Threshold<u64> = Threshold { usual: 128 << 10, in_tests: 4 };

pub(super) fn has_many_short_series(record: &SegmentRecord) -> bool {
    let length = record.series.as_ref().map(|series| u64::from(series.length));
    length.is_some_and(|length| length < SERIES_ROWS_MIN as u64 && record.rows >= SERIES_MIN.get() * length)
}

/// Replaces `terms` with those of a series. `false` if its labels cannot be read, so that every selector must keep it.
pub(super) fn of_series(key: &str, terms: &mut Vec<i64>) -> bool {
    terms.clear();
    let Some((_, mut members)) = Members::of_key(key) else { return false };
    terms.extend(members.by_ref().map(|(name, value)| of_label(&name, &value)));
    members.is_complete()
}

/// What a term of every qualifying series satisfies.
pub(super) fn of_condition(LabelCondition { name, values }: &LabelCondition) -> PredicateKind {
    PredicateKind::one_of(values.iter().map(|value| Scalar::Int(of_label(name, value))))
}

fn of_label(name: &str, value: &str) -> i64 {
    xxh3_64_with_seed(value.as_bytes(), xxh3_64(name.as_bytes())) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_cannot_be_read_is_never_skipped() {
        let may_match = |key: &str| {
            let mut terms = Vec::new();
            !of_series(key, &mut terms) || terms.contains(&of_label("a", "1"))
        };
        for key in [r#"m{"a":"1"}"#, r#"m{"a":"\u0031"}"#, "m,a=2", r#"m{"b":"2", "a":"1"}"#] {
            assert!(may_match(key), "{key}");
        }
        for key in ["m{}", r#"m{"a":"11"}"#, r#"m{"a":"2","b":"1"}"#] {
            assert!(!may_match(key), "{key}");
        }
    }
}
