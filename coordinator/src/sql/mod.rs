//! What can be asked: statements, settings and cursors (`session`), queries about the catalog (`pgcatalog`), and
//! TimescaleDB's functions and views (`timescale`). `key_values` computes the keys of partial and expression indexes.

mod key_values;
pub mod pgcatalog;
pub mod session;
pub mod timescale;
