//! Runs the cases of a script, each in a new database.
//!
//! A step that passes never waits for time: it ends when its result arrives, or when the server shows that it waits for a lock.
//! The limits here only decide how soon a failure is reported.

use super::script::{Case, NOTIFIED, Results, Script, Step, WAITS};
use generators::connection::{CONNECTION_FAILURE, Reply, Server};
use generators::interleavings::{Scratch, lines};
use generators::sessions::Sessions;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A step that is expected to answer may wait for a lock at first, for example until its `lock_timeout`.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The same limit while results are recorded.
const RECORDED_WAIT_MAX: Duration = Duration::from_secs(2);
const NOTIFICATION_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Check,
    Record,
}

/// Describes the first failing step of each case that has one. The connections `a` to `d` go to the servers in turn.
pub fn check(script: &Script, servers: &[Server]) -> Vec<String> {
    let failure = |case: &Case| {
        run_case(case, servers, Mode::Check).err().map(|why| format!("{}: {}\n{why}", script.name(), case.title))
    };
    script.cases.iter().filter_map(failure).collect()
}

/// Writes the servers' results into the script.
pub fn record(script: &Script, servers: &[Server]) {
    let recorded = |case: &Case| {
        run_case(case, servers, Mode::Record).unwrap_or_else(|why| panic!("{}: {}\n{why}", script.name(), case.title))
    };
    script.write(&script.cases.iter().flat_map(recorded).collect());
}

fn run_case(case: &Case, servers: &[Server], mode: Mode) -> Result<Results, String> {
    let database = Scratch::create(&servers[0]).map_err(|error| format!("the database was not created: {error}"))?;
    let count = case.steps.iter().map(|step| step.session() + 1).max().unwrap_or(0);
    let sessions = Sessions::open(servers, &database.name, count).map_err(|error| error.to_string())?;
    let (mut run, mut results) = (Run { sessions, mode, replies: BTreeMap::new() }, Results::new());
    for step in &case.steps {
        let sql = step.sql.as_deref().unwrap_or("resumes");
        let actual =
            run.step(step).map_err(|why| format!("line {}, {}: {sql}\n{why}", step.last_line, step.connection))?;
        results.insert(step.last_line, actual);
    }
    match case.steps.iter().find(|step| run.is_pending(step.session())) {
        Some(step) => Err(format!("{} is still waiting at the end of the case", step.connection)),
        None => Ok(results),
    }
}

struct Run {
    sessions: Sessions,
    mode: Mode,
    /// Those that no step has taken yet, by their sessions.
    replies: BTreeMap<usize, Reply>,
}

impl Run {
    fn is_pending(&self, session: usize) -> bool {
        self.sessions.is_waiting(session) || self.replies.contains_key(&session)
    }

    fn step(&mut self, step: &Step) -> Result<Vec<String>, String> {
        let session = step.session();
        match (&step.sql, self.is_pending(session)) {
            (Some(sql), false) => self.sessions.send(session, sql),
            (None, true) => {}
            (Some(_), true) => return Err("the connection is still waiting".to_owned()),
            (None, false) => return Err("the connection is not waiting".to_owned()),
        }
        self.replies.extend(self.sessions.quiesce().map_err(|error| error.to_string())?);
        let reply = self.replies.remove(&session).or_else(|| match self.mode {
            _ if step.expects_wait() => None,
            Mode::Check => self.sessions.poll(session, WAIT_MAX),
            Mode::Record => self.sessions.poll(session, RECORDED_WAIT_MAX),
        });
        let actual = reply.as_ref().map_or(vec![WAITS.to_owned()], |reply| self.result(step, reply));
        if self.mode == Mode::Check && actual != step.expected {
            let message = reply.and_then(|reply| reply.error).map(|error| error.message).unwrap_or_default();
            return Err(format!("expected {:?}\nactual   {actual:?} {message}", step.expected));
        }
        Ok(actual)
    }

    /// The lines of the last statement's result, and then those of the notifications.
    fn result(&mut self, step: &Step, reply: &Reply) -> Vec<String> {
        let mut texts = match &reply.error {
            Some(error) if error.code == CONNECTION_FAILURE => vec!["closed".to_owned()],
            Some(error) => vec![format!("ERROR {}", error.code)],
            None => reply.results.last().map(lines).unwrap_or_default(),
        };
        let (connection, start) = (&mut self.sessions.connections[step.session()], Instant::now());
        let expected_count = if self.mode == Mode::Check { step.notifications_count() } else { 0 };
        while connection.notifications.len() < expected_count && start.elapsed() < WAIT_MAX {
            connection.poll(NOTIFICATION_INTERVAL);
        }
        texts.extend(
            connection.notifications.drain(..).map(|(channel, payload)| format!("{NOTIFIED} {channel} {payload}")),
        );
        // A script cannot keep blanks at the end of a line.
        texts.iter().flat_map(|text| text.split('\n')).map(|line| line.trim_end().to_owned()).collect()
    }
}
