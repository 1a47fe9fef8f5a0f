//! Lets DataFusion choose the build side of each join by our estimates.
//! ```text
//! SELECT … FROM readings JOIN devices USING (device)
//! Hash join: build readings, probe devices   =>   Hash join: build devices, probe readings
//! ```
//! It is valid when DataFusion can swap that kind of join. The build side is also the one that is read first, that is sent to the nodes of
//! the other, and whose keys tell the other's scans what to skip.

use crate::cost::build_weight;
use crate::cost::physical::estimate;
use datafusion::common::stats::Precision;
use datafusion::common::{Result, Statistics};
use datafusion::config::ConfigOptions;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::{PhysicalOptimizerContext, PhysicalOptimizerRule};
use datafusion::physical_plan::statistics::StatisticsArgs;
use exec::fragment::scan::ChunkScan;
use exec::shuffle::SpoolScan;
use semantics::plans::{Plan, TreeWalk};
use std::sync::Arc;

/// Takes the place of DataFusion's rule `join_selection`.
pub fn choose_build_sides(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    // DataFusion knows the exact sizes of rows in memory, such as those of the catalogs.
    match plan.exists(|node| Ok(node.is::<ChunkScan>() || node.is::<SpoolScan>()))? {
        true => JoinSelection::new().optimize_with_context(plan, &Weights(config)),
        false => JoinSelection::new().optimize(plan, config),
    }
}

struct Weights<'a>(&'a ConfigOptions);

impl PhysicalOptimizerContext for Weights<'_> {
    fn config_options(&self) -> &ConfigOptions {
        self.0
    }

    fn compute_statistics(&self, plan: &Plan, _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let weight = build_weight(&estimate(plan.as_ref(), &|_| None));
        Ok(Arc::new(Statistics::new_unknown(&plan.schema()).with_num_rows(Precision::Inexact(weight as usize))))
    }
}
