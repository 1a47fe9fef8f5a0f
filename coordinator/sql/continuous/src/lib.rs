//! Everything that changes what a continuous aggregate stores. `definitions::continuous` describes the stored state, and
//! `planner::continuous` reads it. `ddl` creates and alters aggregates, and calls this crate for their rows.
//!
//! **History changes only by a statement that names the aggregate.** The manual's page on continuous aggregates has the table that
//! follows from this rule. Each of its rows has a file here:
//!
//! | Statement | File |
//! |---|---|
//! | A refresh, by hand or by a policy | `refresh`, with `series_refresh` where few series have changed, and `comparison` where none may have |
//! | `drop_chunks` and retention | `retention`, with `open_bucket` for the chunks that must stay for now |
//! | `DELETE` and `TRUNCATE` of the hypertable | `removal` |
//! | `DELETE` and `TRUNCATE` of the aggregate | [`erase`] |
//! | `import_buckets` | `imported` |
//! | `pg_dump`, and the load of its output | [`dump`] |
//!
//! They all write through [`Partials`]. [`finished`] stores the rows of aggregates that keep their refreshes, `calls` tells which
//! those are, and `policies` tells which buckets the scheduler refreshes. The session is seen only as a [`Host`].
//!
//! Invariants
//! - Stored rows and the coverage that describes them change in one transaction.
//! - One transaction at a time changes an aggregate, because each locks its table of partials. Readers never wait.
//! - Writers wait only while chunks are dropped, or if they delete rows whose buckets become history.

mod calls;
mod comparison;
pub mod dump;
pub mod erase;
pub mod finished;
mod host;
mod imported;
mod open_bucket;
mod partials;
mod policies;
mod refresh;
mod removal;
mod retention;
mod series_refresh;
mod value_columns;

pub use calls::Calls;
pub use host::{Commits, Host, put};
pub use imported::{ImportBuckets, import_buckets};
pub use open_bucket::droppable;
pub use partials::Partials;
pub use policies::window_of;
pub use refresh::{Cause, Refresh};
pub use removal::{Removal, truncate_source, uncounted_notices};
pub use retention::{Dropping, lock_of_drop};
pub use value_columns::{with_imported_columns, with_value_columns};
