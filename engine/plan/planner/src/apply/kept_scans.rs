//! Replaces the scans of small tables in an inner plan by their rows, so that a run for one outer row calls no data node.
//!
//! All runs read at one snapshot, and a scan depends on the outer row only through its filters. These are hints: the operator above the
//! scan has them too. So the scan without such hints has all the rows that any run needs.

use arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::datasource::{MemTable, provider_as_source};
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, TableScan};
use optimizer::rewrites::subqueries::node::Apply;
use optimizer::rewrites::subqueries::tables::TableOf;
use semantics::plans::{any_node, replace_nodes};
use std::sync::Arc;

/// Each run filters all kept rows. Beyond this, a call of a node that skips most of them costs less.
pub const ROWS_MAX: usize = 4096;
pub const BYTES_MAX: usize = 1 << 20;

/// The different scans of stored tables. A nested `Apply` keeps those of its inner plan by itself.
pub fn stored_scans(plan: &LogicalPlan, table_of: TableOf) -> Vec<TableScan> {
    let mut scans = Vec::new();
    any_node(plan, |node| {
        if let Some(scan) = for_all_runs(node).filter(|scan| table_of(scan).is_some())
            && !scans.iter().any(|known| is_same(known, &scan))
        {
            scans.push(scan);
        }
        false
    });
    scans
}

/// A plan that yields more than [`ROWS_MAX`] rows if the scan does.
pub fn first_rows(scan: TableScan) -> Result<LogicalPlan> {
    LogicalPlanBuilder::from(LogicalPlan::TableScan(scan)).limit(0, Some(ROWS_MAX + 1))?.build()
}

/// `kept` has some of the [`stored_scans`], each with all its rows.
pub fn with_rows(plan: LogicalPlan, kept: &[(TableScan, RecordBatch)]) -> Result<LogicalPlan> {
    replace_nodes(plan, |node| {
        let Some(scan) = for_all_runs(node) else { return Ok(None) };
        let Some((_, rows)) = kept.iter().find(|(known, _)| is_same(known, &scan)) else { return Ok(None) };
        let schema = Arc::clone(scan.projected_schema.inner());
        let rows = proto::batch_of(Arc::clone(&schema), rows.columns().to_vec(), rows.num_rows())?;
        let source = provider_as_source(Arc::new(MemTable::try_new(schema, vec![vec![rows]])?));
        let scan = TableScan { source, projection: None, filters: Vec::new(), skip: None, ..scan };
        Ok(Some(LogicalPlan::TableScan(scan)))
    })
}

/// It also looks into sealed inner plans.
pub fn reads_stored_table(plan: &LogicalPlan, table_of: TableOf) -> bool {
    any_node(plan, |node| match node {
        LogicalPlan::TableScan(scan) => table_of(scan).is_some(),
        _ => Apply::of(node).is_some_and(|nested| reads_stored_table(&nested.inner, table_of)),
    })
}

/// A scan without the hints that may depend on an outer row.
fn for_all_runs(node: &LogicalPlan) -> Option<TableScan> {
    let LogicalPlan::TableScan(scan) = node else { return None };
    let mut scan = scan.clone();
    scan.filters.retain(|filter| !filter.contains_scalar_subquery());
    Some(scan)
}

/// Equal scans can have different sources, such as a table and its earlier state.
fn is_same(one: &TableScan, other: &TableScan) -> bool {
    one == other && Arc::ptr_eq(&one.source, &other.source)
}
