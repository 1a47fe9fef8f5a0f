//! The syntax tree. Its nodes are named after those of PostgreSQL's grammar, without the prefix `A_`.
//! A variant leaves out the suffix `Stmt`. Where several of PostgreSQL's nodes differ only in one part, they are one node here.
//!
//! A node has a [`Location`] of its own, or that of its name. A statement's is in [`crate::Parsed`].
//!
//! Two trees are equal if they differ only in locations, quotes around names and redundant parentheses.

mod access;
mod ddl;
mod expr;
mod name;
mod publication;
mod query;
mod statement;
mod table;
mod walk;
mod write;

pub use access::*;
pub use ddl::*;
pub use expr::*;
pub use name::*;
pub use publication::*;
pub use query::*;
pub use statement::*;
pub use table::*;
pub use walk::Node;
pub use write::*;
