//! Plans sorts and exchanges a second time if an operator does not get the order that it needs.
//! ```text
//! SELECT rank() OVER (PARTITION BY f(k) ORDER BY t) FROM r WHERE k = 1
//! Window by f(k), t   =>   Window by f(k), t
//!   Sort t                   Sort f(k), t
//! ```
//! It is valid when the plan still states the order of its output. DataFusion leaves a function of a constant column out of a sort, and may
//! then put an exchange below the sort, which forgets that it is constant.

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_optimizer::sanity_checker::check_input_requirements;
use semantics::plans::{Plan, TreeWalk};

/// It must follow the first push-down of projections, after which such a function no longer counts as constant anywhere.
pub fn replan_missed_order(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let needs_order =
        |node: &Plan| !node.is::<OutputRequirementExec>() && node.required_input_ordering().iter().any(Option::is_some);
    match plan.exists(|node| Ok(needs_order(node) && check_input_requirements(node).is_err()))? {
        true => EnsureRequirements::new().optimize(plan, config),
        false => Ok(plan),
    }
}
