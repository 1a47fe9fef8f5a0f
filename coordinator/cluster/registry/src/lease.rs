//! The server's current lease: how it begins, how sessions wait for one, and the mail that comes through it.

use crate::SessionRegistry;
use cluster::admin::Mail;
use gateway::Cluster;
use proto::{Error, Result, SqlState};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::task::JoinSet;

/// Longer than a failover takes. Then the client is told that nobody leads.
const WAIT_MAX: Duration = Duration::from_secs(5);

impl SessionRegistry {
    /// Sets the source of the `57P03` that clients get without a lease. Only the first call has an effect.
    pub fn refuse_with(&self, refusal: impl Fn() -> Error + Send + Sync + 'static) {
        self.refusal.get_or_init(|| Box::new(refusal));
    }

    /// Sessions use `cluster` from now on. The former lease must have ended.
    ///
    /// # Errors
    /// When this lease has ended, too.
    pub async fn attach(self: &Arc<Self>, cluster: Arc<Cluster>) -> Result<()> {
        let mut former = std::mem::take(&mut *self.mail_task.lock());
        former.shutdown().await;
        self.delivered_count.send_replace(0);
        cluster.open_mailbox(self.server).await?;
        self.mail_task.lock().spawn(fetch_mail(Arc::downgrade(self), Arc::clone(&cluster)));
        self.cluster.send_replace(Some(cluster));
        Ok(())
    }

    /// The cluster of the latest lease, which may have ended.
    ///
    /// # Errors
    /// `57P03` before the first lease.
    pub fn latest(&self) -> Result<Arc<Cluster>> {
        let latest = self.cluster.borrow().clone();
        latest.ok_or_else(|| self.refusal())
    }

    pub fn has_lease(&self) -> bool {
        self.cluster.borrow().as_ref().is_some_and(|cluster| !cluster.has_ended())
    }

    /// A cluster that shows everything which any server had committed before this call.
    ///
    /// # Errors
    /// `57P03` when there is no lease for five seconds.
    pub async fn synced(&self) -> Result<Arc<Cluster>> {
        let mut leases = self.cluster.subscribe();
        let found = async {
            loop {
                let latest = leases.borrow_and_update().clone();
                if let Some(cluster) = latest
                    && cluster.sync().await.is_ok()
                {
                    return Some(cluster);
                }
                leases.changed().await.ok()?;
            }
        };
        tokio::time::timeout(WAIT_MAX, found).await.ok().flatten().ok_or_else(|| self.refusal())
    }

    fn refusal(&self) -> Error {
        match self.refusal.get() {
            Some(refusal) => refusal(),
            None => Error::new(SqlState::CANNOT_CONNECT_NOW, "the database system is starting up"),
        }
    }

    /// Has this server get the notifications of a database, and waits until those that were sent so far are delivered.
    pub(crate) async fn subscribe(&self, cluster: &Cluster, database: &str) -> Result<()> {
        let posted_count = cluster.subscribe(database).await?;
        let mut delivered = self.delivered_count.subscribe();
        crate::failover::unless_ended(cluster, async {
            // The sender lives as long as `self`.
            let _ = delivered.wait_for(|count| *count >= posted_count).await;
            Ok(())
        })
        .await
    }
}

/// Runs until the lease ends.
async fn fetch_mail(registry: Weak<SessionRegistry>, cluster: Arc<Cluster>) {
    let (mut backlog, mut replies) = (Vec::new(), JoinSet::new());
    while let Ok(all) = cluster.receive_mail(backlog).await {
        let Some(registry) = registry.upgrade() else { return };
        let count = all.len() as u64;
        for mail in all {
            match mail {
                Mail::Notifications(notifications) => {
                    registry.channels.lock().deliver(&notifications, &cluster, |pid| registry.role_of(&cluster, pid));
                }
                Mail::Question { id, body } => {
                    replies.spawn(Arc::clone(&registry).reply(Arc::clone(&cluster), id, body));
                }
            }
        }
        registry.delivered_count.send_modify(|delivered| *delivered += count);
        while replies.try_join_next().is_some() {}
        backlog = registry.channels.lock().backlog();
    }
}
