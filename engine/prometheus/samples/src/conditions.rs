//! Scalar functions over the stored forms of a series. Each condition takes one column and an encoded [`Selection`].
//!
//! [`Selection`]: crate::Selection

use crate::key::{key_of, labels_of_columns};
use crate::selection::{Compiled, Verdict};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use functions::scalar::{Call, Function, Overload};
use functions::{ScalarKind, raise};
use proto::Error;
use std::sync::Arc;

pub const KEY_MATCHES: &str = ScalarKind::SeriesMatches.name();
pub const METRIC_MATCHES: &str = ScalarKind::MetricMatches.name();
pub const LABELS_MATCH: &str = ScalarKind::LabelsMatch.name();
pub const TAGS_MATCH: &str = ScalarKind::TagsMatch.name();
/// The SQL function that makes a key.
pub const KEY_OF: &str = "prometheus_series";
/// The SQL function that checks a key.
pub const IS_KEY: &str = definitions::series_key::FUNCTION;

/// `None` for any other name than those above.
pub fn function(name: &str) -> Option<Arc<ScalarUDF>> {
    fn condition(_: &[DataType]) -> Option<Overload> {
        Some(Overload::new([DataType::Utf8, DataType::Utf8], DataType::Boolean))
    }
    let function = match name {
        KEY_MATCHES => Function::new(KEY_MATCHES, condition, key_matches),
        METRIC_MATCHES => Function::new(METRIC_MATCHES, condition, metric_matches),
        LABELS_MATCH => Function::new(LABELS_MATCH, condition, labels_match),
        TAGS_MATCH => Function::new(TAGS_MATCH, condition, tags_match),
        KEY_OF => {
            Function::new(KEY_OF, |_| Some(Overload::new([DataType::Utf8, DataType::Utf8], DataType::Utf8)), keys)
        }
        IS_KEY => Function::new(
            IS_KEY,
            |_| Some(Overload::new([DataType::Utf8, DataType::Utf8, DataType::Utf8], DataType::Boolean)),
            crate::constraint::are_right,
        ),
        _ => return None,
    };
    Some(function.udf())
}

fn key_matches(call: &Call) -> Result<ArrayRef> {
    let (keys, selection) = (call.array(0)?, selection(call)?);
    Ok(matching_keys(keys.as_string(), &selection))
}

pub(crate) fn matching_keys(keys: &StringArray, selection: &Compiled) -> ArrayRef {
    let mut accepted = None;
    judged(keys, true, |key| selection.judge_key(key, &mut accepted))
}

/// Rows without a metric came by line protocol, for a measurement with the table's name.
fn metric_matches(call: &Call) -> Result<ArrayRef> {
    let (metrics, selection) = (call.array(0)?, selection(call)?);
    Ok(judged(metrics.as_string(), false, |metric| selection.judge_metric(metric)))
}

fn labels_match(call: &Call) -> Result<ArrayRef> {
    let (labels, selection) = (call.array(0)?, selection(call)?);
    let keeps_null = matches!(selection.judge_labels("{}"), Verdict::Kept);
    Ok(judged(labels.as_string(), keeps_null, |labels| selection.judge_labels(labels)))
}

fn tags_match(call: &Call) -> Result<ArrayRef> {
    let (keys, selection) = (call.array(0)?, selection(call)?);
    let keeps_null = !matches!(selection.judge_tags(""), Verdict::Rejected);
    Ok(judged(keys.as_string(), keeps_null, |key| selection.judge_tags(key)))
}

fn selection(call: &Call) -> Result<Arc<Compiled>> {
    let text = call.scalar(1).and_then(|text| text.try_as_str()).flatten();
    text.ok_or_else(|| Error::internal("the matchers of a scan are not constant")).and_then(Compiled::of).map_err(raise)
}

/// Neighbours are often equal or begin alike, so most are decided by one comparison.
fn judged<'a>(texts: &'a StringArray, keeps_null: bool, mut judge: impl FnMut(&'a str) -> Verdict) -> ArrayRef {
    let mut last: Option<(&str, Verdict)> = None;
    let kept = BooleanBuffer::collect_bool(texts.len(), |row| {
        if texts.is_null(row) {
            return keeps_null;
        }
        let text = texts.value(row);
        let is_known = last.as_ref().is_some_and(|(other, verdict)| match verdict {
            Verdict::RejectedBy(length) | Verdict::KeptBy(length) => {
                text.as_bytes().starts_with(&other.as_bytes()[..*length])
            }
            Verdict::Kept | Verdict::Rejected => text == *other,
        });
        if !is_known {
            last = Some((text, judge(text)));
        }
        matches!(last, Some((_, Verdict::Kept | Verdict::KeptBy(_))))
    });
    Arc::new(BooleanArray::new(kept, None))
}

fn keys(call: &Call) -> Result<ArrayRef> {
    let (metrics, labels) = (call.array(0)?, call.array(1)?);
    let rows = metrics.as_string::<i32>().iter().zip(labels.as_string::<i32>());
    let keys = rows.map(|(metric, labels)| Some(key_of(&labels_of_columns(metric?, labels?))));
    Ok(Arc::new(keys.collect::<StringArray>()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Selection;
    use promql::Comparison::{Equal, Matching, NotMatching, Unequal};
    use promql::{Filter, Labels, Matcher, NAME};

    #[test]
    fn keys_match_as_their_label_sets_do() {
        let values = ["", "x", "x y", "xx", "\",\"b\":\"x"];
        let pairs = values.into_iter().flat_map(|a| values.map(|b| (a, b)));
        let sets = pairs.flat_map(|(a, b)| ["x", "xx"].map(|name| Labels::new([(NAME, name), ("a", a), ("b", b)])));
        let mut sets = sets.collect::<Vec<_>>();
        sets.sort_by_key(key_of);
        let keys = StringArray::from_iter_values(sets.iter().map(key_of));
        let tests =
            [(Equal, "x"), (Equal, ""), (Equal, values[4]), (Unequal, "x"), (Matching, "|xx"), (NotMatching, "x.*")];
        let matchers = [NAME, "a", "b"]
            .map(|name| tests.map(|(comparison, value)| Matcher { name: name.into(), comparison, value: value.into() }))
            .concat();
        for pair in matchers.iter().flat_map(|first| matchers.iter().map(|second| vec![first.clone(), second.clone()]))
        {
            let filter = Filter::new(&pair).unwrap();
            let expected = BooleanArray::from(sets.iter().map(|labels| filter.matches(labels)).collect::<Vec<_>>());
            let text = Selection::of(pair).encode();
            let (selection, mut accepted) = (Compiled::of(&text).unwrap(), None);
            for at in 0..keys.len() {
                let Some(next) = selection.skip_to(keys.value(at)) else { continue };
                let mut skipped = (at..keys.len()).take_while(|other| keys.value(*other) < next.as_str());
                assert!(
                    keys.value(at) < next.as_str() && !skipped.any(|other| expected.value(other)),
                    "{text}, {next}"
                );
            }
            assert_eq!(
                judged(&keys, true, |key| selection.judge_key(key, &mut accepted)).as_boolean(),
                &expected,
                "{text}"
            );
        }
    }
}
