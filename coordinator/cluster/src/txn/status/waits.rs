//! What sessions wait for in the cluster, for `pg_stat_activity`.

use crate::txn::Sequencer;
use std::collections::BTreeMap;

impl Sequencer {
    /// The `wait_event_type` and `wait_event` of each session that waits, by its pid. A wait for write memory is known
    /// as of the last check of the nodes.
    pub fn waits(&self) -> BTreeMap<i32, (&'static str, &'static str)> {
        let reports = self.nodes.all().into_iter().filter(|link| link.is_up()).filter_map(|link| link.report());
        let waiting = reports.flat_map(|(_, usage)| usage.waiting_for_memory).filter(|txn| txn.epoch == self.epoch);
        let memory = waiting.filter_map(|txn| Some((self.locks.owner_of(txn.number)?, ("IPC", "WriteMemory"))));
        let census = self.census();
        let open = census.leases.values().flat_map(|report| report.open.values());
        let commits = open.filter(|open| open.phase.is_in_commit()).map(|open| (open.owner, ("IPC", "Commit")));
        let locks = self.locks.awaited().into_iter().map(|wanted| (wanted.owner, ("Lock", wanted.object.kind())));
        // A commit may wait for memory or a lock. These say more, and replace it.
        commits.chain(memory).chain(locks).filter_map(|(owner, event)| Some((owner.pid()?, event))).collect()
    }
}
