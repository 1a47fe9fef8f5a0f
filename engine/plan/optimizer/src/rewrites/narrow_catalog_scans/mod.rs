//! Narrows the scans of system catalogs by conditions and join keys before their rows are made, which is a semi-join reduction.
//! ```text
//! SELECT attname FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE relname = 't'
//! all of pg_class ⋈ all of pg_attribute   =>   pg_class named 't' ⋈ pg_attribute with its oid
//! ```
//! It is valid when the invariants below hold. Its entry is in the planner's `scans/catalog_table.rs`, which owns the scans.
//!
//! 1. `flow` follows each column up through the optimized plan, and notes where its values come from.
//! 2. `conditions` turns the equalities of filters and joins into the clauses of a `graph`: "of this scan, only the rows matter
//!    that have in this column one of the values of that source".
//! 3. For each run, `reading` reads the scan with the best key first. Its rows give keys to other scans, and so on.
//!
//! The rows of users' tables are not known in advance, so they narrow nothing.
//!
//! Invariants
//! - The plan keeps all its operators and conditions. Only its scans have fewer rows.
//! - A clause does not change the output of the filter or join that it comes from.

mod conditions;
mod flow;
mod graph;
mod reading;
mod spelling;
mod table;

pub use graph::{Graph, Scan};
pub use reading::read;
pub use table::{Allowed, CatalogTable, Effort, Key};

use datafusion::logical_expr::{LogicalPlan, TableScan};

/// The clauses that `plan` has for its `scans`. `number_of` gives the position of a scan among them.
pub fn graph_of(plan: &LogicalPlan, scans: Vec<Scan>, number_of: fn(&TableScan) -> Option<usize>) -> Graph {
    let mut flow = flow::Flow::new(Graph::new(scans), number_of);
    flow.columns(plan);
    flow.graph
}
