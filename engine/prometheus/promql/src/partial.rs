//! The result of a leaf over some of its series or steps.
//!
//! It is a set of rows, each a label set with floats. What the floats are depends on the leaf:
//!
//! ```text
//! no function       time in ms | value | time in ms | value | …   in any order
//! function          one value for each step, or STALE
//! and aggregation   one state of the fold for each step
//! ```
//!
//! Native histograms have rows of their own, with an entry only for the steps that have one. Without a function, the milliseconds
//! of the window count as its steps.

use crate::annotations::{Annotations, Notes};
use crate::budget::{Budget, check_samples};
use crate::fold::HistogramSums;
use crate::histogram::{Histogram, HistogramSum, Histograms, PLACEHOLDER, ResetHint, Sample};
use crate::labels::{Labels, NAME};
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
    annotations: Annotations,
    /// Buffers for the current series.
    results: Vec<f64>,
    group: String,
}

#[derive(Debug, Default)]
struct Rows {
    by_labels: HashMap<Labels, Vec<f64>>,
    histograms: HashMap<Labels, HistogramSums>,
    samples_count: usize,
    bytes: usize,
}

impl Partial {
    pub fn new(leaf: &Leaf) -> Partial {
        let (rows, annotations) = Default::default();
        Partial { leaf: leaf.clone(), rows, annotations, results: Vec::new(), group: String::new() }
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
        let Partial { leaf, rows, results, .. } = self;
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
        self.add_results(labels, start)
    }

    /// As [`Partial::add`], for a series with native histograms. `budget` is told how the partial grows, since any step may be large.
    pub fn add_mixed(&mut self, labels: &Labels, mut samples: Vec<(i64, Sample)>, budget: &dyn Budget) -> Result<()> {
        let Partial { leaf, rows, results, annotations, .. } = self;
        let (leaf, grid, times_ms) = (&*leaf, leaf.grid, leaf.times_ms());
        prepare(&mut samples, leaf.needs_buckets);
        let Some(function) = leaf.function else {
            budget.check()?;
            let mut pairs = Vec::new();
            for (time_ms, sample) in samples.into_iter().filter(|sample| times_ms.contains(&sample.0)) {
                match sample {
                    Sample::Float(value) if is_present(value) => pairs.extend([time_ms as f64, value]),
                    Sample::Float(_) => {}
                    Sample::Histogram(histogram) => {
                        let step = (time_ms - times_ms.start()) as usize;
                        rows.add_histogram(labels, step, HistogramSum::of(histogram), leaf)?;
                    }
                }
            }
            return rows.append(labels.clone(), &pairs);
        };

        let row = leaf
            .aggregation
            .as_ref()
            .map_or_else(|| labels.clone(), |it| labels.filtered(|name| it.grouping.keeps(name)));
        let emit = |step: usize, histogram: Histogram| -> Result<()> {
            let state = match &leaf.aggregation {
                Some(aggregation) => aggregation.fold.state_of(histogram),
                None => HistogramSum::of(histogram),
            };
            rows.add_histogram(&row, step, state, leaf)?;
            budget.resize(rows.bytes)
        };
        results.resize(grid.count, STALE);
        let step = |at: usize| (grid.time_ms(at), function);
        annotations.note(window::mixed::slide(samples, leaf.range_ms, step, results, emit, budget)?, labels.get(NAME));
        self.add_results(labels, 0)
    }

    /// Adds the floats in the buffer, which begin at the step `start`.
    #[inline]
    fn add_results(&mut self, labels: &Labels, start: usize) -> Result<()> {
        let Partial { leaf, rows, results, group, .. } = self;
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

    /// Takes the state of the native histograms out, for [`Partial::merge_histograms`].
    pub fn take_histograms(&mut self) -> Vec<(Labels, Vec<(usize, HistogramSum)>)> {
        let rows = std::mem::take(&mut self.rows.histograms).into_iter();
        rows.map(|(labels, sums)| (labels, sums.0.into_iter().map(|(step, sum)| (step, *sum)).collect())).collect()
    }

    /// Takes the warnings and infos out, for [`Partial::merge_annotations`].
    pub fn take_annotations(&mut self) -> Annotations {
        std::mem::take(&mut self.annotations)
    }

    /// The state of the floats, for [`Partial::merge`]. Whoever sends it must keep the bits of NaNs.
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

    /// Adds some steps of a row of histograms from another partial of the same leaf.
    pub fn merge_histograms(&mut self, labels: &Labels, steps: Vec<(usize, HistogramSum)>) -> Result<()> {
        let steps_count = if self.leaf.function.is_some() { self.leaf.grid.count } else { self.leaf.range_ms as usize };
        if steps.iter().any(|(step, _)| *step >= steps_count) {
            return Err(Error::internal("a partial result of PromQL has a histogram beyond its steps"));
        }
        steps.into_iter().try_for_each(|(step, sum)| self.rows.add_histogram(labels, step, sum, &self.leaf))
    }

    /// Takes over the result for the steps from `first_step` on, which [`Leaf::with_steps`] has cut out. The leaf has a function.
    pub fn insert_steps(&mut self, first_step: usize, mut part: Partial) -> Result<()> {
        self.merge_annotations(part.take_annotations());
        for (labels, steps) in part.take_histograms() {
            self.merge_histograms(&labels, steps.into_iter().map(|(step, sum)| (first_step + step, sum)).collect())?;
        }
        let start = first_step * empty_step(&self.leaf).0;
        for (labels, state) in part.into_rows() {
            self.rows.of(labels, &self.leaf)?[start..][..state.len()].copy_from_slice(&state);
        }
        Ok(())
    }

    pub fn merge_annotations(&mut self, annotations: Annotations) {
        self.annotations.merge(annotations);
    }

    pub fn has_histograms(&self) -> bool {
        !self.rows.histograms.is_empty()
    }

    pub(crate) fn has_floats(&self) -> bool {
        !self.rows.by_labels.is_empty()
    }

    /// An estimate of the memory that the partial holds.
    pub fn bytes(&self) -> usize {
        self.rows.bytes + self.results.capacity() * size_of::<f64>()
    }

    /// The final values, in an order that does not depend on where the series are stored.
    pub(crate) fn finish(self, annotations: &mut Annotations) -> Vec<(Labels, Vec<f64>, Histograms)> {
        let Partial { leaf, rows: Rows { mut by_labels, mut histograms, .. }, annotations: own, .. } = self;
        let (width, empty) = empty_step(&leaf);
        let floats_count = if leaf.function.is_some() { leaf.grid.count * width } else { 0 };
        for labels in histograms.keys() {
            by_labels.entry(labels.clone()).or_insert_with(|| vec![empty; floats_count]);
        }
        let mut rows = by_labels.into_iter().collect::<Vec<_>>();
        rows.sort_unstable_by(|a, b| a.0.encoded().cmp(b.0.encoded()));
        let mut notes = Notes::new();
        let rows = rows.into_iter().map(|(labels, mut values)| {
            let sums = if histograms.is_empty() { None } else { histograms.remove(&labels) }.unwrap_or_default();
            let results = if let Some(Aggregation { fold, .. }) = &leaf.aggregation {
                values = fold.results(&values);
                fold.histogram_results(sums, &mut values, &mut notes)
            } else if leaf.function.is_none() {
                sort_samples(&mut values, sums, *leaf.times_ms().start())
            } else {
                sums.0.keys().for_each(|step| values[*step] = PLACEHOLDER);
                sums.0.into_iter().map(|(step, sum)| (step, Box::new(sum.into_first()))).collect()
            };
            (labels, values, results)
        });
        let rows = rows.collect();
        annotations.merge(own);
        annotations.note(notes, leaf.metric());
        rows
    }
}

impl Rows {
    /// The row with these labels, which is created if need be.
    fn of(&mut self, labels: Labels, leaf: &Leaf) -> Result<&mut Vec<f64>> {
        let (width, empty) = empty_step(leaf);
        let row = self.by_labels.entry(labels).or_insert_with_key(|labels| {
            self.samples_count += leaf.grid.count;
            self.bytes += series_bytes(labels, leaf.grid.count * width);
            vec![empty; leaf.grid.count * width]
        });
        check_samples(self.samples_count)?;
        Ok(row)
    }

    /// A row also counts for the floats that it gets when the partial is finished.
    fn add_histogram(&mut self, labels: &Labels, step: usize, sum: HistogramSum, leaf: &Leaf) -> Result<()> {
        let sums = self.histograms.entry(labels.clone()).or_insert_with(|| {
            self.samples_count += leaf.grid.count;
            self.bytes += series_bytes(labels, leaf.grid.count * empty_step(leaf).0);
            HistogramSums::default()
        });
        // Two keys can stand for the same labels. As with floats, one of their samples counts.
        if leaf.aggregation.is_none() {
            sums.0.remove(&step);
        }
        self.bytes += sums.add(step, sum);
        check_samples(self.samples_count)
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

/// How many floats a row has for each step, and what they are at first.
fn empty_step(leaf: &Leaf) -> (usize, f64) {
    leaf.aggregation.as_ref().map_or((1, STALE), |aggregation| (aggregation.fold.width(), 0.0))
}

/// Makes stored histograms fit for computing. Their hints at resets are not trusted, because the sample before may never have
/// arrived. If the buckets are dropped, the hints say what these have shown.
fn prepare(samples: &mut [(i64, Sample)], needs_buckets: bool) {
    let mut previous = None::<Histogram>;
    for (_, sample) in samples {
        let Sample::Histogram(histogram) = sample else { continue };
        if !is_present(histogram.sum) {
            *sample = Sample::Float(STALE);
            continue;
        }
        if histogram.reset_hint != ResetHint::Gauge {
            histogram.reset_hint = ResetHint::Unknown;
        }
        if !needs_buckets {
            let reset_hint = match &previous {
                _ if histogram.reset_hint == ResetHint::Gauge => ResetHint::Gauge,
                Some(previous) if histogram.is_reset_after(previous) => ResetHint::Reset,
                _ => ResetHint::NoReset,
            };
            let Histogram { schema, count, sum, .. } = *histogram;
            let bare = Histogram { reset_hint, schema, count, sum, ..Histogram::default() };
            previous = Some(std::mem::replace(histogram, bare));
        }
    }
}

/// Sorts the samples of a leaf without a function, with a placeholder for each histogram.
fn sort_samples(pairs: &mut Vec<f64>, sums: HistogramSums, start_ms: i64) -> Histograms {
    pairs.extend(sums.0.keys().flat_map(|step| [(start_ms + *step as i64) as f64, PLACEHOLDER]));
    let pairs = pairs.as_chunks_mut::<2>().0;
    pairs.sort_by_key(|pair| pair[0] as i64);
    let position = |step: usize| pairs.partition_point(|pair| (pair[0] as i64) < start_ms + step as i64);
    sums.0.into_iter().map(|(step, sum)| (position(step), Box::new(sum.into_first()))).collect()
}

/// Copies the values that are present.
pub(crate) fn overlay(values: &mut [f64], others: &[f64]) {
    for (value, other) in values.iter_mut().zip(others) {
        *value = if is_present(*other) { *other } else { *value };
    }
}
