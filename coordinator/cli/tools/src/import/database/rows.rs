//! The source's tables, and the transfer of their rows, one slice of time after the other.

use super::super::connection::{Connection, server_error};
use super::super::load::print_progress;
use super::super::table::quoted;
use super::source::SourceDatabase;
use super::target::Target;
use super::writes;
use anyhow::Context;
use bytes::{Bytes, BytesMut};
use futures::{SinkExt, Stream, TryStreamExt};
use std::io::IsTerminal;
use std::pin::pin;
use tokio_postgres::Client;

/// Of one transaction, as text.
const TRANSACTION_BYTES: usize = 16 << 20;
const MESSAGE_BYTES: usize = 256 << 10;

const TABLES: &str = "SELECT name, relname::text, nspname::text, relkind = 'p', columns.* FROM relations c, LATERAL ( \
        SELECT pg_catalog.array_agg(attname::text ORDER BY attnum) FILTER (WHERE attgenerated = ''), pg_catalog.array_agg(attname::text ORDER BY attnum), \
            pg_catalog.array_agg(CASE WHEN atttypid < 16384 AND attndims = 0 THEN pg_catalog.format_type(atttypid, atttypmod) END ORDER BY attnum) \
        FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns (written, names, types) \
    WHERE relkind IN ('r', 'p') AND written IS NOT NULL ORDER BY c.oid";

/// The time column of each hypertable, and where its chunks begin, as literals.
const SLICES: &str = "SELECT pg_catalog.format('%I.%I', hypertable_schema, hypertable_name), pg_catalog.quote_ident(column_name), ARRAY( \
    SELECT pg_catalog.quote_literal(coalesce(range_start_integer::text, CASE column_type WHEN 'date'::regtype THEN range_start::date::text \
        WHEN 'timestamp'::regtype THEN range_start::timestamp::text ELSE range_start::text END)) || '::' || column_type \
    FROM timescaledb_information.chunks c WHERE (c.hypertable_schema, c.hypertable_name) = (d.hypertable_schema, d.hypertable_name) \
        AND column_type <> 'uuid'::regtype AND (range_start IS NOT NULL OR range_start_integer IS NOT NULL) \
    GROUP BY range_start, range_start_integer ORDER BY range_start, range_start_integer OFFSET 1) \
    FROM timescaledb_information.dimensions d WHERE dimension_number = 1";

pub struct Table {
    /// `schema.name` as SQL reads it.
    pub name: String,
    plain_names: [String; 2],
    /// In SQL.
    pub columns: Vec<String>,
    /// The type of each column, unless it is a user's type or an array.
    pub built_in_types: Vec<Option<String>>,
    /// The columns that are not generated.
    written: Vec<String>,
    /// Whether the rows of what inherits from it are its own: those of partitions and chunks.
    has_parts: bool,
    /// Conditions of which each row meets one.
    pub slices: Vec<String>,
}

impl Table {
    pub fn is_called(&self, name: &str) -> bool {
        self.plain_names.iter().any(|own| own == name)
    }

    pub fn is_among(&self, names: &[String]) -> bool {
        names.iter().any(|name| self.is_called(name))
    }

    /// A query of its own rows at the source.
    pub fn at_source(&self, columns: &str, condition: &str) -> String {
        let only = if self.has_parts { "" } else { "ONLY " };
        format!("SELECT {columns} FROM {only}{} WHERE {condition}", self.name)
    }

    /// Adds the source's rows that meet a condition, and returns their number.
    pub async fn copy(&self, source: &SourceDatabase, target: &Target, condition: &str) -> anyhow::Result<u64> {
        let columns = self.written.join(", ");
        let query = self.at_source(&columns, condition);
        let count = match writes::needs_sandbox(target, &self.name) {
            true => self.copy_in_sandboxes(source, target, &query).await?,
            false => pass_on(source, &query, &target.client, &format!("{} ({columns})", self.name)).await?,
        };
        // This frees the locks, for which DDL and policies at the source would wait, and their writers behind them.
        source.recover().await?;
        Ok(count)
    }

    async fn copy_in_sandboxes(&self, source: &SourceDatabase, target: &Target, query: &str) -> anyhow::Result<u64> {
        let mut rows = pin!(read(source, query).await?);
        let (mut count, mut next) = (0, rows.try_next().await?);
        while next.is_some() {
            let mut text = BytesMut::new();
            while let Some(row) = next.take_if(|_| text.len() < TRANSACTION_BYTES) {
                text.extend_from_slice(&row);
                next = rows.try_next().await?;
            }
            (&target.client).run("BEGIN").await?;
            count += writes::insert(target, &self.name, &self.written, text.freeze()).await?;
            (&target.client).run("COMMIT").await?;
        }
        Ok(count)
    }
}

/// # Errors
/// The source's.
pub async fn tables(source: &SourceDatabase) -> anyhow::Result<Vec<Table>> {
    let hypertables = if source.has_timescaledb { source.ask(SLICES).await? } else { Vec::new() };
    let table = |row: &tokio_postgres::Row| {
        let (name, plain, schema): (String, &str, &str) = (row.get(0), row.get(1), row.get(2));
        let hypertable = hypertables.iter().find(|found| found.get::<_, &str>(0) == name);
        let names = |at: usize| row.get::<_, Vec<&str>>(at).into_iter().map(quoted).collect::<Vec<_>>();
        Table {
            plain_names: [plain.to_owned(), format!("{schema}.{plain}")],
            written: names(4),
            columns: names(5),
            built_in_types: row.get(6),
            has_parts: row.get::<_, bool>(3) || hypertable.is_some(),
            slices: hypertable
                .map_or_else(|| slices("", &[]), |found| slices(found.get(1), &found.get::<_, Vec<_>>(2))),
            name,
        }
    };
    Ok(source.ask(TABLES).await?.iter().map(table).collect())
}

/// The first and the last have no end.
fn slices(column: &str, bounds: &[&str]) -> Vec<String> {
    let from = std::iter::once("true".to_owned()).chain(bounds.iter().map(|bound| format!("{column} >= {bound}")));
    let to = bounds.iter().map(|bound| format!(" AND {column} < {bound}")).chain([String::new()]);
    from.zip(to).map(|(from, to)| from + &to).collect()
}

/// The note that a table has all its rows.
pub fn all_of(table: &str) -> String {
    format!("rows of {table}")
}

pub fn show_progress(done: usize, slices_count: usize, rows_count: u64) {
    if std::io::stderr().is_terminal() {
        print_progress(&format!("slice {} of {slices_count}, {rows_count} rows\x1b[K\r", done + 1));
    }
}

/// `rows` is what follows `FROM`.
pub async fn count(client: &Client, rows: &str) -> anyhow::Result<u64> {
    let row = client
        .query_one(&format!("SELECT pg_catalog.count(*) FROM {rows}"), &[])
        .await
        .map_err(|error| server_error(&error))?;
    Ok(row.get::<_, i64>(0).unsigned_abs())
}

/// The source sends a message for each row.
async fn read(source: &SourceDatabase, query: &str) -> anyhow::Result<impl Stream<Item = anyhow::Result<Bytes>>> {
    let rows = source.client.copy_out(&format!("COPY ({query}) TO STDOUT")).await;
    let rows = rows.map_err(|error| server_error(&error)).context("the source")?;
    Ok(rows.map_err(|error| server_error(&error).context("the source")))
}

/// Copies the rows of a query `into` a table and its list of columns. Returns their number.
///
/// # Errors
/// Those of either side.
pub async fn pass_on(source: &SourceDatabase, query: &str, client: &Client, into: &str) -> anyhow::Result<u64> {
    let statement = &format!("COPY {into} FROM STDIN");
    let mut rows = pin!(read(source, query).await?);
    let (mut count, mut next) = (0, rows.try_next().await?);
    while next.is_some() {
        let mut sink = pin!(client.copy_in::<_, Bytes>(statement).await.map_err(|error| server_error(&error))?);
        let (mut sent, mut message) = (0, BytesMut::new());
        while let Some(row) = next.take_if(|_| sent < TRANSACTION_BYTES) {
            sent += row.len();
            message.extend_from_slice(&row);
            if message.len() >= MESSAGE_BYTES {
                sink.send(message.split().freeze()).await.map_err(|error| server_error(&error))?;
            }
            next = rows.try_next().await?;
        }
        sink.send(message.freeze()).await.map_err(|error| server_error(&error))?;
        count += sink.finish().await.map_err(|error| server_error(&error))?;
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::slices;

    #[test]
    fn slices_leave_no_time_out() {
        assert_eq!(slices("t", &[]), ["true"]);
        assert_eq!(slices("t", &["1", "5"]), ["true AND t < 1", "t >= 1 AND t < 5", "t >= 5"]);
    }
}
