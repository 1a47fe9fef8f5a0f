//! Which transactions may still commit, over all gateways. The sweep aborts the others wherever a node holds them.

use crate::sequencer::Sequencer;
use cluster::running::{ListedTransaction, OWN_LEASE, Phase, Report, lease_of};
use proto::failpoint::Bug;
use proto::{ClusterId, TxnId, boxed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// It must be taken before a node is asked what it holds.
#[derive(Default)]
pub(crate) struct Census {
    pub(crate) last_lease: u32,
    /// The latest report of each lease that still holds something.
    pub(crate) leases: BTreeMap<u32, Arc<Report>>,
    pub(crate) deciding: BTreeMap<u64, Phase>,
}

impl Census {
    /// Whether it is of an earlier epoch, or had ended when the census was taken.
    pub(crate) fn is_over(&self, cluster: ClusterId, epoch: u64, txn: &TxnId) -> bool {
        let is_given_up = match self.leases.get(&lease_of(txn.number)) {
            Some(report) => {
                (txn.number <= report.last || Bug::SweepUnreported.is_on()) && !report.open.contains_key(&txn.number)
            }
            None => lease_of(txn.number) <= self.last_lease,
        };
        let is_deciding = self.deciding.contains_key(&txn.number)
            && !(Bug::SweepIgnoresDeciding.is_on() && lease_of(txn.number) != OWN_LEASE);
        txn.cluster == cluster && (txn.epoch < epoch || (txn.epoch == epoch && is_given_up && !is_deciding))
    }
}

/// A transaction that only the leader may end. The sweep leaves it alone until this is dropped.
pub(crate) struct Taken {
    pub(crate) sequencer: Arc<Sequencer>,
    pub(crate) id: TxnId,
}

impl Drop for Taken {
    fn drop(&mut self) {
        // Its record may be in the log without anybody here knowing, so the next leader must decide.
        if self.sequencer.check().is_ok() && !std::thread::panicking() {
            self.sequencer.deciding.lock().remove(&self.id.number);
        }
    }
}

impl Sequencer {
    pub(crate) fn take_txn(self: &Arc<Self>, number: u64) -> Taken {
        self.deciding.lock().insert(number, Phase::Deciding);
        Taken { sequencer: Arc::clone(self), id: self.txn_id(number) }
    }

    /// A new transaction of the leader itself.
    pub(crate) fn own_txn(self: &Arc<Self>) -> Taken {
        // No census may see its number before it is taken.
        let mut running = self.running.lock();
        self.take_txn(running.next_number())
    }

    pub(crate) fn census(&self) -> Census {
        let (last_lease, mut leases) = self.leases.lock().reports();
        leases.insert(OWN_LEASE, Arc::new(self.running.lock().report()));
        // This is read last, because a commit is taken before its gateway lets go of it.
        Census { last_lease, leases, deciding: self.deciding.lock().clone() }
    }

    /// Every transaction that was open at its gateway's latest report, or of which nodes must still be told; by id.
    pub fn transactions(&self) -> Vec<ListedTransaction> {
        let (census, mut listed) = (self.census(), BTreeMap::new());
        let bare = |id, phase| ListedTransaction { id, pid: None, phase, since_us: None, waiting_for: Vec::new() };
        for (number, open) in census.leases.values().flat_map(|report| &report.open) {
            let (id, phase) = (self.txn_id(*number), census.deciding.get(number).copied().unwrap_or(open.phase));
            listed.insert(
                id,
                ListedTransaction { pid: open.owner.pid(), since_us: Some(open.since_us), ..bare(id, phase) },
            );
        }
        for (id, phase, node) in self.owed.lock().everything() {
            listed.entry(id).or_insert_with(|| bare(id, phase)).waiting_for.push(node);
        }
        listed.into_values().collect()
    }

    /// Waits for the end of the transactions that the sessions of all servers have open now.
    #[boxed]
    pub async fn open_transactions_ended(&self) {
        let open = || {
            self.transactions()
                .into_iter()
                .filter(|txn| txn.pid.is_some())
                .map(|txn| txn.id)
                .collect::<BTreeSet<TxnId>>()
        };
        let awaited = open();
        self.wait_while(|| !awaited.is_disjoint(&open())).await;
    }
}
