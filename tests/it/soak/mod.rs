//! A long life: a `year` of an `agent` on a fast clock, whose `usage` must level off, and the backup of `many_chunks`.

mod agent;
mod many_chunks;
mod usage;
mod year;

/// The full size, unless the variable gives another.
fn size(variable: &str, full: i64) -> i64 {
    std::env::var(variable).map_or(full, |text| text.parse().unwrap())
}
