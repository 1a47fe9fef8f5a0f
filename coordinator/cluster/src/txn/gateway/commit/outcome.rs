//! How a commit whose lease has ended learns its outcome: it asks under the next lease of its server.

use crate::runtime::timeout;
use crate::txn::Cluster;
use crate::txn::leader::{Answer, Request, Verdict};
use proto::{CommitSeq, Result, TxnId};
use std::sync::{Arc, Weak};

/// Links the leases that one server has, one after the other.
#[derive(Default)]
pub struct Succession(tokio::sync::watch::Sender<Weak<Cluster>>);

impl Succession {
    /// To be called with each new lease, before it runs transactions.
    pub fn publish(self: &Arc<Self>, cluster: &Arc<Cluster>) {
        cluster.succession.get_or_init(|| Arc::clone(self));
        self.0.send_replace(Arc::downgrade(cluster));
    }
}

impl Cluster {
    /// `after` is a snapshot from before the commit was sent. `None` if no leader answers in time.
    pub(crate) async fn ask_outcome(&self, txn: TxnId, after: CommitSeq) -> Option<Result<CommitSeq>> {
        let mut leases = self.succession.get()?.0.subscribe();
        let asking = async {
            loop {
                let next = leases.borrow_and_update().upgrade();
                if let Some(next) = next.filter(|next| (next.epoch, next.lease) > (self.epoch, self.lease))
                    && let Ok(Answer::Verdict(Verdict::Ended(outcome))) =
                        next.leader.call(Request::Outcome { txn, after }).await
                {
                    proto::mark!("recovery: the next lease tells the outcome of a commit");
                    return Some(outcome);
                }
                leases.changed().await.ok()?;
            }
        };
        timeout(self.options.resolve_timeout, asking).await.ok()?
    }
}
