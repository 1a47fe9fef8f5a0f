//! The planned end of a leadership, as when its process is about to stop.
//!
//! The gateways are told first, and give every commit a record from then on. So the next leader can tell the outcome of each
//! commit that the handover cuts short, and no client is left in doubt.

use crate::membership::Coordinator;
use cluster::runtime::{sleep, timeout};
use consensus::{ELECTION_TICKS, Standing};
use proto::{Error, SqlState, boxed};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Within this time an idle gateway has fetched an update, and has then reported its open transactions.
const REPORT_DELAY: Duration = Duration::from_millis(300);
/// How long a leader that does not stop waits for open transactions.
const PATIENCE: Duration = Duration::from_secs(2);

impl Coordinator {
    /// From now on this process is not ready, and leaves the lead to others.
    pub fn announce_stop(&self) {
        self.health.state.lock().own.is_stopping = true;
        self.update_candidacy();
    }

    pub async fn hand_over(&self) {
        self.hand_over_within(PATIENCE).await;
    }

    /// Gives the transactions that are open on any server so long to end, and then waits until another member leads. Does
    /// nothing unless this coordinator leads and another could.
    #[boxed]
    pub async fn hand_over_within(&self, patience: Duration) {
        let Some(sequencer) = self.health.sequencer().filter(|_| !self.successors().is_empty()) else { return };
        sequencer.is_handing_over.store(true, Ordering::Relaxed);
        sleep(REPORT_DELAY).await;
        let _ = timeout(patience.max(REPORT_DELAY), sequencer.open_transactions_ended()).await;
        let (standing, successors) = (self.driver.standing().borrow().clone(), self.successors());
        match standing {
            Standing::Leading { leadership, .. } if !successors.is_empty() => {
                proto::mark!("recovery: a leader hands the lead over");
                tracing::info!("this coordinator hands the lead over");
                leadership.hand_over(
                    &Error::new(SqlState::ADMIN_SHUTDOWN, "the leader has handed over to another server"),
                    successors,
                );
                let _ =
                    timeout(self.options.raft_tick * 3 * ELECTION_TICKS, self.succeeded(self.driver.member())).await;
            }
            _ => sequencer.is_handing_over.store(false, Ordering::Relaxed),
        }
    }

    fn successors(&self) -> Vec<u64> {
        let (voters, mut reports) = (self.driver.voters(), self.recent_reports());
        reports.retain(|member, report| voters.contains(member) && report.may_lead && !report.is_stopping);
        reports.into_keys().collect()
    }
}
