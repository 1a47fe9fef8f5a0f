//! Prometheus' alerting and recording rules: their files, their templates and the states of their alerts. The evaluator, which
//! runs queries, stores results and sends notifications, is not here.
//!
//! The life of a rule:
//! 1. [`parse_file`] checks a rule file, and returns its [`Group`]s.
//! 2. At each tick of a group, the caller runs the expression of each [`Rule`].
//! 3. For a recording rule, [`recorded_labels`] names the series to write.
//! 4. For an alerting rule, [`Alerts::advance`] expands the templates, and moves each alert to its next [`State`]. If a template
//!    calls `query`, the caller is asked for the answer, and calls again.
//!
//! # Invariants
//! - The crate reads no table, clock or socket. Times are milliseconds since 1970, and come from the caller.
//! - Reading a file and expanding templates are bounded in time, memory and depth.
//! - The value of a label is never read as a template.
//! - [`Group`] and [`Alerts`] are stored as JSON. Later releases must read it, so a new field needs a default.

mod alerts;
mod columns;
mod file;
mod recording;
mod rule;
mod stored;
mod template;
#[cfg(test)]
mod tests;

pub use alerts::{ALERTS_MAX, Alert, Alerts, Outcome, Progress, RESOLVED_KEPT_MS, State, Tick};
pub use columns::{VALUE_COLUMN, check_columns};
pub use file::{FILE_BYTES_MAX, parse_file};
pub use promql::InstantSample as Sample;
pub use recording::recorded_labels;
pub use rule::{Group, Kind, Language, Rule};
pub use template::{Answers, External};
