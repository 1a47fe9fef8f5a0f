//! How leases begin and end. A lease is one gateway's ordered stream of requests, with all that it holds through them.
//!
//! Invariants
//! - No request of an ended lease is taken. A commit that was taken is finished.
//! - What a lease holds is released after its last request has finished.
//! - A server gets a lease only after its former one is released, because both may use the same pids.

use super::updates::Sent;
use crate::sequencer::Sequencer;
use crate::sequencer::holdings::Holdings;
use crate::sequencer::state::{ListedLease, Revocable};
use cluster::Snapshot;
use cluster::errors::{lease_ended, not_decided};
use cluster::leader::{Answer, Leader, Notice, Request, Update, Verdict, Welcome};
use cluster::running::{LEASE_MAX, OWN_LEASE};
use futures::FutureExt;
use futures::future::{BoxFuture, JoinAll, join_all};
use parking_lot::{Mutex, RwLock};
use proto::failpoint::Bug;
use proto::{Error, Result, SqlState};
use std::future::ready;
use std::sync::{Arc, Weak};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// The leader's end of a lease. A gateway in the same process calls it directly. Dropping it ends the lease.
pub struct Lease {
    sequencer: Arc<Sequencer>,
    ended: CancellationToken,
    /// `None` once it has ended. Each request under way shares it.
    holdings: RwLock<Option<Arc<Holdings>>>,
    sent: Mutex<Sent>,
}

impl Sequencer {
    /// The lease of the gateway in the leader's own process. There must be only one.
    pub fn own_lease(self: &Arc<Self>) -> Arc<Lease> {
        Lease::new(self, OWN_LEASE, Vec::new())
    }

    /// Gives a lease to the gateway of another server. Ends its former lease first, and waits for that one's commits.
    ///
    /// # Errors
    /// The leadership has ended.
    pub async fn join(self: &Arc<Self>, server: u64) -> Result<(Arc<Lease>, Welcome)> {
        loop {
            self.end_leases(|other| other == server && !Bug::JoinKeepsFormer.is_on()).await;
            if let Some((number, lease)) = self.grant(server)? {
                let update = lease.update().await?;
                return Ok((lease, Welcome { epoch: self.epoch, lease: number, update }));
            }
        }
    }

    /// `None` while the server has a lease.
    fn grant(self: &Arc<Self>, server: u64) -> Result<Option<(u32, Arc<Lease>)>> {
        self.check()?;
        let mut leases = self.leases.lock();
        if self.stop.is_cancelled() {
            return Err(lease_ended());
        }
        if leases.last == LEASE_MAX {
            let error = Error::new(SqlState::ADMIN_SHUTDOWN, "the leader has used up its lease numbers");
            self.log.resign(&error);
            return Err(error);
        }
        if leases.listed.values().any(|listed| listed.server == server) && !Bug::JoinKeepsFormer.is_on() {
            return Ok(None);
        }
        leases.last += 1;
        let (number, released) = (leases.last, CancellationToken::new());
        let lease = Lease::new(self, number, vec![self.sequence.read()]);
        leases.listed.insert(
            number,
            ListedLease { server, lease: Arc::<Lease>::downgrade(&lease), report: Arc::default(), released },
        );
        Ok(Some((number, lease)))
    }

    pub fn end_lease_of(&self, server: u64) {
        drop(self.end_leases(|other| other == server));
    }

    /// Ends the leases of these servers at once. The future waits until they are released.
    pub(crate) fn end_leases(&self, is_chosen: impl Fn(u64) -> bool) -> JoinAll<WaitForCancellationFutureOwned> {
        let (leases, released): (Vec<_>, Vec<_>) = {
            let leases = self.leases.lock();
            let chosen = leases.listed.values().filter(|listed| is_chosen(listed.server));
            chosen.map(|listed| (listed.lease.clone(), listed.released.clone().cancelled_owned())).unzip()
        };
        leases.iter().filter_map(Weak::upgrade).for_each(|lease| lease.revoke());
        join_all(released)
    }
}

impl Lease {
    fn new(sequencer: &Arc<Sequencer>, number: u32, snapshots: Vec<Arc<Snapshot>>) -> Arc<Lease> {
        let ended = sequencer.ended.child_token();
        let holdings =
            RwLock::new(Some(Arc::new(Holdings::new(Arc::clone(sequencer), number, ended.clone(), snapshots))));
        Arc::new(Lease { sequencer: Arc::clone(sequencer), ended, holdings, sent: Mutex::default() })
    }

    /// What the gateway's mirror lacks, as soon as it is certain that nobody else leads.
    ///
    /// # Errors
    /// The lease has ended.
    pub async fn update(&self) -> Result<Update> {
        self.sync().await?;
        Ok(self.sent.lock().advance(&self.sequencer))
    }

    pub fn end(&self) {
        let holdings = self.holdings.write().take();
        self.ended.cancel();
        if let Some(holdings) = holdings
            && Bug::UnlockAtLeaseEnd.is_on()
        {
            holdings.release_all();
        }
    }

    /// Waits until the lease or the leadership has ended.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    fn holdings(&self) -> Result<Arc<Holdings>> {
        self.sequencer.check()?;
        self.holdings.read().clone().ok_or_else(lease_ended)
    }
}

impl Leader for Lease {
    fn call(&self, request: Request) -> BoxFuture<'static, Result<Answer>> {
        match (self.holdings(), request) {
            (_, Request::LockAndCommit(lock, mut request)) => {
                request.lock = Some(lock);
                self.call(Request::Commit(request))
            }
            (_, Request::CommitById(request)) => self.call(Request::Commit(request.into())),
            (Err(_), Request::Commit(_)) if !Bug::EndedLeaseCommits.is_on() => {
                Box::pin(ready(Ok(Answer::Verdict(Verdict::Ended(Err(not_decided()))))))
            }
            (holdings, Request::Commit(request)) => {
                let verdict = self.sequencer.take_txn(request.txn).commit(request, holdings.ok());
                Box::pin(verdict.map(|verdict| Ok(Answer::Verdict(verdict))))
            }
            (Err(error), _) => Box::pin(ready(Err(error))),
            (Ok(holdings), request) => Box::pin(async move {
                tokio::select! {
                    biased;
                    answer = holdings.answer(request) => answer,
                    () = holdings.ended.cancelled() => holdings.sequencer.check().and(Err(lease_ended())),
                }
            }),
        }
    }

    fn notify(&self, notice: Notice) {
        if let Ok(holdings) = self.holdings() {
            holdings.take_notice(notice);
        }
    }

    fn sync(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.sequencer.confirm_leadership().await.inspect_err(|reason| self.sequencer.end(reason.clone()))?;
            self.holdings().map(drop)
        })
    }
}

impl Revocable for Lease {
    fn revoke(&self) {
        self.end();
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.end();
    }
}
