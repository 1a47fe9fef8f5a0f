//! Jobs: the policies of hypertables and of backups, the procedures of users, and groups of rules.

pub mod backups;
pub mod cron;
pub mod jobs;
pub mod policies;
pub mod rules;
