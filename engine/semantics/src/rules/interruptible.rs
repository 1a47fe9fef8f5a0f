//! Rules of the analyzer and the optimizer that first ask whether their statement is still wanted. With debug assertions, they
//! also fail if they have changed the SQL type of a column.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule};
use functions::column_type::check_kept;
use functions::error::to_datafusion;
use resources::interrupt;
use std::sync::Arc;

type Analyzer = Arc<dyn AnalyzerRule + Send + Sync>;
type Optimizer = Arc<dyn OptimizerRule + Send + Sync>;

#[derive(Debug)]
struct Interruptible<R>(R);

pub fn analyzer_rules(rules: Vec<Analyzer>) -> Vec<Analyzer> {
    rules.into_iter().map(|rule| Arc::new(Interruptible(rule)) as Analyzer).collect()
}

pub fn optimizer_rules(rules: Vec<Optimizer>) -> Vec<Optimizer> {
    rules.into_iter().map(|rule| Arc::new(Interruptible(rule)) as Optimizer).collect()
}

impl AnalyzerRule for Interruptible<Analyzer> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        interrupt::check().map_err(to_datafusion)?;
        let before = Arc::clone(plan.schema());
        let analyzed = self.0.analyze(plan, config)?;
        check_kept(self.0.name(), &before, analyzed.schema())?;
        Ok(analyzed)
    }
}

impl OptimizerRule for Interruptible<Optimizer> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        interrupt::check().map_err(to_datafusion)?;
        let before = Arc::clone(plan.schema());
        let rewritten = self.0.rewrite(plan, config)?;
        check_kept(self.0.name(), &before, rewritten.data.schema())?;
        Ok(rewritten)
    }
}
