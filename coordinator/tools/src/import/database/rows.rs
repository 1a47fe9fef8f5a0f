//! The rows of a table, one slice of time after the other. After an interruption a slice stays that has as many rows as at the
//! source, and every other is emptied and copied again.

use super::super::load::{print_progress, server_error};
use super::source::SourceDatabase;
use super::target::Target;
use anyhow::{Context, bail};
use bytes::{Bytes, BytesMut};
use futures::{SinkExt, TryStreamExt};
use std::io::IsTerminal;
use std::pin::pin;
use tokio_postgres::{Client, CopyOutStream};

/// Of one transaction, as text.
const TRANSACTION_BYTES: usize = 16 << 20;
const MESSAGE_BYTES: usize = 256 << 10;

const TABLES: &str = "SELECT name, relname::text, nspname::text, relkind = 'p', \
    (SELECT pg_catalog.string_agg(pg_catalog.quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute \
     WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '') \
    FROM relations c WHERE relkind IN ('r', 'p') ORDER BY c.oid";

/// The time column of each hypertable, and where its chunks begin, as literals.
const SLICES: &str = "SELECT pg_catalog.format('%I.%I', hypertable_schema, hypertable_name), pg_catalog.quote_ident(column_name), ARRAY( \
    SELECT pg_catalog.quote_literal(coalesce(range_start_integer::text, CASE column_type WHEN 'date'::regtype THEN range_start::date::text \
        WHEN 'timestamp'::regtype THEN range_start::timestamp::text ELSE range_start::text END)) || '::' || column_type \
    FROM timescaledb_information.chunks c WHERE (c.hypertable_schema, c.hypertable_name) = (d.hypertable_schema, d.hypertable_name) \
    GROUP BY range_start, range_start_integer ORDER BY range_start, range_start_integer OFFSET 1) \
    FROM timescaledb_information.dimensions d WHERE dimension_number = 1";

/// Each with its column of buckets.
const AGGREGATES: &str = "SELECT name, pg_catalog.quote_ident(column_name) FROM timescaledb_information.continuous_aggregates \
    JOIN relations c ON (nspname, relname) = (view_schema, view_name) JOIN timescaledb_information.dimensions d \
    ON (d.hypertable_schema, d.hypertable_name) = (materialization_hypertable_schema, materialization_hypertable_name) \
    WHERE dimension_number = 1 ORDER BY c.oid";

pub struct Table {
    /// `schema.name` as SQL reads it.
    pub name: String,
    plain_names: [String; 2],
    columns: String,
    /// Whether the rows of what inherits from it are its own: those of partitions and chunks.
    has_parts: bool,
    /// Conditions of which each row meets one.
    slices: Vec<String>,
}

impl Table {
    pub fn is_called(&self, name: &str) -> bool {
        self.plain_names.iter().any(|own| own == name)
    }
}

/// # Errors
/// The source's.
pub async fn tables(source: &SourceDatabase) -> anyhow::Result<Vec<Table>> {
    let hypertables = if source.has_timescaledb { source.ask(SLICES).await? } else { Vec::new() };
    let table = |row: &tokio_postgres::Row| {
        let (name, plain, schema): (String, &str, &str) = (row.get(0), row.get(1), row.get(2));
        let hypertable = hypertables.iter().find(|found| found.get::<_, &str>(0) == name);
        Some(Table {
            plain_names: [plain.to_owned(), format!("{schema}.{plain}")],
            columns: row.get::<_, Option<String>>(4)?,
            has_parts: row.get::<_, bool>(3) || hypertable.is_some(),
            slices: hypertable
                .map_or_else(|| slices("", &[]), |found| slices(found.get(1), &found.get::<_, Vec<_>>(2))),
            name,
        })
    };
    Ok(source.ask(TABLES).await?.iter().filter_map(table).collect())
}

/// The first and the last have no end.
fn slices(column: &str, bounds: &[&str]) -> Vec<String> {
    let from = std::iter::once("true".to_owned()).chain(bounds.iter().map(|bound| format!("{column} >= {bound}")));
    let to = bounds.iter().map(|bound| format!(" AND {column} < {bound}")).chain([String::new()]);
    from.zip(to).map(|(from, to)| from + &to).collect()
}

async fn count(client: &Client, rows: &str) -> anyhow::Result<u64> {
    let row = client
        .query_one(&format!("SELECT pg_catalog.count(*) FROM {rows}"), &[])
        .await
        .map_err(|error| server_error(&error))?;
    Ok(row.get::<_, i64>(0).unsigned_abs())
}

/// Gives how many rows the table has now; `None` when an earlier run has brought them all.
///
/// # Errors
/// For a table with rows that no import has brought; for rows that are not given or not taken.
pub async fn copy(source: &SourceDatabase, target: &Target, table: &Table) -> anyhow::Result<Option<u64>> {
    let Table { name, columns, .. } = table;
    let (begun, whole) = (format!("first rows of {name}"), format!("rows of {name}"));
    if target.is_done(&whole) {
        return Ok(None);
    }
    let resumed = target.is_done(&begun);
    if !resumed && count(&target.client, name).await? > 0 {
        bail!("the table here has other rows; empty it, or leave it as it is with --skip");
    }
    target.note(&begun).await.map_err(|error| server_error(&error))?;
    let only = if table.has_parts { "" } else { "ONLY " };
    let (mut total, is_watched) = (0, std::io::stderr().is_terminal());
    for (done, slice) in table.slices.iter().enumerate() {
        if is_watched {
            print_progress(&format!("\rslice {} of {}, {total} rows \r", done + 1, table.slices.len()));
        }
        let (ours, theirs) = (format!("{name} WHERE {slice}"), format!("{only}{name} WHERE {slice}"));
        let there = if resumed { count(&target.client, &ours).await? } else { 0 };
        if there > 0 && there == count(&source.client, &theirs).await.context("the source")? {
            total += there;
            continue;
        }
        if there > 0 {
            target.client.execute(&format!("DELETE FROM {ours}"), &[]).await.map_err(|error| server_error(&error))?;
        }
        let rows = source.client.copy_out(&format!("COPY (SELECT {columns} FROM {theirs}) TO STDOUT")).await;
        let rows = rows.map_err(|error| server_error(&error)).context("the source")?;
        total += pass_on(rows, &target.client, &format!("COPY {name} ({columns}) FROM STDIN")).await?;
    }
    let found = count(&target.client, name).await?;
    if found != total {
        bail!("{total} were brought, and the table has {found}: somebody else writes to it");
    }
    target.note(&whole).await.map_err(|error| server_error(&error))?;
    Ok(Some(total))
}

/// The source sends a message for each row.
async fn pass_on(rows: CopyOutStream, client: &Client, statement: &str) -> anyhow::Result<u64> {
    let mut rows = pin!(rows.map_err(|error| server_error(&error).context("the source")));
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

pub struct Aggregate {
    pub name: String,
    bucket: String,
}

/// The continuous aggregates, each behind those that it reads.
///
/// # Errors
/// The source's.
pub async fn aggregates(source: &SourceDatabase) -> anyhow::Result<Vec<Aggregate>> {
    let rows = if source.has_timescaledb { source.ask(AGGREGATES).await? } else { Vec::new() };
    Ok(rows.iter().map(|row| Aggregate { name: row.get(0), bucket: row.get(1) }).collect())
}

/// Computes it from the rows that were brought.
///
/// # Errors
/// When the source has older buckets, whose rows it has dropped; those of either side.
pub async fn refresh(
    source: &SourceDatabase,
    target: &Target,
    Aggregate { name, bucket }: &Aggregate,
) -> anyhow::Result<()> {
    let (what, literal) = (format!("refresh of {name}"), |text: &str| format!("'{}'", text.replace('\'', "''")));
    if target.is_done(&what) {
        return Ok(());
    }
    let refresh = format!("CALL pg_catalog.refresh_continuous_aggregate({}, NULL, NULL)", literal(name));
    target.client.batch_execute(&refresh).await.map_err(|error| server_error(&error))?;
    let first = target.client.query_one(&format!("SELECT pg_catalog.min({bucket})::text FROM {name}"), &[]).await;
    let first = first.map_err(|error| server_error(&error))?.get::<_, Option<String>>(0);
    let rows = |up_to| {
        first.as_ref().map_or_else(|| name.clone(), |first| format!("{name} WHERE {bucket} {up_to} {}", literal(first)))
    };
    match count(&source.client, &rows("<")).await.context("the source")? {
        0 => target.note(&what).await.map_err(|error| server_error(&error)),
        // The first bucket here may have lost some of its raw rows, too.
        lost => bail!(
            "the source has {lost} older rows, whose raw rows it has dropped; \\copy (SELECT * FROM {}) saves them",
            rows("<=")
        ),
    }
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
