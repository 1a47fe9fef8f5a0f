//! The scan of a selector as a statement that the engine can prepare and run.

use super::node::{Node, Operation};
use crate::bindable::Bindable;
use crate::context::QueryContext;
use binder::{BoundQuery, Environment};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use functions::error::from_datafusion;
use futures::future::BoxFuture;
use proto::{Error, Result};
use resources::workers::Rows;
use samples::{SampleTable, Scan, SeriesExec};
use semantics::plans::Plan;
use tree::RelationName;

/// What is known of a call's tables when it is planned.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Sources {
    /// `None` until the first samples are written, and if they are refused.
    pub samples: Option<SampleTable>,
    /// The table of samples, if the role may not read it.
    pub refused: Option<RelationName>,
    /// A row-level policy may call a function that the session runs.
    pub calls_session: bool,
}

impl Bindable for Scan {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        let relation = environment.catalog.relation(&self.table)?;
        let relation = relation.ok_or_else(|| Error::internal("a table of PromQL has gone during a statement"))?;
        let query = self.query(relation.columns.into_iter().map(|column| (column.name, column.ty)))?;
        Ok(BoundQuery { parameters: Scan::PARAMETERS.to_vec(), ..BoundQuery::of(query) })
    }

    fn above(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let rows = LogicalPlanBuilder::from(plan).filter(self.condition()).and_then(LogicalPlanBuilder::build);
        rows.and_then(|rows| Node::plan(Operation::Series(self.mode), rows, vec![Scan::task()]))
            .map_err(from_datafusion)
    }
}

/// Whether the cut plan of a scan computes series on the coordinator.
pub(crate) fn computes_series(plan: &Plan) -> bool {
    plan.is::<SeriesExec>() || plan.children().into_iter().any(computes_series)
}

/// Whoever runs a statement also runs the scans of its calls, and puts itself into the statement's config as a `Box<dyn ScanRunner>`.
pub(crate) trait ScanRunner: Send + Sync {
    /// The plan and the rows of a scan. EXPLAIN needs a plan `with_literals`.
    fn scan<'a>(
        &'a self,
        scan: Scan,
        params: &'a [ScalarValue],
        context: &'a QueryContext,
        with_literals: bool,
    ) -> BoxFuture<'a, Result<(Plan, Rows)>>;
}
