//! The typed tree: what a statement means, once the binder has resolved its names and given each expression a type.
//!
//! `expr` has the expressions, `query` the queries, and `walk` visits both. `signatures` is the one table of functions,
//! operators and casts, with PostgreSQL's rules for choosing among them.
//!
//! It knows no SQL text and no DataFusion: the `binder` crate makes trees, and the engine lowers them to plans.
//!
//! Invariants
//! - Each column of a statement has a [`ColumnRef`] of its own. Names are only for display.
//! - Every conversion is a [`ExprKind::Cast`]. Types that must be equal may still differ in their modifiers.
//! - No expression of a finished tree has the type `unknown`.
//! - A constant means the same in every session.

mod expr;
mod query;
pub mod signatures;
mod walk;

pub use expr::*;
pub use query::*;
pub use signatures::{Builtin, Coercion, Volatility};
