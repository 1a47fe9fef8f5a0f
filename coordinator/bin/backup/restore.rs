//! Filling a new cluster from a backup: the catalog, then chunk by chunk. Nobody reads its tables until all is there.

use super::Restore;
use super::repository::{Repository, name};
use crate::serve::World;
use anyhow::{Context, bail};
use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::TimestampMicrosecondType;
use bytes::Bytes;
use engine::types::{TimeContext, parse_scalar};
use engine::{PgType, TableDef};
use futures::SinkExt;
use proto::{CommitSeq, ReplicaId};
use std::io::{IsTerminal, Write};
use std::pin::pin;
use storage::{ChunkScan, ScanColumn, ScanRequest, Store, StoreOptions};
use tokio::task::block_in_place;
use tokio_postgres::Client;

/// Of one transaction: far less than the smallest node keeps in memory.
const BATCH_BYTES: u64 = 8 << 20;
const BATCH_ROWS_MAX: u64 = 128 << 10;

pub async fn run(args: Restore) -> anyhow::Result<()> {
    let repository = Repository::open(&args.repository)?;
    let times = repository.times().await?;
    if args.list {
        return Ok(times.into_iter().try_for_each(|time_us| writeln!(std::io::stdout(), "{}", name(time_us)))?);
    }
    let at_us = args.at.as_deref().map_or(Ok(i64::MAX), instant)?;
    let Some(time_us) = times.range(..=at_us).next_back().copied() else {
        let oldest = times.first().map(|oldest| format!(" that old: the first is {}", name(*oldest)));
        bail!("{} has no backup{}", args.repository, oldest.unwrap_or_default());
    };
    let manifest = repository.manifest(time_us).await?;
    let (catalog, there) = (manifest.decoded()?.catalog, repository.files("chunks").await?);
    if let Some(missing) = manifest.layers.values().flatten().find(|layer| !there.contains(*layer)) {
        bail!("backup {} is not whole: {missing} is missing", name(time_us));
    }
    let scratch = tempfile::Builder::new()
        .prefix("seriatim-restore-")
        .tempdir()
        .context("cannot make a scratch folder in TMPDIR")?;
    let (world, options) =
        (World::real(), StoreOptions { background: false, reserve_bytes: 0, ..StoreOptions::default() });
    let store = Store::open(world.vfs, world.clock, world.rng, scratch.path(), options)?;

    let client = args.login.connect(&args.login.config("seriatim restore")?).await?;
    client.batch_execute("SET statement_timeout = 0; SET synchronous_commit = on").await?;
    send(&client, "RESTORE CATALOG", manifest.catalog.into()).await?;
    let (mut rows, chunks) = (0, manifest.layers.len());
    for (done, chunk) in catalog.all_chunks().enumerate() {
        if std::io::stderr().is_terminal() {
            write!(std::io::stderr(), "{done} of {chunks} chunks, {rows} rows\r")?;
        }
        let (id, table) =
            (ReplicaId::first_of(chunk.id), catalog.table_by_id(chunk.table).context("a chunk has no table")?);
        for layer in manifest.layers.get(&chunk.id).context("the manifest lacks a chunk")? {
            import(&repository, layer, &store, id).await.with_context(|| format!("cannot read {layer}"))?;
        }
        rows += send_rows(&client, table, scan(&store, id, table)?)
            .await
            .with_context(|| format!("cannot restore table {}", table.name))?;
        store.drop_chunks(&[id])?;
    }
    client.batch_execute("RESTORE END").await?;
    Ok(writeln!(std::io::stdout(), "restored {}: {chunks} chunks, {rows} rows", name(time_us))?)
}

fn instant(text: &str) -> anyhow::Result<i64> {
    let time = parse_scalar(&PgType::Timestamptz, text, &TimeContext::UTC)?.to_array()?;
    Ok(time.as_primitive::<TimestampMicrosecondType>().value(0))
}

async fn import(repository: &Repository, layer: &str, store: &Store, id: ReplicaId) -> anyhow::Result<()> {
    let mut layer = repository.layer(layer).await?;
    let mut import = store.import(id, &layer.next_frame().await?.unwrap_or_default())?;
    while let Some(frame) = layer.next_frame().await? {
        block_in_place(|| import.push(&frame))?;
    }
    Ok(block_in_place(|| import.finish())?)
}

/// All rows, with the columns that the table had in the end.
fn scan(store: &Store, chunk: ReplicaId, table: &TableDef) -> anyhow::Result<ChunkScan> {
    let columns = table.columns.iter().map(|column| {
        let missing = column.missing.is_some().then(|| anyhow::Ok(column.missing_value()?.to_array()?)).transpose()?;
        Ok(ScanColumn { id: column.id, field: column.field().with_nullable(true), missing })
    });
    let row_bytes = store.chunk_stats(&[chunk])?.first().map_or(1, |stats| stats.raw_bytes / stats.rows.max(1));
    Ok(store.scan(ScanRequest {
        chunk,
        snapshot: CommitSeq::MAX,
        txn: None,
        columns: columns.collect::<anyhow::Result<_>>()?,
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
    let encoded = |batch: Result<RecordBatch, _>| anyhow::Ok(proto::ipc::encode_body(&batch?)?);
    let reading =
        tokio::task::spawn_blocking(move || batches.map(encoded).try_for_each(|body| read.blocking_send(body)).is_ok());
    let mut rows = 0;
    while let Some(body) = bodies.recv().await {
        rows += send(client, &format!("RESTORE ROWS OF {}", table.id), body?).await?;
    }
    reading.await?;
    Ok(rows)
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
