//! What a session keeps for its client across transactions: notices, prepared statements, channels and advisory locks.

use crate::state::sequences::Given;
use crate::state::transaction::TransactionState;
use cluster::locks::Wanted;
use parking_lot::Mutex;
use proto::{Error, SqlState};
use registry::{Presence, Subscription};
use service::statistics::SessionStatistics;
use service::{Notice, Statements};
use std::sync::Arc;

pub struct Client {
    pub presence: Presence,
    pub statistics: Arc<SessionStatistics>,
    /// Whether it has connected with `replication=database`.
    pub is_replication: bool,
    pub statements: Statements,
    /// `statement_timestamp()`.
    pub statement_started_us: i64,
    pub notices: Vec<Notice>,
    /// From plans, which cannot reach the session.
    pub late_notices: Arc<Mutex<Vec<Notice>>>,
    pub subscription: Subscription,
    /// Those that last until they are released, each as often as it was taken.
    pub advisory_locks_count: usize,
    /// What it got of sequences.
    pub(crate) given: Arc<Mutex<Given>>,
}

impl Client {
    pub(crate) fn new(
        presence: Presence,
        statistics: SessionStatistics,
        subscription: Subscription,
        notices: Vec<Notice>,
        is_replication: bool,
    ) -> Client {
        let (statements, late_notices, given) = Default::default();
        Client {
            presence,
            statistics: Arc::new(statistics),
            is_replication,
            statements,
            notices,
            late_notices,
            subscription,
            advisory_locks_count: 0,
            statement_started_us: 0,
            given,
        }
    }

    pub fn notice(&mut self, txn: &TransactionState, notice: Notice) {
        if txn.variables.sends(notice.severity) {
            self.notices.push(notice);
        }
    }

    pub(crate) fn terminate(&self, reason: &str) -> Error {
        self.presence.ended.cancel();
        Error::new(SqlState::ADMIN_SHUTDOWN, format!("terminating connection because {reason}"))
    }

    /// Must follow each change of the session's channels or advisory locks.
    pub fn update_pin(&mut self, txn: &TransactionState) {
        let holds = self.advisory_locks_count > 0 || self.subscription.listening().next().is_some();
        self.presence.pin_to(holds.then_some(&*txn.cluster));
    }

    /// Returns whether the session had it.
    pub fn release_advisory_lock(&mut self, txn: &TransactionState, lock: &Wanted) -> bool {
        let was_held = txn.cluster.locks().release(lock.owner, &lock.object, lock.mode, lock.term);
        self.advisory_locks_count = self.advisory_locks_count.saturating_sub(was_held.into());
        self.update_pin(txn);
        was_held
    }

    /// On return they are free for the sessions of every server.
    pub async fn release_advisory_locks(&mut self, txn: &TransactionState) {
        txn.cluster.locks().release_session(txn.lock_owner());
        let held_count = std::mem::take(&mut self.advisory_locks_count);
        self.update_pin(txn);
        if held_count > 0 {
            // The end of the lease releases them too.
            let _ = txn.cluster.sync().await;
        }
    }
}
