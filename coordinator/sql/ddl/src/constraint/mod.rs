//! Constraints and indexes. Each kind has a file, and `any_kind` chooses among them.

pub mod any_kind;
pub mod checks;
pub mod computed_key;
pub mod exclusion;
pub mod foreign_keys;
pub mod index;
pub mod key_rebuild;
pub mod keys;
pub mod not_null;
