//! SQL text to syntax trees, and back. [`parse`] turns what a client sends into statements, and reads PL/pgSQL. Below it,
//! `reader` reads text in our `dialect`, and `printer` writes a tree as text that
//! reads back as the same tree. Before parsing, `depth` refuses statements that are too deep, and `adapt` rewrites tokens that
//! sqlparser does not know. `error` puts its errors in PostgreSQL's words, and [`walk`] visits its trees. `traversal` reads SEARCH and CYCLE.
//!
//! It gives nothing a meaning: names and types are the binder's.
//!
//! Invariants
//! - All text is read here, so that it means the same wherever it is read.
//! - A tree is never changed after it has left this crate.
//! - A tree that will be read again is printed by [`print()`]. sqlparser's own `Display` loses quotes.

mod adapt;
mod depth;
mod dialect;
mod error;
pub mod marks;
pub mod parse;
mod printer;
mod reader;
mod traversal;
pub mod walk;

pub use adapt::adapted;
pub use depth::{DEPTH_MAX, SQL_BYTES_MAX, check_depth};
pub use error::{parser_error, syntax_error};
pub use marks::call;
pub use printer::{literal, print, print_token};
pub use reader::{expression, parser, statements};
pub use sqlparser::ast;
pub use sqlparser::tokenizer::Location;
pub use traversal::Traversal;

use reader::{bare_tokens, parser_of, tokens};
