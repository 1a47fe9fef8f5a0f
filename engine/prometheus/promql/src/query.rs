//! A planned query, and its answer.

use crate::budget::Budget;
use crate::histogram::Histogram;
use crate::labels::Labels;
use crate::leaf::{Grid, Leaf};
use crate::partial::Partial;
use crate::plan::{Instruction, Program};
use crate::{evaluate, plan};
use proto::{Error, Result};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// How far a selector looks back for a sample, unless the client chooses.
pub const LOOKBACK_MS: i64 = 300_000;
/// Reading so much text takes about a millisecond at most, and so do instructions that pass over so many bytes in all.
const QUICK_TEXT_BYTES_MAX: usize = 512;
const QUICK_WORK_BYTES_MAX: usize = 1 << 20;

/// Whether a query or a pattern is certain to be compiled in a moment. Counted repetitions, flags and classes can make a short
/// pattern large, and escapes can hide them.
pub fn is_quickly_read(text: &str) -> bool {
    let is_harmless = |pair: &[u8]| match pair {
        [b'\\', next] => matches!(next, b'\\' | b'.'),
        pair => !matches!(pair, [b'{', b'0'..=b'9'] | [b'(', b'?']),
    };
    text.len() <= QUICK_TEXT_BYTES_MAX && text.as_bytes().windows(2).all(is_harmless)
}

/// The times at which a query is evaluated, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum When {
    Instant(i64),
    Range(Grid),
}

#[derive(Debug, Clone)]
pub struct Query {
    program: Arc<Program>,
}

impl Query {
    /// # Errors
    /// The text is not PromQL, is too long or too deeply nested, or uses an experimental feature.
    pub fn parse(text: &str, when: When) -> Result<Query> {
        Query::with_lookback(text, when, LOOKBACK_MS)
    }

    pub fn with_lookback(text: &str, when: When, lookback_ms: i64) -> Result<Query> {
        Ok(Query { program: Arc::new(plan::program(text, when, lookback_ms)?) })
    }

    /// No two leaves are equal.
    pub fn leaves(&self) -> &[Leaf] {
        &self.program.leaves
    }

    /// Whether it is certain to be evaluated in a moment from partials of this size. No instruction may multiply its input.
    pub fn is_quickly_evaluated(&self, partials_bytes: usize) -> bool {
        use Instruction as I;
        let work = self.program.instructions.iter().map(|(instruction, grid)| {
            let is_linear = match instruction {
                I::Leaf(number) => self.leaves()[*number].grid.count == grid.count,
                I::Range { .. } | I::Relabel { .. } | I::CountValues(..) => false,
                I::Join(_, matching) => matching.copied.is_empty(),
                I::Empty | I::Number(_) | I::Time | I::Map(_) | I::Calendar(_) | I::Round | I::Clamp => true,
                I::Timestamp | I::Scalar | I::Absent(_) | I::Sort(_) | I::Fold(_) | I::Quantile(_) => true,
                I::HistogramQuantile | I::HistogramFraction | I::OfHistogram(_) | I::First(..) => true,
                I::WithScalar(..) | I::And(_) | I::Or(_) | I::Unless(_) => true,
            };
            is_linear.then(|| partials_bytes + grid.count * size_of::<f64>())
        });
        work.sum::<Option<usize>>().is_some_and(|bytes| bytes <= QUICK_WORK_BYTES_MAX)
    }

    /// Computes the answer from the complete partial of each leaf. The sizes that `budget` is told include the partials.
    ///
    /// # Errors
    /// Series match ambiguously, a parameter is invalid, there are too many samples, or `budget` fails.
    pub fn evaluate(&self, partials: Vec<Partial>, budget: &dyn Budget) -> Result<Answer> {
        if partials.len() != self.leaves().len() {
            return Err(Error::internal("a PromQL query needs one partial for each leaf"));
        }
        evaluate::run(&self.program, partials, budget)
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Answer {
    pub value: Value,
    pub warnings: Vec<String>,
    pub infos: Vec<String>,
}

/// A range query always yields a matrix.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Scalar(i64, f64),
    Text(i64, String),
    /// One sample of each series, in the order that `sort` or `topk` gave them.
    Vector(Vec<Samples>),
    /// Series in the order of their labels.
    Matrix(Vec<Samples>),
}

/// A series of an answer. It has at least one sample, which may be a float or a histogram.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Samples {
    pub labels: Labels,
    /// The times of the floats.
    pub times_ms: Vec<i64>,
    pub values: Vec<f64>,
    /// The native histograms with their times, which ascend too.
    pub histograms: Vec<(i64, Histogram)>,
}

/// An element of an instant vector, or a stale marker. A scalar is one sample without labels.
#[derive(Debug, Clone, PartialEq)]
pub struct InstantSample {
    pub labels: Labels,
    /// It is 0 beside a histogram.
    pub value: f64,
    pub histogram: Option<Arc<Histogram>>,
}

impl InstantSample {
    pub fn float(labels: Labels, value: f64) -> InstantSample {
        InstantSample { labels, value, histogram: None }
    }
}
