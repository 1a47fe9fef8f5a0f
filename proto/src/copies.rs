//! How one data node copies a replica's commits from another. The leader has the source *publish* an export under a random ticket,
//! and gives that ticket to the target. So the bytes go from node to node, and a node's certificate still opens no rows by itself.

use crate::{CommitSeq, NodeAddress, ReplicaId, Result};
use futures::stream::BoxStream;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Only one copy at a time gets past this size on its target, because a large one takes much of the node's memory.
pub const SMALL_COPY_BYTES: u64 = 128 << 10;

/// The arguments of `NodeReplicas::export`, for a replica that refers to sets as its source does.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct PublishRequest {
    pub replica: ReplicaId,
    pub after: CommitSeq,
    pub until: CommitSeq,
    pub epoch: u64,
    /// What the node may send for all such copies together. `None`: no limit, and the copy counts against none.
    pub bytes_per_second: Option<u64>,
}

/// An export that another node can fetch once.
pub struct Publication {
    pub ticket: u64,
    /// How many bytes have been fetched so far. Dropping it withdraws the export, and fails a fetch that is under way.
    pub progress: BoxStream<'static, Result<u64>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CopyRequest {
    /// The one that takes the commits.
    pub replica: ReplicaId,
    pub source: NodeAddress,
    pub ticket: u64,
    /// As in [`PublishRequest`], for what the node receives.
    pub bytes_per_second: Option<u64>,
}

/// Holds copies that run at the same time to one rate.
#[derive(Default)]
pub struct CopyBudget {
    paid_until: Mutex<Duration>,
}

impl CopyBudget {
    /// How long these bytes must wait. The times are those of `Clock::elapsed`.
    pub fn pause(&self, bytes: u64, bytes_per_second: u64, now: Duration) -> Duration {
        let price = Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64);
        let mut paid_until = self.paid_until.lock();
        // The time that it took to read the bytes counts towards their price, but an idle hour buys nothing.
        *paid_until = now.max(*paid_until + price).max(now + price.saturating_sub(READ_TIME_MAX));
        *paid_until - now
    }
}

const READ_TIME_MAX: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_share_one_rate_and_save_up_nothing_while_idle() {
        let (budget, hour) = (CopyBudget::default(), Duration::from_hours(1));
        let pauses = [(); 3].map(|()| budget.pause(1000, 1000, hour).as_millis());
        assert_eq!(pauses, [900, 1900, 2900]);
    }
}
