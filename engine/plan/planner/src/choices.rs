//! The analysis of a plan in which statistics choose between a join and an `Apply`. A cached plan serves only the runs that choose alike.

use crate::context::Scope;
use crate::nesting::check_nesting;
use crate::parameters::filled_in;
use crate::scans::provider::{scanned_relation, scanned_table};
use crate::scans::statistics::{Needs, estimate_with, recall};
use crate::state::unsealed;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use optimizer::rewrites::stages;
use optimizer::rewrites::subqueries::needs_statistics;
use parking_lot::Mutex;
use std::sync::Arc;

/// Each choice takes a pass over the outer plan.
const CHOICES_MAX: usize = 16;

pub(crate) struct Choice([LogicalPlan; 2], Option<bool>);

impl Choice {
    pub fn holds_for(&self, values: &[ScalarValue], scope: &Scope) -> bool {
        tree::stack::with_large_stack(|| join_is_cheaper(&self.0, values, scope)) == self.1
    }
}

pub(crate) async fn gather_statistics(plan: &LogicalPlan, state: &SessionState) {
    if let Some(needs) = needs_statistics(plan, scanned_table).then(|| Needs::of(plan, true, state).ok()?).flatten() {
        needs.gather().await;
    }
}

/// `values` are those of the parameters of a generic plan.
pub(crate) fn analyzed(
    plan: LogicalPlan,
    values: Vec<ScalarValue>,
    state: &SessionState,
) -> Result<(LogicalPlan, Vec<Choice>)> {
    let (scope, config) = (state.config().get_extension::<Scope>(), Arc::clone(state.config_options()));
    let choices = Arc::new(Mutex::new(Vec::new()));
    let made = Arc::clone(&choices);
    let choose = move |[outer, inner]: [LogicalPlan; 2]| {
        let scope = scope.as_ref().filter(|_| made.lock().len() < CHOICES_MAX)?;
        let placed = |side| {
            check_nesting(&side).ok()?;
            stages::for_estimates(stages::after_analysis(side, &config).ok()?, &config).ok()
        };
        let sides = [placed(outer)?, placed(inner)?];
        let is_join = join_is_cheaper(&sides, &values, scope);
        made.lock().push(Choice(sides, is_join));
        is_join
    };
    let plan =
        stages::after_analysis(unsealed(plan, state, Vec::new(), Some(Box::new(choose)))?, state.config_options())?;
    Ok((plan, std::mem::take(&mut choices.lock())))
}

fn join_is_cheaper(sides: &[LogicalPlan; 2], values: &[ScalarValue], scope: &Scope) -> Option<bool> {
    let [outer, inner] = sides.clone().map(|side| filled_in(side, values).ok());
    optimizer::cost::join_is_cheaper(&outer?, &inner?, &|scan: &TableScan| {
        scanned_relation(scan).iter().for_each(|relation| recall(relation, scope));
        estimate_with(scan, &[], scope)
    })
}
