//! What one statement sees. The binder and the engine keep these values while they work, so none of them borrows the session.
//!
//! `relations` resolves names, also those of `chunks`, of `locked` tables, of the `past` and of the `changes` since. `restricted` limits
//! what a role sees of them. `lookups` answers the binder's other questions, also `inside` routines, with `programs` and `first_row` for
//! their bodies. `system` answers `pgcatalog`, `host` takes the calls of plans, with `commits` for positions and times, and `nodes`
//! reaches the data nodes.
//! PromQL finds its `measurements` while it runs. `policy_inputs` tells whether policies judge the past as they did then.
//! `dump` has the relations that only `pg_dump` reads.

pub mod changes;
mod chunks;
pub mod commits;
mod dump;
mod first_row;
pub mod host;
mod inside;
mod locked;
mod lookups;
mod measurements;
pub mod nodes;
pub mod past;
mod policy_inputs;
pub mod programs;
pub mod relations;
mod restricted;
pub mod system;
