//! Relations of which a role may see only some rows or some columns. The session says what is hidden ([`Restricted`]); the plan
//! then gives nothing of it away, not in an error either.
//!
//! `policy` what a table keeps of its row-level policies · `barrier` keeps a query's conditions away from hidden rows ·
//! `columns` finds a query's uses of hidden columns.
//!
//! It does not know roles, and decides nothing.

mod barrier;
mod columns;
mod policy;

pub(crate) use barrier::{BarrierPlanner, PastBarrier, without_barriers};
pub(crate) use columns::{HiddenColumns, check_columns};
pub use policy::{PolicyCommand, PolicyDef, RowSecurity};

use crate::TableDef;
use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use sqlparser::ast::Statement;
use std::sync::Arc;

/// What a role sees of a table or view.
#[derive(Debug, Clone, PartialEq)]
pub struct Restricted {
    /// Gives all columns of the rows that it sees. No text, for it holds values of the session's settings.
    pub query: Statement,
    pub table: Option<Arc<TableDef>>,
    /// Whether the query leaves rows out.
    pub hides_rows: bool,
    pub hidden_columns: Vec<String>,
    /// `table t`, for whoever is refused a column.
    pub shown_as: String,
}

impl Restricted {
    /// `names` are those of the columns that `query` gives.
    pub(crate) fn hidden<'a>(&self, names: impl Iterator<Item = &'a String>) -> HiddenColumns {
        let hidden = names.enumerate().filter(|(_, name)| self.hidden_columns.contains(name));
        HiddenColumns { positions: hidden.map(|(position, _)| position).collect(), shown_as: self.shown_as.clone() }
    }

    /// What stands for the relation, given the plan of `query`.
    pub(crate) fn over(&self, mut plan: LogicalPlan, hidden: &HiddenColumns) -> Result<LogicalPlan> {
        if self.hides_rows {
            plan = barrier::over(plan);
        }
        match hidden.positions.is_empty() {
            true => Ok(plan),
            false => columns::with_nulls(plan, hidden),
        }
    }
}
