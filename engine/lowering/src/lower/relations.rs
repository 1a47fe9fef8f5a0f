//! What lowering asks of its caller about the relations of a statement.

use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::LogicalPlan;
use functions::raise;
use proto::Error;

/// The tables and views that a statement reads.
pub trait Relations {
    /// A scan, or the plan of a view. Its columns are those that the binder saw, in the same order.
    fn plan(&self, name: &tree::RelationName) -> Result<LogicalPlan>;

    /// The rows of a function that evaluates PromQL, given the one row of its arguments.
    fn promql(&self, _function: &str, _arguments: LogicalPlan) -> Result<LogicalPlan> {
        Err(misplaced_promql())
    }

    /// Whether the query defines a continuous aggregate. The Arrow types of its expressions are then a format on disk.
    fn defines_aggregate(&self) -> bool {
        false
    }

    /// `ContinuousDef::time_zone` of the aggregate that the query defines.
    fn offset_zone(&self) -> Option<String> {
        None
    }

    /// Whether the client wants decimals from `extract`, although they cannot be infinite.
    fn extracts_decimals(&self) -> bool {
        false
    }

    /// The value of `$1` or another parameter, if the plan is made for one run.
    fn parameter(&self, _id: &str) -> Option<datafusion::common::ScalarValue> {
        None
    }
}

pub(super) fn misplaced_promql() -> DataFusionError {
    raise(
        Error::unsupported("promql in a select list or beside other functions").hint("Write SELECT * FROM promql(…)."),
    )
}
