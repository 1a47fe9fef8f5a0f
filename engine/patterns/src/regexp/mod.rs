//! Regular expressions. `pattern` reads PostgreSQL's syntax, `set` has its sets of characters, and `search` finds matches.

mod pattern;
mod search;
mod set;

pub use pattern::Options;
pub use search::{Groups, Regex, Steps};
