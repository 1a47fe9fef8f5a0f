//! Hyperfunctions, under the names of TimescaleDB's toolkit: an aggregate makes a *summary*, `rollup` merges summaries, and
//! *accessors* say what is in one. Nodes send each other summaries, and continuous aggregates store them.
//!
//! `summary` all kinds, and their bytes · `arguments` parameters and their values · `aggregates` and `accessors` the functions, as
//! tables; `accumulator` and `scalars` make DataFusion's of them. Their SQL signatures are in `tree::signatures`.
//! One file for each family: `statistics`, `percentiles`, `counts`, `counter`, `time_weight`, `candlestick`, `timeline`, `downsampling`.
//!
//! Invariants
//! - A summary is a `bytea` that says its kind. An accessor refuses a kind that it is not for.
//! - Merging the summaries of any parts of the rows gives that of all rows: for kinds that follow time, of parts that do not overlap.

mod accessors;
mod accumulator;
mod aggregates;
mod arguments;
mod candlestick;
mod counter;
mod counts;
mod downsampling;
mod percentiles;
mod scalars;
mod statistics;
mod summary;
mod time_weight;
mod timeline;

pub(crate) use accumulator::aggregates;
pub use aggregates::{Accuracy, ROLLUP, ROLLUP_OF_HISTORY, accuracy_of};
pub(crate) use scalars::scalars;
pub use scalars::{is_accessor, list_functions, returns_items};

pub fn is_hyperfunction(name: &str) -> bool {
    aggregates::find(name).is_some() || accessors::find(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::accessors::{ACCESSORS, Reader, shown_name};
    use super::aggregates::{AGGREGATES, ROLLUP_OF_HISTORY};
    use tree::signatures::{Kind, functions};

    #[test]
    fn sql_can_call_each_aggregate_and_accessor() {
        let aggregates = AGGREGATES.iter().filter(|aggregate| aggregate.name != ROLLUP_OF_HISTORY);
        let accessors = ACCESSORS.iter().map(|accessor| match accessor.reader {
            Reader::Rows(..) => (accessor.name, Kind::Rows),
            _ => (accessor.name, Kind::Scalar),
        });
        for (name, kind) in aggregates.map(|aggregate| (aggregate.name, Kind::Aggregate)).chain(accessors) {
            let signatures = functions(shown_name(name));
            assert!(signatures.iter().any(|own| own.implementation == name && own.kind == kind), "{name}");
        }
    }
}
