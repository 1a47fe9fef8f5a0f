//! What can be asked: statements, settings and cursors (`session`), queries about the catalog (`pgcatalog`), and
//! TimescaleDB's functions and views (`timescale`). `key_values` computes the keys of partial and expression indexes.
//!
//! Two engines answer queries. `pgcatalog` runs those that read PostgreSQL's catalog, which clients write with correlated
//! sub-queries of every kind; all others go to the `engine` crate. An expression is never computed by both.

mod key_values;
pub mod pgcatalog;
pub mod session;
pub mod timescale;
