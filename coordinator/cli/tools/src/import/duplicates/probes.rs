//! Small queries about the stored rows near the times of a file.

use crate::import::connection::{Connection, texts};
use crate::import::extent::{Extent, between};
use crate::import::input::{Outline, Row};
use crate::import::target::{Class, Target};
use sniffer::DAY_US;

/// The stored rows that usually show a value in each column.
const SAMPLE_ROWS: &str = "1000";

/// A condition on the table `t` that holds at all times of the file. No clock is two days off UTC.
pub fn near(target: &Target, file: &Outline) -> Option<String> {
    let time = target.time.filter(|at| target.columns[*at].class == Class::Time && target.can_read(&[*at]))?;
    let (first, last) = file.bounds_us[time]?;
    Some(between(&target.columns[time], (first.saturating_sub(2 * DAY_US), last.saturating_add(2 * DAY_US))))
}

/// Counts the rows that meet a condition, up to a limit.
pub async fn count(
    connection: &mut dyn Connection,
    target: &Target,
    condition: &str,
    limit: u64,
) -> anyhow::Result<u64> {
    let rows = format!("SELECT 1 FROM {} AS t WHERE {condition} LIMIT {limit}", target.name);
    Ok(texts::<1>(connection, &format!("SELECT pg_catalog.count(*)::text FROM ({rows}) AS t")).await?[0][0].parse()?)
}

/// As `count`, for the rows of an extent.
pub async fn count_in(
    connection: &mut dyn Connection,
    target: &Target,
    extent: Extent<'_>,
    limit: u64,
) -> anyhow::Result<u64> {
    let mut total = 0;
    for condition in extent.conditions() {
        total += count(connection, target, &condition, limit - total).await?;
    }
    Ok(total)
}

/// The places of the columns that have values in these rows, but in none of the stored rows `near` them, if there are such rows.
pub async fn new_columns(
    connection: &mut dyn Connection,
    target: &Target,
    near: &str,
    rows: &[Row],
) -> anyhow::Result<Vec<usize>> {
    let has_values = |at: &usize| target.can_read(&[*at]) && rows.iter().any(|row| row.values[*at].is_some());
    let mut places = Vec::from_iter((0..target.columns.len()).filter(has_values));
    for limit in [SAMPLE_ROWS, "ALL"] {
        if places.is_empty() {
            break;
        }
        let columns = Vec::from_iter(places.iter().map(|at| target.columns[*at].stored()));
        let counts =
            Vec::from_iter(columns.iter().map(|column| format!("pg_catalog.count({column})::text"))).join(", ");
        let stored = format!("SELECT {} FROM {} AS t WHERE {near} LIMIT {limit}", columns.join(", "), target.name);
        let mut keep_empty = |counts: &[Option<&str>]| {
            let mut own = counts[1..].iter();
            places.retain(|_| own.next() == Some(&Some("0")) && counts[0] != Some("0"));
            Ok(())
        };
        let query = format!("SELECT pg_catalog.count(*)::text, {counts} FROM ({stored}) AS t");
        connection.read(&query, Vec::new(), &mut keep_empty).await?;
    }
    Ok(places)
}
