//! A planned query, and its answer.

use crate::budget::Budget;
use crate::labels::Labels;
use crate::leaf::{Grid, Leaf};
use crate::partial::Partial;
use crate::plan::Program;
use crate::{evaluate, plan};
use proto::{Error, Result};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// How far a selector looks back for a sample, unless the client chooses.
pub const LOOKBACK_MS: i64 = 300_000;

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

/// A series of an answer. It has at least one sample.
#[derive(Debug, Clone, PartialEq)]
pub struct Samples {
    pub labels: Labels,
    pub times_ms: Vec<i64>,
    pub values: Vec<f64>,
}
