//! The statements that change definitions. The functions that do so are in the crate `management`, which builds on this one.
//!
//! It does not know the session. It reads the [`Caller`]'s role, database and settings, and asks a [`Context`] for the
//! transaction, for locks, and to run queries and writes.
//!
//! The life of `ALTER TABLE t ADD CHECK (…)`: the session takes its [`locks`]. `statement` routes it to `alter`, where `lookup` finds
//! the table and checks its owner. `definition` binds the condition, `validation` looks for a row that violates it, and a
//! `CatalogChange` goes into the transaction.
//!
//! Each of these layers uses only itself and those before it:
//! 1. What all statements share: `caller`, `context`, [`errors`], `names`, `lookup`, `type_names`, `new_relation`, `definition`,
//!    `validation`, `rewrite`, [`tablespace`], and the options of a `hypertable`. [`KeyValues`] computes the keys of rows.
//! 2. The parts of tables: `constraint`, `sequence`, `column` and `partition`, and the `removal` of what depends on an object.
//! 3. Objects: `table`, `view`, `routine`, `user_types`, `access`, `publication`, and `database` with its schemas and `database_options`.
//! 4. Statements about objects of many kinds: `alter`, `comment`, `label` with its `dumped_jobs`, `maintenance` and `ownership`.
//!    `former` brings the definitions of earlier releases up to date.
//!
//! Invariants
//! - DDL only adds changes to the transaction, so ROLLBACK undoes it.
//! - A change goes into the transaction only under the locks of what it alters and of what it depends on.
//! - A password never gets past `access::role`, which turns it into a verifier.
//! - The location of an error is in the statement's own text.

mod access;
mod alter;
mod caller;
mod column;
mod comment;
mod constraint;
mod context;
mod database;
mod database_options;
mod definition;
mod dumped_jobs;
pub mod errors;
mod former;
mod hypertable;
mod key_values;
mod label;
pub mod locks;
mod lookup;
mod maintenance;
mod names;
mod new_relation;
mod ownership;
mod partition;
mod publication;
mod removal;
mod rewrite;
mod routine;
mod sequence;
mod statement;
mod system_settings;
mod table;
pub mod tablespace;
mod tuning;
mod type_names;
mod user_types;
mod validation;
mod view;

pub use caller::Caller;
pub use column::column_domain::{
    copied_checks as domain_checks, default as domain_default, recorded as recorded_domain,
};
pub use column::query_domains::trace as domain_trace;
pub use constraint::index::name_default_indexes;
pub use constraint::key_rebuild::reindex;
pub use context::{Context, Server, UndoDrops, Upkeep};
pub use database::schema_and_owner;
pub use dumped_jobs::check_interval;
pub use errors::{no_relation, not_changeable, unchangeable_chunk};
pub use former::{former_keys, upgrade};
pub use hypertable::compression::CompressionOptions;
pub use hypertable::new_hypertable::NewHypertable;
pub use hypertable::options::{OptionKey, TimescaleOptions};
pub use hypertable::slice_width::{interval_us, width};
pub use key_values::KeyValues;
pub use lookup::skip_or;
pub use maintenance::{tables as maintained_tables, vacuum_full};
pub use rewrite::value_for;
pub use routine::routines;
pub use statement::run;
pub use type_names::{base_type, declared_domain, type_of};
pub use user_types::postgis::unconfined_functions;
pub use user_types::range::{add_multirange, without_multirange};
