//! Views, materialized views and continuous aggregates. `partials` and `series_refresh` write the stored state of the last.

pub mod continuous;
pub mod materialized;
pub mod partials;
pub mod plain_view;
pub mod series_refresh;
