//! The search for the unique keys of new rows, and what follows from finding one.

pub(super) mod key_search;
pub(super) mod sealed_keys;
pub(super) mod uniqueness;
pub(super) mod upsert;
