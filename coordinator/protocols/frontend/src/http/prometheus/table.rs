//! Which table holds the samples.
//!
//! It is `prometheus`, unless line protocol took that name first: Telegraf gives it to all metrics that it scrapes. The samples
//! are then in `prometheus_samples`, and stay there when the other table is dropped. A stranger's table of the first name is
//! passed over likewise. One of the second name is refused.

use super::samples::{COLUMNS, HISTOGRAM_COLUMN};
use crate::http::client::Client;
use crate::http::points;
use crate::http::points::{NANOS, SERIES, column_names};
use proto::{Error, Result, SqlState};

const USUAL: &str = samples::TABLES[0];
const FALLBACK: &str = samples::TABLES[1];

/// The table's name; it may not exist yet.
pub(super) async fn find(client: &mut Client) -> Result<&'static str> {
    Ok(with_columns(client).await?.0)
}

/// The table's name, once it exists and has all columns.
pub(super) async fn defined(client: &mut Client) -> Result<&'static str> {
    let (name, columns) = with_columns(client).await?;
    if holds_samples(&columns) && COLUMNS.iter().all(|(wanted, _)| has(&columns, wanted)) {
        return Ok(name);
    }
    let columns = points::defined(client, name, &COLUMNS, Some(samples::constraint::definition())).await?;
    if columns.iter().any(|column| column.name == NANOS) {
        // It was made since the look above, and the next try will pass it over.
        let text = format!("table \"{name}\" holds points of line protocol");
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
    }
    Ok(name)
}

/// Adds the column of histograms, unless the table has it.
///
/// # Errors
/// `42501` if the role may not add the column, and `42804` if that has another type.
pub(super) async fn admit_histograms(client: &mut Client, name: &str) -> Result<()> {
    let wanted = [&COLUMNS[..], &[HISTOGRAM_COLUMN]].concat();
    let (column, ty) = HISTOGRAM_COLUMN;
    match points::defined(client, name, &wanted, Some(samples::constraint::definition())).await {
        Ok(columns) if columns.iter().any(|own| own.name == column && own.ty == ty) => Ok(()),
        Ok(_) => Err(Error::new(SqlState::DATATYPE_MISMATCH, format!("column \"{column}\" is not of type bytea"))),
        Err(error) if error.code == SqlState::INSUFFICIENT_PRIVILEGE && error.hint.is_none() => {
            Err(error.hint(format!("Have its owner run ALTER TABLE {name} ADD COLUMN {column} bytea.")))
        }
        Err(error) => Err(error),
    }
}

/// It takes no privilege on the table of lines.
async fn with_columns(client: &mut Client) -> Result<(&'static str, Vec<String>)> {
    let usual = column_names(client, USUAL).await?;
    if holds_samples(&usual) {
        return Ok((USUAL, usual));
    }
    let fallback = column_names(client, FALLBACK).await?;
    let is_passed_over = has(&usual, NANOS)
        || holds_samples(&fallback)
        || (usual.is_empty() && points::is_distrusted(client, USUAL).await?);
    Ok(if is_passed_over { (FALLBACK, fallback) } else { (USUAL, usual) })
}

fn holds_samples(columns: &[String]) -> bool {
    has(columns, SERIES) && !has(columns, NANOS)
}

fn has(columns: &[String], wanted: &str) -> bool {
    columns.iter().any(|name| name == wanted)
}
