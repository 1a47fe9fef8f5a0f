//! Go's text templates, as Prometheus expands them in labels and annotations.
//!
//! `lex` and `parse` make a tree of the text, and `run` walks it. `functions` has Go's functions, and `prometheus` adds
//! Prometheus' own. `context` holds what the expansions of one tick share: their limits, and the answers to their queries.

mod context;
mod format;
mod functions;
mod lex;
mod parse;
mod prometheus;
mod run;
mod time;
mod value;

pub(crate) use context::Context;
pub use context::{Answers, External};
pub(crate) use parse::Template;
pub(crate) use run::expand;
