//! The intervals, timeouts and sizes that a cluster runs with.

use proto::bucket::Bucket;
use std::sync::Arc;
use std::time::Duration;
use wal::RESERVE_BYTES;

#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// How often nodes are asked how they are, and lost ones called again.
    pub check_interval: Duration,
    /// How often they are told which versions of rows nobody reads any more.
    pub horizon_interval: Duration,
    /// The shortest time between periodic markers, each of which costs its node one fsync.
    pub marker_interval_min: Duration,
    pub timeouts: Timeouts,
    /// How long a session waits to learn how a one-round commit ended whose answer was lost.
    pub resolve_timeout: Duration,
    /// Bytes of log after which it is replaced by the state it adds up to.
    pub log_bytes_max: u64,
    /// The clock of the coordinators' group: a leader speaks every second tick, and who hears nothing for ten to twenty of
    /// them asks for an election.
    pub raft_tick: Duration,
    /// Room kept on the disk of a coordinator without others for when it is full.
    pub reserve_bytes: usize,
    pub replicas: ReplicaOptions,
    pub tier: TierOptions,
    /// How far back transactions can read.
    pub history: Duration,
    /// A replication slot that is further behind is lost.
    pub slot_age_max: Duration,
    /// Deleted rows leave the files within this time after the history has passed them. `None`: only when a statement asks.
    pub purge_within: Option<Duration>,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        ClusterOptions {
            check_interval: Duration::from_secs(1),
            horizon_interval: Duration::from_millis(100),
            marker_interval_min: Duration::from_secs(1),
            timeouts: Timeouts::default(),
            resolve_timeout: Duration::from_secs(5),
            log_bytes_max: 16 << 20,
            raft_tick: Duration::from_millis(100),
            reserve_bytes: RESERVE_BYTES,
            replicas: ReplicaOptions::default(),
            tier: TierOptions::default(),
            history: Duration::ZERO,
            slot_age_max: Duration::from_hours(24),
            purge_within: None,
        }
    }
}

/// How long a node may take to answer before it counts as lost.
#[derive(Debug, Clone)]
pub struct Timeouts {
    pub hello: Duration,
    /// Long: a node whose memory is full waits before it answers.
    pub stage: Duration,
    /// Fsyncs at the node.
    pub commit: Duration,
    /// Sorting and writing whole chunks.
    pub seal: Duration,
    /// A disk that lags for so long is sick.
    pub disk: Duration,
    /// Everything else.
    pub call: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts {
            hello: Duration::from_secs(3),
            stage: Duration::from_secs(60),
            commit: Duration::from_secs(20),
            seal: Duration::from_secs(600),
            disk: Duration::from_millis(1500),
            call: Duration::from_secs(30),
        }
    }
}

#[derive(Debug, Clone)]
pub struct ReplicaOptions {
    /// Of whole copies. A replica that only lacks its latest commits is not held back.
    pub copy_bytes_per_second: u64,
    /// The replicas of a node that is down for so long are made anew on others.
    pub replace_after: Duration,
    /// The same for those of its replicas that have missed commits.
    pub replace_behind_after: Duration,
    /// On each node.
    pub hint_bytes_max: u64,
    /// Replicas move when a node has so many bytes more than another, and a tenth more. `None`: never.
    pub imbalance_bytes_max: Option<u64>,
    /// Each chunk is checked once in this time.
    pub scrub_interval: Duration,
}

impl Default for ReplicaOptions {
    fn default() -> Self {
        ReplicaOptions {
            copy_bytes_per_second: 64 << 20,
            replace_after: Duration::from_mins(5),
            replace_behind_after: Duration::from_secs(10),
            hint_bytes_max: 16 << 30,
            imbalance_bytes_max: None,
            scrub_interval: Duration::from_hours(7 * 24),
        }
    }
}

#[derive(Debug, Clone)]
pub struct TierOptions {
    pub bucket: Option<Arc<dyn Bucket>>,
    /// How long objects stay in the bucket after their chunk has stopped using them.
    pub keep: Duration,
}

impl Default for TierOptions {
    fn default() -> Self {
        TierOptions { bucket: None, keep: Duration::from_hours(12) }
    }
}
