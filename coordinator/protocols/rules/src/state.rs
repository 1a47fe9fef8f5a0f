//! What a tick leaves for the next one.

use crate::selectors::Check;
use alerting::Alerts;
use promql::Labels;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// By the name of their metric.
pub(crate) type RecordedSeries = BTreeMap<String, Arc<HashSet<Labels>>>;

/// It is cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct GroupState {
    /// `None` before the first tick.
    pub tick_ms: Option<i64>,
    /// The time of that tick's samples.
    pub sampled_ms: Option<i64>,
    /// By their ids.
    pub rules: BTreeMap<i64, RuleState>,
    /// The series that have no stale marker yet. They are not stored: with `None`, the next tick reads them from the samples.
    pub series: Option<RecordedSeries>,
}

#[derive(Clone, Default)]
pub(crate) struct RuleState {
    pub alerts: Arc<Alerts>,
    pub error: Option<String>,
    pub warning: Option<String>,
    pub duration: Duration,
    /// The selectors that have ever matched a series.
    pub matched: BTreeSet<String>,
    /// When the others were last tried. It is not stored.
    pub check: Option<Check>,
}
