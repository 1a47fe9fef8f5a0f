//! Jobs: the policies of hypertables and of backups, and the procedures of users.

pub mod backups;
pub mod jobs;
pub mod policies;
