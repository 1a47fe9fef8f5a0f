//! The mail that servers send each other through the leader: notifications, and questions about sessions.
//!
//! The leader calls no gateway. Each keeps one request waiting at its mailbox, and one that stops doing so loses its lease and
//! the mailbox with it. All mailboxes get notifications in the same order.

use cluster::admin::{Backlog, Mail, Notifications};
use cluster::runtime::timeout;
use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use proto::{Error, Result, SqlState};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;

/// A gateway's backlog is at most this old.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(1);
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// An answer takes no further mail once it has this much.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Mailboxes(Mutex<State>);

#[derive(Default)]
struct State {
    by_lease: BTreeMap<u32, Mailbox>,
    last_question: u64,
    askers: BTreeMap<u64, oneshot::Sender<String>>,
}

#[derive(Default)]
struct Mailbox {
    server: u64,
    ended: CancellationToken,
    /// Those in which one of the server's sessions has listened during this lease.
    databases: BTreeSet<String>,
    backlog: Vec<Backlog>,
    waiting: VecDeque<Mail>,
    waiting_bytes: usize,
    posted_count: u64,
    filled: Arc<Notify>,
}

impl Mailboxes {
    pub(crate) fn open(&self, lease: u32, server: u64, ended: CancellationToken) {
        self.state().by_lease.insert(lease, Mailbox { server, ended, ..Mailbox::default() });
    }

    pub(crate) async fn receive(&self, lease: u32, backlog: Vec<Backlog>) -> Result<Vec<Mail>> {
        let filled = self.with(lease, |mailbox| {
            mailbox.backlog = backlog;
            Arc::clone(&mailbox.filled)
        })?;
        loop {
            let mail = self.with(lease, Mailbox::take)?;
            if !mail.is_empty() || timeout(RECEIVE_TIMEOUT, filled.notified()).await.is_err() {
                return Ok(mail);
            }
        }
    }

    pub(crate) fn subscribe(&self, lease: u32, database: String) -> Result<u64> {
        self.with(lease, |mailbox| {
            mailbox.databases.insert(database);
            mailbox.posted_count
        })
    }

    /// The asker knows its own backlog better. Mail that still waits here counts for everybody.
    pub(crate) fn unread_bytes(&self, asker: u32, database: &str, channels: &BTreeSet<String>) -> usize {
        let state = self.state();
        let subscribed = state.by_lease.iter().filter(|(_, mailbox)| mailbox.databases.contains(database));
        let unread = subscribed.map(|(lease, mailbox)| {
            let counts = |of: &&Backlog| *lease != asker && of.database == database && channels.contains(&of.channel);
            mailbox.waiting_bytes + mailbox.backlog.iter().filter(counts).map(|of| of.bytes).max().unwrap_or(0)
        });
        unread.max().unwrap_or(0)
    }

    /// Their transaction must be visible.
    pub(crate) fn publish(&self, notifications: Notifications) {
        let notifications = Arc::new(notifications);
        for mailbox in self.state().by_lease.values_mut() {
            if mailbox.databases.contains(&notifications.database) {
                mailbox.post(Mail::Notifications(Arc::clone(&notifications)));
            }
        }
    }

    pub(crate) async fn ask(&self, asker: u32, server: Option<u64>, body: &str) -> Vec<(u64, Option<String>)> {
        let mut replies = Vec::new();
        for (server, reply) in self.post_question(asker, server, body) {
            replies
                .push(async move { (server, timeout(REPLY_TIMEOUT, reply).await.ok().and_then(|reply| reply.ok())) });
        }
        join_all(replies).await
    }

    fn post_question(&self, asker: u32, server: Option<u64>, body: &str) -> Vec<(u64, oneshot::Receiver<String>)> {
        let mut state = self.state();
        let State { by_lease, last_question, askers } = &mut *state;
        askers.retain(|_, asker| !asker.is_closed());
        let mut replies = Vec::new();
        for (lease, mailbox) in by_lease {
            if *lease != asker && server.is_none_or(|server| server == mailbox.server) {
                let (sender, receiver) = oneshot::channel();
                *last_question += 1;
                askers.insert(*last_question, sender);
                mailbox.post(Mail::Question { id: *last_question, body: body.to_owned() });
                replies.push((mailbox.server, receiver));
            }
        }
        replies
    }

    pub(crate) fn reply(&self, id: u64, body: String) {
        if let Some(asker) = self.state().askers.remove(&id) {
            // The asker may have stopped waiting.
            let _ = asker.send(body);
        }
    }

    fn with<T>(&self, lease: u32, work: impl FnOnce(&mut Mailbox) -> T) -> Result<T> {
        let closed = || Error::new(SqlState::ADMIN_SHUTDOWN, "this server's lease has ended");
        self.state().by_lease.get_mut(&lease).map(work).ok_or_else(closed)
    }

    /// Drops the mailboxes of ended leases first.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        state.by_lease.retain(|_, mailbox| !mailbox.ended.is_cancelled());
        state
    }
}

impl Mailbox {
    fn post(&mut self, mail: Mail) {
        self.waiting_bytes += mail.bytes();
        self.waiting.push_back(mail);
        self.posted_count += 1;
        self.filled.notify_one();
    }

    fn take(&mut self) -> Vec<Mail> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(mail) = self.waiting.pop_front()
        {
            bytes += mail.bytes();
            taken.push(mail);
        }
        self.waiting_bytes -= bytes;
        taken
    }
}
