//! SQL text to syntax trees, and back. [`parse`] turns what a client sends into statements, and reads PL/pgSQL. Below it,
//! `reader` cuts text into tokens for sqlparser, whose `dialect` hooks lead to `read`, our own reader of queries, writes, tables
//! and views. [`marks`] and `traversal` keep the clauses for which sqlparser's tree has no place. Before parsing, `depth` refuses
//! statements that are too deep. `error` puts sqlparser's errors in PostgreSQL's words, [`walk`] visits its trees, and `printer`
//! shows them. When a statement cannot be read, `grammar` tells whether PostgreSQL would accept it.
//!
//! It gives nothing a meaning: names and types are the binder's.
//!
//! Invariants
//! - All text is read here, so that it means the same wherever it is read.
//! - A tree is never changed after it has left this crate.
//! - A tree is printed by [`print()`]. sqlparser's own `Display` loses quotes.

mod depth;
mod dialect;
mod error;
mod grammar;
pub mod marks;
pub mod parse;
mod printer;
mod read;
mod reader;
mod traversal;
pub mod walk;

pub use depth::{DEPTH_MAX, SQL_BYTES_MAX, check_depth};
pub use error::{parser_error, syntax_error};
pub use marks::call;
pub use printer::{literal, print};
pub use reader::{expression, parser, statements};
pub use sqlparser::ast;
pub use sqlparser::tokenizer::Location;
pub use traversal::Traversal;

use reader::{bare_tokens, parser_of, tokens};
