//! The typed tree: what a statement means, once the binder has resolved its names and given each expression a type.
//!
//! `expr` has the expressions, `query` the queries, and `walk` visits both. `signatures` is the one table of functions,
//! operators and casts, with PostgreSQL's rules for choosing among them. `stored` is an expression of a definition,
//! with its `dependencies`, and `json` is its form in the catalog. `stack` gives room to whoever descends into a deep tree.
//! `stored_query` is the query of a view, and `stored_body` the body of a routine, in which a `stored_write` may stand.
//! `row_types` lets the types of a stored tree follow the columns of its tables. `collation` has COLLATE and its keys.
//!
//! It knows no SQL text and no DataFusion: the `binder` crate makes trees, and `lowering` makes plans of them.
//!
//! Invariants
//! - Each column of a statement has a [`ColumnRef`] of its own. Names are only for display.
//! - Every conversion is a [`ExprKind::Cast`]. Types that must be equal may still differ in their modifiers.
//! - No expression of a finished tree has the type `unknown`.
//! - A constant means the same in every session.

mod change;
mod collation;
mod dependencies;
pub mod derived;
mod expr;
pub mod json;
mod locks;
mod nested;
pub mod print;
pub mod program;
mod query;
mod relation;
mod renumbering;
pub mod row_types;
pub mod signatures;
mod spelling;
pub mod stack;
mod stored;
mod stored_body;
mod stored_query;
mod stored_write;
mod walk;
mod write;

pub use change::*;
pub use collation::{COLLATE, COLLATION_KEY, COLLATION_TEXT};
pub use dependencies::Dependencies;
pub use expr::*;
pub use locks::{LockStrength, LockWait, RowLock, SKIPPED_GUESSES};
pub use program::Program;
pub use query::*;
pub use relation::*;
pub use renumbering::Renumbering;
pub use signatures::{Builtin, Coercion, Function, Routine, RoutineForm, Volatility};
pub use spelling::*;
pub use stored::{RenamedLabel, Stored, StoredColumn, replace_type};
pub use stored_body::{Input, StoredBody, StoredStatement};
pub use stored_query::StoredQuery;
pub use stored_write::*;
pub use types::DomainRef;
pub use write::*;
