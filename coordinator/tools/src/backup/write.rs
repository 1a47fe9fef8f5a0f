//! Making a backup, and taking its files away again when it fails or is stopped.

use super::layer::{Damaged, LayerWriter, check_size};
use super::manifest::{Entry, Manifest};
use super::repository::Repository;
use super::{Backup, prune, verify};
use anyhow::{Context, anyhow, ensure};
use catalog::BackupId;
use cluster::txn::CatalogBackup;
use definitions::ChunkDef;
use futures::{StreamExt, TryStreamExt, stream};
use proto::{ClusterId, CommitSeq, Rng, SystemRng};
use std::collections::BTreeMap;
use std::io::Write;
use std::pin::pin;
use std::time::Duration;
use storage::ExportHead;
use tokio_postgres::Client;
use tokio_util::sync::CancellationToken;

/// A chunk with so many layers is written whole again: a restore reads them all, and none of them can be removed.
const LAYERS_MAX: usize = 100;
/// Those of an export without commits: its beginning and its end.
const EMPTY_FRAMES: usize = 2;
/// Whoever sent a signal is waiting. What is left after this long, a later `--keep` removes.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(20);

pub async fn run(
    args: Backup,
    stop_on_signals: impl FnOnce() -> anyhow::Result<CancellationToken>,
) -> anyhow::Result<()> {
    if args.verify {
        return verify::run(&args.repository).await;
    }
    let client =
        args.login.connect(args.login.config("seriatim backup")?.options(crate::client::NO_IDLE_TIMEOUTS)).await?;
    let time = args.as_of.replace('\'', "''");
    client.batch_execute("SET statement_timeout = 0; SET TIME ZONE 'UTC'").await?;
    client.batch_execute(&format!("BEGIN AS OF SYSTEM TIME '{time}'")).await?;
    let catalog = String::from_utf8(client.copy_out("BACKUP CATALOG").await?.try_collect::<Vec<_>>().await?.concat())?;
    let manifest = Manifest { catalog, layers: BTreeMap::new(), digests: BTreeMap::new() };
    let backup = manifest.decoded()?;
    let cluster = backup.catalog.cluster();
    let repository = Repository::create(&args.repository, cluster)?;
    // SQL has no unsigned integers.
    let id = BackupId(SystemRng.next_u64() >> 1);
    let mut writer =
        Writer { client, repository: &repository, cluster, id, manifest, written: Vec::new(), layer: None };

    let stop = stop_on_signals()?;
    let entry = match unless_stopped(&stop, writer.write(&args, &backup)).await {
        Ok(entry) => entry,
        Err(error) => {
            // The first failure is the one to report.
            let _ = tokio::time::timeout(CLEAN_UP_TIMEOUT, writer.clean_up()).await;
            return Err(error);
        }
    };
    let Some(count) = args.keep else { return Ok(()) };
    unless_stopped(&stop, prune::run(&repository, cluster, &entry, count.get()))
        .await
        .context("cannot remove old backups")
}

async fn unless_stopped<T>(
    stop: &CancellationToken,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        outcome = work => outcome,
        () = stop.cancelled() => Err(anyhow!("stopped by a signal")),
    }
}

/// The backup that a new one builds on.
struct Base {
    snapshot: CommitSeq,
    manifest: Manifest,
    /// Of the cluster's layers that are there.
    sizes: BTreeMap<String, u64>,
    /// Layers are not read.
    is_trusted: bool,
}

impl Base {
    /// The newest backup all of whose commits the new one has too.
    async fn find(
        repository: &Repository,
        entries: &[Entry],
        backup: &CatalogBackup,
        is_trusted: bool,
    ) -> anyhow::Result<Option<Base>> {
        for entry in entries.iter().rev() {
            let Some(origin) = &entry.origin else { continue };
            if !backup.known.contains(&origin.id) || origin.snapshot > backup.snapshot {
                continue;
            }
            match Damaged::apart(repository.manifest(entry).await)? {
                Ok(manifest) => {
                    let sizes = repository.files(&format!("chunks/{}", origin.cluster)).await?;
                    return Ok(Some(Base { snapshot: origin.snapshot, manifest, sizes, is_trusted }));
                }
                Err(damage) => tracing::warn!("{damage}; this backup does not build on it"),
            }
        }
        Ok(None)
    }

    /// The chunk's layers, if a new one can be put on top of them.
    async fn layers(&self, repository: &Repository, chunk: &ChunkDef) -> anyhow::Result<Option<Vec<String>>> {
        let Some(layers) = self.manifest.layers.get(&chunk.id).filter(|layers| layers.len() < LAYERS_MAX) else {
            return Ok(None);
        };
        for layer in layers {
            if let Err(damage) = Damaged::apart(self.check(repository, layer).await)? {
                tracing::warn!(
                    "{damage}; the chunk is written again, but earlier backups that need this file stay damaged"
                );
                return Ok(None);
            }
        }
        Ok(Some(layers.clone()))
    }

    async fn check(&self, repository: &Repository, layer: &str) -> anyhow::Result<()> {
        let digest = self.manifest.digests.get(layer).ok_or_else(|| Damaged::file(layer, "it has no checksum"))?;
        check_size(layer, *self.sizes.get(layer).ok_or_else(|| Damaged::missing(layer))?, Some(*digest))?;
        if !self.is_trusted {
            let mut reader = repository.read_layer(layer, Some(*digest)).await?;
            while reader.next_frame().await?.is_some() {}
        }
        Ok(())
    }
}

struct Writer<'a> {
    client: Client,
    repository: &'a Repository,
    cluster: ClusterId,
    id: BackupId,
    manifest: Manifest,
    /// The files that this backup has begun to write, in that order.
    written: Vec<String>,
    /// The layer that was begun last. It is kept here so that its upload can be aborted after a signal.
    layer: Option<LayerWriter>,
}

impl Writer<'_> {
    async fn write(&mut self, args: &Backup, backup: &CatalogBackup) -> anyhow::Result<Entry> {
        let (repository, running) = (self.repository, format!("running/{}", self.cluster));
        let marker = format!("{running}/{}", self.id.0);
        self.written.push(marker.clone());
        repository.put(&marker, Vec::new()).await?;
        let entries = repository.entries().await?;
        let base = if args.full { None } else { Base::find(repository, &entries, backup, args.trust_base).await? };
        let (mut changed, mut bytes) = (0, 0);
        for chunk in backup.catalog.all_chunks() {
            let written = self.chunk(chunk, base.as_ref()).await;
            let written = written.with_context(|| format!("cannot back up chunk {}", chunk.id))?;
            (changed, bytes) = (changed + usize::from(written > 0), bytes + written);
        }
        self.client.batch_execute("COMMIT").await?;
        // A cluster that can commit nothing, for a full disk, say, can still be backed up.
        if let Err(error) = self.client.batch_execute(&format!("BACKUP END {}", self.id.0)).await {
            let error = anyhow::Error::new(error);
            tracing::warn!("the cluster has not recorded this backup, so no later one will build on it: {error:#}");
        }
        let entry = Entry::after(&entries, backup, self.id);
        self.written.push(entry.path());
        repository.put_manifest(&entry, &self.manifest).await?;
        ensure!(
            repository.files(&running).await?.contains_key(&marker),
            "another backup with --keep has removed files of this one; run one backup at a time for each place"
        );
        self.written.clear();
        // A marker that stays does no harm, and some credentials may not delete.
        let _ = repository.remove(&marker).await;
        let chunks = self.manifest.layers.len();
        writeln!(std::io::stdout(), "backup {entry}: {changed} of {chunks} chunks written, {bytes} bytes")?;
        Ok(entry)
    }

    /// Adds the chunk to the manifest. Gives the bytes written.
    async fn chunk(&mut self, chunk: &ChunkDef, base: Option<&Base>) -> anyhow::Result<u64> {
        let (mut after, mut layers) = (CommitSeq::ZERO, Vec::new());
        if let Some(base) = base
            && let Some(earlier) = base.layers(self.repository, chunk).await?
        {
            (after, layers) = (base.snapshot, earlier);
        }
        let statement = format!("BACKUP CHUNK {} OF {} AFTER {after}", chunk.id, chunk.table);
        let mut frames = pin!(self.client.copy_out(&statement).await?);
        let first = frames.as_mut().take(EMPTY_FRAMES + 1).try_collect::<Vec<_>>().await?;
        let ExportHead { after, until, .. } = ExportHead::of(first.first().context("the server sent nothing")?)?;
        if after == CommitSeq::ZERO {
            layers.clear();
        }
        if let Some(base) = base {
            self.manifest.digests.extend(layers.iter().map(|layer| (layer.clone(), base.manifest.digests[layer])));
        }
        let mut bytes = 0;
        if first.len() != EMPTY_FRAMES {
            let path = format!("chunks/{}/{}-{after}-{until}-{}", self.cluster, chunk.id, self.id.0);
            self.written.push(path.clone());
            let layer = self.layer.insert(self.repository.write_layer(&path));
            let mut frames = stream::iter(first).map(Ok).chain(frames);
            while let Some(frame) = frames.try_next().await? {
                layer.push(&frame).await?;
            }
            let digest = layer.finish().await?;
            self.repository.make_private(&path);
            self.manifest.digests.insert(path.clone(), digest);
            layers.push(path);
            bytes = digest.bytes;
        }
        self.manifest.layers.insert(chunk.id, layers);
        Ok(bytes)
    }

    /// The manifest goes first, if there is one, and nothing else goes while it stays.
    async fn clean_up(&mut self) -> anyhow::Result<()> {
        let aborted = match &mut self.layer {
            Some(layer) => layer.abort().await,
            None => Ok(()),
        };
        for path in self.written.iter().rev() {
            self.repository.remove(path).await?;
        }
        aborted
    }
}
