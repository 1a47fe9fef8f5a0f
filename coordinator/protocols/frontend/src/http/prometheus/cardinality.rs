//! The metrics and labels with the most series, in the form of Prometheus' `status/tsdb`.

use crate::http::memory::Memory;
use foldhash::HashMap;
use promql::{Labels, NAME};
use proto::Result;
use serde_json::{Value, json};
use std::cmp::Reverse;

/// The memory of one distinct pair of a label and a value, in the tables and lists below.
const PAIR_BYTES: usize = 200;

/// Each list has the `limit` largest entries.
pub(super) fn statistics(series: &[Labels], limit: usize, memory: &mut Memory) -> Result<Value> {
    let mut by_pair = HashMap::<(&str, &str), usize>::default();
    for labels in series {
        let known = by_pair.len();
        labels.iter().for_each(|pair| *by_pair.entry(pair).or_default() += 1);
        memory.grow((by_pair.len() - known) * PAIR_BYTES)?;
    }
    let by_label = |weight: fn(usize) -> usize| {
        let mut sums = HashMap::<&str, usize>::default();
        by_pair.iter().for_each(|(&(label, _), &count)| *sums.entry(label).or_default() += weight(count));
        largest(sums, limit, str::to_owned)
    };
    let pairs = || by_pair.iter().map(|(&pair, &count)| (pair, count));
    let metrics = pairs().filter_map(|((label, value), count)| (label == NAME).then_some((value, count)));
    Ok(json!({
        "headStats": {"numSeries": series.len(), "numLabelPairs": by_pair.len()},
        "seriesCountByMetricName": largest(metrics, limit, str::to_owned),
        "seriesCountByLabelName": by_label(|count| count),
        "labelValueCountByLabelName": by_label(|_| 1),
        "seriesCountByLabelValuePair": largest(pairs(), limit, |(label, value)| format!("{label}={value}")),
    }))
}

fn largest<K: Ord>(counts: impl IntoIterator<Item = (K, usize)>, limit: usize, name: impl Fn(K) -> String) -> Value {
    let mut counts = counts.into_iter().map(|(key, count)| (Reverse(count), key)).collect::<Vec<_>>();
    counts.sort_unstable();
    counts.into_iter().take(limit).map(|(Reverse(count), key)| json!({"name": name(key), "value": count})).collect()
}
