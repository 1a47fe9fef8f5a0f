//! Filling a cluster from a backup: the catalog, then table by table. Nobody reads or writes the tables until all is there. A
//! whole cluster is closed meanwhile and takes `segments` if it can, or else rows in many transactions. One table, one database
//! or the missing chunks of a table are rows in a single transaction.

use super::Restore;
use super::clusters;
use super::gaps::described;
use super::groups;
use super::layer::Damaged;
use super::manifest::{Entry, instant, shown};
use super::moment::Moment;
use super::repository::Repository;
use super::scratch::Scratch;
use super::segments::{Senders, Source};
use super::source::copied;
use super::stale::StaleSpans;
use super::tiering;
use crate::status;
use crate::terminal::escaped;
use anyhow::{Context, bail};
use arrow::array::{Array, RecordBatch};
use arrow::compute::concat_batches;
use bytes::Bytes;
use catalog::CatalogState;
use definitions::{ChunkDef, TableDef};
use futures::SinkExt;
use futures::future::try_join_all;
use gateway::{ChunksFromBackup, PartialRestore};
use proto::{ChunkId, CommitSeq, ReplicaId, boxed};
use std::io::{IsTerminal, Write};
use std::pin::pin;
use std::sync::Arc;
use storage::{ChunkScan, ScanColumn, ScanRequest, Store};
use tokio_postgres::{Client, Config};

/// Of one transaction: far less than the smallest node keeps in memory.
const BATCH_BYTES: u64 = 8 << 20;
const BATCH_ROWS_MAX: u64 = 128 << 10;
/// Small chunks of a table share a transaction, up to this many.
const BATCH_CHUNKS_MAX: usize = 500;
const SKIP_HINT: &str = "--skip-damaged restores the other chunks";
const RANGE_HINT: &str = "--at chooses another backup, and --older-than and --newer-than choose other chunks";

#[boxed]
pub async fn run(args: Restore) -> anyhow::Result<()> {
    let repository = Repository::open(&args.repository, args.key.read()?)?;
    let entries = clusters::chosen(repository.entries().await?, args.cluster.as_deref())?;
    if args.list {
        return list(&repository, &entries).await;
    }
    let at_us = args.at.as_deref().map(instant).transpose()?;
    let moment = match &args.before {
        Some(position) => Moment::before_position(&repository, &entries, &args.repository, position.parse()?).await?,
        None => Moment::find(&repository, &entries, &args.repository, at_us).await?,
    };
    if at_us != Some(moment.entry.time_us) {
        clusters::check_choice(&entries, &moment)?;
    }
    restore(&args, &repository, &moment).await
}

/// The backups go to standard output. Their clusters, and the latest period in which any moment can be restored, go to standard
/// error.
async fn list(repository: &Repository, entries: &[Entry]) -> anyhow::Result<()> {
    entries.iter().try_for_each(|entry| writeln!(std::io::stdout(), "{entry}"))?;
    if let Some(clusters) = clusters::described(entries) {
        writeln!(std::io::stderr(), "{clusters}")?;
    }
    // The list itself needs no key.
    if let Some(newest) = entries.last()
        && let Ok(manifest) = repository.manifest(newest).await
        && let Some(period) = manifest.past.and_then(|past| past.restorable(newest, entries))
    {
        writeln!(std::io::stderr(), "any moment from {} to {newest} can be restored", shown(period.from_us))?;
    }
    Ok(())
}

async fn restore(args: &Restore, repository: &Repository, moment: &Moment) -> anyhow::Result<()> {
    let config = args.login.config("seriatim restore")?;
    let selection = args.selecting.selection(config.get_dbname().unwrap_or_default())?;
    if let Some(selection) = selection.as_ref().filter(|_| args.missing.chunks) {
        let request = args.missing.request(selection, moment)?;
        return restore_chunks(connect(args, config).await?, repository, moment, &request).await;
    }
    let catalog = moment.catalog.as_ref();
    let tables = match &selection {
        Some(selection) => selection.tables(catalog)?,
        None => catalog.tables().collect(),
    };
    let chunks = tables.iter().flat_map(|table| catalog.chunks(table.id).iter()).collect::<Vec<_>>();
    if !args.skip_damaged
        && let Some(lack) = first_lack(repository, moment, &chunks).await?
    {
        let past = moment.manifest.past.as_ref().filter(|_| moment.time_us < moment.entry.time_us);
        let earlier = past.map(|past| format!(", and --at {} the backup before", shown(past.from_us)));
        bail!("backup {} is not whole: {lack}; {SKIP_HINT}{}", moment.entry, earlier.unwrap_or_default());
    }
    let scratch = Scratch::new()?;

    let client = connect(args, config).await?;
    let keeps_tiers = tiering::is_due(&client, &chunks).await?;
    let scope = if selection.is_some() { Scope::Part } else { Scope::Cluster };
    let target = Target { client, scope, moves_chunks: keeps_tiers && selection.is_none() };
    let encoded = moment.encoded.clone();
    match selection {
        Some(selection) => {
            let request = serde_json::to_vec(&PartialRestore { selection, catalog: encoded, keeps_tiers })?;
            target.client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
            target.send("RESTORE PART", request.into()).await?
        }
        None => target.send("RESTORE CATALOG", encoded.into()).await?,
    };
    let mut reader = Reader::new(repository, moment, scratch, args.skip_damaged, chunks.len());
    if target.scope == Scope::Cluster {
        reader.senders = Senders::open(&target.client, &args.login, moment).await?;
    }
    for table in &tables {
        reader.send_table(&target, table, &catalog.chunks(table.id).iter().collect::<Vec<_>>()).await?;
    }
    for table in &tables {
        if let Some(spans) = catalog.aggregate_in(table.id).and_then(|aggregate| reader.stale.of(aggregate.view)) {
            let json = if catalog.keeps_history() { serde_json::to_vec(&spans) } else { serde_json::to_vec(&spans.0) };
            target.send(&format!("RESTORE STALE OF {}", table.id), json?.into()).await?;
        }
    }
    let (rows, skipped) = (reader.rows_count, reader.skipped_count);
    for note in target.end(catalog).await?.iter().chain(&moment.shortfall) {
        writeln!(std::io::stdout(), "note: {}", escaped(note))?;
    }
    let time = shown(moment.time_us);
    let left_out = if skipped > 0 { format!("; {skipped} chunks were left out") } else { String::new() };
    Ok(writeln!(std::io::stdout(), "restored {time}: {} chunks, {rows} rows{left_out}", chunks.len() - skipped)?)
}

/// The server says which chunks it needs.
async fn restore_chunks(
    client: Client,
    repository: &Repository,
    moment: &Moment,
    request: &ChunksFromBackup,
) -> anyhow::Result<()> {
    let (catalog, target) = (moment.catalog.as_ref(), Target { client, scope: Scope::Chunks, moves_chunks: false });
    target.client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
    target.copy("RESTORE INPUT", serde_json::to_vec(request)?.into()).await?;
    let (ids, mut chunks) = (String::from_utf8(copied(&target.client, "RESTORE CHUNKS BEGIN").await?)?, Vec::new());
    for id in ids.lines() {
        chunks.push(catalog.chunk_by_id(ChunkId(id.parse()?)).context("the server asks for an unknown chunk")?);
    }
    let mut reader = Reader::new(repository, moment, Scratch::new()?, false, chunks.len());
    let by_table = chunks.chunk_by(|one, next| one.table == next.table).collect::<Vec<_>>();
    for own in by_table {
        let table = catalog.table_by_id(own[0].table).context("the backup has a chunk without a table")?;
        reader.send_table(&target, table, own).await?;
    }
    let report = String::from_utf8(copied(&target.client, "RESTORE CHUNKS END").await?)?;
    target.client.batch_execute("COMMIT").await?;
    let mut lines = report.lines();
    let summary = escaped(lines.next().unwrap_or_default());
    for note in lines.chain(moment.shortfall.as_deref()) {
        writeln!(std::io::stdout(), "note: {}", escaped(note))?;
    }
    Ok(writeln!(std::io::stdout(), "restored {}: {summary}", shown(moment.time_us))?)
}

async fn connect(args: &Restore, mut config: Config) -> anyhow::Result<Client> {
    let client = args.login.connect(config.options(crate::client::NO_IDLE_TIMEOUTS)).await?;
    client.batch_execute("SET statement_timeout = 0; SET synchronous_commit = on").await?;
    Ok(client)
}

/// Reads the rows of a backup, and counts them.
struct Reader<'a> {
    repository: &'a Repository,
    moment: &'a Moment,
    scratch: Scratch,
    stale: StaleSpans,
    /// `None`: it sends rows.
    senders: Option<Senders>,
    skips_damaged: bool,
    chunks_count: usize,
    done_count: usize,
    skipped_count: usize,
    rows_count: u64,
}

impl<'a> Reader<'a> {
    fn new(
        repository: &'a Repository,
        moment: &'a Moment,
        scratch: Scratch,
        skips_damaged: bool,
        chunks_count: usize,
    ) -> Reader<'a> {
        Reader {
            repository,
            moment,
            scratch,
            stale: StaleSpans::default(),
            senders: None,
            skips_damaged,
            chunks_count,
            done_count: 0,
            skipped_count: 0,
            rows_count: 0,
        }
    }

    async fn send_table(&mut self, target: &Target, table: &TableDef, chunks: &[&Arc<ChunkDef>]) -> anyhow::Result<()> {
        let moment = self.moment;
        let (catalog, failure) = (moment.catalog.as_ref(), || format!("cannot restore table {}", table.name));
        let hint = if target.scope == Scope::Chunks { RANGE_HINT } else { SKIP_HINT };
        let mut unsent = Unsent::default();
        // Disks that wait for the tier may have room for only one more chunk.
        let groups = match self.senders.is_some() && !target.moves_chunks {
            true => groups::side_by_side(chunks, |chunk| moment.manifest.bytes_of(chunk.id)),
            false => groups::of(chunks, |chunk| moment.manifest.bytes_of(chunk.id)),
        };
        for group in groups {
            if std::io::stderr().is_terminal() {
                let Reader { done_count, chunks_count, rows_count, .. } = self;
                write!(std::io::stderr(), "{done_count} of {chunks_count} chunks, {rows_count} rows\r")?;
            }
            if target.moves_chunks {
                tiering::wait_for_room(&target.client).await?;
            }
            // The store remembers consecutive ids as one range.
            let ids = (1..=group.len()).map(|at| ReplicaId((self.done_count + at) as u32)).collect::<Vec<_>>();
            let assembled = try_join_all(group.iter().zip(&ids).map(|(chunk, id)| self.assemble(chunk, *id))).await?;
            let mut sound = Vec::new();
            for ((chunk, id), assembled) in group.iter().zip(&ids).zip(assembled) {
                match assembled {
                    Ok(()) => {
                        self.stale.add_changes(moment, table, chunk, &self.scratch.store, *id)?;
                        sound.push((chunk.id, *id));
                    }
                    Err(damage) if self.skips_damaged => {
                        self.skipped_count += 1;
                        self.stale.add_left_out(moment, chunk);
                        writeln!(std::io::stdout(), "left out {}: {damage}", described(catalog, chunk))?;
                    }
                    Err(damage) => bail!("cannot restore {}: {damage}; {hint}", described(catalog, chunk)),
                }
            }
            match &mut self.senders {
                Some(senders) => {
                    let source = Source { store: &self.scratch.store, table, snapshot: moment.snapshot };
                    self.rows_count += senders.send(&target.client, &source, &sound).await.with_context(failure)?;
                }
                None => unsent = self.send_scans(target, table, &sound, unsent).await.with_context(failure)?,
            }
            for chunk in group.iter().filter(|chunk| target.moves_chunks && chunk.wants_tier()) {
                self.rows_count += target.send_rows(table, unsent.take()?).await.with_context(failure)?;
                target.client.batch_execute(&format!("RESTORE TIER OF CHUNK {}", chunk.id)).await?;
            }
            self.scratch.store.drop_chunks(&ids)?;
            self.done_count += group.len();
        }
        self.rows_count += target.send_rows(table, unsent.take()?).await.with_context(failure)?;
        Ok(())
    }

    async fn assemble(&self, chunk: &ChunkDef, id: ReplicaId) -> anyhow::Result<Result<(), Damaged>> {
        let manifest = &self.moment.manifest;
        match self.moment.layers(chunk) {
            Ok(layers) => Damaged::apart(self.scratch.assemble(self.repository, manifest, layers, id).await),
            Err(lack) => Ok(Err(lack)),
        }
    }

    /// The next batch is read while the server takes one. Gives the rows that wait for more.
    async fn send_scans(
        &mut self,
        target: &Target,
        table: &TableDef,
        chunks: &[(ChunkId, ReplicaId)],
        mut unsent: Unsent,
    ) -> anyhow::Result<Unsent> {
        let scans = chunks.iter().map(|(_, id)| scan(&self.scratch.store, *id, table, self.moment.snapshot));
        let scans = scans.collect::<anyhow::Result<Vec<_>>>()?;
        let (read, mut encoded) = tokio::sync::mpsc::channel(1);
        let reading = tokio::task::spawn_blocking(move || {
            for batch in scans.into_iter().flatten() {
                let batch = batch?;
                if !unsent.has_room_for(&batch) {
                    read.blocking_send(unsent.take()?)?;
                }
                unsent.push(batch);
            }
            anyhow::Ok(unsent)
        });
        while let Some(bodies) = encoded.recv().await {
            self.rows_count += target.send_rows(table, bodies).await?;
        }
        reading.await?
    }
}

/// Batches of one table that are sent as one.
#[derive(Default)]
struct Unsent {
    batches: Vec<RecordBatch>,
    rows_count: u64,
    bytes: u64,
}

impl Unsent {
    fn has_room_for(&self, batch: &RecordBatch) -> bool {
        self.batches.len() < BATCH_CHUNKS_MAX
            && self.rows_count + batch.num_rows() as u64 <= BATCH_ROWS_MAX
            && self.bytes + batch.get_array_memory_size() as u64 <= BATCH_BYTES
    }

    fn push(&mut self, batch: RecordBatch) {
        self.rows_count += batch.num_rows() as u64;
        self.bytes += batch.get_array_memory_size() as u64;
        self.batches.push(batch);
    }

    fn take(&mut self) -> anyhow::Result<Vec<Bytes>> {
        let batches = std::mem::take(self).batches;
        let Some(first) = batches.first() else { return Ok(Vec::new()) };
        bodies_of(&concat_batches(first.schema_ref(), &batches)?)
    }
}

/// What the chunks lack, as far as that shows without reading them.
async fn first_lack(
    repository: &Repository,
    moment: &Moment,
    chunks: &[&Arc<ChunkDef>],
) -> anyhow::Result<Option<String>> {
    let there = repository.files("chunks").await?;
    Ok(chunks.iter().find_map(|chunk| match moment.layers(chunk) {
        Ok(layers) => layers.iter().find(|layer| !there.contains_key(*layer)).map(|layer| Damaged::missing(layer).0),
        Err(lack) => Some(format!("{}: {lack}", described(&moment.catalog, chunk))),
    }))
}

/// The rows of the snapshot, with the columns that the table had then.
fn scan(store: &Store, chunk: ReplicaId, table: &TableDef, snapshot: CommitSeq) -> anyhow::Result<ChunkScan> {
    let columns = table.columns.iter().map(|column| {
        let missing = column.missing_value()?;
        Ok(ScanColumn { id: column.id, field: column.field().with_nullable(true), missing })
    });
    let columns = columns.collect::<anyhow::Result<Vec<_>>>()?;
    let stored_bytes = store.chunk_stats(&[chunk])?.first().map_or(1, |stats| stats.raw_bytes / stats.rows.max(1));
    // Rows that are older than a column do not store its value, and the scan repeats it for each of them.
    let missing = columns.iter().filter_map(|column| column.missing.as_ref());
    let row_bytes = stored_bytes + missing.map(|value| value.get_buffer_memory_size() as u64).sum::<u64>();
    let batch_rows = (BATCH_BYTES / row_bytes.max(1)).clamp(1, BATCH_ROWS_MAX) as usize;
    Ok(store.scan(ScanRequest::new(chunk, snapshot, columns, batch_rows))?)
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

#[derive(PartialEq)]
enum Scope {
    Cluster,
    /// One table or one database.
    Part,
    /// The chunks that a table lacks.
    Chunks,
}

/// The session that restores.
struct Target {
    client: Client,
    scope: Scope,
    /// Chunks move to the tier while later ones are loaded.
    moves_chunks: bool,
}

impl Target {
    async fn send_rows(&self, table: &TableDef, bodies: Vec<Bytes>) -> anyhow::Result<u64> {
        let mut rows = 0;
        for body in bodies {
            if self.scope == Scope::Chunks {
                self.copy("RESTORE INPUT", body).await?;
                rows += self.client.execute(&format!("RESTORE CHUNKS OF {}", table.id), &[]).await?;
            } else {
                rows += self.send(&format!("RESTORE ROWS OF {}", table.id), body).await?;
            }
        }
        Ok(rows)
    }

    /// In a restore of the whole cluster, the bytes are committed on return.
    async fn send(&self, statement: &str, bytes: Bytes) -> anyhow::Result<u64> {
        if self.scope != Scope::Cluster {
            return self.copy(statement, bytes).await;
        }
        // The answer to a COPY comes before its implicit commit, whose failure this client would not hear of.
        self.client.batch_execute("BEGIN").await?;
        let rows = self.copy(statement, bytes).await?;
        self.client.batch_execute("COMMIT").await?;
        Ok(rows)
    }

    async fn copy(&self, statement: &str, bytes: Bytes) -> anyhow::Result<u64> {
        let mut sink = pin!(self.client.copy_in(statement).await?);
        sink.send(bytes).await?;
        Ok(sink.finish().await?)
    }

    /// Opens the tables to everybody. Gives what differs from the backup.
    async fn end(&self, backup: &CatalogState) -> anyhow::Result<Vec<String>> {
        if self.scope == Scope::Cluster {
            self.client.batch_execute("RESTORE END").await?;
            let status = status::fetch(&self.client).await.ok();
            let jobs = backup.jobs().filter(|job| job.is_unsafe_in_copy());
            let mut notes = jobs.map(|job| backup.pause_note(job)).collect::<Vec<_>>();
            notes.extend(status.and_then(|status| fewer_replicas(backup, status.nodes.len())));
            return Ok(notes);
        }
        let notes = String::from_utf8(copied(&self.client, "RESTORE NOTES").await?)?;
        self.client.batch_execute("COMMIT").await?;
        Ok(notes.lines().map(str::to_owned).collect())
    }
}

/// The note about tables whose replication factor the restore has lowered.
fn fewer_replicas(backup: &CatalogState, nodes_count: usize) -> Option<String> {
    let mut lowered = backup.tables().filter(|table| backup.placement(table).factor > nodes_count);
    let first = lowered.next()?;
    let others = match lowered.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "the replication factor of table {}.{}{others} is lowered to {nodes_count}, the number of data nodes",
        first.schema, first.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, StringArray};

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
