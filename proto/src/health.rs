//! What processes tell each other about their health. A process answers from memory, so it answers while its disk hangs.

use crate::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// A single write that is overdue by so much means that the disk hangs.
const HUNG_AFTER: Duration = Duration::from_secs(4);

/// How the disk under a data directory takes writes. The default is a disk without any trouble.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskHealth {
    /// For how long every fsync has been slower than the amount of data explains.
    pub lag: Duration,
    /// By how much the oldest unfinished fsync is overdue.
    pub stall: Duration,
    /// The time since an fsync was last slow, for whatever reason. `None`: none was.
    pub since_slow: Option<Duration>,
    /// Why writes fail, as in "the disk is full".
    pub fault: Option<String>,
    /// Its data node is about to stop, so new work should go to other replicas.
    pub is_stopping: bool,
}

impl DiskHealth {
    pub fn was_slow_within(&self, period: Duration) -> bool {
        self.since_slow.is_some_and(|since| since < period)
    }

    /// Whether it takes writes, and has taken all of them quickly for so long.
    pub fn is_prompt_for(&self, period: Duration) -> bool {
        self.fault.is_none() && !self.was_slow_within(period)
    }

    pub fn is_hung(&self) -> bool {
        self.stall >= HUNG_AFTER
    }

    /// Why it takes no writes at all.
    pub fn failure(&self) -> Option<String> {
        self.fault.clone().or_else(|| self.is_hung().then(|| self.describe_lag()))
    }

    pub fn describe_lag(&self) -> String {
        format!("the disk has been hung or very slow for {:.1} seconds", self.lag.as_secs_f64())
    }

    /// The health of a process that needs both disks.
    pub fn worst(self, other: DiskHealth) -> DiskHealth {
        DiskHealth {
            lag: self.lag.max(other.lag),
            stall: self.stall.max(other.stall),
            since_slow: self.since_slow.into_iter().chain(other.since_slow).min(),
            fault: self.fault.or(other.fault),
            is_stopping: self.is_stopping || other.is_stopping,
        }
    }
}

/// What a coordinator tells the other members of its group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberHealth {
    /// The worst disk of its process.
    pub disk: DiskHealth,
    /// The member that it follows, or itself.
    pub leader: Option<u64>,
    pub is_stopping: bool,
    /// Nothing speaks against it as the next leader.
    pub may_lead: bool,
    /// It leads, and no majority of the data nodes answers it. That asks the others to try.
    pub lacks_nodes: bool,
    /// It has tried, and a majority of the data nodes has answered.
    pub reaches_nodes: bool,
    /// From a leader: the backlog of each member whose data node is up.
    pub backlogs: BTreeMap<u64, Backlog>,
}

/// How many replicas of a data node are about to be brought in sync.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// They have missed commits.
    pub behind: u64,
    /// They need a whole copy, or no node with their rows is up.
    pub waiting: u64,
}

/// The process that somebody wants to stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopTarget {
    /// A coordinator, with its data node if it is a server.
    Member(u64),
    Node(NodeName),
}
