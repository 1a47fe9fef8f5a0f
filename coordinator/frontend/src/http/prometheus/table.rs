//! Which table holds the samples.
//!
//! It is `prometheus`, unless line protocol took that name first: Telegraf gives it to all metrics that it scrapes. The samples
//! are then in `prometheus_samples`, and stay there when the other table is dropped.

use crate::http::client::Client;
use crate::http::points;
use crate::http::points::{NANOS, SCHEMA, SERIES};
use proto::Result;
use service::OutputColumn;

const USUAL: &str = samples::TABLES[0];
const FALLBACK: &str = samples::TABLES[1];

/// Whether line protocol made the table with these columns.
pub(super) fn holds_lines(columns: &[OutputColumn]) -> bool {
    columns.iter().any(|column| column.name == NANOS)
}

/// As [`find`], but without a query in the usual case.
pub(super) async fn find_for_writing(client: &mut Client) -> Result<&'static str> {
    match points::columns(client, USUAL).await {
        Ok(columns) if !holds_lines(&columns) => Ok(USUAL),
        _ => find(client).await,
    }
}

/// The table's name; it may not exist yet. The catalog is asked, which takes no right on the table of lines.
async fn find(client: &mut Client) -> Result<&'static str> {
    let sql = format!(
        "SELECT c.relname::text || '.' || a.attname::text FROM pg_catalog.pg_class c \
         JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid \
         WHERE n.nspname = '{SCHEMA}' AND c.relname IN ('{USUAL}', '{FALLBACK}') AND a.attname IN ('{SERIES}', '{NANOS}')"
    );
    let columns = client.texts(&sql).await?;
    Ok(samples::table_name(|table, column| columns.contains(&format!("{table}.{column}"))))
}
