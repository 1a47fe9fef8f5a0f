//! Hyperfunctions, under the names of TimescaleDB's toolkit: an aggregate makes a *summary*, `rollup` merges summaries, and
//! *accessors* say what is in one. Nodes send each other summaries, and continuous aggregates store them.
//!
//! From the bottom up: `outcome` and `values` are shared. `families` has the kinds of summaries, and `summary` their bytes.
//! `arguments` reads the arguments of a call. `aggregates` and `accessors` list the functions as tables, and `accumulator` and
//! `scalars` make DataFusion's of them. Their SQL signatures are in `tree::signatures`.
//!
//! Invariants
//! - A summary is a `bytea` that says its kind. An accessor refuses a kind that it is not for.
//! - Merging the summaries of any parts of the rows gives that of all rows: for kinds that follow time, of parts that do not overlap.

mod accessors;
mod accumulator;
mod aggregates;
mod arguments;
mod families;
mod outcome;
mod scalars;
mod summary;
mod values;

pub use accumulator::aggregates;
pub use aggregates::{Accuracy, ROLLUP, ROLLUP_OF_HISTORY, accuracy_of};
pub use arguments::shown_name;
pub use scalars::{is_accessor, list_functions, returns_items, scalars};

pub fn is_hyperfunction(name: &str) -> bool {
    aggregates::find(name).is_some() || accessors::find(name).is_some()
}
