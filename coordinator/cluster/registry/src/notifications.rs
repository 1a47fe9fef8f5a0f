//! LISTEN, UNLISTEN and NOTIFY. All three take effect when their transaction commits. A notification then goes through the leader
//! to every session that listens to its channel in the same database, the sender's own included.
//!
//! Invariants
//! - What is rolled back is neither sent nor listened to.
//! - All listeners get notifications in the same order.
//! - On the channel of alerts, only the owner of a group of rules speaks for it, and only those who may see the group hear of it.
//! - No more than `UNREAD_BYTES_MAX` wait for a client, but for what is on its way: a transaction that would exceed it does not
//!   commit.

use crate::SessionRegistry;
use catalog::RuleGroup;
use cluster::admin::{Backlog, Notifications};
use gateway::Cluster;
use proto::{Error, Result, SqlState};
use service::{Inbox, Notification};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use syntax::ast::ChannelStmt;

/// Of one client that does not end its transaction, and of what one transaction sends.
const UNREAD_BYTES_MAX: usize = 32 << 20;
/// The leader is told of listeners that have more unread than this.
const REPORTED_BYTES_MIN: usize = 1 << 20;
/// A payload is shorter, as in PostgreSQL.
const PAYLOAD_BYTES_MAX: usize = 8000;
/// Of one session.
const CHANNELS_MAX: usize = 100_000;

/// A database and a channel.
type Key = (String, String);

/// Who listens on this server.
#[derive(Default)]
pub(crate) struct Channels {
    /// The inboxes are by pid.
    listeners: BTreeMap<Key, BTreeMap<i32, Arc<Inbox>>>,
    /// Channels that may have a backlog.
    watched: BTreeSet<Key>,
}

impl Channels {
    /// `role_of` gives the role that a session has logged in as.
    pub(crate) fn deliver(
        &mut self,
        notifications: &Notifications,
        cluster: &Cluster,
        role_of: impl Fn(i32) -> Option<String>,
    ) {
        let catalog = cluster.catalog();
        for (channel, payload) in &notifications.sent {
            let key = (notifications.database.clone(), channel.clone());
            let Some(inboxes) = self.listeners.get(&key) else { continue };
            let sent =
                Arc::new(Notification { channel: channel.clone(), payload: payload.clone(), pid: notifications.pid });
            let alerting = (channel == RuleGroup::CHANNEL).then(|| catalog.group_of_alert(&key.0, payload));
            let may_hear = |pid: i32| match alerting {
                Some(group) => group.zip(role_of(pid)).is_some_and(|(group, role)| catalog.may_see_rules(&role, group)),
                None => true,
            };
            inboxes.iter().filter(|(pid, _)| may_hear(**pid)).for_each(|(_, inbox)| inbox.put(Arc::clone(&sent)));
            self.watched.insert(key);
        }
    }

    pub(crate) fn backlog(&mut self) -> Vec<Backlog> {
        let mut all = Vec::new();
        for key in std::mem::take(&mut self.watched) {
            if let Some(bytes) = self.unread_bytes(&key).filter(|bytes| *bytes > REPORTED_BYTES_MIN) {
                all.push(Backlog { database: key.0.clone(), channel: key.1.clone(), bytes });
                self.watched.insert(key);
            }
        }
        all
    }

    /// Of the listener that has the most. `None` if nobody listens.
    fn unread_bytes(&self, key: &Key) -> Option<usize> {
        self.listeners.get(key)?.values().map(|inbox| inbox.bytes()).max()
    }
}

/// What a session listens to. It listens no more when this is dropped.
pub struct Subscription {
    registry: Arc<SessionRegistry>,
    database: String,
    pid: i32,
    /// `None`: its client cannot be told anything between statements.
    inbox: Option<Arc<Inbox>>,
    listening: BTreeSet<String>,
    /// Those of `listening` that were added for a commit that is under way.
    provisional: Vec<String>,
}

/// The LISTENs, UNLISTENs and NOTIFYs of one transaction, in their order.
#[derive(Default)]
pub struct ChannelChanges {
    changes: Vec<Change>,
    sent: Vec<Arc<Notification>>,
    /// Those in `sent`: the same one is sent once.
    known: HashSet<Arc<Notification>>,
    sent_bytes: usize,
}

/// How far a [`ChannelChanges`] had come.
#[derive(Debug, Clone, Copy)]
pub struct ChannelMark {
    changes_count: usize,
    sent_count: usize,
}

enum Change {
    Listen(String),
    Unlisten(Option<String>),
}

impl ChannelChanges {
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.sent.is_empty()
    }

    pub fn mark(&self) -> ChannelMark {
        ChannelMark { changes_count: self.changes.len(), sent_count: self.sent.len() }
    }

    pub fn roll_back_to(&mut self, mark: ChannelMark) {
        self.changes.truncate(mark.changes_count);
        for notification in self.sent.drain(mark.sent_count.min(self.sent.len())..) {
            self.sent_bytes -= notification.bytes();
            self.known.remove(&notification);
        }
    }

    fn sent_channels(&self) -> BTreeSet<String> {
        self.sent.iter().map(|sent| sent.channel.clone()).collect()
    }
}

impl Subscription {
    pub fn new(registry: Arc<SessionRegistry>, database: String, pid: i32) -> Subscription {
        Subscription { registry, database, pid, inbox: None, listening: BTreeSet::new(), provisional: Vec::new() }
    }

    pub fn deliver_to(&mut self, inbox: Arc<Inbox>) {
        self.inbox = Some(inbox);
    }

    pub fn listening(&self) -> impl Iterator<Item = &str> {
        self.listening.iter().map(String::as_str)
    }

    /// # Errors
    /// `0A000` without an inbox, `54000` for too many channels.
    pub fn listen(&self, pending: &mut ChannelChanges, channel: &str) -> Result<()> {
        if self.inbox.is_none() {
            return Err(Error::unsupported("LISTEN over Arrow Flight")
                .hint("Listen on a connection that uses the PostgreSQL protocol."));
        }
        self.change(pending, Change::Listen(channel.to_owned()))
    }

    /// `None` stands for all channels.
    ///
    /// # Errors
    /// `54000` for too many changes in one transaction.
    pub fn unlisten(&self, pending: &mut ChannelChanges, channel: Option<String>) -> Result<()> {
        self.change(pending, Change::Unlisten(channel))
    }

    fn change(&self, pending: &mut ChannelChanges, change: Change) -> Result<()> {
        let listening = if matches!(change, Change::Listen(_)) { self.listening.len() } else { 0 };
        if listening + pending.changes.len() >= CHANNELS_MAX {
            let text = format!("a session cannot listen to more than {CHANNELS_MAX} channels");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        pending.changes.push(change);
        Ok(())
    }

    /// # Errors
    /// `22023` for a channel or a payload that cannot be, `54000` for too much in one transaction.
    pub fn notify(&self, pending: &mut ChannelChanges, channel: &str, payload: &str) -> Result<()> {
        let invalid = |text: &str| Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
        if channel.is_empty() {
            return invalid("channel name cannot be empty");
        }
        if channel.len() >= ChannelStmt::NAME_BYTES_MAX {
            return invalid("channel name too long");
        }
        if payload.len() >= PAYLOAD_BYTES_MAX {
            return invalid("payload string too long");
        }
        let notification = Notification { channel: channel.to_owned(), payload: payload.to_owned(), pid: self.pid };
        let notification = Arc::new(notification);
        if !pending.known.insert(notification.clone()) {
            return Ok(());
        }
        pending.sent_bytes += notification.bytes();
        pending.sent.push(notification);
        if pending.sent_bytes > UNREAD_BYTES_MAX { Err(full()) } else { Ok(()) }
    }

    /// The commit that `prepare` was called for has failed.
    pub fn forget(&mut self) {
        for channel in std::mem::take(&mut self.provisional) {
            self.remove(&channel);
        }
    }

    /// Before the transaction commits: starts to listen, so that nothing is missed. Returns what is to be sent with the commit.
    ///
    /// # Errors
    /// `54000` when a client that listens has not taken what it was sent; `42501` for an alert of another role's group; the end
    /// of the lease.
    pub async fn prepare(&mut self, pending: &ChannelChanges, cluster: &Cluster) -> Result<Option<Notifications>> {
        let added = pending.changes.iter().filter_map(|change| match change {
            Change::Listen(channel) if !self.listening.contains(channel) => Some(channel.clone()),
            _ => None,
        });
        let added = added.collect::<Vec<_>>();
        if !added.is_empty() {
            self.registry.subscribe(cluster, &self.database).await?;
            added.into_iter().for_each(|channel| self.add(channel));
        }
        if pending.sent.is_empty() {
            return Ok(None);
        }
        self.check_alerts(pending, cluster)?;
        let elsewhere = cluster.unread_bytes(&self.database, pending.sent_channels()).await?;
        if elsewhere.max(self.unread_here(pending).unwrap_or(0)) + pending.sent_bytes > UNREAD_BYTES_MAX {
            return Err(full());
        }
        let sent = pending.sent.iter().map(|sent| (sent.channel.clone(), sent.payload.clone())).collect();
        Ok(Some(Notifications { database: self.database.clone(), pid: self.pid, sent }))
    }

    /// The transaction has committed. On return, this server's listeners have its notifications.
    pub async fn commit(&mut self, mut pending: ChannelChanges, cluster: &Cluster) {
        let mut removed = BTreeSet::new();
        for change in std::mem::take(&mut pending.changes) {
            match change {
                Change::Listen(channel) => {
                    removed.remove(&channel);
                }
                Change::Unlisten(Some(channel)) => {
                    removed.insert(channel);
                }
                Change::Unlisten(None) => removed.clone_from(&self.listening),
            }
        }
        removed.iter().for_each(|channel| self.remove(channel));
        let has_listeners = self.unread_here(&pending).is_some();
        self.provisional.clear();
        if has_listeners {
            // If the lease ends, so do the sessions that listen.
            let _ = self.registry.subscribe(cluster, &self.database).await;
        }
    }

    fn check_alerts(&self, pending: &ChannelChanges, cluster: &Cluster) -> Result<()> {
        let catalog = cluster.catalog();
        let is_own = |payload: &str| {
            let known = catalog.group_of_alert(&self.database, payload).zip(self.registry.role_of(cluster, self.pid));
            known.is_some_and(|(group, role)| catalog.acts_as(&role, &group.owner))
        };
        if pending.sent.iter().all(|sent| sent.channel != RuleGroup::CHANNEL || is_own(&sent.payload)) {
            return Ok(());
        }
        let text = format!("channel \"{}\" is reserved for the alerts of rules", RuleGroup::CHANNEL);
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
    }

    /// The most that a listener of this server has unread, among those that the transaction notifies.
    fn unread_here(&self, pending: &ChannelChanges) -> Option<usize> {
        let (sent, channels) = (pending.sent_channels(), self.registry.channels.lock());
        sent.into_iter().filter_map(|channel| channels.unread_bytes(&(self.database.clone(), channel))).max()
    }

    fn add(&mut self, channel: String) {
        let Some(inbox) = &self.inbox else { return };
        let key = (self.database.clone(), channel.clone());
        self.registry.channels.lock().listeners.entry(key).or_default().insert(self.pid, inbox.clone());
        self.listening.insert(channel.clone());
        self.provisional.push(channel);
    }

    fn remove(&mut self, channel: &str) {
        if !self.listening.remove(channel) {
            return;
        }
        let mut channels = self.registry.channels.lock();
        let key = (self.database.clone(), channel.to_owned());
        if let Some(sessions) = channels.listeners.get_mut(&key) {
            sessions.remove(&self.pid);
            if sessions.is_empty() {
                channels.listeners.remove(&key);
            }
        }
        drop(channels);
        if let Some(inbox) = &self.inbox {
            inbox.leave_out(channel);
        }
    }

    /// At once, whatever becomes of the transaction.
    pub fn unlisten_all(&mut self) {
        for channel in self.listening.clone() {
            self.remove(&channel);
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.unlisten_all();
    }
}

fn full() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many notifications in the NOTIFY queue")
}

#[cfg(test)]
mod tests {
    use super::*;
    use leader::lease::testing::World;
    use proto::sql_port::SqlPort;
    use proto::{ManualClock, SystemRng};
    use service::Cancels;
    use service::statistics::StatementStatistics;

    async fn registry() -> (World, Arc<SessionRegistry>) {
        let (world, cluster, _) = World::with_table(1).await;
        let statistics = Arc::new(StatementStatistics::new(Arc::new(ManualClock::default())));
        let registry = SessionRegistry::new(1, SqlPort::default(), Cancels::new(Arc::new(SystemRng)), statistics);
        registry.attach(cluster).await.unwrap();
        (world, registry)
    }

    /// A session, and its open transaction.
    struct Subscriber {
        subscription: Subscription,
        pending: ChannelChanges,
    }

    impl Subscriber {
        fn listen(&mut self, channel: &str) {
            self.subscription.listen(&mut self.pending, channel).unwrap();
        }

        fn notify(&mut self, channel: &str, payload: &str) {
            self.subscription.notify(&mut self.pending, channel, payload).unwrap();
        }
    }

    fn subscriber(registry: &Arc<SessionRegistry>, database: &str, pid: i32) -> (Subscriber, Arc<Inbox>) {
        let mut subscription = Subscription::new(registry.clone(), database.to_owned(), pid);
        let inbox = Arc::new(Inbox::default());
        subscription.deliver_to(inbox.clone());
        (Subscriber { subscription, pending: ChannelChanges::default() }, inbox)
    }

    async fn commit(Subscriber { subscription, pending }: &mut Subscriber) -> Result<()> {
        let cluster = subscription.registry.latest()?;
        if let Some(notifications) = subscription.prepare(pending, &cluster).await? {
            cluster.notify(notifications).await?;
        }
        subscription.commit(std::mem::take(pending), &cluster).await;
        Ok(())
    }

    fn taken(inbox: &Inbox) -> Vec<String> {
        inbox.take().iter().map(|found| format!("{} {} {}", found.pid, found.channel, found.payload)).collect()
    }

    #[tokio::test]
    async fn a_notification_reaches_whoever_listens_in_its_database() {
        let (_world, registry) = registry().await;
        let (mut a, inbox_a) = subscriber(&registry, "d", 1);
        let (mut b, inbox_b) = subscriber(&registry, "d", 2);
        let (mut other, inbox_other) = subscriber(&registry, "e", 3);
        for subscription in [&mut a, &mut b, &mut other] {
            subscription.listen("jobs");
            commit(subscription).await.unwrap();
        }
        a.notify("jobs", "1");
        a.notify("others", "1");
        a.notify("jobs", "2");
        a.notify("jobs", "1");
        assert!(taken(&inbox_b).is_empty(), "nothing is sent before the commit");
        commit(&mut a).await.unwrap();
        assert_eq!(taken(&inbox_a), ["1 jobs 1", "1 jobs 2"]);
        assert_eq!(taken(&inbox_b), ["1 jobs 1", "1 jobs 2"]);
        assert!(taken(&inbox_other).is_empty());
        drop(b);
        a.subscription.unlisten_all();
        assert_eq!(registry.channels.lock().listeners.len(), 1);
    }

    #[tokio::test]
    async fn a_savepoint_or_a_failed_commit_takes_changes_back() {
        let (_world, registry) = registry().await;
        let (mut a, inbox) = subscriber(&registry, "d", 1);
        a.listen("c");
        a.notify("c", "kept");
        let mark = a.pending.mark();
        a.notify("c", "lost");
        a.subscription.unlisten(&mut a.pending, None).unwrap();
        a.pending.roll_back_to(mark);
        a.notify("c", "lost");
        commit(&mut a).await.unwrap();
        assert_eq!(taken(&inbox), ["1 c kept", "1 c lost"]);

        a.listen("c");
        a.listen("never");
        a.subscription.prepare(&a.pending, &registry.latest().unwrap()).await.unwrap();
        a.subscription.forget();
        assert_eq!(a.subscription.listening().collect::<Vec<_>>(), ["c"]);
    }

    #[tokio::test]
    async fn a_client_that_takes_nothing_stops_the_sender_not_the_server() {
        let (_world, registry) = registry().await;
        let (mut listener, inbox) = subscriber(&registry, "d", 1);
        listener.listen("c");
        commit(&mut listener).await.unwrap();
        let payload = "x".repeat(UNREAD_BYTES_MAX - 10_000);
        inbox.put(Arc::new(Notification { channel: "c".to_owned(), payload, pid: 2 }));
        let (mut sender, _) = subscriber(&registry, "d", 2);
        sender.notify("c", &"x".repeat(7990));
        commit(&mut sender).await.unwrap();
        assert_eq!(registry.channels.lock().backlog().len(), 1, "senders on other servers are stopped, too");
        sender.notify("c", &"x".repeat(7990));
        assert_eq!(commit(&mut sender).await.unwrap_err().code.as_str(), "54000");
        inbox.take();
        commit(&mut sender).await.unwrap();
        assert!(registry.channels.lock().backlog().is_empty());
    }
}
