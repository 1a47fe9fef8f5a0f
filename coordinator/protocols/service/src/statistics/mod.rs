//! What the statements of one server have cost: for each statement (`pg_stat_statements`), for each consumer, and for each slow
//! execution. The crate `registry` adds up those of all servers.
//!
//! `normalize` says which statements count as the same, and `execution` follows one to its end. `entries` has what is kept, in a bounded
//! `table` in memory. `databases` has the totals of each database.
//!
//! A statement's cost is whatever its client's account (`proto::cost`) holds when it ends, so it includes parsing and planning.

mod databases;
mod entries;
mod execution;
mod normalize;
mod session;
mod table;

pub use databases::{Counter, DatabaseStatistics};
pub use entries::{Consumer, Entry, Key, SlowQuery, Totals};
pub use execution::Execution;
pub use normalize::{promql_text, query_id};
pub use session::{SessionStatistics, SessionWait, Started, WaitEvent};

use parking_lot::Mutex;
use proto::Clock;
use proto::cost::Cost;
use std::collections::VecDeque;
use std::sync::Arc;
use table::Table;

const SLOW_QUERIES_MAX: usize = 200;

pub struct StatementStatistics {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    pub databases: DatabaseStatistics,
}

struct State {
    statements: Table<Key, Entry>,
    /// Unlike the statements, they also count executions that have failed.
    consumers: Table<Consumer, Totals>,
    /// The newest first.
    slow_queries: VecDeque<SlowQuery>,
    reset_us: i64,
}

impl State {
    fn new(reset_us: i64) -> State {
        State { statements: Table::new(), consumers: Table::new(), slow_queries: VecDeque::new(), reset_us }
    }
}

impl StatementStatistics {
    pub fn new(clock: Arc<dyn Clock>) -> StatementStatistics {
        let state = Mutex::new(State::new(clock.now_us()));
        StatementStatistics { clock, state, databases: DatabaseStatistics::default() }
    }

    pub fn statements(&self) -> Vec<(Key, Entry)> {
        self.state.lock().statements.entries()
    }

    pub fn consumers(&self) -> Vec<(Consumer, Totals)> {
        self.state.lock().consumers.entries()
    }

    pub fn slow_queries(&self) -> Vec<SlowQuery> {
        self.state.lock().slow_queries.iter().cloned().collect()
    }

    /// How often the table of statements was full since the last complete reset, and the time of that reset.
    pub fn evictions(&self) -> (u64, i64) {
        let state = self.state.lock();
        (state.statements.evictions_count, state.reset_us)
    }

    /// Removes all that matches. A field that is 0 matches everything. Consumers stay if a statement is named.
    pub fn reset(&self, which: Key) {
        let mut state = self.state.lock();
        if (which.role_oid, which.database_oid, which.query_id) == (0, 0, 0) {
            *state = State::new(self.clock.now_us());
            return;
        }
        state.statements.remove(|key| which.covers(*key));
        state
            .consumers
            .remove(|it| which.covers(Key { role_oid: it.role_oid, database_oid: it.database_oid, query_id: 0 }));
        state.slow_queries.retain(|slow| !which.covers(slow.key));
    }

    /// Without `sql` or without a call, only the consumer is charged.
    fn record(&self, key: Key, application: &Arc<str>, sql: Option<&str>, totals: &Totals) {
        let mut state = self.state.lock();
        let nothing = || Totals { since_us: totals.since_us, ..Totals::default() };
        state.consumers.used_or_added(consumer(key, application), totals.cost.cpu_ms(), nothing).add(totals);
        let Some(sql) = sql.filter(|_| totals.calls > 0) else { return };
        let weight = totals.calls as f64;
        if let Some(entry) = state.statements.used(&key, weight) {
            return entry.add(application, totals);
        }
        // Other sessions need not wait while the text is read.
        drop(state);
        let mut new = Some(Entry::new(normalize::normalized(sql).into(), application, *totals));
        let mut state = self.state.lock();
        let entry = state.statements.used_or_added(key, weight, || new.take().expect("it is asked for once"));
        if new.is_some() {
            entry.add(application, totals);
        }
    }

    /// Adds to the cost of a statement that has been recorded.
    fn add_cost(&self, key: Key, application: &Arc<str>, cost: Cost) {
        let mut state = self.state.lock();
        if let Some(totals) = state.consumers.used(&consumer(key, application), cost.cpu_ms()) {
            totals.cost += cost;
        }
        if let Some(entry) = state.statements.used(&key, 0.0) {
            entry.totals.cost += cost;
        }
    }

    fn add_slow(&self, query: SlowQuery) {
        let mut state = self.state.lock();
        state.slow_queries.truncate(SLOW_QUERIES_MAX - 1);
        state.slow_queries.push_front(query);
    }
}

fn consumer(key: Key, application: &Arc<str>) -> Consumer {
    Consumer { role_oid: key.role_oid, database_oid: key.database_oid, application: Arc::clone(application) }
}

#[cfg(test)]
mod tests {
    use super::table::ENTRIES_MAX;
    use super::*;
    use proto::ManualClock;

    fn key(query_id: i64) -> Key {
        Key { role_oid: 10, database_oid: 5, query_id }
    }

    fn totals(calls: u64) -> Totals {
        Totals { calls, cost: Cost { cpu_ns: calls * 1000, ..Cost::default() }, ..Totals::default() }
    }

    #[test]
    fn a_flood_of_statements_and_applications_leaves_the_heavy_ones() {
        let statistics = StatementStatistics::new(Arc::new(ManualClock::default()));
        statistics.record(key(1), &"heavy".into(), Some("SELECT 1"), &totals(10));
        for id in 2..2 * ENTRIES_MAX as i64 {
            statistics.record(key(id), &id.to_string().into(), Some("x"), &totals(1));
        }
        let (entries, consumers) = (statistics.statements(), statistics.consumers());
        assert!(entries.len() <= ENTRIES_MAX && entries.iter().any(|(found, _)| *found == key(1)));
        assert!(consumers.len() <= ENTRIES_MAX && consumers.iter().any(|(found, _)| &*found.application == "heavy"));
        assert_eq!(statistics.evictions().0, 20);
        statistics.reset(key(1));
        assert_eq!((statistics.statements().len(), statistics.consumers().len()), (entries.len() - 1, consumers.len()));
        statistics.reset(key(0));
        assert_eq!((statistics.statements().len(), statistics.consumers().len()), (0, 0));
        statistics.reset(Key { role_oid: 0, database_oid: 0, query_id: 0 });
        assert_eq!(statistics.evictions().0, 0);
    }
}
