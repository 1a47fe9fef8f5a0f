//! Widening: the coordinator runs a plan with a guess of how much of its input it needs, and again with more if too few rows came.
//! The rewrite `guess_first_rows` decides where, and makes the guesses. None of this travels to a node.
//!
//! A [`Widening`] is a leaf that holds one plan for each guess, and last the plan without a guess. The `operator` has each one planned
//! when the `search` comes to it. A guess limits a scan to some time slices, or a sort to its `first_rows`.
//!
//! Invariants
//! - All runs read the statement's snapshot, and none calls a volatile function or the session.
//! - A guess changes only the speed. If the data makes one fail, the plan without a guess decides.

mod first_rows;
mod operator;
mod remainder;
mod search;

pub use first_rows::FirstRows;
pub use operator::{Attempt, AttemptPlanner, WideningExec};
pub use search::{Verdict, widen};

use arrow::array::RecordBatch;
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use futures::stream::BoxStream;
use semantics::{incomparable, node_methods};
use std::sync::Arc;

type Rows = BoxStream<'static, Result<RecordBatch>>;

/// Each guess is this many times the one before.
pub const GROWTH: usize = 8;
/// A guess of time slices is tried only among this many times as many. So all guesses together read less than a third of them.
/// Only a guess of one slice without groups is tried among as few as two.
pub const SLICES_RATIO_MIN: usize = 4;

/// When a guess was large enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Enough {
    /// It has given this many rows.
    Rows(usize),
    /// Its only row has no NULL.
    Values,
    /// The reader asks for no further row. Each guess must begin with the rows of the one before, which are not given twice. The
    /// last guess has at most this many rows, and the plain plan gives the `remainder`.
    ReaderStops(usize),
    /// The first of two yields a row of further parameters for the second, which gives the result. A NULL calls for the plain plan.
    Parameters,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Widening {
    pub guesses: Vec<LogicalPlan>,
    pub plain: LogicalPlan,
    pub enough: Enough,
}

impl Widening {
    pub fn node(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }

    pub fn estimated_rows(&self) -> usize {
        if let Enough::Rows(count) = self.enough { count } else { 1 }
    }
}

incomparable!(Widening);

impl UserDefinedLogicalNodeCore for Widening {
    node_methods!(name("Widening"), no_expressions, shows_name);

    fn inputs(&self) -> Vec<&LogicalPlan> {
        Vec::new()
    }

    fn schema(&self) -> &DFSchemaRef {
        self.plain.schema()
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, _: Vec<LogicalPlan>) -> Result<Widening> {
        Ok(self.clone())
    }
}
