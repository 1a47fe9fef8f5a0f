//! Views, materialized views and continuous aggregates. `partials`, `series_refresh` and `imported` write the stored state of the last.

pub mod continuous;
pub mod imported;
pub mod materialized;
pub mod partials;
pub mod plain_view;
pub mod series_refresh;
