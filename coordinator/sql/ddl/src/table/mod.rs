//! CREATE TABLE with its `like`, and TRUNCATE.

pub mod create_table;
pub mod like;
pub mod truncate;
