//! What sessions wait for in the cluster, for `pg_stat_activity`.

use crate::txn::{Cluster, Phase};
use std::collections::{BTreeMap, BTreeSet};

impl Cluster {
    /// The `wait_event_type` and `wait_event` of each session that waits, by its pid. A wait for write memory is known
    /// as of the last check of the nodes.
    pub fn waits(&self) -> BTreeMap<i32, (&'static str, &'static str)> {
        let reports = self.nodes.all().into_iter().filter(|link| link.is_up()).filter_map(|link| link.report());
        let short_of_memory = reports.flat_map(|(_, usage)| usage.waiting_for_memory).collect::<BTreeSet<_>>();
        let of_transactions = self.transactions().into_iter().filter_map(|open| {
            let event = match open.phase {
                Phase::Aborting => return None,
                _ if short_of_memory.contains(&open.id) => "WriteMemory",
                Phase::Open => return None,
                Phase::Preparing | Phase::Deciding | Phase::Committing | Phase::Unknown => "Commit",
            };
            Some((open.pid?, ("IPC", event)))
        });
        let awaited = self.locks.awaited().into_iter();
        let of_locks = awaited.filter_map(|wanted| Some((wanted.owner.pid()?, ("Lock", wanted.object.kind()))));
        of_transactions.chain(of_locks).collect()
    }
}
