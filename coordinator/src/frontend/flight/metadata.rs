//! What there is, asked of the catalogs as any client could.

use super::session::Session;
use super::statement::{prepared, schema_of, texts};
use crate::frontend::quoted;
use arrow::datatypes::Schema;
use proto::flight::{KeyEntry, TableEntry};
use proto::{Error, Result};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn first(rows: Vec<Vec<String>>) -> Vec<String> {
    rows.into_iter().filter_map(|row| row.into_iter().next()).collect()
}

pub(super) async fn databases(session: Arc<Session>, gone: CancellationToken) -> Result<Vec<String>> {
    let sql = "SELECT datname::text FROM pg_catalog.pg_database WHERE datallowconn ORDER BY datname";
    texts(&session, sql, &gone).await.map(first)
}

pub(super) async fn schemas(session: Arc<Session>, gone: CancellationToken) -> Result<Vec<String>> {
    let sql = "SELECT nspname::text FROM pg_catalog.pg_namespace ORDER BY nspname";
    texts(&session, sql, &gone).await.map(first)
}

/// Tables and views of users.
pub(super) async fn tables(
    session: Arc<Session>,
    with_columns: bool,
    gone: CancellationToken,
) -> Result<Vec<TableEntry>> {
    let sql = "SELECT n.nspname::text, c.relname::text, c.relkind::text \
               FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
               WHERE c.relkind IN ('r', 'v') AND n.nspname NOT IN ('pg_catalog', 'information_schema', \
               'timescaledb_information', 'timescaledb_experimental', '_timescaledb_internal', '_timescaledb_catalog', \
               '_timescaledb_config', '_timescaledb_cache') ORDER BY 1, 2";
    let mut tables = Vec::new();
    for row in texts(&session, sql, &gone).await? {
        let [schema, name, kind] = <[String; 3]>::try_from(row).map_err(|_| Error::internal("three columns"))?;
        let columns = match with_columns {
            true => columns(&session, &schema, &name, &gone).await?,
            false => Schema::empty(),
        };
        tables.push(TableEntry { schema, name, kind: if kind == "v" { "VIEW" } else { "TABLE" }, columns });
    }
    Ok(tables)
}

async fn columns(session: &Session, schema: &str, name: &str, gone: &CancellationToken) -> Result<Schema> {
    let sql = format!("SELECT * FROM {}.{}", quoted(schema), quoted(name));
    let mut place = session.place(None).await?;
    let mut watch = place.worker().watch(gone);
    match watch.guard(prepared(place.worker().conversation(), &sql)).await {
        Ok(prepared) => {
            session.done(place, false, "").await?;
            let columns = prepared.and_then(|prepared| prepared.columns);
            Ok(schema_of(columns.as_deref().unwrap_or_default(), session.forms()).as_ref().clone())
        }
        Err(error) => {
            session.failed(place).await;
            Err(error)
        }
    }
}

pub(super) async fn primary_key(
    session: Arc<Session>,
    schema: Option<String>,
    table: String,
    gone: CancellationToken,
) -> Result<Vec<KeyEntry>> {
    let schema = schema.map_or(String::new(), |schema| format!(" AND n.nspname = {}", literal(&schema)));
    let sql = format!(
        "SELECT n.nspname::text, t.relname::text, a.attname::text, a.attnum::text, i.relname::text \
         FROM pg_catalog.pg_index x JOIN pg_catalog.pg_class t ON t.oid = x.indrelid \
         JOIN pg_catalog.pg_class i ON i.oid = x.indexrelid JOIN pg_catalog.pg_namespace n ON n.oid = t.relnamespace \
         JOIN pg_catalog.pg_attribute a ON a.attrelid = x.indexrelid \
         WHERE x.indisprimary AND t.relname = {}{schema} ORDER BY a.attnum",
        literal(&table)
    );
    let entry = |row: Vec<String>| {
        let [schema, table, column, place, key] =
            <[String; 5]>::try_from(row).map_err(|_| Error::internal("five columns"))?;
        let place = place.parse().map_err(|_| Error::internal("a column's number"))?;
        Ok(KeyEntry { schema, table, column, place, key })
    };
    texts(&session, &sql, &gone).await?.into_iter().map(entry).collect()
}
