//! What sessions wait for in the cluster, for `pg_stat_activity`.

use crate::txn::Cluster;
use std::collections::BTreeMap;

impl Cluster {
    /// The `wait_event_type` and `wait_event` of each session that waits, by its pid. A wait for write memory is known
    /// as of the last check of the nodes.
    pub fn waits(&self) -> BTreeMap<i32, (&'static str, &'static str)> {
        let reports = self.nodes.all().into_iter().filter(|link| link.is_up()).filter_map(|link| link.report());
        let waiting = reports.flat_map(|(_, usage)| usage.waiting_for_memory).filter(|txn| txn.epoch == self.epoch);
        let memory = waiting.filter_map(|txn| Some((self.locks.owner_of(txn.number)?, ("IPC", "WriteMemory"))));
        let commits = self.locks.committing().into_iter().map(|owner| (owner, ("IPC", "Commit")));
        let locks = self.locks.awaited().into_iter().map(|wanted| (wanted.owner, ("Lock", wanted.object.kind())));
        // A commit may wait for memory or a lock. These say more, and replace it.
        commits.chain(memory).chain(locks).filter_map(|(owner, event)| Some((owner.pid()?, event))).collect()
    }
}
