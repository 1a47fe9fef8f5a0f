//! Filling a new cluster from a backup: the catalog, then chunk by chunk. Nobody reads or writes its tables until all is there.

use super::Restore;
use super::layer::Damaged;
use super::manifest::Entry;
use super::repository::Repository;
use super::scratch::Scratch;
use anyhow::{Context, bail};
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::TimestampMicrosecondType;
use bytes::Bytes;
use definitions::{ChunkDef, TableDef};
use futures::SinkExt;
use proto::{CommitSeq, ReplicaId};
use std::io::{IsTerminal, Write};
use std::pin::pin;
use storage::{ChunkScan, ScanColumn, ScanRequest, Store};
use tokio_postgres::Client;
use types::{ColumnBuilder, PgType, TimeContext};

/// Of one transaction: far less than the smallest node keeps in memory.
const BATCH_BYTES: u64 = 8 << 20;
const BATCH_ROWS_MAX: u64 = 128 << 10;
const SKIP_HINT: &str = "--skip-damaged restores the other chunks";

pub async fn run(args: Restore) -> anyhow::Result<()> {
    let repository = Repository::open(&args.repository)?;
    let entries = repository.entries().await?;
    if args.list {
        return Ok(entries.iter().try_for_each(|entry| writeln!(std::io::stdout(), "{entry}"))?);
    }
    let at_us = args.at.as_deref().map_or(Ok(i64::MAX), instant)?;
    // After a clock was wrong, the time that `--list` shows is the only way to name a backup from then.
    let named = entries.iter().rfind(|entry| entry.time_us == at_us);
    let Some(entry) = named.or_else(|| entries.iter().rfind(|entry| entry.time_us <= at_us)) else {
        let oldest = entries.first().map(|oldest| format!(" that old: the first is {oldest}"));
        bail!("{} has no backup{}", args.repository, oldest.unwrap_or_default());
    };
    if let Some(later) = later_by_time(&entries, entry, at_us) {
        writeln!(
            std::io::stderr(),
            "warning: restoring backup {entry}, although backup {later} has a later time. Either an earlier release \
             made that one, or a clock was wrong. To restore it instead, pass --at {later}"
        )?;
    }
    let manifest = repository.manifest(entry).await?;
    let (catalog, there) = (manifest.decoded()?.catalog, repository.files("chunks").await?);
    let missing = manifest.layers.values().flatten().find(|layer| !there.contains_key(*layer));
    if let Some(missing) = missing.filter(|_| !args.skip_damaged) {
        bail!("backup {entry} is not whole: {missing} is missing; {SKIP_HINT}");
    }
    let scratch = Scratch::new()?;

    let client =
        args.login.connect(args.login.config("seriatim restore")?.options(crate::client::NO_IDLE_TIMEOUTS)).await?;
    client.batch_execute("SET statement_timeout = 0; SET synchronous_commit = on").await?;
    send(&client, "RESTORE CATALOG", manifest.catalog.clone().into()).await?;
    let (mut rows, mut skipped, chunks) = (0, 0, manifest.layers.len());
    for (done, chunk) in catalog.all_chunks().enumerate() {
        if std::io::stderr().is_terminal() {
            write!(std::io::stderr(), "{done} of {chunks} chunks, {rows} rows\r")?;
        }
        let (id, table) =
            (ReplicaId::first_of(chunk.id), catalog.table_by_id(chunk.table).context("a chunk has no table")?);
        let layers = manifest.layers.get(&chunk.id).context("the manifest lacks a chunk")?;
        match Damaged::apart(scratch.assemble(&repository, &manifest, layers, id).await)? {
            Ok(()) => {
                rows += send_rows(&client, table, scan(&scratch.store, id, table)?)
                    .await
                    .with_context(|| format!("cannot restore table {}", table.name))?;
            }
            Err(damage) if args.skip_damaged => {
                skipped += 1;
                writeln!(std::io::stdout(), "left out {}: {damage}", described(chunk, table))?;
            }
            Err(damage) => bail!("cannot restore {}: {damage}; {SKIP_HINT}", described(chunk, table)),
        }
        scratch.store.drop_chunks(&[id])?;
    }
    client.batch_execute("RESTORE END").await?;
    let left_out = if skipped > 0 { format!("; {skipped} damaged chunks were left out") } else { String::new() };
    Ok(writeln!(std::io::stdout(), "restored {entry}: {} chunks, {rows} rows{left_out}", chunks - skipped)?)
}

/// The latest backup up to `at_us` by its time, if that is not the chosen one.
fn later_by_time<'a>(entries: &'a [Entry], chosen: &Entry, at_us: i64) -> Option<&'a Entry> {
    let later = entries.iter().filter(|entry| chosen.time_us < entry.time_us && entry.time_us <= at_us);
    later.max_by_key(|entry| entry.time_us)
}

fn instant(text: &str) -> anyhow::Result<i64> {
    let mut time = ColumnBuilder::new(&PgType::Timestamptz, TimeContext::UTC, 1);
    time.append_text(text.as_bytes())?;
    Ok(time.finish().as_primitive::<TimestampMicrosecondType>().value(0))
}

/// The chunk's name is the one under which `timescaledb_information.chunks` shows its range of time.
fn described(chunk: &ChunkDef, table: &TableDef) -> String {
    let name = table.hypertable.as_ref().map_or_else(|| chunk.id.to_string(), |hypertable| chunk.name(hypertable));
    format!("chunk {name} of table {}.{} in database {}", table.schema, table.name, table.database)
}

/// All rows, with the columns that the table had in the end.
fn scan(store: &Store, chunk: ReplicaId, table: &TableDef) -> anyhow::Result<ChunkScan> {
    let columns = table.columns.iter().map(|column| {
        let missing = column.missing_value()?;
        Ok(ScanColumn { id: column.id, field: column.field().with_nullable(true), missing })
    });
    let columns = columns.collect::<anyhow::Result<Vec<_>>>()?;
    let stored_bytes = store.chunk_stats(&[chunk])?.first().map_or(1, |stats| stats.raw_bytes / stats.rows.max(1));
    // Rows that are older than a column do not store its value, and the scan repeats it for each of them.
    let missing = columns.iter().filter_map(|column| column.missing.as_ref());
    let row_bytes = stored_bytes + missing.map(|value| value.get_buffer_memory_size() as u64).sum::<u64>();
    Ok(store.scan(ScanRequest {
        chunk,
        query: proto::QueryId(0),
        snapshot: CommitSeq::MAX,
        txn: None,
        columns,
        predicates: Vec::new(),
        last_point: None,
        bound: None,
        batch_rows: (BATCH_BYTES / row_bytes.max(1)).clamp(1, BATCH_ROWS_MAX) as usize,
        tally: Default::default(),
    })?)
}

/// The next batch is read while the server takes one.
async fn send_rows(client: &Client, table: &TableDef, batches: ChunkScan) -> anyhow::Result<u64> {
    let (read, mut bodies) = tokio::sync::mpsc::channel(1);
    let encoded = |batch: Result<RecordBatch, _>| bodies_of(&batch?);
    let reading = tokio::task::spawn_blocking(move || {
        batches.map(encoded).try_for_each(|parts| read.blocking_send(parts)).is_ok()
    });
    let mut rows = 0;
    while let Some(parts) = bodies.recv().await {
        for body in parts? {
            rows += send(client, &format!("RESTORE ROWS OF {}", table.id), body).await?;
        }
    }
    reading.await?;
    Ok(rows)
}

/// Encodes a batch in parts of at most `BATCH_BYTES`. The scan knows only the average size of a row, and the long ones
/// may be next to each other.
fn bodies_of(batch: &RecordBatch) -> anyhow::Result<Vec<Bytes>> {
    let encoded = |batch: RecordBatch| anyhow::Ok((proto::ipc::encode_body(&batch)?, batch));
    let (mut bodies, mut pending) = (Vec::new(), vec![encoded(batch.clone())?]);
    while let Some((body, batch)) = pending.pop() {
        let rows = batch.num_rows();
        if body.len() as u64 > BATCH_BYTES && rows > 1 {
            let first = encoded(batch.slice(0, rows / 2))?;
            let second = encoded(batch.slice(rows / 2, rows - rows / 2))?;
            // Each slice of a view array carries all of its buffers, so splitting does not always help.
            if first.0.len() + second.0.len() < body.len() + body.len() / 2 {
                pending.extend([second, first]);
                continue;
            }
        }
        bodies.push(body);
    }
    Ok(bodies)
}

/// Committed on return.
async fn send(client: &Client, statement: &str, bytes: Bytes) -> anyhow::Result<u64> {
    // The answer to a COPY comes before its implicit commit, whose failure this client would not hear of.
    client.batch_execute("BEGIN").await?;
    let mut sink = pin!(client.copy_in(statement).await?);
    sink.send(bytes).await?;
    let rows = sink.finish().await?;
    client.batch_execute("COMMIT").await?;
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, StringArray};
    use std::sync::Arc;

    #[test]
    fn a_later_backup_of_an_earlier_release_is_pointed_out() {
        let paths = ["backups/30.json.gz", "backups/20-1-7-cluster-1.json.gz"];
        let entries = paths.map(|path| Entry::of_path(path).unwrap());
        assert_eq!(later_by_time(&entries, &entries[1], i64::MAX), Some(&entries[0]));
        assert_eq!(later_by_time(&entries, &entries[1], 25), None);
        assert_eq!(later_by_time(&entries, &entries[0], i64::MAX), None);
    }

    #[test]
    fn long_rows_next_to_each_other_are_sent_in_several_transactions() {
        let long = "x".repeat(1 << 20);
        let texts = (0..1000).map(|row| if row < 980 { "short" } else { long.as_str() });
        let column: ArrayRef = Arc::new(StringArray::from_iter_values(texts));
        let bodies = bodies_of(&RecordBatch::try_from_iter([("body", column)]).unwrap()).unwrap();
        assert!(bodies.iter().all(|body| body.len() as u64 <= BATCH_BYTES));
        assert_eq!(bodies.iter().map(Bytes::len).sum::<usize>() >> 20, 20);
    }
}
