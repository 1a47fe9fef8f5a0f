//! A plan that would join wrongly is refused.

use crate::cut::check::scans_declare_no_hash;
use arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::{ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream};
use functions::error::from_datafusion;
use proto::SqlState;
use semantics::{local_operator, operator_methods};
use std::sync::Arc;

/// A leaf of any partitioning.
#[derive(Debug)]
struct Leaf(Arc<PlanProperties>);

local_operator!(Leaf: []);

impl ExecutionPlan for Leaf {
    operator_methods!(name("Leaf"), leaf, no_expressions);

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.0
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        unreachable!("only looked at")
    }
}

fn above(partitioning: Partitioning) -> CoalescePartitionsExec {
    let schema = EquivalenceProperties::new(Arc::new(Schema::empty()));
    let properties = PlanProperties::new(schema, partitioning, EmissionType::Incremental, Boundedness::Bounded);
    CoalescePartitionsExec::new(Arc::new(Leaf(Arc::new(properties))))
}

#[test]
fn a_scan_that_declares_hash_partitioning_is_refused() {
    scans_declare_no_hash(&above(Partitioning::UnknownPartitioning(4))).unwrap();
    let error = from_datafusion(scans_declare_no_hash(&above(Partitioning::Hash(vec![], 4))).unwrap_err());
    assert_eq!(error.code, SqlState::INTERNAL_ERROR);
    assert_eq!(error.message, "Leaf declares hash partitioning");
}
