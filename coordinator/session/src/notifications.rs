//! LISTEN, UNLISTEN and NOTIFY. All three take effect when their transaction commits; a notification then goes to every
//! session that listens to its channel in the same database, the sender's own included, in the order in which it was sent.
//!
//! Invariants
//! - What a savepoint takes back is neither sent nor listened to.
//! - No more than `UNREAD_BYTES_MAX` wait for a client, but for what commits at the same time: a transaction that would
//!   exceed it does not commit.

use super::Session;
use super::dispatch::done;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState};
use service::{Inbox, Notification, Outcome};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use syntax::parse::ChannelCommand;

/// Of one client that does not end its transaction, and of what one transaction sends.
const UNREAD_BYTES_MAX: usize = 32 << 20;
/// A payload is shorter, as in PostgreSQL.
const PAYLOAD_BYTES_MAX: usize = 8000;
/// Of one session.
const CHANNELS_MAX: usize = 100_000;
/// By process number.
type Listeners = BTreeMap<i32, Arc<Inbox>>;

/// Who listens, by database and channel.
#[derive(Default)]
pub struct Channels {
    listeners: Mutex<BTreeMap<(String, String), Listeners>>,
}

impl Channels {
    fn inboxes(&self, database: &str, channel: &str) -> Vec<Arc<Inbox>> {
        let listeners = self.listeners.lock();
        let found = listeners.get(&(database.to_owned(), channel.to_owned()));
        found.map(|sessions| sessions.values().cloned().collect()).unwrap_or_default()
    }
}

/// What a session listens to and sends. It listens no more when this is dropped.
pub(super) struct Subscription {
    channels: Arc<Channels>,
    database: String,
    pid: i32,
    /// `None`: its client cannot be told anything between statements.
    inbox: Option<Arc<Inbox>>,
    listening: BTreeSet<String>,
    /// Since the transaction began, each with the generation it belongs to.
    changes: Vec<(u64, Change)>,
    sent: Vec<(u64, Arc<Notification>)>,
    /// Those in `sent`: the same one is sent once.
    known: HashSet<Arc<Notification>>,
    sent_bytes: usize,
}

enum Change {
    Listen(String),
    Unlisten(Option<String>),
}

impl Subscription {
    pub fn new(channels: Arc<Channels>, database: String, pid: i32) -> Subscription {
        Subscription {
            channels,
            database,
            pid,
            inbox: None,
            listening: BTreeSet::new(),
            changes: Vec::new(),
            sent: Vec::new(),
            known: HashSet::new(),
            sent_bytes: 0,
        }
    }

    pub fn deliver_to(&mut self, inbox: Arc<Inbox>) {
        self.inbox = Some(inbox);
    }

    pub fn listening(&self) -> impl Iterator<Item = &str> {
        self.listening.iter().map(String::as_str)
    }

    fn change(&mut self, generation: u64, change: Change) -> Result<()> {
        if self.inbox.is_none() {
            return Err(Error::unsupported("LISTEN over Arrow Flight")
                .hint("Listen on a connection that uses the PostgreSQL protocol."));
        }
        let listening = if matches!(change, Change::Listen(_)) { self.listening.len() } else { 0 };
        if listening + self.changes.len() >= CHANNELS_MAX {
            let text = format!("a session cannot listen to more than {CHANNELS_MAX} channels");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        self.changes.push((generation, change));
        Ok(())
    }

    /// # Errors
    /// `22023` for a channel or a payload that cannot be, `54000` for too much in one transaction.
    fn notify(&mut self, generation: u64, channel: &str, payload: &str) -> Result<()> {
        let invalid = |text: &str| Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
        if channel.is_empty() {
            return invalid("channel name cannot be empty");
        }
        if channel.len() >= ChannelCommand::NAME_BYTES_MAX {
            return invalid("channel name too long");
        }
        if payload.len() >= PAYLOAD_BYTES_MAX {
            return invalid("payload string too long");
        }
        let notification = Notification { channel: channel.to_owned(), payload: payload.to_owned(), pid: self.pid };
        let notification = Arc::new(notification);
        if !self.known.insert(notification.clone()) {
            return Ok(());
        }
        self.sent_bytes += notification.bytes();
        self.sent.push((generation, notification));
        if self.sent_bytes > UNREAD_BYTES_MAX { Err(full()) } else { Ok(()) }
    }

    /// Behind the way back to a savepoint.
    pub fn keep(&mut self, is_alive: impl Fn(u64) -> bool) {
        self.changes.retain(|(generation, _)| is_alive(*generation));
        self.sent.retain(|(generation, _)| is_alive(*generation));
        self.known = self.sent.iter().map(|(_, sent)| sent.clone()).collect();
        self.sent_bytes = self.known.iter().map(|sent| sent.bytes()).sum();
    }

    /// The transaction is rolled back.
    pub fn forget(&mut self) {
        self.changes.clear();
        self.sent.clear();
        self.known.clear();
        self.sent_bytes = 0;
    }

    /// Before the transaction commits.
    ///
    /// # Errors
    /// `54000` when a client that listens has not taken what it was sent.
    pub fn check_room(&self) -> Result<()> {
        let channels: BTreeSet<&str> = self.sent.iter().map(|(_, sent)| sent.channel.as_str()).collect();
        let is_full = |inbox: &Arc<Inbox>| inbox.bytes() + self.sent_bytes > UNREAD_BYTES_MAX;
        match channels.into_iter().any(|channel| self.channels.inboxes(&self.database, channel).iter().any(is_full)) {
            true => Err(full()),
            false => Ok(()),
        }
    }

    /// The transaction has committed.
    pub fn commit(&mut self) {
        for (_, change) in std::mem::take(&mut self.changes) {
            match change {
                Change::Listen(channel) => self.listen(channel),
                Change::Unlisten(Some(channel)) => self.unlisten(&channel),
                Change::Unlisten(None) => self.unlisten_all(),
            }
        }
        for (_, sent) in &self.sent {
            let inboxes = self.channels.inboxes(&self.database, &sent.channel);
            inboxes.iter().for_each(|inbox| inbox.put(sent.clone()));
        }
        self.forget();
    }

    fn listen(&mut self, channel: String) {
        let Some(inbox) = &self.inbox else { return };
        let key = (self.database.clone(), channel.clone());
        self.channels.listeners.lock().entry(key).or_default().insert(self.pid, inbox.clone());
        self.listening.insert(channel);
    }

    fn unlisten(&mut self, channel: &str) {
        if !self.listening.remove(channel) {
            return;
        }
        let mut listeners = self.channels.listeners.lock();
        let key = (self.database.clone(), channel.to_owned());
        if let Some(sessions) = listeners.get_mut(&key) {
            sessions.remove(&self.pid);
            if sessions.is_empty() {
                listeners.remove(&key);
            }
        }
        drop(listeners);
        if let Some(inbox) = &self.inbox {
            inbox.leave_out(channel);
        }
    }

    pub fn unlisten_all(&mut self) {
        for channel in self.listening.clone() {
            self.unlisten(&channel);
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

pub(super) fn run(subscription: &mut Subscription, generation: u64, command: &ChannelCommand) -> Result<Outcome> {
    match command {
        ChannelCommand::Listen(channel) => {
            subscription.change(generation, Change::Listen(channel.clone()))?;
            done("LISTEN")
        }
        ChannelCommand::Unlisten(channel) => {
            // Without one to listen with there is nothing to end.
            if subscription.inbox.is_some() {
                subscription.change(generation, Change::Unlisten(channel.clone()))?;
            }
            done("UNLISTEN")
        }
        ChannelCommand::Notify { channel, payload } => {
            subscription.notify(generation, channel, payload)?;
            done("NOTIFY")
        }
    }
}

impl Session {
    /// `pg_notify`.
    ///
    /// # Errors
    /// As NOTIFY.
    pub(crate) fn notify(&mut self, channel: &str, payload: &str) -> Result<()> {
        self.subscription.notify(self.block.savepoint_generation(), channel, payload)
    }

    /// `pg_listening_channels`.
    pub(crate) fn channels(&self) -> Vec<String> {
        self.subscription.listening().map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscriber(channels: &Arc<Channels>, database: &str, pid: i32) -> (Subscription, Arc<Inbox>) {
        let mut subscription = Subscription::new(channels.clone(), database.to_owned(), pid);
        let inbox = Arc::new(Inbox::default());
        subscription.deliver_to(inbox.clone());
        (subscription, inbox)
    }

    fn taken(inbox: &Inbox) -> Vec<String> {
        inbox.take().iter().map(|found| format!("{} {} {}", found.pid, found.channel, found.payload)).collect()
    }

    #[test]
    fn a_notification_reaches_whoever_listens_in_its_database() {
        let channels = Arc::new(Channels::default());
        let (mut a, inbox_a) = subscriber(&channels, "d", 1);
        let (mut b, inbox_b) = subscriber(&channels, "d", 2);
        let (mut other, inbox_other) = subscriber(&channels, "e", 3);
        for subscription in [&mut a, &mut b, &mut other] {
            subscription.change(0, Change::Listen("jobs".to_owned())).unwrap();
            subscription.commit();
        }
        a.notify(0, "jobs", "1").unwrap();
        a.notify(0, "others", "1").unwrap();
        a.notify(0, "jobs", "2").unwrap();
        a.notify(0, "jobs", "1").unwrap();
        assert!(taken(&inbox_b).is_empty(), "nothing is sent before the commit");
        a.commit();
        assert_eq!(taken(&inbox_a), ["1 jobs 1", "1 jobs 2"]);
        assert_eq!(taken(&inbox_b), ["1 jobs 1", "1 jobs 2"]);
        assert!(taken(&inbox_other).is_empty());
        drop(b);
        a.unlisten_all();
        assert_eq!(channels.listeners.lock().len(), 1);
    }

    #[test]
    fn a_savepoint_takes_back_what_stands_behind_it() {
        let channels = Arc::new(Channels::default());
        let (mut a, inbox) = subscriber(&channels, "d", 1);
        a.change(0, Change::Listen("c".to_owned())).unwrap();
        a.notify(0, "c", "kept").unwrap();
        a.notify(1, "c", "lost").unwrap();
        a.change(1, Change::Unlisten(None)).unwrap();
        a.keep(|generation| generation == 0);
        a.notify(2, "c", "lost").unwrap();
        a.commit();
        assert_eq!(taken(&inbox), ["1 c kept", "1 c lost"]);
    }

    #[test]
    fn a_client_that_takes_nothing_stops_the_sender_not_the_server() {
        let channels = Arc::new(Channels::default());
        let (mut listener, inbox) = subscriber(&channels, "d", 1);
        listener.change(0, Change::Listen("c".to_owned())).unwrap();
        listener.commit();
        let mut sender = Subscription::new(channels.clone(), "d".to_owned(), 2);
        let payload = "x".repeat(7990);
        let refused = (0..100_000).find_map(|number| {
            sender.notify(0, "c", &format!("{payload}{number}")).unwrap();
            sender.check_room().map(|()| sender.commit()).err()
        });
        assert_eq!(refused.unwrap().code.as_str(), "54000");
        assert!((UNREAD_BYTES_MAX - 10_000..=UNREAD_BYTES_MAX).contains(&inbox.bytes()));
        inbox.take();
        assert!(sender.check_room().is_ok());
    }
}
