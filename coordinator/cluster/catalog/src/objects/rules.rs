//! Groups of alerting and recording rules. Their texts were checked when they were loaded, and mean nothing to the catalog.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The action of a job. The job's `schedule_interval` is the time between ticks, and no tick precedes its `initial_start_us`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RuleGroup {
    pub database: String,
    /// The role that loaded it, and as which it runs.
    pub owner: String,
    pub file: String,
    /// Its place in the file, from 1.
    pub position: u32,
    pub name: String,
    /// Whether its expressions are in SQL, and not in PromQL.
    pub is_sql: bool,
    pub query_offset_ms: i64,
    /// How many series or alerts a rule may yield, or 0 for any number.
    pub limit: usize,
    pub rules: Arc<Vec<RuleDef>>,
}

impl RuleGroup {
    /// The table in the schema `public` that has a row for each rule, with its last tick and its alerts.
    pub const STATE_TABLE: &str = "_prometheus_rules";
    /// The channel of `NOTIFY` for alerts. Each payload is a JSON object whose `job_id` names the group.
    pub const CHANNEL: &str = "seriatim_alerts";
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RuleDef {
    /// The key of its row in the state table. It is random, so the rows of a dump or of a removed rule never pass for its own.
    pub id: i64,
    pub is_recording: bool,
    pub name: String,
    pub expr: String,
    pub for_ms: i64,
    pub keep_firing_for_ms: i64,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
}
