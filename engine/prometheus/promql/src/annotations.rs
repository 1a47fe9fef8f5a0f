//! The warnings and infos of an answer. Clients match their texts, so those are Prometheus'.

use crate::text::decimal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An answer has at most this many warnings, and as many infos.
const ANNOTATIONS_MAX: usize = 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Annotations {
    pub(crate) warnings: BTreeSet<String>,
    pub(crate) infos: BTreeSet<String>,
}

/// What a computation with native histograms has met. The notes of a series are collected, and put into words once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Note {
    FloatsInRange,
    FloatsInAggregation,
    MixedSchemas,
    ClassicAndNative,
    NotCounter,
    NotGauge,
    /// The name of the operation.
    ConflictingResets(&'static str),
    ReconciledBounds(&'static str),
    IgnoredInAggregation(&'static str),
    IgnoredInRange,
    /// The symbol of the operator.
    IncompatibleSchemas(&'static str),
    /// The kind of the left operand, the symbol, and the kind of the right one.
    IncompatibleKinds(&'static str, &'static str, &'static str),
    QuantileIsNan,
    QuantileIsSkewed,
    FractionLacksNans,
}

pub(crate) type Notes = BTreeSet<Note>;

impl Annotations {
    pub fn is_empty(&self) -> bool {
        self.warnings.is_empty() && self.infos.is_empty()
    }

    pub(crate) fn merge(&mut self, other: Annotations) {
        other.warnings.into_iter().for_each(|message| add(&mut self.warnings, message));
        other.infos.into_iter().for_each(|message| add(&mut self.infos, message));
    }

    pub(crate) fn warn(&mut self, message: &str) {
        add(&mut self.warnings, format!("PromQL warning: {message}"));
    }

    pub(crate) fn inform(&mut self, message: &str) {
        add(&mut self.infos, format!("PromQL info: {message}"));
    }

    pub(crate) fn warn_of_ranks(&mut self, ranks: &[f64]) {
        if let Some(rank) = ranks.iter().find(|rank| !(0.0..=1.0).contains(*rank)) {
            self.warn(&format!("quantile value should be between 0 and 1, got {}", decimal(*rank)));
        }
    }

    pub(crate) fn note(&mut self, notes: impl IntoIterator<Item = Note>, metric: &str) {
        for note in notes {
            let (message, is_warning) = note.words(metric);
            if is_warning { self.warn(&message) } else { self.inform(&message) }
        }
    }
}

impl Note {
    /// The message, and whether it is a warning.
    fn words(self, metric: &str) -> (String, bool) {
        let (name, named) = (format!("metric name {metric:?}"), for_metric(metric));
        let has_nans = |function: &str, outcome: &str| {
            (format!("input to histogram_{function} has NaN observations, {outcome}{named}"), false)
        };
        match self {
            Note::FloatsInRange => (format!("encountered a mix of histograms and floats for {name}"), true),
            Note::FloatsInAggregation => ("encountered a mix of histograms and floats for aggregation".into(), true),
            Note::MixedSchemas => {
                let mix = "a mix of histograms with exponential and custom buckets schemas";
                (format!("vector contains {mix} for {name}"), true)
            }
            Note::ClassicAndNative => (format!("vector contains a mix of classic and native histograms{named}"), true),
            Note::NotCounter => (format!("this native histogram metric is not a counter: {metric:?}"), true),
            Note::NotGauge => (format!("this native histogram metric is not a gauge: {metric:?}"), true),
            Note::ConflictingResets(what) => (format!("conflicting counter resets during histogram {what}"), true),
            Note::ReconciledBounds(what) => (format!("mismatched custom buckets were reconciled during {what}"), false),
            Note::IgnoredInAggregation(what) => (format!("ignored histogram in {what} aggregation"), false),
            Note::IgnoredInRange => {
                (format!("ignored histograms in a range containing both floats and histograms for {name}"), false)
            }
            Note::IncompatibleSchemas(symbol) => {
                (format!("incompatible bucket layout encountered for binary operator {symbol}"), true)
            }
            Note::IncompatibleKinds(left, symbol, right) => {
                let operation = format!("{symbol:?}: {left} {symbol} {right}");
                (format!("incompatible sample types encountered for binary operator {operation}"), false)
            }
            Note::QuantileIsNan => has_nans("quantile", "result is NaN"),
            Note::QuantileIsSkewed => has_nans("quantile", "result is skewed higher"),
            Note::FractionLacksNans => has_nans("fraction", "which are excluded from all fractions"),
        }
    }
}

/// The end of an annotation about a series.
pub(crate) fn for_metric(name: &str) -> String {
    if name.is_empty() { String::new() } else { format!(" for metric name {name:?}") }
}

fn add(messages: &mut BTreeSet<String>, message: String) {
    if messages.len() < ANNOTATIONS_MAX {
        messages.insert(message);
    }
}
