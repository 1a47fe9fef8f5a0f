//! Jobs at work: when each runs, what it does, and what became of it. Which jobs there are is the catalog's knowledge.
//!
//! `history` a job's runs and when the next one is due · `cron` the schedules of pg_cron ·
//! `policy` which chunks a job is about · `tiering` which of them are to move ·
//! `places` which jobs may start · `overdue` which are late ·
//! `scheduler` the task that runs jobs, each in transactions of its own. What needs SQL is run by a session of the
//! job's owner, which is above (`JobRunner`).
//!
//! Invariants
//! - The start of a run is in the catalog before it does anything, and its success commits with its last transaction. A run that is
//!   one transaction therefore happens once, whoever leads; the next leader records one that was cut short as failed.
//! - A job has one run at a time, which ends when the job is deleted.
//! - No job waits for one of another kind, and a role without a run waits for no other role.
//! - A job that fails is tried again later and later; it never stops the scheduler.

mod cron;
mod history;
mod overdue;
mod places;
mod policy;
mod scheduler;
#[cfg(test)]
mod tests;
mod tiering;
mod timetable;

pub use cron::next_cron_start;
pub use history::History;
pub use policy::due_chunks;
pub use scheduler::{JobRunner, Scheduler, Success};
pub use tiering::tiering_changes;
