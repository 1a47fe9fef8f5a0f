//! The state of the cluster for operators. `seriatim status`, the console and the metrics all show a [`ClusterStatus`].
//!
//! It is made of what the coordinator knows already. Nobody is asked, so there is an answer while a disk or a node hangs.
//! `roster` has the members of the group, which a follower knows too. `gauges` gives the figures to Prometheus.
//! `problems` says what needs an operator, with times and sizes in `units`.
//!
//! The JSON form is read by users' scripts: a field may be added, but not renamed.

mod gauges;
mod problems;
mod roster;
mod units;

pub use gauges::gauges;
pub use problems::{Health, Problem, Report};
pub use roster::{MemberReport, Roster};
pub use units::{age, bytes};

use crate::OverdueJobs;
use crate::slots::ListedSlot;
use crate::tier::TierStatus;
use catalog::{Restorable, UncountedRows};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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
    #[serde(default)]
    pub paused_jobs: Vec<PausedJob>,
    #[serde(default)]
    pub overdue_jobs: OverdueJobs,
    #[serde(default)]
    pub rules: RulesReport,
    /// `None` before the first backup.
    pub backup_age_seconds: Option<f64>,
    /// A leader of the previous release does not say.
    #[serde(default)]
    pub backup_policies: Vec<PolicyReport>,
    /// How far back the past can be read.
    pub history_seconds: Option<f64>,
    /// Why less of it is kept than was asked for.
    pub history_shortened: Option<String>,
    #[serde(default)]
    pub slots: Vec<ListedSlot>,
    #[serde(default)]
    pub tier: TierReport,
    #[serde(default)]
    pub busy_chunk: Option<BusyChunk>,
    /// Up to 100 `SECURITY DEFINER` routines that an earlier release may have stored without binding their names.
    #[serde(default)]
    pub unbound_routines: Vec<String>,
    /// A restore of the whole cluster has begun, and is running or has failed.
    #[serde(default)]
    pub is_restoring: bool,
    #[serde(default)]
    pub open_databases: Vec<OpenDatabase>,
    #[serde(default)]
    pub uncounted_rows: Vec<UncountedRows>,
}

/// A database in which every role may create functions in `public`, which the statements of other roles may then call.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OpenDatabase {
    pub database: String,
    /// It closes the schema.
    pub statement: String,
}

impl OpenDatabase {
    pub fn named(database: &str) -> OpenDatabase {
        OpenDatabase {
            database: database.to_owned(),
            statement: "REVOKE CREATE ON SCHEMA public FROM PUBLIC;".to_owned(),
        }
    }
}

/// A chunk that takes most writes, although a space column would spread them over more nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BusyChunk {
    pub database: String,
    pub table: String,
    /// Its share of the recent writes to hypertables.
    pub percent: u32,
    /// It adds the space column. `None` if the table's definition suggests none.
    pub statement: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TierReport {
    /// The flag that names the tier, if all processes agree on one.
    pub flag: Option<String>,
    /// Otherwise, why no chunk can move there.
    pub unusable: Option<String>,
    #[serde(flatten)]
    pub work: TierStatus,
    /// Chunks of which an object was found missing or damaged.
    pub damaged_count: usize,
    /// Their tables and times, as people read them.
    pub damaged_tables: Vec<String>,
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
    pub compaction_backlog_bytes: Option<u64>,
    /// The size of the file system that holds its `--tier-dir`.
    pub tier_disk_bytes: Option<u64>,
    pub tier_disk_free_bytes: Option<u64>,
    pub tier_cache_bytes: Option<u64>,
    /// Why its requests to the bucket fail.
    pub bucket_error: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PolicyReport {
    pub job: u32,
    pub name: String,
    /// The latest period of which every moment can be restored.
    pub restorable: Option<Restorable>,
    /// Why the period that follows the last backup cannot be.
    pub hold_given_up: Option<String>,
    /// The tables of which a node has forgotten changes since the last backup.
    #[serde(default)]
    pub incomplete_tables: Vec<String>,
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
    /// Such as `refresh of hourly`. A leader of an earlier release does not say.
    pub purpose: Option<String>,
}

/// A job that a restore or an import has paused, and about which nobody has decided yet.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PausedJob {
    pub id: u32,
    pub database: String,
    pub purpose: String,
    pub paused_by: String,
}

/// What keeps the leader's alerts from going out.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RulesReport {
    /// The number of rules whose last evaluation failed.
    pub failing_count: usize,
    /// The first of them.
    pub failing: Vec<FailingRule>,
    pub failing_alertmanagers: Vec<FailingAlertmanager>,
}

/// Its error is left out, because that may quote rows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FailingRule {
    pub job: u32,
    pub database: String,
    pub file: String,
    pub name: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FailingAlertmanager {
    /// It has no credentials.
    pub address: String,
    pub error: String,
}

/// The replicas of all databases. A healthy one is in sync, undamaged, not garbage, and on a node that is up.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub chunks: usize,
    /// They have fewer healthy replicas than their table wants.
    pub chunks_under_replicated: usize,
    /// They have no healthy replica.
    pub chunks_unavailable: usize,
    pub chunks_diverged: usize,
    /// Their table is replicated, but their new commits go to one disk.
    #[serde(default)]
    pub chunks_single_copy: usize,
    /// By zone, the chunks whose new commits go to several disks that are all there.
    #[serde(default)]
    pub chunks_in_one_zone: BTreeMap<String, usize>,
    #[serde(default)]
    pub chunks_hinted: usize,
    #[serde(default)]
    pub hint_bytes: u64,
    pub behind: usize,
    /// The longest time for which a replica has been behind in this leadership.
    pub behind_seconds: f64,
}
