//! The terms of an index of labels, which finds the few series of one host among millions.
//!
//! Each target is scraped at a moment of its own, and segments are cut by time. So the samples of one host lie in few pages.
//! Other segments get no file: long series are found through their directory, and few series are quick to index in memory.

use super::terms::ALTERNATIVES_MAX;
use crate::SegmentRecord;
use crate::slices::SERIES_ROWS_MIN;
use proto::LabelCondition;
use proto::series_key::Members;
use proto::test_mode::Threshold;
use std::cmp::Reverse;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const SERIES_MIN: Threshold<u64> = Threshold { usual: 128 << 10, in_tests: 4 };
/// The term of a key whose labels cannot be read. Every selector keeps such a key.
const OPAQUE: u64 = 0x9e37_79b9_7f4a_7c15;

pub(super) fn has_many_short_series(record: &SegmentRecord) -> bool {
    let length = record.series.as_ref().map(|series| u64::from(series.length));
    length.is_some_and(|length| length < SERIES_ROWS_MIN as u64 && record.rows >= SERIES_MIN.get() * length)
}

pub(super) fn of_key(key: &str, add: &mut impl FnMut(u64)) {
    let Some((_, mut members)) = Members::of_key(key) else { return add(OPAQUE) };
    members.by_ref().for_each(|(name, value)| add(of_label(&name, &value)));
    if !members.is_complete() {
        add(OPAQUE);
    }
}

/// A qualifying key has all terms of one of the lists. `None` if no condition lists few enough values.
pub(super) fn of_conditions(conditions: &[LabelCondition]) -> Option<Vec<Vec<u64>>> {
    let (mut lists, mut conditions) = (vec![Vec::new()], conditions.iter().collect::<Vec<_>>());
    // Not all may fit. A long list is mostly one of hosts, and tells most.
    conditions.sort_by_key(|condition| Reverse(condition.values.len()));
    for LabelCondition { name, values } in conditions {
        if lists.len() * values.len() <= ALTERNATIVES_MAX {
            let extended = |list: Vec<u64>| values.iter().map(move |it| [&list[..], &[of_label(name, it)]].concat());
            lists = lists.into_iter().flat_map(extended).collect();
        }
    }
    lists.push(vec![OPAQUE]);
    (!lists[0].is_empty()).then_some(lists)
}

fn of_label(name: &str, value: &str) -> u64 {
    xxh3_64_with_seed(value.as_bytes(), xxh3_64(name.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_cannot_be_read_is_never_skipped() {
        let wanted = [LabelCondition { name: "a".to_owned(), values: vec!["1".to_owned()] }];
        let may_match = |key: &str| {
            let mut terms = Vec::new();
            of_key(key, &mut |term| terms.push(term));
            of_conditions(&wanted).unwrap().iter().any(|list| list.iter().all(|term| terms.contains(term)))
        };
        for key in [r#"m{"a":"1"}"#, r#"m{"a":"\u0031"}"#, "m,a=2", r#"m{"b":"2", "a":"1"}"#] {
            assert!(may_match(key), "{key}");
        }
        for key in ["m{}", r#"m{"a":"11"}"#, r#"m{"a":"2","b":"1"}"#] {
            assert!(!may_match(key), "{key}");
        }
    }
}
