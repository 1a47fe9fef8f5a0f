//! How a process with SQL is, for the HTTP port.

use crate::http::Condition;
use cluster::txn::Coordinator;
use cluster::txn::status::gauges;
use proto::metrics::Sampled;
use session::Gate;
use std::sync::Arc;

/// A coordinator, as monitoring sees it.
pub struct Standing {
    pub coordinator: Arc<Coordinator>,
    pub gate: Arc<Gate>,
}

impl Condition for Standing {
    fn check_ready(&self) -> Result<(), String> {
        self.coordinator.check_ready()?;
        if !self.leads() && self.coordinator.leader() == Some(self.coordinator.introduce().member) {
            return Err("it was elected, and does not serve clients yet".to_owned());
        }
        Ok(())
    }

    fn leads(&self) -> bool {
        self.gate.is_open()
    }

    fn gauges(&self) -> Vec<Sampled> {
        let load = self.gate.load();
        let mut all = gauges(&self.coordinator.roster().members(), load.as_ref().map(|load| &load.cluster));
        let help = "The memory that running queries hold on the coordinator.";
        all.push(Sampled::single("seriatim_query_memory_bytes", help, load.map(|load| load.query_memory_bytes as f64)));
        all
    }
}
