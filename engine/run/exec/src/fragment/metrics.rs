//! What a fragment's run cost on its node, for EXPLAIN ANALYZE. Travels in postcard's format in the stream's last message.

use bytes::Bytes;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use proto::cost::Cost;
use proto::{ScanTotals, Traffic};
use semantics::plans::Plan;
use serde::{Deserialize, Serialize};

/// How a node answered, as the coordinator saw it.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer {
    pub metrics: FragmentMetrics,
    /// The coordinator had nothing to do with this answer but to wait for more of it.
    pub waited_us: u64,
    /// `None` from a node in the same process.
    pub traffic: Option<Traffic>,
}

impl Answer {
    /// What of the waiting the node's own work does not explain.
    pub fn network_us(&self) -> u64 {
        self.waited_us.saturating_sub(self.metrics.elapsed_us)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FragmentMetrics {
    /// From the request's arrival to its last row.
    pub elapsed_us: u64,
    /// In pre-order, as `explain` walks the fragment's plan.
    pub operators: Vec<OperatorMetrics>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OperatorMetrics {
    pub name: String,
    pub rows: Option<u64>,
    /// Summed over streams.
    pub busy_us: Option<u64>,
    /// What did not fit into memory.
    pub spilled_bytes: Option<u64>,
    /// Of a scan, what it read.
    pub scan: Option<ScanTotals>,
}

impl OperatorMetrics {
    /// What another instance did of the same work. Scans count together already.
    pub fn add(&mut self, other: OperatorMetrics) {
        let sum = |a: Option<u64>, b: Option<u64>| a.map_or(b, |a| Some(a + b.unwrap_or(0)));
        self.rows = sum(self.rows, other.rows);
        self.busy_us = sum(self.busy_us, other.busy_us);
        self.spilled_bytes = sum(self.spilled_bytes, other.spilled_bytes);
    }
}

impl FragmentMetrics {
    pub fn encode(&self) -> Bytes {
        postcard::to_extend(self, Vec::new()).expect("numbers and strings always encode").into()
    }

    /// Without the operator that the plan was sent below, if it was: what is left matches `plan`.
    pub fn of_plan(mut self, plan: &Plan) -> FragmentMetrics {
        let wrapper = ScalarSubqueryExec::static_name();
        if !plan.is::<ScalarSubqueryExec>() && self.operators.first().is_some_and(|first| first.name == wrapper) {
            self.operators.remove(0);
        }
        self
    }

    /// What its scans have read.
    pub fn cost(&self) -> Cost {
        let mut cost = Cost::default();
        for scan in self.operators.iter().filter_map(|operator| operator.scan.as_ref()) {
            cost.rows_read += scan.rows_read + scan.memory_rows.saturating_sub(scan.memory_rows_skipped);
            cost.bytes_read += scan.bytes_read;
        }
        cost
    }

    /// The most rows that one operator read or returned.
    pub fn rows_most(&self) -> u64 {
        let read = self.operators.iter().filter_map(|operator| Some(operator.scan.as_ref()?.rows_read));
        self.operators.iter().filter_map(|operator| operator.rows).chain(read).max().unwrap_or(0)
    }

    /// Metrics are not worth failing a query for.
    pub fn decode(bytes: &[u8]) -> Option<FragmentMetrics> {
        postcard::from_bytes(bytes).ok()
    }
}
