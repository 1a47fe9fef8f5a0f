//! Runs each step in all databases, and judges the outcomes.

mod agents;
mod database;
mod flight;
mod load;

use super::markup::{Dialect, inline};
use super::step::{Kind, Step};
use crate::connection::{Answer, CONNECTION_FAILURE, Error, Outcome, Server};
use crate::rows::difference;
use database::Database;
use std::net::SocketAddr;

/// Each server numbers the types of users and of extensions in its own way.
const FIRST_USER_OID: u32 = 15_000;

pub struct Servers {
    /// It has at least two data nodes, and a tier.
    pub product: Server,
    pub http: SocketAddr,
    pub postgres: Option<Server>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Product,
    Twin,
    Postgres,
}

pub enum Verdict {
    Same {
        rows_count: usize,
    },
    SameError(Error),
    /// A write broke several rules, and the databases met different ones first. SQL leaves the order of rows open.
    OtherViolation,
    Refused(Error),
    Different(Difference),
}

pub struct Difference {
    /// The databases that it takes to show it.
    pub sides: Vec<Side>,
    /// What must stay the same while the history is shrunk.
    pub symptom: String,
    pub details: String,
    /// A server hangs or has dropped the session.
    pub is_fatal: bool,
}

/// The last one is the reference for the others.
pub struct Databases(Vec<Database>);

impl Databases {
    pub fn create(servers: &Servers, sides: &[Side]) -> Databases {
        Databases(sides.iter().map(|side| Database::create(servers, *side)).collect())
    }

    pub fn compare(&mut self, step: &Step) -> Verdict {
        if step.kind != Kind::Law {
            return judge(step.kind, &self.run(step));
        }
        let (first, second) = step.sql.split_once('\n').expect("a law has two queries");
        let [first, second] = [first, second].map(|sql| self.run(&Step { sql: sql.to_owned(), ..*step }));
        match [&first, &second].map(|outcomes| judge(step.kind, outcomes)) {
            [verdict @ Verdict::Different(_), _] | [_, verdict @ Verdict::Different(_)] => verdict,
            [verdict, _] => match (&first[0], &second[0]) {
                ((side, Ok(first)), (_, Ok(second))) => difference(&first.rows, &second.rows)
                    .map_or(verdict, |details| different(&[*side], "a broken law", details)),
                _ => verdict,
            },
        }
    }

    fn run(&mut self, step: &Step) -> Vec<(Side, Outcome)> {
        let mut outcomes = Vec::<(Side, Outcome)>::new();
        for database in &mut self.0 {
            let is_refused =
                outcomes.iter().all(|(_, outcome)| outcome.as_ref().is_err_and(|error| is_refusal(step.kind, error)));
            let is_only_ours = step.kind == Kind::Command && inline(&step.sql, Dialect::Postgres).is_empty();
            if database.side != Side::Postgres || outcomes.is_empty() || !(is_refused || is_only_ours) {
                outcomes.push((database.side, database.run(step).map(|answer| comparable(step.kind, answer))));
            }
        }
        if self.0.iter().any(Database::has_failed_transaction) {
            self.0.iter_mut().for_each(Database::roll_back);
        }
        outcomes
    }
}

fn comparable(kind: Kind, mut answer: Answer) -> Answer {
    answer.types.iter_mut().for_each(|oid| *oid = FIRST_USER_OID.min(*oid));
    match kind {
        Kind::Command => answer = Answer::default(),
        Kind::SortedQuery => (),
        _ => answer.rows.sort(),
    }
    answer
}

fn judge(kind: Kind, outcomes: &[(Side, Outcome)]) -> Verdict {
    for (side, outcome) in outcomes {
        if let Err(Error { code, message }) = outcome
            && (code == CONNECTION_FAILURE || (code.starts_with("XX") && *side != Side::Postgres))
        {
            return different(&[*side], code, message.clone());
        }
    }
    let ((reference, expected), others) = outcomes.split_last().expect("there is a database");
    let mut verdict = match expected {
        Ok(answer) => Verdict::Same { rows_count: answer.rows.len() },
        Err(error) if is_refusal(kind, error) => Verdict::Refused(error.clone()),
        Err(error) => Verdict::SameError(error.clone()),
    };
    for (side, found) in others {
        let sides = [*side, *reference];
        match (expected, found) {
            (Ok(expected), Ok(found)) if expected == found => (),
            (Ok(expected), Ok(found)) => {
                let [theirs, ours] = [expected, found]
                    .map(|answer| format!("{:?} {:?} {:x?}", answer.tags, answer.types, answer.copied));
                return match difference(&expected.rows, &found.rows) {
                    Some(details) => different(&sides, "other rows", details),
                    None => different(&sides, "other tags, types or bytes", format!("{ours} instead of {theirs}")),
                };
            }
            _ if code(expected) == code(found) => (),
            // PostgreSQL cannot hash every type, and then has no answer to compare with.
            (Err(error), Ok(_)) if error.message == "could not implement recursive UNION" => (),
            _ if kind == Kind::Write && is_violation(expected) && is_violation(found) => {
                verdict = Verdict::OtherViolation;
            }
            _ => {
                let [theirs, ours] =
                    [expected, found].map(|outcome| outcome.as_ref().err().map(|error| &error.message));
                let symptom = format!("{} instead of {}", code(found), code(expected));
                return different(&sides, &symptom, format!("{ours:?} instead of {theirs:?}"));
            }
        }
    }
    verdict
}

fn different(sides: &[Side], what: &str, details: String) -> Verdict {
    let names = sides.iter().map(|side| format!("{side:?}")).collect::<Vec<_>>().join(" against ");
    let (symptom, is_fatal) = (format!("{what} ({names})"), what == CONNECTION_FAILURE);
    Verdict::Different(Difference { sides: sides.to_vec(), symptom, details, is_fatal })
}

fn code(outcome: &Outcome) -> &str {
    outcome.as_ref().err().map_or("success", |error| &error.code)
}

/// PostgreSQL does not get what Seriatim refuses. That includes an upsert of a row that a view hides, which it allows before 15.20.
fn is_refusal(kind: Kind, error: &Error) -> bool {
    // A continuous aggregate may be refused only when it is defined.
    if kind != Kind::Command && error.message == "invalid continuous aggregate query" {
        return false;
    }
    error.code == "0A000" || (error.code == "55000" && error.message.starts_with("ON CONFLICT DO UPDATE"))
}

/// Whether a row was changed twice, or was rejected by a type, constraint, policy, view or trigger.
fn is_violation(outcome: &Outcome) -> bool {
    ["21000", "22", "23", "42501", "44000", "55000", "P0001"].iter().any(|class| code(outcome).starts_with(class))
}
