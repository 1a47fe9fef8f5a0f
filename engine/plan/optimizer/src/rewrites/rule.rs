//! DataFusion's three kinds of rules, made of functions.
//!
//! The logical ones first ask whether their statement is still wanted. With debug assertions, they also fail if they have changed the
//! SQL type of a column.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use functions::error::raise;
use functions::internal::column_type::check_kept;
use proto::budget::allowance::checkpoint;
use proto::failpoint::Bug;
use resources::interrupt;
use semantics::plans::Plan;
use std::any::type_name_of_val;
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

pub type AnalysisRule = Arc<dyn AnalyzerRule + Send + Sync>;
pub type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;
pub type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;
type Rewritten = Result<Transformed<LogicalPlan>>;
type Wrapper = fn(&LogicalRule, LogicalPlan, &dyn OptimizerConfig) -> Rewritten;
/// A rule that walks the whole plan itself.
type Pass = fn(Plan, &ConfigOptions) -> Result<Plan>;

pub fn analyzer(
    apply: impl Fn(LogicalPlan, &ConfigOptions) -> Result<LogicalPlan> + Send + Sync + 'static,
) -> AnalysisRule {
    Arc::new(Rule { name: type_name_of_val(&apply).into(), order: None, apply })
}

/// `apply` gets each node in this order. Without one, it gets only the root.
pub fn logical(
    order: Option<ApplyOrder>,
    apply: impl Fn(LogicalPlan, &dyn OptimizerConfig) -> Rewritten + Send + Sync + 'static,
) -> LogicalRule {
    Arc::new(Rule { name: type_name_of_val(&apply).into(), order, apply })
}

/// A rule with the name and the order of `inner`. `wrapper` decides whether and how that is used.
pub fn around(inner: LogicalRule, wrapper: Wrapper) -> LogicalRule {
    let (name, order) = (inner.name().to_owned(), inner.apply_order());
    let apply = move |plan: LogicalPlan, config: &dyn OptimizerConfig| wrapper(&inner, plan, config);
    Arc::new(Rule { name: name.into(), order, apply })
}

/// A rule of DataFusion, with the checks that ours have.
pub fn checked(inner: impl OptimizerRule + Send + Sync + 'static) -> LogicalRule {
    around(Arc::new(inner), |inner, plan, config| inner.rewrite(plan, config))
}

pub fn physical(apply: impl Fn(Plan, &ConfigOptions) -> Result<Plan> + Send + Sync + 'static) -> PhysicalRule {
    Arc::new(Rule { name: type_name_of_val(&apply).into(), order: None, apply })
}

/// A rule that takes the name and the place of one of DataFusion's.
pub fn instead_of(replaced: impl PhysicalOptimizerRule, apply: Pass) -> PhysicalRule {
    Arc::new(Rule { name: replaced.name().to_owned().into(), order: None, apply })
}

struct Rule<F> {
    name: Cow<'static, str>,
    order: Option<ApplyOrder>,
    apply: F,
}

impl<F> fmt::Debug for Rule<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl<F: Fn(LogicalPlan, &ConfigOptions) -> Result<LogicalPlan>> AnalyzerRule for Rule<F> {
    fn name(&self) -> &str {
        &self.name
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        interrupt::check().map_err(raise)?;
        let before = Arc::clone(plan.schema());
        assert!(!(Bug::AnalysisPanics.is_on() && before.has_column_with_unqualified_name("panics")), "injected");
        let analyzed = (self.apply)(plan, config)?;
        check_kept(&self.name, &before, analyzed.schema())?;
        Ok(analyzed)
    }
}

impl<F: Fn(LogicalPlan, &dyn OptimizerConfig) -> Rewritten> OptimizerRule for Rule<F> {
    fn name(&self) -> &str {
        &self.name
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.order
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Rewritten {
        interrupt::check().map_err(raise)?;
        let before = Arc::clone(plan.schema());
        checkpoint();
        let rewritten = (self.apply)(plan, config)?;
        check_kept(&self.name, &before, rewritten.data.schema())?;
        Ok(rewritten)
    }
}

impl<F: Fn(Plan, &ConfigOptions) -> Result<Plan> + 'static> PhysicalOptimizerRule for Rule<F> {
    fn name(&self) -> &str {
        &self.name
    }

    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        checkpoint();
        (self.apply)(plan, config)
    }

    fn schema_check(&self) -> bool {
        true
    }
}
