//! SQL text to syntax trees, and back. It gives nothing a meaning: names and types are the binder's.
//!
//! The life of a statement in [`parse`]:
//! 1. The [`lexer`] cuts the text into tokens, `script` groups them into statements, and `depth` refuses those that are too deep.
//! 2. The `parser` builds the tree of [`ast`], which a [`Parsed`] keeps beside its text.
//! 3. If the parser stops, `diagnosis` asks the `grammar` of all of PostgreSQL whether the statement is wrong or only unsupported.
//!
//! `plpgsql` reads the bodies of routines with the same lexer and parser. `printer` shows queries, writes and expressions as SQL.
//! `secret` takes passwords out of texts that others may see, and `placeholders` replaces constants for the statement cache.
//! `former_spellings` brings the texts that earlier releases have stored up to date.
//!
//! Invariants
//! - All text is read here, so that it means the same wherever it is read.
//! - The height of every tree is bounded, so whoever walks one may recurse.
//! - A statement in PostgreSQL's grammar reads back as an equal tree when it has been printed.

pub mod ast;
mod depth;
mod diagnosis;
mod former_spellings;
mod grammar;
pub mod lexer;
pub mod lists;
mod parsed;
mod parser;
mod placeholders;
pub mod plpgsql;
mod printer;
mod script;
mod secret;
#[cfg(test)]
mod tests;

pub use depth::SQL_BYTES_MAX;
pub use former_spellings::{respelled, respelled_block};
pub use parsed::{Parsed, locate};
pub use placeholders::{Constant, normalize, with_placeholders};
pub use printer::{literal, print};
pub use script::{parse, qualified_name, stored_expression, stored_statement, type_name};
pub use secret::without_passwords;
