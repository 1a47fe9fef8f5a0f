//! Scalar SQL functions: ours where DataFusion has none or gives another answer than PostgreSQL, and DataFusion's where it agrees.
//!
//! From the bottom up:
//! - `error` carries our errors through DataFusion and back, and `options` carries the session's settings to a function. `types`,
//!   `columns`, `lists` and `scalar_value` say how Arrow holds values. `scalar` makes a function of DataFusion's from a kernel.
//! - The functions are grouped by type: `numbers`, `time`, `text`, `bytea`, `json`, `arrays`, `rows`, `ranges` and `network`.
//!   `casts` converts between types, and `keys` says how each is compared. `sequences` has `nextval`, `internal` has the functions
//!   that only plans call, and `upstream` lists those of DataFusion. `extensions` has those of PostgreSQL's extensions.
//! - `registry` finds them all by name. `scalar::kind` declares those that rules know, with their properties, and `callee` recognizes
//!   their calls in a plan. `effects` tells a rule which calls can fail.
//!
//! Aggregates and hyperfunctions have crates of their own. What a statement may call is in `tree::signatures`.
//!
//! Invariants
//! - No function holds state of a session, because a data node looks it up by name. The zone and `now()` are read from the
//!   configuration, or folded into the plan.
//! - Arrow times are microseconds; `timestamptz` columns are `Timestamp(Microsecond, "UTC")`; text is `Utf8`.
//! - A function uses `registry` only if it learns from its arguments which other function to call, as some in `keys` and `arrays` do.

pub mod arrays;
pub mod bytea;
mod callee;
pub mod casts;
pub mod columns;
pub mod effects;
mod equality;
pub mod error;
pub mod extensions;
pub mod internal;
pub mod json;
pub mod keys;
pub mod lists;
mod lsn;
mod network;
pub mod numbers;
pub mod options;
pub mod ranges;
pub mod registry;
pub mod rows;
pub mod scalar;
pub mod scalar_value;
pub mod sequences;
pub mod text;
pub mod time;
pub mod types;
pub mod upstream;

pub use callee::{computes_key, logical_call, physical_call};
pub use error::raise;
pub use internal::raise_error::{RECORD_INPUT, unreadable_record};
pub use registry::{call, exists};
pub use scalar::kind::{ScalarKind, ScalarProperty};
pub use scalar::output::LARGE_BYTES;
pub use text::catalog_forms::{size_pretty, split_ident};
pub use text::formatting::quote_ident;
pub use time::date_parts::finite_field_type;
pub use time::to_char::template_resolution_us;
pub use time::units::field_resolution_us;
