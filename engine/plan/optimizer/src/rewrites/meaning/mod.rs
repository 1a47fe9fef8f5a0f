//! Rewrites that give values, windows and gap filling the meaning that they have in PostgreSQL and TimescaleDB.

pub mod compare_by_keys;
pub mod equate_signed_zeros;
pub(super) mod fill_gaps;
mod frames;
mod gap_neighbors;
mod gap_series;
pub(super) mod keep_null_types;
pub(super) mod restore_union_names;
pub mod wrap_window_calls;
