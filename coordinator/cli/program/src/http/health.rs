//! How a process with SQL is, for the HTTP port and for clients that it cannot serve.

use crate::http::Condition;
use cluster::status::gauges;
use gateway::Cluster;
use leader::lease::Grantor;
use leader::membership::Coordinator;
use proto::metrics::Sampled;
use proto::{Error, SqlState};
use session::SqlServer;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// By then the leader has taken a dead node down. A node that is still up is out of reach for this server alone.
const UNREACHABLE_MAX: Duration = Duration::from_secs(5);
/// Logins go elsewhere sooner, because a mistake costs the client only one more attempt.
const CUT_OFF_AFTER: Duration = Duration::from_secs(1);

/// A coordinator, as monitoring sees it.
pub struct Standing {
    pub coordinator: Arc<Coordinator>,
    pub grantor: Arc<Grantor>,
    pub server: Arc<SqlServer>,
    pub attached: watch::Receiver<Weak<Cluster>>,
}

impl Standing {
    /// Without this, a client with several hosts would keep choosing a server on which nearly every write fails.
    ///
    /// # Errors
    /// `57P03` on a follower that cannot reach most of the data nodes.
    pub fn check_reaches_nodes(&self) -> proto::Result<()> {
        let is_cut_off = |cluster: Arc<Cluster>| {
            self.coordinator.is_cut_off()
                || 2 * cluster.unreachable_nodes(CUT_OFF_AFTER).len() > cluster.catalog().nodes().count()
        };
        let cluster = self.attached.borrow().upgrade();
        if self.leads() || !cluster.is_some_and(is_cut_off) {
            return Ok(());
        }
        Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "this server cannot reach most of the data nodes")
            .hint("Connect to another server, and check the network and the firewall of this one."))
    }
}

impl Condition for Standing {
    fn check_ready(&self) -> Result<(), String> {
        self.coordinator.check_ready()?;
        let cluster = self.attached.borrow().upgrade();
        let Some(cluster) = cluster.filter(|_| self.server.is_serving()) else {
            return Err(refusal(&self.coordinator).message);
        };
        if let Some(node) = cluster.unreachable_nodes(UNREACHABLE_MAX).first() {
            return Err(format!("it cannot reach data node \"{node}\", but the leader can"));
        }
        // After a quick restart, the leader's report may still be about the earlier process.
        let catalog = cluster.catalog();
        let own = catalog.servers().get(self.coordinator.introduce().member).and_then(|server| server.nodes.first());
        match own.filter(|name| catalog.node(name).is_ok_and(|node| node.available) && !cluster.node_up(name)) {
            Some(name) => Err(format!("the leader has not connected to data node \"{name}\" yet")),
            None => Ok(()),
        }
    }

    fn leads(&self) -> bool {
        self.grantor.sequencer().is_some()
    }

    fn gauges(&self) -> Vec<Sampled> {
        let status = self.grantor.sequencer().map(|sequencer| sequencer.status(None));
        let mut all = gauges(&self.coordinator.roster().members(), status.as_ref());
        let help = "The memory that running queries hold on the coordinator.";
        all.push(Sampled::single("seriatim_query_memory_bytes", help, Some(self.server.query_memory_bytes() as f64)));
        all
    }
}

/// Why this process has no lease.
pub fn refusal(coordinator: &Coordinator) -> Error {
    let me = coordinator.introduce().member;
    let text = match coordinator.reported_leader() {
        Some(leader) if leader != me => format!("coordinator {me} has not joined coordinator {leader}, which leads"),
        Some(_) => "the database system is starting up".to_owned(),
        None => return coordinator.roster().no_leader(),
    };
    Error::new(SqlState::CANNOT_CONNECT_NOW, text)
}
