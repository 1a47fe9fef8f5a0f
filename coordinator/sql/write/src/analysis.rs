//! EXPLAIN of a write: what it stages where, and the query that finds or makes its rows.

use crate::context::{AnalysisSlot, QueryPlan};
use crate::plan::{Action, WritePlan};
use planner::PlanNode;

impl WritePlan {
    /// The top of what EXPLAIN shows.
    pub fn node(&self) -> PlanNode {
        match &self.action {
            Action::Insert(plan) => plan.node(),
            Action::Change(plan) => plan.node(),
            Action::Merge(plan) => plan.node(),
        }
    }

    /// The query that finds or makes its rows. An INSERT may have none, unless it was planned with `Way::Query`.
    pub fn main_query(&self) -> Option<&QueryPlan> {
        match &self.action {
            Action::Insert(plan) => plan.query(),
            Action::Change(plan) => Some(&plan.query),
            Action::Merge(plan) => Some(&plan.query),
        }
    }

    /// For EXPLAIN ANALYZE: each run goes through the main query, and leaves its analysis in `slot`.
    pub fn analyze_into(&mut self, slot: &AnalysisSlot) {
        let query = match &mut self.action {
            Action::Insert(plan) => plan.query_mut(),
            Action::Change(plan) => Some(plan.query_for_all_rows()),
            Action::Merge(plan) => Some(&mut plan.query),
        };
        query.expect("it was planned with a query").analysis = Some(slot.clone());
    }
}
