//! Dates, times and intervals, and TimescaleDB's buckets.

pub mod bucket_ranges;
mod clock;
pub mod date_arithmetic;
mod date_makers;
pub(crate) mod date_parts;
mod date_trunc;
pub mod gapfill;
pub mod interpolation;
pub mod interval_arithmetic;
mod overlaps;
pub mod series;
mod time_bucket;
mod time_with_zone;
pub(crate) mod to_char;
pub(crate) mod units;
mod unix_microseconds;
pub mod uuid_v7;

use crate::scalar::Function;

pub(crate) fn functions() -> Vec<Function> {
    [
        clock::functions(),
        date_arithmetic::functions(),
        date_makers::functions(),
        date_parts::functions(),
        date_trunc::functions(),
        gapfill::functions(),
        vec![interpolation::function()],
        interval_arithmetic::functions(),
        overlaps::functions(),
        series::functions(),
        time_bucket::functions(),
        time_with_zone::functions(),
        to_char::functions(),
        unix_microseconds::functions(),
        uuid_v7::functions(),
    ]
    .concat()
}
