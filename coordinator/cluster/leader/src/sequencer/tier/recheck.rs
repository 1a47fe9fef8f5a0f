//! Has the nodes read again the sets that they report as damaged. A node that succeeds withdraws its report, so the status recovers soon
//! after an object was put back.

use crate::sequencer::Sequencer;
use cluster::runtime::sleep;
use parking_lot::Mutex;
use proto::tier::SetAccess;
use proto::{NodeReplicas, ReplicaId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const ROUND_PAUSE: Duration = Duration::from_secs(3);
/// It limits the requests to a bucket that has lost everything.
const REPLICA_PAUSE: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_hours(24);

/// When each replica may next read its whole set, and the pause that leads there.
type Backoffs = Mutex<BTreeMap<ReplicaId, (Duration, Duration)>>;

impl Sequencer {
    pub(super) fn recheck_damaged_sets(self: &Arc<Self>) {
        let backoffs = Arc::new(Backoffs::default());
        self.repeat(ROUND_PAUSE, move |sequencer| sequencer.recheck_sets(Arc::clone(&backoffs)));
    }

    async fn recheck_sets(self: Arc<Self>, backoffs: Arc<Backoffs>) {
        let former = std::mem::take(&mut *backoffs.lock());
        for link in self.nodes.all() {
            let damaged = link.report().map(|(_, usage)| usage.tier.damaged_sets).unwrap_or_default();
            for id in damaged {
                sleep(REPLICA_PAUSE).await;
                let (mut due_at, mut pause) = former.get(&id).copied().unwrap_or((Duration::ZERO, ROUND_PAUSE));
                let snapshot = self.sequence.read();
                // The sizes show cheaply that an object is still missing. Only wrong bytes take a whole read to find.
                if due_at <= self.clock.elapsed()
                    && link.digest(id, snapshot.seq(), SetAccess::Refer).await.is_ok()
                    && link.digest(id, snapshot.seq(), SetAccess::Read).await.is_err()
                {
                    pause = BACKOFF_MAX.min(2 * pause);
                    due_at = self.clock.elapsed() + pause;
                }
                backoffs.lock().insert(id, (due_at, pause));
            }
        }
    }
}
