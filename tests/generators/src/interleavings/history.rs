//! What happened in one run of a case, and its form as a script of `tests/interleavings`.
//!
//! Time is counted in rounds. A round begins when a step is sent, and ends when every session is idle or waits.

use super::case::{Case, Protocol, Step};
use super::statement::{Action, Level, OnConflict, Statement};
use crate::connection::{Completed, Error, Reply};

pub const NO_ROWS: &str = "(no rows)";
/// Begins the line with the words of an error.
pub const MESSAGE: &str = "#   ";

/// The result of one statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    pub tag: String,
    /// The lines that a script has for it, sorted.
    pub lines: Vec<String>,
}

/// The reply to a step. Two are equal whatever the words of their errors.
#[derive(Debug, Clone, Default)]
pub struct Response {
    pub outputs: Vec<Output>,
    pub error: Option<Error>,
}

#[derive(Debug, Clone)]
pub struct Event {
    pub step: Step,
    /// The index of the first event of its transaction.
    pub transaction: usize,
    pub level: Level,
    pub is_autocommit: bool,
    pub sent: usize,
    pub answered: usize,
    pub response: Response,
}

pub struct History {
    /// In the order in which they were sent. The last ones read all tables.
    pub events: Vec<Event>,
    /// The responses to the case's `shows`.
    pub shown: Vec<Response>,
}

impl From<Reply> for Response {
    fn from(reply: Reply) -> Response {
        let output = |result: Completed| {
            let mut lines = lines(&result);
            lines.sort();
            Output { tag: result.tag, lines }
        };
        Response { outputs: reply.results.into_iter().map(output).collect(), error: reply.error }
    }
}

impl PartialEq for Response {
    fn eq(&self, other: &Response) -> bool {
        self.outputs == other.outputs && self.code() == other.code()
    }
}

impl Response {
    pub fn code(&self) -> Option<&str> {
        self.error.as_ref().map(|error| error.code.as_str())
    }

    /// A script has only the last result of a step, so the others become comments.
    pub fn script(&self) -> String {
        let mut results = self.outputs.iter().map(|output| output.lines.clone()).collect::<Vec<_>>();
        results.extend(self.code().map(|code| vec![format!("ERROR {code}")]));
        let message = self.error.as_ref().map(|error| format!("{MESSAGE}{}\n", error.message));
        let last = results.pop().unwrap_or_default();
        let comments =
            results.iter().filter(|lines| **lines != ["BEGIN"]).map(|lines| format!("# {}\n", lines.join(", ")));
        comments.chain(last.iter().map(|line| format!("> {line}\n"))).chain(message).collect()
    }
}

impl Event {
    pub fn has_waited(&self) -> bool {
        self.answered > self.sent
    }

    /// A lone write that meets a conflict only at its commit runs again, as a new transaction.
    pub fn may_start_again(&self) -> bool {
        let [Statement::Write(write)] = &self.step.statements[..] else { return false };
        let overwrites = matches!(write.action, Action::Insert(_, Some(OnConflict::Overwrite)));
        self.is_autocommit && !self.step.is_in_do_block && (overwrites || self.level == Level::Serializable)
    }

    pub fn ends_transaction(&self) -> bool {
        self.is_autocommit || matches!(self.step.statements[..], [Statement::Commit | Statement::Rollback])
    }

    pub fn commits(&self) -> bool {
        let Response { outputs, error } = &self.response;
        self.ends_transaction() && error.is_none() && outputs.iter().all(|output| output.tag != "ROLLBACK")
    }
}

impl History {
    pub fn script(&self, case: &Case) -> String {
        let name = |session: usize| ["a", "b", "c", "d"][session];
        let setup = [case.definitions(), case.inserts()].concat().join(";\n    ");
        let mut script = format!("a: BEGIN; {setup}; COMMIT\n> COMMIT\n");
        if case.protocol != Protocol::Simple {
            script += &format!("# The steps were sent in the extended protocol: {:?}.\n", case.protocol);
        }
        for (session, sql) in case.settings().filter(|(session, _)| case.levels[session] != Level::ReadCommitted) {
            script += &format!("{}: {sql}\n> SET\n", name(session));
        }
        for round in self.events.chunk_by(|a, b| a.sent == b.sent) {
            if round.len() > 1 {
                script += &format!("# The next {} steps were sent at once.\n", round.len());
            }
            for event in round {
                let name = name(event.step.session);
                if let Some(key) = event.step.idempotency_key {
                    script += &format!("{name}: SET seriatim.idempotency_key = '{key}'\n> SET\n");
                }
                let result = if event.has_waited() { "> waits\n".to_owned() } else { event.response.script() };
                script += &format!("{name}: {}\n{result}", event.step.sql());
            }
            for event in self.events.iter().filter(|event| event.has_waited() && event.answered == round[0].sent) {
                script += &format!("{} resumes\n{}", name(event.step.session), event.response.script());
            }
        }
        script.extend(case.shows.iter().zip(&self.shown).map(|(sql, shown)| format!("a: {sql}\n{}", shown.script())));
        script
    }
}

/// A result as a script has it: its rows, or the tag of a statement that returns none.
pub fn lines(result: &Completed) -> Vec<String> {
    let joined =
        |row: &Vec<Option<String>>| row.iter().map(|it| it.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|");
    let rows: Vec<_> = match &result.copied {
        Some(copied) => String::from_utf8_lossy(copied).lines().map(|line| line.replace('\t', "|")).collect(),
        None if result.columns.is_empty() => vec![result.tag.clone()],
        None => result.rows.iter().map(joined).collect(),
    };
    if rows.is_empty() { vec![NO_ROWS.to_owned()] } else { rows }
}
