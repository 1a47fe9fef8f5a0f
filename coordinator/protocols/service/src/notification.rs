//! Notifications on their way from the session that sends them to the clients that listen.

use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Notify;

/// What NOTIFY sends.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Notification {
    pub channel: String,
    pub payload: String,
    /// The process number of the session that sends it.
    pub pid: i32,
}

impl Notification {
    /// What it takes of a queue.
    pub fn bytes(&self) -> usize {
        size_of::<Notification>() + self.channel.len() + self.payload.len()
    }
}

/// What a client has not been told yet. Who fills it sees to its bound.
#[derive(Default)]
pub struct Inbox {
    waiting: Mutex<Waiting>,
    filled: Notify,
}

#[derive(Default)]
struct Waiting {
    notifications: Vec<Arc<Notification>>,
    bytes: usize,
}

impl Inbox {
    pub fn bytes(&self) -> usize {
        self.waiting.lock().bytes
    }

    pub fn put(&self, notification: Arc<Notification>) {
        let mut waiting = self.waiting.lock();
        waiting.bytes += notification.bytes();
        waiting.notifications.push(notification);
        self.filled.notify_one();
    }

    /// The client listens to the channel no more.
    pub fn leave_out(&self, channel: &str) {
        let mut waiting = self.waiting.lock();
        waiting.notifications.retain(|notification| notification.channel != channel);
        waiting.bytes = waiting.notifications.iter().map(|notification| notification.bytes()).sum();
    }

    pub fn take(&self) -> Vec<Arc<Notification>> {
        std::mem::take(&mut *self.waiting.lock()).notifications
    }

    /// Returns when there is something in it. May be dropped at any time.
    pub async fn filled(&self) {
        while self.waiting.lock().notifications.is_empty() {
            self.filled.notified().await;
        }
    }
}
