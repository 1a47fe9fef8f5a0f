//! The result of a leaf over some of its series or steps.
//!
//! It is a set of rows, each a label set with floats. What the floats are depends on the leaf:
//!
//! ```text
//! no function       time in ms | value | time in ms | value | …   in any order
//! function          one value for each step, or STALE
//! and aggregation   one state of the fold for each step
//! ```

use crate::budget::{Budget, check_samples};
use crate::labels::Labels;
use crate::leaf::{Aggregation, Leaf, STALE, is_present};
use crate::window;
use foldhash::HashMap;
use proto::{Error, Result};
use std::ops::Range;

/// What a series takes beside its labels and values, including its entries in the hash tables of an operator.
const SERIES_BYTES: usize = 160;

pub(crate) fn series_bytes(labels: &Labels, values_count: usize) -> usize {
    SERIES_BYTES + labels.encoded().len() + values_count * size_of::<f64>()
}

/// Computes a leaf from one series at a time. Each step of each series must be added once, to any of the partials that are merged.
#[derive(Debug)]
pub struct Partial {
    leaf: Leaf,
    rows: Rows,
    /// Buffers for the current series.
    results: Vec<f64>,
    group: String,
}

#[derive(Debug, Default)]
struct Rows {
    by_labels: HashMap<Labels, Vec<f64>>,
    samples_count: usize,
    bytes: usize,
}

impl Partial {
    pub fn new(leaf: &Leaf) -> Partial {
        Partial { leaf: leaf.clone(), rows: Rows::default(), results: Vec::new(), group: String::new() }
    }

    /// Adds a series, given all its samples within [`Leaf::times_ms`]. Times ascend strictly, and staleness markers are [`STALE`].
    ///
    /// # Errors
    /// The query is cancelled or has too many samples. The caller accounts for memory, by [`Partial::bytes`].
    pub fn add(&mut self, labels: &Labels, times_ms: &[i64], values: &[f64], budget: &dyn Budget) -> Result<()> {
        self.add_steps(labels, times_ms, values, 0..self.leaf.grid.count, budget)
    }

    /// As [`Partial::add`], for some steps only. The samples must cover the windows of those steps.
    pub fn add_steps(
        &mut self,
        labels: &Labels,
        times_ms: &[i64],
        values: &[f64],
        steps: Range<usize>,
        budget: &dyn Budget,
    ) -> Result<()> {
        let Partial { leaf, rows, results, group } = self;
        let (grid, range_ms) = (leaf.grid, leaf.range_ms);
        let (Some(first_ms), Some(last_ms)) = (times_ms.first(), times_ms.last()) else { return Ok(()) };
        let start = steps.start.max(grid.count_until(first_ms.saturating_sub(1)));
        let end = steps.end.min(grid.count_until(last_ms.saturating_add(range_ms - 1)));
        if start >= end {
            return Ok(());
        }
        let Some(function) = leaf.function else {
            budget.check()?;
            let wanted = leaf.times_ms();
            let samples =
                times_ms.iter().zip(values).filter(|(time_ms, value)| wanted.contains(*time_ms) && is_present(**value));
            let pairs = samples.flat_map(|(time_ms, value)| [*time_ms as f64, *value]).collect::<Vec<_>>();
            return rows.append(labels.clone(), &pairs);
        };

        results.resize(end - start, STALE);
        window::slide((times_ms, values), range_ms, |at| (grid.time_ms(start + at), function), results, budget)?;
        if !results.iter().any(|value| is_present(*value)) {
            return Ok(());
        }
        match &leaf.aggregation {
            Some(Aggregation { fold, grouping }) => {
                labels.encode_filtered(|name| grouping.keeps(name), group);
                let states = match rows.by_labels.get_mut(group.as_str()) {
                    Some(states) => states,
                    None => rows.of(labels.filtered(|name| grouping.keeps(name)), leaf)?,
                };
                fold.add_steps(&mut states[start * fold.width()..], results);
            }
            None => overlay(&mut rows.of(labels.clone(), leaf)?[start..], results),
        }
        Ok(())
    }

    /// The state, for [`Partial::merge`]. Whoever sends it must keep the bits of NaNs.
    pub fn into_rows(self) -> Vec<(Labels, Vec<f64>)> {
        self.rows.by_labels.into_iter().collect()
    }

    /// Adds a row of another partial of the same leaf.
    pub fn merge(&mut self, labels: Labels, state: &[f64]) -> Result<()> {
        if self.leaf.function.is_none() {
            return self.rows.append(labels, state);
        }
        let own = self.rows.of(labels, &self.leaf)?;
        if own.len() != state.len() {
            return Err(Error::internal("a partial result of PromQL has the wrong number of steps"));
        }
        match &self.leaf.aggregation {
            Some(aggregation) => aggregation.fold.merge_steps(own, state),
            None => overlay(own, state),
        }
        Ok(())
    }

    /// An estimate of the memory that the partial holds.
    pub fn bytes(&self) -> usize {
        self.rows.bytes + self.results.capacity() * size_of::<f64>()
    }

    /// The final values, in an order that does not depend on where the series are stored.
    pub(crate) fn finish(self) -> Vec<(Labels, Vec<f64>)> {
        let Partial { leaf, rows, .. } = self;
        let mut rows = rows.by_labels.into_iter().collect::<Vec<_>>();
        rows.sort_unstable_by(|a, b| a.0.encoded().cmp(b.0.encoded()));
        for (_, values) in &mut rows {
            if let Some(aggregation) = &leaf.aggregation {
                *values = aggregation.fold.results(values);
            } else if leaf.function.is_none() {
                values.as_chunks_mut::<2>().0.sort_by_key(|pair| pair[0] as i64);
            }
        }
        rows
    }
}

impl Rows {
    /// The row with these labels, which is created if need be.
    fn of(&mut self, labels: Labels, leaf: &Leaf) -> Result<&mut Vec<f64>> {
        let (width, empty) =
            leaf.aggregation.as_ref().map_or((1, STALE), |aggregation| (aggregation.fold.width(), 0.0));
        let row = self.by_labels.entry(labels).or_insert_with_key(|labels| {
            self.samples_count += leaf.grid.count;
            self.bytes += series_bytes(labels, leaf.grid.count * width);
            vec![empty; leaf.grid.count * width]
        });
        check_samples(self.samples_count)?;
        Ok(row)
    }

    fn append(&mut self, labels: Labels, pairs: &[f64]) -> Result<()> {
        if !pairs.is_empty() {
            self.samples_count += pairs.len() / 2;
            self.bytes += series_bytes(&labels, pairs.len());
            self.by_labels.entry(labels).or_default().extend_from_slice(pairs);
        }
        check_samples(self.samples_count)
    }
}

/// Copies the values that are present.
pub(crate) fn overlay(values: &mut [f64], others: &[f64]) {
    for (value, other) in values.iter_mut().zip(others) {
        *value = if is_present(*other) { *other } else { *value };
    }
}
