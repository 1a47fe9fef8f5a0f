//! Runs the cases of a script, each in a new database.
//!
//! A step that passes never waits for time: it ends when its result arrives, or when the server shows that it waits for a lock.
//! The limits here only decide how soon a failure is reported.

use super::connection::Connection;
use super::script::{Case, Results, Script, Step, WAITS};
use crate::cluster::{Session, connect};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};
use tokio_postgres::Config;

const ASK_INTERVAL: Duration = Duration::from_millis(20);
const STEP_MAX: Duration = Duration::from_secs(60);
/// A step that is expected to answer may wait for a lock at first, for example until a deadlock is found.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(15);
/// The same limit while results are recorded. PostgreSQL looks for a deadlock after one second.
const RECORDED_LOCK_WAIT_MAX: Duration = Duration::from_secs(2);
/// The SQLSTATE of `DROP DATABASE` while the sessions of a case are still ending.
const OBJECT_IN_USE: &str = "55006";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Check,
    Record,
}

pub struct Runner<'a> {
    /// The connections `a` to `d` go to these in turn.
    servers: &'a [Config],
    /// Creates and drops the databases, and sees which sessions wait.
    watcher: Session,
}

impl<'a> Runner<'a> {
    pub async fn new(servers: &'a [Config]) -> Runner<'a> {
        Runner { servers, watcher: connect(&servers[0]).await.expect("the server accepts connections") }
    }

    /// Describes the first failing step of each case that has one.
    pub async fn check(&self, script: &Script) -> Vec<String> {
        let mut failures = Vec::new();
        for case in &script.cases {
            if let Err(why) = self.run_case(case, Mode::Check).await {
                failures.push(format!("{}: {}\n{why}", script.name(), case.title));
            }
        }
        failures
    }

    /// Writes the server's results into the script.
    pub async fn record(&self, script: &Script) {
        let mut results = Results::new();
        for case in &script.cases {
            let recorded = self.run_case(case, Mode::Record).await;
            results.extend(recorded.unwrap_or_else(|why| panic!("{}: {}\n{why}", script.name(), case.title)));
        }
        script.write(&results);
    }

    async fn run_case(&self, case: &Case, mode: Mode) -> Result<Results, String> {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let database = format!("interleaving_{}_{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        let created = self.watcher.try_rows(&format!("CREATE DATABASE {database} TEMPLATE template0")).await;
        created.map_err(|error| format!("the database was not created: {error:?}"))?;
        let results = self.run_steps(case, &database, mode).await;
        let dropped = self.drop_database(&database).await;
        results.and_then(|results| dropped.map(|()| results))
    }

    async fn run_steps(&self, case: &Case, database: &str, mode: Mode) -> Result<Results, String> {
        let names = case.steps.iter().map(|step| step.connection).collect::<BTreeSet<_>>();
        let mut connections = BTreeMap::new();
        for (name, server) in ('a'..='d').zip(self.servers.iter().cycle()).filter(|(name, _)| names.contains(name)) {
            let opened = Connection::open(server, database).await;
            connections.insert(name, opened.map_err(|why| format!("{name} cannot connect: {why}"))?);
        }
        let mut results = Results::new();
        for step in &case.steps {
            let connection = connections.get_mut(&step.connection).expect("it was opened above");
            let actual = self.run_step(step, connection, mode).await.map_err(|why| describe(step, &why))?;
            if mode == Mode::Check && actual != step.expected {
                let error = connection.error.as_deref().unwrap_or_default();
                return Err(describe(step, &format!("expected {:?}\nactual   {actual:?} {error}", step.expected)));
            }
            results.insert(step.last_line, actual);
        }
        match connections.iter().find(|(_, connection)| connection.is_busy) {
            Some((name, _)) => Err(format!("{name} is still waiting at the end of the case")),
            None => Ok(results),
        }
    }

    async fn run_step(&self, step: &Step, connection: &mut Connection, mode: Mode) -> Result<Vec<String>, String> {
        match (&step.sql, connection.is_busy) {
            (Some(sql), false) => connection.query(sql).await,
            (None, true) => {}
            (Some(_), true) => return Err("the connection is still waiting".to_owned()),
            (None, false) => return Err("the connection is not waiting".to_owned()),
        }
        let patience = match mode {
            _ if step.expects_wait() => ASK_INTERVAL,
            Mode::Check => LOCK_WAIT_MAX,
            Mode::Record => RECORDED_LOCK_WAIT_MAX,
        };
        let notifications_count = if mode == Mode::Check { step.notifications_count() } else { 0 };
        let pid = connection.pid;
        let outcome = async {
            tokio::select! {
                biased;
                result = connection.result(notifications_count) => result,
                () = self.until_waiting(pid, patience) => vec![WAITS.to_owned()],
            }
        };
        let outcome = timeout(STEP_MAX, outcome).await;
        outcome.map_err(|_| {
            let arrived = connection.take_lines();
            format!("expected {:?}\nactual   {arrived:?} after {STEP_MAX:?}, and no wait for a lock", step.expected)
        })
    }

    /// Ends when the session is waiting for a lock, but not before `patience` has passed.
    async fn until_waiting(&self, pid: i32, patience: Duration) {
        // PostgreSQL still shows the wait event of a session that has its lock but has not woken up.
        let waiting = format!(
            "SELECT 1 FROM pg_stat_activity
             WHERE pid = {pid} AND wait_event_type = 'Lock' AND cardinality(pg_blocking_pids(pid)) > 0"
        );
        let mut ticks = interval_at(Instant::now() + patience, ASK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if self.watcher.try_rows(&waiting).await.is_ok_and(|rows| !rows.is_empty()) {
                return;
            }
        }
    }

    /// A later case can then drop the roles that owned something in the database.
    async fn drop_database(&self, database: &str) -> Result<(), String> {
        let terminate = format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{database}'");
        let mut ticks = tokio::time::interval(ASK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let deadline = Instant::now() + STEP_MAX;
        loop {
            ticks.tick().await;
            self.watcher.code(&terminate).await;
            match self.watcher.code(&format!("DROP DATABASE {database}")).await.as_str() {
                "" => return Ok(()),
                OBJECT_IN_USE if Instant::now() < deadline => {}
                code => return Err(format!("the database was not dropped: {code}")),
            }
        }
    }
}

fn describe(step: &Step, failure: &str) -> String {
    let sql = step.sql.as_deref().unwrap_or("resumes");
    format!("line {}, {}: {sql}\n{failure}", step.last_line, step.connection)
}
