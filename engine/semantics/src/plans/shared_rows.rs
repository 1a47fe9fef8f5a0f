//! Rows that are computed once, when the first reader asks, and kept for all readers.

use super::effects::all_nodes;
use crate::plans::replace_up;
use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::logical_plan::{
    MaterializedCte, MaterializedCteId, MaterializedCtePlan, MaterializedCteScan,
};
use std::sync::Arc;

/// The name of the one row that has a volatile LIMIT and OFFSET.
pub const VOLATILE_COUNTS: &str = "volatile counts";

pub struct SharedRows {
    id: MaterializedCteId,
    name: String,
    rows: Arc<LogicalPlan>,
}

impl SharedRows {
    pub fn new(name: &str, rows: LogicalPlan) -> SharedRows {
        SharedRows { id: MaterializedCteId::next(), name: name.to_owned(), rows: Arc::new(rows) }
    }

    pub fn scan(&self) -> LogicalPlan {
        let scan = MaterializedCteScan::new(self.id, &self.name, Arc::clone(self.rows.schema()));
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan))
    }

    /// `readers` has all scans of the rows.
    pub fn around(&self, readers: LogicalPlan) -> Result<LogicalPlan> {
        let cte = MaterializedCte::try_new(self.id, &self.name, Arc::clone(&self.rows), Arc::new(readers))?;
        Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)))
    }

    /// The same, but a single scan that runs once takes the rows as they come. What `wrap` makes of their plan takes its place.
    pub fn streamed_or_around(
        &self,
        readers: LogicalPlan,
        wrap: fn(LogicalPlan) -> LogicalPlan,
    ) -> Result<LogicalPlan> {
        let mut scans_count = 0;
        let is_read_once = all_nodes(&readers, |node| {
            scans_count += usize::from(is_scan_of(node, self.id));
            let repeats = matches!(node, LogicalPlan::Subquery(_) | LogicalPlan::RecursiveQuery(_));
            scans_count < 2 && (!repeats || all_nodes(node, |below| !is_scan_of(below, self.id)))
        });
        if !is_read_once {
            return self.around(readers);
        }
        replace_up(readers, |node| Ok(is_scan_of(node, self.id).then(|| wrap(LogicalPlan::clone(&self.rows)))))
    }
}

pub fn is_scan_of(node: &LogicalPlan, id: MaterializedCteId) -> bool {
    matches!(node, LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) if scan.id == id)
}
