//! Runs the permutations of one spec in a database of their own.

use super::spec::{Spec, Step};
use crate::connection::{Connection, Error, PATIENCE, Reply, Server, Status};
use crate::sessions::Sessions;
use std::time::{Duration, Instant};

/// Some specs name their database.
const DATABASE: &str = "isolation_regression";
const OBJECT_IN_USE: &str = "55006";
/// If only waiting steps are left, a timeout that the spec has set may still end them.
const LAST_WAIT: Duration = Duration::from_secs(3);

/// PostgreSQL does not count the wait of a deferrable transaction for its snapshot as being blocked.
const COUNT_SNAPSHOT_WAITS: &str = "CREATE SCHEMA observer; SET search_path = observer, pg_catalog;
    CREATE FUNCTION pg_blocking_pids(int) RETURNS int[] LANGUAGE sql
    AS 'SELECT pg_catalog.pg_blocking_pids($1) || pg_safe_snapshot_blocking_pids($1)'";

/// What became of a step.
#[derive(Debug, Clone, Default)]
pub struct Event {
    pub is_in_block: bool,
    pub waited: bool,
    /// `None` if it never ended.
    pub reply: Option<Reply>,
}

pub struct Run {
    /// One for each step.
    pub events: Vec<Event>,
    /// The steps in the order in which they ended.
    pub order: Vec<usize>,
    /// What each session has received.
    pub notifications: Vec<Vec<(String, String)>>,
}

pub struct Runner<'a> {
    spec: &'a Spec,
    servers: &'a [Server],
    administrator: Connection,
    /// They serve the next permutation too, unless one has left something behind.
    sessions: Option<Sessions>,
}

impl<'a> Runner<'a> {
    pub fn new(spec: &'a Spec, servers: &'a [Server]) -> Result<Runner<'a>, Error> {
        Ok(Runner { spec, servers, administrator: Connection::open(&servers[0], "postgres")?, sessions: None })
    }

    /// Runs the setup, and then these steps, which end with the teardown.
    ///
    /// # Errors
    /// The setup has failed, or a server hangs.
    pub fn run(&mut self, steps: &[Step]) -> Result<Run, Error> {
        let mut sessions = self.sessions.take().map_or_else(|| self.open(), Ok)?;
        for step in &self.spec.setup {
            sessions.connections[step.session].query(&step.sql)?;
        }
        let run = interleave(&mut sessions, steps)?;
        let is_clean = |(step, event): (&Step, &Event)| {
            event.reply.as_ref().is_some_and(|reply| reply.error.is_none() || step.name != "teardown")
        };
        self.sessions = steps.iter().zip(&run.events).all(is_clean).then_some(sessions);
        Ok(run)
    }

    fn open(&mut self) -> Result<Sessions, Error> {
        self.clear()?;
        self.administrator.query(&format!("CREATE DATABASE {DATABASE} TEMPLATE template0"))?;
        let mut sessions = Sessions::open(self.servers, DATABASE, self.spec.sessions_count)?;
        if sessions.observers[0].query("SELECT pg_safe_snapshot_blocking_pids(0)").is_ok() {
            sessions.observers[0].query(COUNT_SNAPSHOT_WAITS)?;
        }
        Ok(sessions)
    }

    pub fn clear(&mut self) -> Result<(), Error> {
        self.sessions = None;
        let terminate = format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{DATABASE}'");
        let start = Instant::now();
        loop {
            self.administrator.query(&terminate)?;
            match self.administrator.query(&format!("DROP DATABASE IF EXISTS {DATABASE}")) {
                Err(error) if error.code == OBJECT_IN_USE && start.elapsed() < PATIENCE => {}
                dropped => return dropped.map(drop),
            }
        }
    }
}

/// A spec is written for the waits of PostgreSQL. If another step waits, the later steps of its session are put off until it ends.
fn interleave(sessions: &mut Sessions, steps: &[Step]) -> Result<Run, Error> {
    let (mut events, mut order) = (vec![Event::default(); steps.len()], Vec::new());
    let (mut unsent, mut running) = ((0..steps.len()).collect::<Vec<_>>(), Vec::<usize>::new());
    while order.len() < steps.len() {
        let is_ready = |at: &usize| match &steps[*at] {
            Step { session: 0, .. } => running.is_empty(),
            // A teardown must not release what a step is meant to time out on.
            step if step.name == "teardown" && running.iter().any(|other| steps[*other].may_wait) => false,
            step => !sessions.is_waiting(step.session),
        };
        let (sent, mut replies) = (unsent.iter().position(is_ready).map(|at| unsent.remove(at)), Vec::new());
        if let Some(at) = sent {
            events[at].is_in_block = sessions.connections[steps[at].session].status == Status::InTransaction;
            sessions.send(steps[at].session, &steps[at].sql);
            running.push(at);
        } else {
            let mut waiting = running.iter().map(|at| steps[*at].session);
            let Some(reply) = waiting.find_map(|session| Some((session, sessions.poll(session, LAST_WAIT)?))) else {
                break;
            };
            replies.push(reply);
        }
        replies.extend(sessions.quiesce()?);
        // The step that was just sent has released the others.
        replies.sort_by_key(|(session, _)| sent.is_none_or(|at| steps[at].session != *session));
        for (session, reply) in replies {
            let at = running.extract_if(.., |at| steps[*at].session == session).next().expect("it was sent a step");
            events[at].reply = Some(reply);
            order.push(at);
        }
        running.iter().for_each(|at| events[*at].waited = !steps[*at].may_wait);
    }
    let notifications = sessions.connections.iter_mut().map(|session| std::mem::take(&mut session.notifications));
    Ok(Run { events, order, notifications: notifications.collect() })
}
