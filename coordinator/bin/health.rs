//! How a process with SQL is, for the HTTP port.

use crate::http::Condition;
use cluster::txn::Coordinator;
use session::{Gate, Load};
use std::sync::Arc;

/// The gauges of a process with SQL, in this order.
pub const GAUGES: [(&str, &str); 6] = [
    ("seriatim_leader", "Whether this coordinator leads and serves clients."),
    ("seriatim_nodes", "Data nodes of the cluster, as the leader knows them."),
    ("seriatim_nodes_up", "Those that answer."),
    ("seriatim_query_memory_bytes", "What running queries hold on this coordinator."),
    ("seriatim_commit_sequence", "The last commit that everybody sees."),
    ("seriatim_chunks_under_replicated", "Chunks with fewer sound replicas than their replication factor."),
];

/// A coordinator, as monitoring sees it.
pub struct Standing {
    pub coordinator: Arc<Coordinator>,
    pub gate: Arc<Gate>,
}

impl Condition for Standing {
    fn is_ready(&self) -> bool {
        let me = self.coordinator.introduce().member;
        self.leads() || self.coordinator.leader().is_some_and(|leader| leader != me)
    }

    fn leads(&self) -> bool {
        self.gate.is_open()
    }

    fn gauges(&self) -> Vec<(&'static str, &'static str, f64)> {
        let values = self.gate.load().map_or([0.0; 6], |load| {
            let Load { nodes_up, nodes, query_memory_bytes, snapshot, under_replicated } = load;
            [1.0, nodes as f64, nodes_up as f64, query_memory_bytes as f64, snapshot as f64, under_replicated as f64]
        });
        GAUGES.iter().zip(values).map(|((name, help), value)| (*name, *help, value)).collect()
    }
}
