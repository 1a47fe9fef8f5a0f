//! Says how the run of a permutation differs from PostgreSQL's.

use super::run::{Event, Run, Runner};
use super::spec::Step;
use crate::connection::Error;

/// A serialization failure, a deadlock, and a lock that is not available.
const CONFLICTS: [&str; 3] = ["40001", "40P01", "55P03"];
/// An unsupported feature, and an unknown function, column or setting.
const REFUSALS: [&str; 4] = ["0A000", "42883", "42703", "42704"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// The same steps wait, and all have the same results.
    Same,
    /// Other steps wait, but all have the same results.
    Waits,
    /// PostgreSQL gives the same results if it gets the steps in the order in which they ended here.
    Reordered,
    /// Other steps fail with a conflict. PostgreSQL gives the same results if exactly those are made to fail.
    Conflicts,
    /// As one of the last two, if PostgreSQL's queries also release their table locks at once.
    Unlocked,
    /// The results differ otherwise.
    Differs,
    /// The SQL is not supported.
    Refused,
}

impl Event {
    pub fn code(&self) -> Option<&str> {
        Some(&self.reply.as_ref()?.error.as_ref()?.code)
    }

    fn has_conflict(&self) -> bool {
        self.code().is_some_and(|code| CONFLICTS.contains(&code))
    }

    /// What is compared: rows, tags and SQLSTATEs, but no plans, notices or wording of errors.
    fn result(&self, step: &Step) -> String {
        let Some(reply) = &self.reply else { return "no end".to_owned() };
        let mut lines = Vec::new();
        for result in reply.results.iter().filter(|result| result.tag != "EXPLAIN") {
            let cells = result.rows.iter().map(|row| row.iter().map(|cell| cell.as_deref().unwrap_or("NULL")));
            let mut rows = cells.map(|cells| cells.collect::<Vec<_>>().join("|")).collect::<Vec<_>>();
            if !step.sql.to_uppercase().contains("ORDER BY") {
                rows.sort();
            }
            lines.extend(rows.into_iter().chain([result.tag.clone()]));
        }
        lines.extend(self.code().map(str::to_owned));
        lines.join("; ")
    }
}

/// The first step whose SQL only PostgreSQL accepts.
pub fn refused(ours: &Run, theirs: &Run) -> Option<usize> {
    let mut codes = ours.events.iter().zip(&theirs.events).map(|(ours, theirs)| (ours.code(), theirs.code()));
    codes.position(|(ours, theirs)| ours != theirs && ours.is_some_and(|code| REFUSALS.contains(&code)))
}

pub fn judge(steps: &[Step], ours: &Run, theirs: &Run, postgres: &mut Runner) -> Result<Verdict, Error> {
    let agrees = |at: usize, other: &Event| ours.events[at].result(&steps[at]) == other.result(&steps[at]);
    if ours.notifications != theirs.notifications || ours.order.len() < steps.len() {
        return Ok(Verdict::Differs);
    }
    if theirs.events.iter().enumerate().all(|(at, event)| agrees(at, event)) {
        let waits_alike = ours.events.iter().zip(&theirs.events).all(|(ours, theirs)| ours.waited == theirs.waited);
        return Ok(if waits_alike { Verdict::Same } else { Verdict::Waits });
    }

    // A transaction that fails here in the end may fail earlier there.
    let is_doomed = |at: usize| {
        let mut later = (at..steps.len()).filter(|later| steps[*later].session == steps[at].session);
        let end = later.find(|later| ours.events[*later].has_conflict() || is_commit(&steps[*later]));
        end.is_some_and(|end| ours.events[end].has_conflict())
    };
    let is_explained = |(at, event): (&usize, &Event)| {
        ours.events[*at].has_conflict() || agrees(*at, event) || (event.code().is_some() && is_doomed(*at))
    };
    let mut imitation = ours.order.iter().map(|at| imitated(&steps[*at], &ours.events[*at])).collect::<Vec<_>>();
    if ours.order.iter().zip(&postgres.run(&imitation)?.events).all(is_explained) {
        return Ok(if ours.events.iter().any(Event::has_conflict) { Verdict::Conflicts } else { Verdict::Reordered });
    }
    let holds_locks = |at: usize| ours.events[at].is_in_block && is_plain_query(&steps[at]);
    for (_, step) in ours.order.iter().zip(&mut imitation).filter(|(at, _)| holds_locks(**at)) {
        step.sql = format!("SAVEPOINT unlocked; {}; ROLLBACK TO unlocked", step.sql);
    }
    let mut replay = postgres.run(&imitation)?;
    for (_, event) in ours.order.iter().zip(&mut replay.events).filter(|(at, _)| holds_locks(**at)) {
        event.reply.iter_mut().for_each(|reply| reply.results.retain(|result| !result.columns.is_empty()));
    }
    Ok(if ours.order.iter().zip(&replay.events).all(is_explained) { Verdict::Unlocked } else { Verdict::Differs })
}

/// The step itself, or one that has the same effect as its conflict.
fn imitated(step: &Step, event: &Event) -> Step {
    let sql = match event.has_conflict() {
        true if is_commit(step) => "ROLLBACK",
        true => "SELECT 1 / 0",
        false => &step.sql,
    };
    Step { sql: sql.to_owned(), ..step.clone() }
}

fn is_plain_query(step: &Step) -> bool {
    let sql = step.sql.to_uppercase();
    sql.starts_with("SELECT") && !sql.split_whitespace().any(|word| word == "FOR")
}

fn is_commit(step: &Step) -> bool {
    ["COMMIT", "END"].contains(&step.sql.to_uppercase().trim_end_matches(';'))
}

/// The names of all steps, and a line for each that differs.
pub fn describe(steps: &[Step], ours: &Run, theirs: &Run) -> String {
    let mut text =
        steps.iter().map(|step| step.name.as_str()).filter(|name| *name != "teardown").collect::<Vec<_>>().join(" ");
    for (at, step) in steps.iter().enumerate() {
        let show = |event: &Event| format!("{}{}", if event.waited { "waits; " } else { "" }, event.result(step));
        let (here, there) = (show(&ours.events[at]), show(&theirs.events[at]));
        if here != there {
            let error = ours.events[at].reply.as_ref().and_then(|reply| reply.error.as_ref());
            let message = error.map_or(String::new(), |error| format!(" ({})", error.message));
            text += &format!("\n    {}: {here:.200}{message}, but PostgreSQL: {there:.200}", step.name);
        }
    }
    if ours.notifications != theirs.notifications {
        text += &format!("\n    notified {:?}, but PostgreSQL: {:?}", ours.notifications, theirs.notifications);
    }
    text
}
