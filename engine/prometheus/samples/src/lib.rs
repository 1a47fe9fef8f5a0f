//! Prometheus' samples as rows of a table: what runs between a scan of that table and the evaluator of PromQL.
//!
//! 1. A [`Selection`] has the matchers of one selector. The functions of `conditions` hold them against a column in an ordinary
//!    filter, so a store tests each series once. In a cached plan, a [`SampleFilter`] takes the filter's place.
//! 2. [`SeriesExec`] puts the remaining rows together as series (`collector`), and computes a [`Task`] of them.
//! 3. Its results are [`Part`]s, which the [`Reading`] of a `call` merges and evaluates. The HTTP API gets its answers in the same form.
//!
//! A series is identified by its `key`, the column `_series`, or by the columns `metric` and `labels` ([`Identity`]). Rows are sorted
//! and placed by the key, so that is much faster. It is used only in a table whose `constraint` keeps the key right.
//!
//! The tables of line protocol are read as `measurements`, in the same three steps.
//!
//! It knows no catalog, roles or nodes: the planner runs each [`Scan`] as it runs any query.
//!
//! Invariants
//! - A function of a series is computed only where all its samples are.
//! - The conditions never fail because of a row's value, so they may be tested before a row-level policy.

mod account;
mod call;
mod collector;
pub mod conditions;
pub mod constraint;
mod filter;
mod floats;
mod key;
mod measurements;
mod operator;
mod parts;
mod reading;
mod rows;
mod scan;
mod selection;
mod task;
mod texts;

pub use account::Account;
pub use collector::Collector;
pub use filter::SampleFilter;
pub use operator::{Mode, SeriesExec};
pub use parts::{Part, PartWriter, answer_of, parts_schema, read_parts, write_answer};
pub use reading::{Reading, Tables};
pub use rows::points_schema;
pub use scan::{SampleTable, Scan};
pub use selection::{Compiled, Selection, Share};
pub use task::{Goal, Identity, Listing, Request, Task};

/// The columns of the table.
pub const TIME: &str = "time";
pub const METRIC: &str = "metric";
pub const LABELS: &str = "labels";
pub const VALUE: &str = "value";
/// The bytes of a native histogram. A table need not have this column, and a row that has a histogram needs no value.
pub const HISTOGRAM: &str = "histogram";
pub const KEY: &str = "_series";

/// The table is in the schema `public`. It has the second name if line protocol took the first.
pub const TABLES: [&str; 2] = ["prometheus", "prometheus_samples"];

/// Chooses among [`TABLES`]. `has` tells whether a table exists and has a column.
pub fn table_name(has: impl Fn(&str, &str) -> bool) -> &'static str {
    let [usual, fallback] = TABLES;
    let holds_lines = |table: &str| has(table, "_nanos");
    let holds_samples = |table: &str| has(table, KEY) && !holds_lines(table);
    if holds_lines(usual) || (holds_samples(fallback) && !holds_samples(usual)) { fallback } else { usual }
}
