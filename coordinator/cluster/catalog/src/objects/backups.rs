//! What a catalog remembers of backups and restores.

use serde::{Deserialize, Serialize};

/// A random number that names one backup. It is committed to the catalog after the backup's snapshot was taken, so a cluster
/// that knows it has every commit of that backup. The cluster's id and a commit sequence prove no such thing: data directories
/// that are put back from a copy give out the same sequences again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupId(pub u64);

/// The session that runs a restore. No session outlives its leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restorer {
    pub epoch: u64,
    pub pid: i32,
}
