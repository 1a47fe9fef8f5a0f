//! Making a backup, and removing old ones.

use super::Backup;
use super::repository::{Manifest, Repository, name};
use anyhow::Context;
use coordinator::cluster::txn::CatalogBackup;
use engine::ChunkDef;
use futures::{StreamExt, TryStreamExt, stream};
use proto::{ClusterId, CommitSeq};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::pin::pin;
use storage::ExportHead;
use tokio_postgres::Client;

/// A chunk with so many layers is written whole again: a restore reads them all, and none of them can be removed.
const LAYERS_MAX: usize = 100;
/// Those of an export without commits: its beginning and its end.
const EMPTY_FRAMES: usize = 2;

pub async fn run(args: Backup) -> anyhow::Result<()> {
    let client = args.login.connect(&args.login.config("seriatim backup")?).await?;
    let time = args.as_of.replace('\'', "''");
    client
        .batch_execute("SET statement_timeout = 0; SET idle_in_transaction_session_timeout = 0; SET TIME ZONE 'UTC'")
        .await?;
    client.batch_execute(&format!("BEGIN AS OF SYSTEM TIME '{time}'")).await?;
    let catalog = client.copy_out("BACKUP CATALOG").await?.try_collect::<Vec<_>>().await?.concat();
    let mut manifest = Manifest { catalog: String::from_utf8(catalog)?, layers: BTreeMap::new() };
    let (backup, repository) = (manifest.decoded()?, Repository::create(&args.repository)?);
    let earlier = if args.full { None } else { base(&repository, &backup).await? };
    let (after, mut earlier) = earlier.map(|(after, manifest)| (after, manifest.layers)).unwrap_or_default();
    let there = repository.files("chunks").await?;
    earlier.retain(|_, layers| layers.len() < LAYERS_MAX && layers.iter().all(|layer| there.contains(layer)));
    let writer = Writer { client: &client, repository: &repository, cluster: backup.catalog.cluster() };
    let (mut changed, mut bytes) = (0, 0);
    for chunk in backup.catalog.all_chunks() {
        let (after, mut layers) = earlier.remove(&chunk.id).map(|layers| (after, layers)).unwrap_or_default();
        let written = writer
            .chunk(chunk, after, &mut layers)
            .await
            .with_context(|| format!("cannot back up chunk {}", chunk.id))?;
        (changed, bytes) = (changed + usize::from(written > 0), bytes + written);
        manifest.layers.insert(chunk.id, layers);
    }
    client.batch_execute("COMMIT").await?;
    repository.put_manifest(backup.time_us, &manifest).await?;
    let (name, chunks) = (name(backup.time_us), manifest.layers.len());
    writeln!(std::io::stdout(), "backup {name}: {changed} of {chunks} chunks written, {bytes} bytes")?;
    match args.keep {
        Some(count) => prune(&repository, &backup, count.get()).await.context("cannot remove old backups"),
        None => Ok(()),
    }
}

/// The backup before, if it is of the same cluster, and its snapshot.
async fn base(repository: &Repository, backup: &CatalogBackup) -> anyhow::Result<Option<(CommitSeq, Manifest)>> {
    let Some(time_us) = repository.times().await?.range(..=backup.time_us).next_back().copied() else {
        return Ok(None);
    };
    let manifest =
        repository.manifest(time_us).await.context("cannot read the backup before; --full does without it")?;
    let before = manifest.decoded()?;
    Ok((before.catalog.cluster() == backup.catalog.cluster()).then_some((before.snapshot, manifest)))
}

struct Writer<'a> {
    client: &'a Client,
    repository: &'a Repository,
    cluster: ClusterId,
}

impl Writer<'_> {
    /// Brings the layers, which go up to `after`, up to date. Gives the bytes written.
    async fn chunk(&self, chunk: &ChunkDef, after: CommitSeq, layers: &mut Vec<String>) -> anyhow::Result<u64> {
        let statement = format!("BACKUP CHUNK {} OF {} AFTER {after}", chunk.id, chunk.table);
        let mut frames = pin!(self.client.copy_out(&statement).await?.err_into::<anyhow::Error>());
        let first = frames.as_mut().take(EMPTY_FRAMES + 1).try_collect::<Vec<_>>().await?;
        let ExportHead { after, until, .. } = ExportHead::of(first.first().context("the server sent nothing")?)?;
        if after == CommitSeq::ZERO {
            layers.clear();
        }
        if first.len() == EMPTY_FRAMES {
            return Ok(0);
        }
        let layer = format!("chunks/{}/{}-{after}-{until}", self.cluster, chunk.id);
        let bytes = self.repository.put_layer(&layer, stream::iter(first).map(Ok).chain(frames)).await?;
        layers.push(layer);
        Ok(bytes)
    }
}

/// Manifests go first, then the layers that only they had. The backup that was just made stays, however old its moment.
async fn prune(repository: &Repository, made: &CatalogBackup, count: usize) -> anyhow::Result<()> {
    let (mut kept, mut needed, mut freed) = (0, BTreeSet::new(), BTreeSet::new());
    for time_us in repository.times().await?.into_iter().rev() {
        let manifest = repository.manifest(time_us).await?;
        if manifest.decoded()?.catalog.cluster() != made.catalog.cluster() {
            continue;
        }
        let layers = manifest.layers.into_values().flatten();
        if kept < count || time_us == made.time_us {
            kept += 1;
            needed.extend(layers);
        } else {
            repository.remove_manifest(time_us).await?;
            freed.extend(layers);
            writeln!(std::io::stdout(), "removed {}", name(time_us))?;
        }
    }
    for layer in (&freed - &needed).intersection(&repository.files("chunks").await?) {
        repository.remove_layer(layer).await?;
    }
    Ok(())
}
