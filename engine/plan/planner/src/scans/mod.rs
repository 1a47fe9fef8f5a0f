//! The leaves of a plan.
//!
//! The `provider` of a table excludes chunks with `optimizer::exclusion`, estimates their rows by `statistics`, and leaves a
//! `ChunkScan`. A `rows_scan` reads rows that the coordinator has, such as those of a `catalog_table`, which a rewrite
//! narrows. A `window` reads the changes of a table. `references` name the leaves, and `widening` says where a guess is allowed.

pub(crate) mod catalog_table;
pub(crate) mod provider;
pub(crate) mod references;
pub(crate) mod rows_scan;
pub(crate) mod statistics;
mod widening;
pub(crate) mod window;
