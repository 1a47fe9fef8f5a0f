//! Making, changing and measuring hypertables. `new_table` makes one for CREATE TABLE, and `label` for a dump.

pub mod dimensions;
pub mod hypertable;
pub mod label;
pub mod new_table;
pub mod sizes;
pub mod skipping;
pub mod status;
pub mod tablespaces;
