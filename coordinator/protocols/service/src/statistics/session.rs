//! One session's part in the statistics: what it waits for, and where the statements that have ended are counted and logged.

use super::{Key, SlowQuery, StatementStatistics, Totals};
use parking_lot::Mutex;
use proto::cost::Account;
use std::sync::Arc;
use std::time::Duration;

/// An execution that takes so long is a slow query.
const SLOW_FROM: Duration = Duration::from_millis(100);
/// So much of its text is kept and logged.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// `wait_event_type` and `wait_event` of `pg_stat_activity`.
pub type WaitEvent = (&'static str, &'static str);

/// What a session's statement waits for, as far as the cluster does not know it. Clones share the value.
#[derive(Debug, Clone, Default)]
pub struct SessionWait(Arc<Mutex<Option<WaitEvent>>>);

impl SessionWait {
    pub const CLIENT_READ: WaitEvent = ("Client", "ClientRead");
    pub const CLIENT_WRITE: WaitEvent = ("Client", "ClientWrite");
    pub const QUEUE: WaitEvent = ("IPC", "QueryQueue");
    pub const SLEEP: WaitEvent = ("Timeout", "PgSleep");

    pub fn get(&self) -> Option<WaitEvent> {
        *self.0.lock()
    }

    pub fn set(&self, event: Option<WaitEvent>) {
        *self.0.lock() = event;
    }
}

pub struct SessionStatistics {
    pub server: Arc<StatementStatistics>,
    pub pid: i32,
    /// The role that has logged in, and its oid.
    pub user: String,
    pub user_oid: u32,
    pub database: String,
    pub wait: SessionWait,
    /// The key and the application of the statement that has ended last, until the next commit.
    pub last: Mutex<Option<(Key, Arc<str>)>>,
}

/// What is known of a statement at its start. Its texts have no passwords.
pub struct Started {
    pub key: Key,
    pub application: Arc<str>,
    /// What the client has sent.
    pub text: Arc<str>,
    /// The statement for which it counts in `pg_stat_statements`, if any.
    pub counted: Option<Arc<str>>,
    /// The value of `log_min_duration_statement`.
    pub logged_from: Option<Duration>,
}

impl SessionStatistics {
    /// Charges the last statement for the implicit commit that has followed it.
    pub fn count_commit(&self) {
        let last = self.last.lock().take();
        if let Some(((key, application), account)) = last.zip(Account::current()) {
            self.server.add_cost(key, &application, account.take());
        }
    }

    /// Remembers and logs an execution that has ended. It has failed if the `totals` have no call.
    pub(super) fn note_end(&self, started: &Started, totals: &Totals) {
        let Started { key, application, text, logged_from, .. } = started;
        *self.last.lock() = Some((*key, Arc::clone(application)));
        let (is_slow, succeeded) = (totals.elapsed >= SLOW_FROM, totals.calls > 0);
        let text = &text[..text.floor_char_boundary(TEXT_BYTES_MAX)];
        // Most short failures are attempts that the session repeats by itself.
        if logged_from.is_some_and(|from| totals.elapsed >= from) && (succeeded || is_slow) {
            tracing::info!(
                target: "duration",
                duration_ms = totals.elapsed.as_micros() as f64 / 1e3,
                cpu_ms = (totals.cost.cpu_ns / 1000) as f64 / 1e3,
                calls = totals.calls,
                rows = totals.rows,
                rows_read = totals.cost.rows_read,
                bytes_read = totals.cost.bytes_read,
                pid = self.pid,
                user = self.user.as_str(),
                database = self.database.as_str(),
                application = &**application,
                statement = text,
                "{}",
                if succeeded { "statement ended" } else { "statement failed" }
            );
        }
        if is_slow {
            self.server.add_slow(SlowQuery {
                key: *key,
                pid: self.pid,
                user: self.user.clone(),
                user_oid: self.user_oid,
                database: self.database.clone(),
                application: Arc::clone(application),
                text: text.into(),
                totals: *totals,
            });
        }
    }
}
