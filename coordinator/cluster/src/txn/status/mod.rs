//! The state of the cluster for operators. `seriatim status` and the metrics both show a [`ClusterStatus`].
//!
//! It is made of what the coordinator knows already. Nobody is asked, so there is an answer while a disk or a node hangs.
//! `roster` has the members of the group, which a follower knows too. `gauges` gives the figures to Prometheus, and `waits`
//! says what each session waits for.
//!
//! The JSON form is read by users' scripts: a field may be added, but not renamed.

mod gauges;
mod roster;
mod waits;

pub use gauges::gauges;
pub use roster::{MemberReport, Roster};

use super::{ReplicaReport, Sequencer};
use catalog::{CatalogState, NodeDef};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClusterStatus {
    pub cluster: String,
    /// The wire version in use, which `seriatim.finalize_upgrade()` raises.
    #[serde(default)]
    pub cluster_version: u32,
    /// The number of the member that leads.
    pub leader: u64,
    pub commit_sequence: u64,
    pub members: Vec<MemberReport>,
    pub nodes: Vec<NodeReport>,
    pub replicas: ReplicaReport,
    pub oldest_transaction: Option<OldestTransaction>,
    pub failing_jobs: Vec<FailingJob>,
    /// `None` before the first backup.
    pub backup_age_seconds: Option<f64>,
}

/// The figures are `None` while the node is down.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NodeReport {
    pub name: String,
    pub address: String,
    pub up: bool,
    /// Why it is down.
    pub error: Option<String>,
    /// Why its disk is slow or takes no writes, although the node is up.
    pub disk_problem: Option<String>,
    /// Some chunks could not be used without it.
    pub has_only_replicas: bool,
    pub version: Option<String>,
    pub wire_version: Option<u32>,
    pub disk_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    pub log_bytes: Option<u64>,
    pub write_memory_bytes: Option<u64>,
    pub write_memory_limit_bytes: Option<u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OldestTransaction {
    /// `None` if it belongs to no session.
    pub pid: Option<i32>,
    pub age_seconds: f64,
}

/// A job whose last run failed. The error's message is left out, because it may quote rows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FailingJob {
    pub id: u32,
    pub database: Option<String>,
    pub sqlstate: Option<String>,
}

impl Sequencer {
    /// The transaction of the session `asking_pid` is left out.
    pub fn status(&self, asking_pid: Option<i32>) -> ClusterStatus {
        let (catalog, now_us) = (self.catalog(), self.clock.now_us());
        let age_seconds = |since_us: i64| now_us.saturating_sub(since_us).max(0) as f64 / 1e6;
        let others = self.transactions().into_iter().filter(|open| open.pid.is_none() || open.pid != asking_pid);
        let oldest = others.filter_map(|open| Some((open.since_us?, open.pid))).min();
        ClusterStatus {
            cluster: self.id.to_string(),
            cluster_version: catalog.cluster_version(),
            leader: self.roster.get().map_or(1, |roster| roster.own_number()),
            commit_sequence: self.snapshot().0,
            members: self.member_reports(),
            nodes: catalog.nodes().map(|node| self.node_report(node)).collect(),
            replicas: self.replica_report(),
            oldest_transaction: oldest
                .map(|(since_us, pid)| OldestTransaction { pid, age_seconds: age_seconds(since_us) }),
            failing_jobs: failing_jobs(&catalog),
            backup_age_seconds: catalog.last_backup_us().map(age_seconds),
        }
    }

    pub(crate) fn member_reports(&self) -> Vec<MemberReport> {
        let (Some(roster), catalog) = (self.roster.get(), self.catalog()) else { return Vec::new() };
        let reports = catalog.servers().all().map(|server| MemberReport {
            address: Some(server.address.clone()),
            is_voter: server.is_voter,
            is_leaving: server.is_leaving,
            data_node: server.nodes.first().map(ToString::to_string),
            ..roster.report(server.number)
        });
        if catalog.servers().is_empty() { roster.members() } else { reports.collect() }
    }

    fn node_report(&self, node: &NodeDef) -> NodeReport {
        let (error, report, disk_problem) = match self.nodes.link(&node.name) {
            Ok(link) => (link.down_reason(), link.report(), link.disk_problem()),
            Err(error) => (Some(error), None, None),
        };
        let (version, usage) = report.unzip();
        let usage = usage.as_ref().filter(|_| error.is_none());
        let disk = usage.filter(|usage| usage.disk_bytes > 0);
        NodeReport {
            name: node.name.to_string(),
            address: node.address(),
            up: error.is_none(),
            disk_problem: disk_problem.filter(|_| error.is_none()),
            has_only_replicas: self.check_safe_to_stop(&node.name).is_err(),
            error: error.map(|error| error.message),
            wire_version: self.nodes.link(&node.name).ok().filter(|_| version.is_some()).map(|link| link.protocol()),
            version,
            disk_bytes: disk.map(|usage| usage.disk_bytes),
            disk_free_bytes: disk.map(|usage| usage.disk_free_bytes),
            log_bytes: usage.map(|usage| usage.log_bytes),
            write_memory_bytes: usage.map(|usage| usage.write_memory_bytes),
            write_memory_limit_bytes: usage.map(|usage| usage.write_memory_bytes_max),
        }
    }
}

fn failing_jobs(catalog: &CatalogState) -> Vec<FailingJob> {
    let has_failed = |id: u32| catalog.job_runs().get(&id).is_some_and(|runs| runs.last_succeeded == Some(false));
    let failing = catalog.jobs().filter(|job| has_failed(job.id)).map(|job| {
        let last = catalog.job_log(job.id).iter().max_by_key(|run| run.number).cloned();
        FailingJob {
            id: job.id,
            database: catalog.job_owner(job).map(|(database, _)| database.clone()),
            sqlstate: last.and_then(|run| run.error).map(|(code, _)| code),
        }
    });
    failing.collect()
}
