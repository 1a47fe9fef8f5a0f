//! Pipelined executions of one write, which wait to run together.

use super::cache::parsed_of;
use super::plan::Plan;
use datafusion::scalar::ScalarValue;
use service::{Prepared, Statement};
use std::collections::VecDeque;
use std::sync::Arc;
use syntax::Parsed;
use write::{Batching, ComputedRows, WritePlan};

const STATEMENTS_MAX: usize = 8192;
/// Of their texts and parameters.
const BYTES_MAX: usize = 8 << 20;
const PLANS_MAX: usize = 32;

/// The statements that were gathered and are not answered yet.
#[derive(Default)]
pub struct Batch {
    pub statements: VecDeque<Gathered>,
    pub plans: Vec<(Arc<WritePlan>, Arc<Parsed>)>,
    pub bytes: usize,
    pub runs_one_by_one: bool,
}

pub struct Gathered {
    pub prepared: Prepared,
    pub params: Vec<ScalarValue>,
    /// The position of its plan.
    pub plan: usize,
    pub rows: Option<ComputedRows>,
}

impl Gathered {
    /// Those of the plan's parameters.
    pub fn values(&self) -> &[ScalarValue] {
        if let Some(Plan::Shared { values, .. }) = Plan::of(&self.prepared) { values } else { &self.params }
    }
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.statements.is_empty()
    }

    /// Whether the statement is one of these, perhaps with other constants.
    pub fn has_shape_of(&self, statement: &Statement) -> bool {
        self.statements.front().is_some_and(|first| first.prepared.statement.text == statement.text)
            || parsed_of(statement).is_some_and(|own| self.plans.iter().any(|(_, parsed)| Arc::ptr_eq(parsed, &own)))
    }

    /// The position of the plan, if the statement can be the next one.
    pub fn admit(&mut self, prepared: &Prepared, plan: &Arc<WritePlan>, parsed: Arc<Parsed>) -> Option<usize> {
        (self.statements.len() < STATEMENTS_MAX && self.bytes < BYTES_MAX).then_some(())?;
        if let Some(at) = self.plans.iter().position(|(known, _)| Arc::ptr_eq(known, plan)) {
            return Some(at);
        }
        let fits = self.statements.front().is_none_or(|first| {
            first.prepared.statement.text == prepared.statement.text
                && [&self.plans[0].0, plan].iter().all(|plan| plan.batching == Some(Batching::Rows))
        });
        (fits && self.plans.len() < PLANS_MAX).then_some(())?;
        self.plans.push((Arc::clone(plan), parsed));
        Some(self.plans.len() - 1)
    }
}
