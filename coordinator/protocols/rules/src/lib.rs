//! Alerting and recording rules at work on the leader. Which groups there are is the catalog's knowledge, and what a rule makes of
//! its result is that of `alerting`.
//!
//! The life of a group:
//! 1. The `evaluator` finds its job, and starts a `runner` for it. Its `upkeep` creates the `table` of states.
//! 2. The runner reads the group's `state`, and asks the `schedule` for the next tick.
//! 3. A `tick` runs the rules of the `group` in one transaction, in a session of its owner. `sql` turns rows into samples, `selectors`
//!    finds those that match nothing, and `events` has the payloads of `NOTIFY`.
//! 4. The runner hands the alerts to the `notifier`, which sends them to the Alertmanagers, and repeats them.
//!
//! Invariants
//! - A tick's samples, its alerts and its `NOTIFY` commit together, and at most once. Every leader computes the same ticks.
//! - A rule has exactly the rights of its owner. Only `upkeep` runs as a superuser, and it runs no user's text.
//! - Alerts go out even if nothing can be written. Their state then stays in memory until it can.
//! - No tick waits for an Alertmanager, and their addresses come only from flags.
//! - A tick changes no definition, unless it is the first to need the table of samples or a chunk of it.

mod context;
mod evaluator;
mod events;
mod group;
mod notifier;
mod runner;
mod schedule;
mod selectors;
mod sql;
mod state;
mod table;
mod tick;
mod upkeep;

pub use context::EvaluatorOptions;
pub use evaluator::Evaluator;
pub use notifier::{Alertmanager, Notifier, NotifierOptions};
pub use reqwest::Url;
