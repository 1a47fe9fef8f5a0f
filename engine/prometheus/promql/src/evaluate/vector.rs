//! Series with a value for each step, and the operations on them that several instructions need.

use super::context::Context;
use crate::histogram::{Histograms, PLACEHOLDER, Sample};
use crate::labels::Labels;
use crate::leaf::{STALE, is_present};
use crate::partial::overlay;
use crate::plan::Layout;
use foldhash::HashMap;
use proto::{Error, Result, SqlState};

pub(super) const SAME_LABELS: &str = "vector cannot contain metrics with the same labelset";

pub(super) type Vector = Vec<Series>;

#[derive(Clone)]
pub(super) struct Series {
    pub labels: Labels,
    /// A step without a value holds `STALE`.
    pub values: Vec<f64>,
    /// The steps that have one hold a placeholder among the values.
    pub histograms: Histograms,
    /// The answer will lack the metric's name. Until then the name tells series apart, and label functions can read it.
    pub loses_name: bool,
}

impl Series {
    pub(super) fn of_floats(labels: Labels, values: Vec<f64>, loses_name: bool) -> Series {
        Series { labels, values, histograms: Histograms::new(), loses_name }
    }

    /// Leaves only the floats.
    pub(super) fn take_histograms(&mut self) -> Histograms {
        self.histograms.keys().for_each(|step| self.values[*step] = STALE);
        std::mem::take(&mut self.histograms)
    }

    /// Sets the samples of some steps, and forgets all histograms that it had before.
    pub(super) fn replace(&mut self, samples: Vec<(usize, Sample)>) {
        self.histograms.clear();
        for (step, sample) in samples {
            self.values[step] = sample.float().unwrap_or(PLACEHOLDER);
            if let Sample::Histogram(histogram) = sample {
                self.histograms.insert(step, Box::new(histogram));
            }
        }
    }

    /// The steps that have a value.
    pub(super) fn present(&self) -> impl Iterator<Item = (usize, f64)> {
        self.values.iter().copied().enumerate().filter(|(_, value)| is_present(*value))
    }

    /// Replaces each value, given its step.
    pub(super) fn update(&mut self, compute: impl Fn(usize, f64) -> f64) {
        for (step, value) in self.values.iter_mut().enumerate() {
            if is_present(*value) {
                *value = compute(step, *value);
            }
        }
    }
}

/// The times and values of the samples that are present.
pub(super) fn samples(mut values: Vec<f64>, layout: Layout) -> (Vec<i64>, Vec<f64>) {
    match layout {
        Layout::Pairs => values.as_chunks::<2>().0.iter().map(|pair| (pair[0] as i64, pair[1])).unzip(),
        Layout::Steps(grid) => {
            let mut times_ms = Vec::with_capacity(values.len());
            times_ms.extend((0..values.len()).filter(|step| is_present(values[*step])).map(|step| grid.time_ms(step)));
            values.retain(|value| is_present(*value));
            (times_ms, values)
        }
    }
}

/// As [`samples`], for a series with histograms.
pub(super) fn mixed_samples(values: &[f64], mut histograms: Histograms, layout: Layout) -> Vec<(i64, Sample)> {
    let mut sample =
        |at: usize, value: f64| histograms.remove(&at).map_or(Sample::Float(value), |it| Sample::Histogram(*it));
    match layout {
        Layout::Pairs => {
            let pairs = values.as_chunks::<2>().0.iter().enumerate();
            pairs.map(|(at, pair)| (pair[0] as i64, sample(at, pair[1]))).collect()
        }
        Layout::Steps(grid) => {
            let steps = (0..values.len()).filter(|step| is_present(values[*step]));
            steps.map(|step| (grid.time_ms(step), sample(step, values[step]))).collect()
        }
    }
}

/// Computes new floats, which no longer have the name of their metric.
pub(super) fn map(mut vector: Vector, context: &Context, compute: impl Fn(usize, f64) -> f64) -> Result<Vector> {
    for series in &mut vector {
        context.check()?;
        series.update(&compute);
        series.histograms.clear();
        series.loses_name = true;
    }
    Ok(vector)
}

/// For each step, whether any of the series has a value.
pub(super) fn presence(vector: &[Series], steps_count: usize) -> Vec<bool> {
    let mut presence = vec![false; steps_count];
    for series in vector {
        presence.iter_mut().zip(&series.values).for_each(|(any, value)| *any |= is_present(*value));
    }
    presence
}

/// Groups series by some of their labels. Groups come in the order of their first members.
pub(super) fn groups(
    vector: Vector,
    context: &mut Context,
    keeps: impl Fn(&str) -> bool,
) -> Result<Vec<(Labels, Vector)>> {
    let (mut positions, mut key) = (HashMap::<Labels, usize>::default(), String::new());
    let mut groups = Vec::<(Labels, Vector)>::new();
    for series in vector {
        context.check()?;
        series.labels.encode_filtered(&keeps, &mut key);
        if let Some(&at) = positions.get(key.as_str()) {
            groups[at].1.push(series);
        } else {
            context.grow_bytes(key.len())?;
            let labels = Labels::from_encoded(&key)?;
            positions.insert(labels.clone(), groups.len());
            groups.push((labels, vec![series]));
        }
    }
    Ok(groups)
}

/// Merges series that have come to have the same labels. It fails with `conflict` if two of them have a value at the same step.
pub(super) fn merge_equal(vector: Vector, context: &Context, conflict: &str) -> Result<Vector> {
    let mut positions = HashMap::<(Labels, bool), usize>::default();
    positions.reserve(vector.len());
    let mut merged = Vector::with_capacity(vector.len());
    for series in vector {
        context.check()?;
        let at = *positions.entry((series.labels.clone(), series.loses_name)).or_insert(merged.len());
        if at == merged.len() {
            merged.push(series);
        } else if series.present().any(|(step, _)| is_present(merged[at].values[step])) {
            return Err(ambiguous(conflict));
        } else {
            overlay(&mut merged[at].values, &series.values);
            merged[at].histograms.extend(series.histograms);
        }
    }
    Ok(merged)
}

pub(super) fn drop_names(mut vector: Vector, context: &Context) -> Result<Vector> {
    if !vector.iter().any(|series| series.loses_name) {
        return Ok(vector);
    }
    for series in vector.iter_mut().filter(|series| series.loses_name) {
        (series.labels, series.loses_name) = (series.labels.without_name(), false);
    }
    merge_equal(vector, context, SAME_LABELS)
}

pub(super) fn ambiguous(message: impl Into<String>) -> Error {
    Error::new(SqlState::CARDINALITY_VIOLATION, message)
}
