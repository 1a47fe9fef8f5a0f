//! The flags for copies, repair and rebalancing of replicas.

use crate::args::duration;
use cluster::ReplicaOptions;
use std::time::Duration;

#[derive(clap::Args)]
pub struct Replication {
    /// How fast each data node sends and receives copies of whole chunks
    #[arg(long, default_value_t = 64, env = "SERIATIM_COPY_MIB_PER_SECOND", value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
    copy_mib_per_second: u32,

    /// The replicas of a data node that is down for so long are made anew on others
    #[arg(long, default_value = "5min", env = "SERIATIM_REPLACE_AFTER", value_name = "TIME", value_parser = duration)]
    replace_after: Duration,

    /// The same for those of its replicas that have missed commits
    #[arg(long, default_value = "10s", env = "SERIATIM_REPLACE_BEHIND_AFTER", value_name = "TIME", value_parser = duration)]
    replace_behind_after: Duration,

    /// The space on each data node for commits that another node has missed
    #[arg(long, default_value_t = 16384, env = "SERIATIM_HINTS_MIB", value_name = "MIB")]
    hints_mib: u32,

    /// Chunks move when a data node has so much more than another, and a tenth more; 0: never
    #[arg(long, default_value_t = 1024, env = "SERIATIM_REBALANCE_MIB", value_name = "MIB")]
    rebalance_mib: u32,

    /// Within this time the files of every chunk are checked, and its replicas compared
    #[arg(long, default_value = "7days", env = "SERIATIM_SCRUB_INTERVAL", value_name = "TIME", value_parser = duration)]
    scrub_interval: Duration,
}

impl Replication {
    pub fn options(&self) -> ReplicaOptions {
        ReplicaOptions {
            copy_bytes_per_second: u64::from(self.copy_mib_per_second) << 20,
            replace_after: self.replace_after,
            replace_behind_after: self.replace_behind_after,
            hint_bytes_max: u64::from(self.hints_mib) << 20,
            imbalance_bytes_max: (self.rebalance_mib > 0).then_some(u64::from(self.rebalance_mib) << 20),
            scrub_interval: self.scrub_interval,
        }
    }
}
