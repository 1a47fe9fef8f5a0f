//! What a query tells the readers of chunks, and what they report.

pub mod predicate;
pub mod shared;
pub mod tally;
pub mod verdicts;
