//! Views, materialized views and the definitions of continuous aggregates. The crate `continuous` writes what an aggregate stores.

pub mod continuous;
pub mod materialized;
mod offset_zone;
mod partials_table;
pub mod plain_view;
