//! Physical plans that wait for the next outer row.
//!
//! A run can leave tasks behind, for example below a limit, and they end a little later. Until then they may write what they have found
//! for their outer row into state that a reset clears in place: results of subqueries, collected sides of joins and shared rows. So a
//! plan serves again only after a reset that no such task has outlived.

use arrow::array::RecordBatch;
use datafusion::common::Result;
use parking_lot::Mutex;
use semantics::plans::Plan;
use std::sync::Weak;

/// Plans take turns while the tasks of the others end.
const PLANS_MAX: usize = 4;
/// Some operators keep their metrics through a reset, and these grow with each run.
const RUNS_MAX: usize = 1024;

/// Makes a plan forget its last run.
pub type Reset = fn(Plan) -> Result<Plan>;

pub struct UsedPlan {
    pub plan: Plan,
    runs_count: usize,
}

impl UsedPlan {
    pub fn new(plan: Plan) -> UsedPlan {
        UsedPlan { plan, runs_count: 0 }
    }
}

/// The outer row of a plan's last run, if something still held it when the plan was reset.
type HeldRow = Option<Weak<RecordBatch>>;

pub struct IdlePlans {
    /// The oldest comes first.
    plans: Mutex<Vec<(UsedPlan, HeldRow)>>,
    reset: Reset,
}

impl IdlePlans {
    pub fn new(first: Option<Plan>, reset: Reset) -> IdlePlans {
        IdlePlans { plans: Mutex::new(Vec::from_iter(first.map(|plan| (UsedPlan::new(plan), None)))), reset }
    }

    pub fn take(&self) -> Result<Option<UsedPlan>> {
        let mut plans = self.plans.lock();
        let free = plans.iter().position(|(_, row)| row.as_ref().is_none_or(|row| row.strong_count() == 0));
        let Some((used, row)) = free.map(|at| plans.remove(at)) else { return Ok(None) };
        Ok(Some(if row.is_some() { UsedPlan { plan: (self.reset)(used.plan)?, ..used } } else { used }))
    }

    /// Takes a plan back that has run for `row`. The reset drops its operators, which cancels their tasks.
    pub fn put(&self, used: UsedPlan, row: Weak<RecordBatch>) -> Result<()> {
        let (runs_count, row) = (used.runs_count + 1, (row.strong_count() > 0).then_some(row));
        if runs_count < RUNS_MAX {
            let plan = (self.reset)(used.plan)?;
            let mut plans = self.plans.lock();
            if plans.len() == PLANS_MAX {
                plans.remove(0);
            }
            plans.push((UsedPlan { plan, runs_count }, row));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::Schema;
    use datafusion::physical_plan::coop::CooperativeExec;
    use datafusion::physical_plan::empty::EmptyExec;
    use std::sync::Arc;

    /// Each reset adds an operator.
    fn reset(plan: Plan) -> Result<Plan> {
        Ok(Arc::new(CooperativeExec::new(plan)))
    }

    fn resets_count(plan: &Plan) -> usize {
        plan.children().first().map_or(0, |input| 1 + resets_count(input))
    }

    #[test]
    fn a_plan_waits_for_the_tasks_of_its_last_run_and_is_then_reset_again() {
        let schema = Arc::new(Schema::empty());
        let row = Arc::new(RecordBatch::new_empty(Arc::clone(&schema)));
        let idle = IdlePlans::new(Some(Arc::new(EmptyExec::new(schema))), reset);
        idle.put(idle.take().unwrap().unwrap(), Arc::downgrade(&row)).unwrap();
        assert!(idle.take().unwrap().is_none());
        drop(row);
        let used = idle.take().unwrap().unwrap();
        assert_eq!(resets_count(&used.plan), 2);
        idle.put(used, Weak::new()).unwrap();
        assert_eq!(resets_count(&idle.take().unwrap().unwrap().plan), 3);
    }
}
