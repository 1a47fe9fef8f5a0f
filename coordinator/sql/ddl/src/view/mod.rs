//! Views, materialized views and continuous aggregates. `partials`, `series_refresh`, `finished` and `imported` write the stored state of
//! the last, `partials_table` defines its table, and `calls` finds what decides its form.

mod calls;
pub mod continuous;
pub mod finished;
pub mod imported;
pub mod materialized;
pub mod partials;
mod partials_table;
pub mod plain_view;
pub mod series_refresh;
