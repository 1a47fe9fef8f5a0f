//! A planned query: instructions for a stack machine.
//!
//! Each instruction pops its operands and pushes one vector. The vector operand of a function lies on top of its scalar
//! parameters. A scalar is a vector of one series, which has no labels and a value at every step.

use crate::histogram::{Histogram, Keep};
use crate::labels::Labels;
use crate::leaf::{Aggregation, Grid, Grouping, Leaf, RangeFunction};
use chrono::NaiveDateTime;
use patterns::automaton::Automaton;

#[derive(Debug)]
pub(crate) struct Program {
    pub leaves: Vec<Leaf>,
    /// Each comes with the steps at which it is evaluated, which differ within a subquery.
    pub instructions: Vec<(Instruction, Grid)>,
    pub output: Output,
    /// Whether a grouping or a label function reads the metric's name.
    pub reads_name: bool,
}

#[derive(Debug)]
pub(crate) enum Output {
    Scalar(i64),
    Text(i64, String),
    Vector(i64),
    Matrix(Layout),
}

/// What the values of a series stand for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Layout {
    Steps(Grid),
    /// Times and values alternate, as in a leaf without a function.
    Pairs,
}

#[derive(Debug)]
pub(crate) enum Instruction {
    Empty,
    Number(f64),
    Time,
    /// The result of a leaf. If `@` pins it to one step, that step is repeated.
    Leaf(usize),
    /// A range function that is not part of a leaf. If it has a parameter, that is an operand.
    Range {
        function: RangeFunction,
        input: Layout,
        ends: Grid,
        range_ms: i64,
    },
    Map(fn(f64) -> f64),
    Calendar(fn(NaiveDateTime) -> f64),
    Round,
    Clamp,
    Timestamp,
    Scalar,
    Absent(Labels),
    Sort(Order),
    Relabel {
        target: String,
        source: LabelSource,
    },
    HistogramQuantile,
    HistogramFraction,
    /// A function of native histograms, which ignores all floats.
    OfHistogram(fn(&Histogram) -> f64),
    Fold(Aggregation),
    Quantile(Grouping),
    /// `topk` and `bottomk`.
    First(Order, Grouping),
    CountValues(String, Grouping),
    /// An operator with a scalar on this side.
    WithScalar(Operator, Side),
    Join(Operator, Matching),
    And(Grouping),
    Or(Grouping),
    Unless(Grouping),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Order {
    Ascending,
    Descending,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Side {
    Left,
    Right,
}

#[derive(Debug)]
pub(crate) enum LabelSource {
    Replace { label: String, pattern: Automaton, template: String },
    Join { labels: Vec<String>, separator: String },
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Operator {
    pub symbol: &'static str,
    pub effect: Effect,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Effect {
    Arithmetic(fn(f64, f64) -> f64),
    /// A comparison that keeps the samples for which it holds.
    Filter(fn(&f64, &f64) -> bool),
    /// A comparison with `bool`.
    Test(fn(&f64, &f64) -> bool),
    /// It removes observations from a native histogram.
    Trim(Keep),
}

#[derive(Debug)]
pub(crate) struct Matching {
    pub on: Grouping,
    /// The side of `group_left` or `group_right`, where several series may have the same partner.
    pub many: Option<Side>,
    /// The labels that are copied from that partner.
    pub copied: Vec<String>,
}
