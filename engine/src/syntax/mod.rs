//! SQL text to sqlparser's trees, and back: `reader` reads text in our `dialect`, and `printer` writes a tree as text that
//! reads back as the same tree.
//!
//! It gives nothing a meaning: names and types are the planner's.
//!
//! Invariants
//! - All text is read here, so that it means the same wherever it is read.
//! - A tree that will be read again is printed by [`print()`]. sqlparser's own `Display` loses quotes.

mod dialect;
mod printer;
mod reader;

pub use printer::{literal, print, print_token};
pub use reader::{bare_tokens, parser, parser_of, statements, tokens};
