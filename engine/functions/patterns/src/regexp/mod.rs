//! Regular expressions. `pattern` reads PostgreSQL's syntax, `set` has its sets of characters, and `search` finds matches,
//! with an automaton of what `translate` writes. Most matches need only a `greedy` walk.

mod greedy;
mod pattern;
mod search;
mod set;
mod translate;

pub use pattern::Options;
pub use search::{Groups, Regex, Steps};
pub use set::is_alphanumeric;
