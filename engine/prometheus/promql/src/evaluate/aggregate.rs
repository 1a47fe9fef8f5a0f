//! Aggregations over series, where they are not part of a leaf.

use super::context::Context;
use super::functions::sort_key;
use super::vector::{Series, Vector, groups};
use crate::annotations::Notes;
use crate::fold::{self, HistogramSums};
use crate::labels::NAME;
use crate::leaf::{Aggregation, Grouping, STALE, is_present};
use crate::plan::Order;
use crate::text::decimal;
use foldhash::HashMap;
use proto::{Error, Result, SqlState};
use std::collections::BinaryHeap;

pub(super) fn fold(
    vector: Vector,
    aggregation: &Aggregation,
    steps_count: usize,
    context: &mut Context,
) -> Result<Vector> {
    let Aggregation { fold, grouping } = aggregation;
    context.grow_bytes(steps_count * fold.width() * size_of::<f64>())?;
    let (mut states, mut results) = (vec![0.0; steps_count * fold.width()], Vector::new());
    for (labels, mut members) in groups(vector, context, |name| grouping.keeps(name))? {
        states.fill(0.0);
        let (mut sums, mut notes) = (HistogramSums::default(), Notes::new());
        for member in &mut members {
            context.check()?;
            // The sums take no more memory than the histograms that go into them.
            for (step, histogram) in member.take_histograms() {
                sums.add(step, fold.state_of(*histogram));
            }
            fold.add_steps(&mut states, &member.values);
        }
        let mut values = fold.results(&states);
        let histograms = fold.histogram_results(sums, &mut values, &mut notes);
        if !notes.is_empty() {
            context.annotations.note(notes, members[0].labels.get(NAME));
        }
        results.push(Series { labels, values, histograms, loses_name: loses_name(&members) });
    }
    Ok(results)
}

pub(super) fn quantile(vector: Vector, ranks: &[f64], grouping: &Grouping, context: &mut Context) -> Result<Vector> {
    context.annotations.warn_of_ranks(ranks);
    let (mut present, mut results) = (Vec::<f64>::new(), Vector::new());
    for (labels, members) in groups(vector, context, |name| grouping.keeps(name))? {
        let mut values = Vec::with_capacity(ranks.len());
        for (step, rank) in ranks.iter().enumerate() {
            context.check()?;
            present.clear();
            present.extend(members.iter().map(|member| member.values[step]).filter(|value| is_present(*value)));
            values.push(fold::quantile(*rank, &mut present));
        }
        results.push(Series::of_floats(labels, values, loses_name(&members)));
    }
    Ok(results)
}

/// Keeps the first few values of each group at each step. Of equal values, that of the earlier series is kept.
pub(super) fn first(
    vector: Vector,
    counts: &[f64],
    order: Order,
    grouping: &Grouping,
    context: &mut Context,
) -> Result<Vector> {
    let counts = counts.iter().copied().map(checked_count).collect::<Result<Vec<_>>>()?;
    let groups = groups(vector, context, |name| grouping.keeps(name))?;
    let largest = groups.iter().map(|(_, members)| members.len()).max().unwrap_or(0);
    context.grow_bytes(counts.iter().map(|count| (largest.min(*count) + 2) * size_of::<(i64, usize)>()).sum())?;
    // Each step has the sort keys and positions of the members that it keeps so far, with the worst on top.
    let mut heaps =
        counts.iter().map(|count| BinaryHeap::<(i64, usize)>::with_capacity(largest.min(*count))).collect::<Vec<_>>();
    let mut results = Vector::new();
    for (_, mut members) in groups {
        heaps.iter_mut().for_each(BinaryHeap::clear);
        for position in 0..members.len() {
            context.check()?;
            for (step, heap) in heaps.iter_mut().enumerate() {
                let value = members[position].values[step];
                if is_present(value)
                    && let Some(loser) = offer(heap, counts[step], (sort_key(value, order), position))
                {
                    members[loser].values[step] = STALE;
                }
            }
        }
        if counts.len() == 1 {
            members.retain(|member| is_present(member.values[0]));
            members.sort_by_key(|member| sort_key(member.values[0], order));
        }
        results.append(&mut members);
    }
    Ok(results)
}

/// Returns the position of the member for which the heap has no room.
fn offer(heap: &mut BinaryHeap<(i64, usize)>, count_max: usize, candidate: (i64, usize)) -> Option<usize> {
    if heap.len() < count_max {
        heap.push(candidate);
        return None;
    }
    match heap.peek_mut() {
        Some(mut worst) if candidate < *worst => Some(std::mem::replace(&mut *worst, candidate).1),
        _ => Some(candidate.1),
    }
}

fn checked_count(count: f64) -> Result<usize> {
    let message = if count.is_nan() {
        "Parameter value is NaN".to_owned()
    } else if count >= i64::MAX as f64 {
        format!("Scalar value {} overflows int64", decimal(count))
    } else {
        return Ok(count as usize);
    };
    Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
}

pub(super) fn count_values(vector: Vector, label: &str, grouping: &Grouping, context: &mut Context) -> Result<Vector> {
    // `without` can remove the new label as well, and then all values count as one.
    let shows_value = matches!(grouping, Grouping::By(_)) || grouping.keeps(label);
    let mut results = Vector::new();
    for (labels, members) in groups(vector, context, |name| name != label && grouping.keeps(name))? {
        let (mut positions, loses_name) = (HashMap::<u64, usize>::default(), label != NAME && loses_name(&members));
        let mut positions_of_texts = HashMap::<String, usize>::default();
        for member in &members {
            context.check()?;
            for (step, value) in member.present() {
                let key = if shows_value && !value.is_nan() { value } else { f64::NAN };
                let text = member.histograms.get(&step).filter(|_| shows_value).map(|histogram| histogram.to_string());
                let at = *match &text {
                    Some(text) => positions_of_texts.entry(text.clone()).or_insert(results.len()),
                    None => positions.entry(key.to_bits()).or_insert(results.len()),
                };
                if at == results.len() {
                    let text = text.unwrap_or_else(|| decimal(value));
                    let labels = if shows_value { labels.with(label, &text) } else { labels.clone() };
                    results.push(Series { loses_name, ..context.series(labels, member.values.len())? });
                }
                let count = &mut results[at].values[step];
                *count = if is_present(*count) { *count + 1.0 } else { 1.0 };
            }
        }
    }
    Ok(results)
}

fn loses_name(members: &[Series]) -> bool {
    members.iter().any(|member| member.loses_name)
}
