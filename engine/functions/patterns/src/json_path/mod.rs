//! JSON paths. `tokens` and `parse` read one, and `run` applies it to a value.

mod parse;
mod run;
mod tokens;

pub use parse::{Path, parse};
pub use run::{Run, Stop};
