//! What is kept of statements, and how the figures of several servers add up. Servers send these types to each other as JSON.

use proto::cost::Cost;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// So many names of applications are kept for a statement.
const APPLICATIONS_MAX: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key {
    /// The current role at the start of the statement.
    pub role_oid: u32,
    pub database_oid: u32,
    pub query_id: i64,
}

/// An application that works in one database under one role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Consumer {
    pub role_oid: u32,
    pub database_oid: u32,
    pub application: Arc<str>,
}

/// What some executions have done and cost together.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Totals {
    /// Those that have succeeded.
    pub calls: u64,
    /// The rows that they have returned or changed.
    pub rows: u64,
    pub elapsed: Duration,
    pub cost: Cost,
    /// When counting began.
    pub since_us: i64,
}

/// The successful executions of one statement.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Entry {
    /// It has no constants.
    pub text: Arc<str>,
    /// Some of those that have sent it, the newest last.
    pub applications: Vec<Arc<str>>,
    pub totals: Totals,
    pub min_ms: f64,
    pub max_ms: f64,
    /// The sum of the squared distances from the mean.
    squares: f64,
}

/// One execution that has taken long.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SlowQuery {
    pub key: Key,
    pub pid: i32,
    /// The role that has logged in, and its oid.
    pub user: String,
    pub user_oid: u32,
    pub database: String,
    pub application: Arc<str>,
    /// It has its constants, but no passwords.
    pub text: Arc<str>,
    /// They have no call if it has failed.
    pub totals: Totals,
}

impl Key {
    /// Whether a reset of `self` covers `other`. A field that is 0 matches everything.
    pub(super) fn covers(self, other: Key) -> bool {
        [0, other.role_oid].contains(&self.role_oid)
            && [0, other.database_oid].contains(&self.database_oid)
            && [0, other.query_id].contains(&self.query_id)
    }
}

impl Totals {
    pub fn elapsed_ms(&self) -> f64 {
        self.elapsed.as_secs_f64() * 1e3
    }

    /// There must be a call.
    pub fn mean_ms(&self) -> f64 {
        self.elapsed_ms() / self.calls as f64
    }

    pub fn add(&mut self, more: &Totals) {
        self.calls += more.calls;
        self.rows += more.rows;
        self.elapsed += more.elapsed;
        self.cost += more.cost;
        self.since_us = self.since_us.min(more.since_us);
    }
}

impl Entry {
    /// Calls that ran together count as equally long. There must be one.
    pub(super) fn new(text: Arc<str>, application: &Arc<str>, totals: Totals) -> Entry {
        let (applications, each_ms) = (vec![Arc::clone(application)], totals.mean_ms());
        Entry { text, applications, totals, min_ms: each_ms, max_ms: each_ms, squares: 0.0 }
    }

    /// The standard deviation of the population.
    pub fn stddev_ms(&self) -> f64 {
        (self.squares / self.totals.calls as f64).sqrt()
    }

    /// Adds the executions of another server.
    pub fn merge(&mut self, other: &Entry) {
        other.applications.iter().for_each(|application| self.note(application));
        self.combine(&other.totals, other.min_ms, other.max_ms, other.squares);
    }

    /// As [`Entry::new`].
    pub(super) fn add(&mut self, application: &Arc<str>, totals: &Totals) {
        self.note(application);
        self.combine(totals, totals.mean_ms(), totals.mean_ms(), 0.0);
    }

    fn note(&mut self, application: &Arc<str>) {
        if !self.applications.contains(application) {
            self.applications.drain(..self.applications.len().saturating_sub(APPLICATIONS_MAX - 1));
            self.applications.push(Arc::clone(application));
        }
    }

    /// The squares of two sets add up, with a term for the distance between their means.
    fn combine(&mut self, totals: &Totals, min_ms: f64, max_ms: f64, squares: f64) {
        let (own, other) = (self.totals.calls as f64, totals.calls as f64);
        let distance = totals.mean_ms() - self.totals.mean_ms();
        self.squares += squares + distance * distance * own * other / (own + other);
        self.totals.add(totals);
        (self.min_ms, self.max_ms) = (self.min_ms.min(min_ms), self.max_ms.max(max_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(calls: u64, total_ms: u64) -> Totals {
        Totals { calls, elapsed: Duration::from_millis(total_ms), ..Totals::default() }
    }

    #[test]
    fn the_calls_of_two_servers_have_the_deviation_of_all() {
        // 2, 4, 4, 4, 5, 5, 7 and 9 have the mean 5 and the deviation 2.
        let (first, second) = (Arc::from("first"), Arc::from("second"));
        let (mut entry, mut other) =
            (Entry::new("x".into(), &first, totals(1, 2)), Entry::new("x".into(), &second, totals(2, 10)));
        entry.add(&first, &totals(3, 12));
        other.add(&first, &totals(1, 7));
        other.add(&second, &totals(1, 9));
        entry.merge(&other);
        let figures =
            [entry.min_ms, entry.max_ms, entry.totals.mean_ms(), entry.stddev_ms(), entry.totals.elapsed_ms()];
        assert_eq!(figures.map(|ms| (ms * 1e3).round() as i64), [2000, 9000, 5000, 2000, 40_000]);
        assert_eq!(entry.applications, [first, second]);
        (0..100).for_each(|number| entry.add(&number.to_string().into(), &totals(1, 1)));
        assert_eq!((entry.applications.len(), &*entry.applications[APPLICATIONS_MAX - 1]), (APPLICATIONS_MAX, "99"));
    }
}
