//! Takes the rows that no kept backup shows out of the layers. A later backup builds on the layers of a removed one, so they would
//! otherwise keep those rows for ever.
//!
//! The first layers of a chunk, up to the last one with such a row, are put together in a scratch store, purged there, and written
//! again. The rows keep their commits, so the later layers still fit. The manifests then name the new layers, and `prune` removes the
//! former ones.
//!
//! Doubtful cases
//! - It is interrupted. Each manifest is replaced atomically, after its new layers are durable, and names a complete chain either way.
//! - The oldest backup can restore the moments before it. Rows stay that were deleted since the first of those.
//! - A layer is damaged. The chunk keeps its layers. A damaged manifest keeps all of them.
//! - The backups are of several histories, whose commits cannot be compared. No backup loses a row that it shows, because the horizon
//!   is the lowest of all. Only backups of one generation share new layers.
//! - Another `--keep` removes the new layers before a manifest names them. It first removes this purge's marker, which ends it.
//! - A restore is reading the former layers. It fails for a missing file, as it would for a backup that is removed.

use super::layer::{Damaged, Digest};
use super::manifest::{Entry, Manifest, end_of};
use super::repository::Repository;
use super::scratch::Scratch;
use anyhow::{Context, ensure};
use proto::purge::{Columns, PurgeStep};
use proto::{ChunkId, ClusterId, CommitSeq, ReplicaId, Rng, SystemRng};
use std::collections::BTreeMap;
use storage::{ExportHead, Store};
use tokio::task::block_in_place;

const REPLICA: ReplicaId = ReplicaId(1);

#[derive(Clone)]
struct Layer {
    path: String,
    digest: Option<Digest>,
    first_removal: CommitSeq,
}

struct Purge<'a> {
    repository: &'a Repository,
    cluster: ClusterId,
    /// No backup shows a row that was deleted up to here.
    horizon: CommitSeq,
    /// What takes the place of a chunk's first layers. `None`: one of them is damaged.
    replaced: BTreeMap<Vec<String>, Option<Vec<Layer>>>,
    /// The first whole layer that was written for each generation and chunk, with its end. Later backups build on it.
    bases: BTreeMap<(u64, ChunkId), (Layer, CommitSeq)>,
}

/// `entries` are all backups of the cluster, the oldest first.
pub async fn run(repository: &Repository, cluster: ClusterId, entries: &[Entry]) -> anyhow::Result<()> {
    let Some(horizon) = horizon_of(repository, entries).await? else { return Ok(()) };
    let mut purge = Purge { repository, cluster, horizon, replaced: BTreeMap::new(), bases: BTreeMap::new() };
    let running = format!("running/{cluster}");
    let marker = format!("{running}/{}", SystemRng.next_u64() >> 1);
    repository.put(&marker, Vec::new()).await?;
    for entry in entries {
        // The layers of the oldest formats do not say where they end.
        let Some(origin) = &entry.origin else { continue };
        let mut manifest = repository.manifest(entry).await?;
        if purge.replace_layers(origin.generation, &mut manifest).await? {
            let is_marked = repository.files(&running).await?.contains_key(&marker);
            ensure!(is_marked, "another backup with --keep is removing files; run one backup at a time for each place");
            repository.put_manifest(entry, &manifest).await?;
        }
    }
    Ok(())
}

/// The oldest snapshot that can be restored. `None` if that is not known.
async fn horizon_of(repository: &Repository, entries: &[Entry]) -> anyhow::Result<Option<CommitSeq>> {
    let mut snapshots = Vec::new();
    for entry in entries {
        let Some(origin) = &entry.origin else { continue };
        let Ok(manifest) = Damaged::apart(repository.manifest(entry).await)? else { return Ok(None) };
        snapshots.push(match &manifest.past {
            Some(past) => block_in_place(|| past.decoded())?.after,
            None => origin.snapshot,
        });
    }
    Ok(snapshots.into_iter().min())
}

impl Purge<'_> {
    /// Whether the manifest has changed.
    async fn replace_layers(&mut self, generation: u64, manifest: &mut Manifest) -> anyhow::Result<bool> {
        let mut has_changed = false;
        for (chunk, mut layers) in manifest.layers.clone() {
            let last = layers.iter().rposition(|layer| manifest.first_removal(layer) <= self.horizon);
            let Some(last) = last else { continue };
            let later = layers.split_off(last + 1);
            if !self.replaced.contains_key(&layers) {
                let purged = Damaged::apart(self.purged(generation, chunk, manifest, &layers).await)?;
                if let Err(damage) = &purged {
                    tracing::warn!("{damage}; the backups keep the deleted rows of its chunk");
                }
                self.replaced.insert(layers.clone(), purged.ok());
            }
            let Some(first) = &self.replaced[&layers] else { continue };
            for former in &layers {
                manifest.digests.remove(former);
                manifest.set_first_removal(former, CommitSeq::MAX);
            }
            for layer in first {
                manifest.digests.extend(layer.digest.map(|digest| (layer.path.clone(), digest)));
                manifest.set_first_removal(&layer.path, layer.first_removal);
            }
            manifest.layers.insert(chunk, first.iter().map(|layer| layer.path.clone()).chain(later).collect());
            has_changed = true;
        }
        Ok(has_changed)
    }

    /// Layers with the same commits as these, and without the rows that were deleted up to the horizon.
    async fn purged(
        &mut self,
        generation: u64,
        chunk: ChunkId,
        manifest: &Manifest,
        layers: &[String],
    ) -> anyhow::Result<Vec<Layer>> {
        let until = layers.last().and_then(|layer| end_of(layer)).context("a layer has a name of an unknown form")?;
        let (scratch, horizon) = (Scratch::new()?, self.horizon);
        scratch.assemble(self.repository, manifest, layers, REPLICA).await?;
        let store = &scratch.store;
        let found = block_in_place(|| first_removal(store, until))?;
        if found > horizon {
            // They are of an earlier release, which did not say what they have.
            let same = |path: &String| Layer {
                path: path.clone(),
                digest: manifest.digests.get(path).copied(),
                first_removal: found,
            };
            return Ok(layers.iter().map(same).collect());
        }
        block_in_place(|| purge_replica(store, horizon))?;
        let base = self.bases.get(&(generation, chunk)).filter(|(_, end)| *end < until).cloned();
        let after = base.as_ref().map_or(CommitSeq::ZERO, |(_, end)| *end);
        let (layer, is_whole) = self.write(store, chunk, after, until).await?;
        match base {
            Some((base, _)) if !is_whole => Ok(vec![base, layer]),
            _ => {
                self.bases.insert((generation, chunk), (layer.clone(), until));
                Ok(vec![layer])
            }
        }
    }

    /// Also tells whether the layer has all commits from the beginning, which the store may decide.
    async fn write(
        &self,
        store: &Store,
        chunk: ChunkId,
        after: CommitSeq,
        until: CommitSeq,
    ) -> anyhow::Result<(Layer, bool)> {
        let mut frames = block_in_place(|| store.export(REPLICA, after, until))?;
        let first = frames.next().context("an export has a beginning")??;
        let ExportHead { after, first_removal, .. } = ExportHead::of(&first)?;
        let path = format!("chunks/{}/{chunk}-{after}-{until}-{}", self.cluster, SystemRng.next_u64() >> 1);
        let mut writer = self.repository.write_layer(&path);
        let writing = async {
            writer.push(&first).await?;
            while let Some(frame) = block_in_place(|| frames.next()) {
                let frame = frame?;
                writer.push(&frame).await?;
            }
            let digest = writer.digest();
            writer.finish().await?;
            anyhow::Ok(digest)
        };
        let written = writing.await;
        if written.is_err() {
            // The first failure is the one to report.
            let _ = writer.abort().await;
        }
        let digest = Some(written.with_context(|| format!("cannot write {path}"))?);
        self.repository.make_private(&path);
        Ok((Layer { path, digest, first_removal: first_removal.unwrap_or_default() }, after == CommitSeq::ZERO))
    }
}

fn first_removal(store: &Store, until: CommitSeq) -> anyhow::Result<CommitSeq> {
    let first = store.export(REPLICA, CommitSeq::ZERO, until)?.next().context("an export has a beginning")??;
    Ok(ExportHead::of(&first)?.first_removal.unwrap_or_default())
}

fn purge_replica(store: &Store, horizon: CommitSeq) -> anyhow::Result<()> {
    while store.purge(PurgeStep::Rewrite { replica: REPLICA, due: horizon, horizon })?.is_unfinished {}
    let remains = store.purge(PurgeStep::Survey(vec![(REPLICA, Columns::new())]))?.remains;
    let is_purged = remains.iter().all(|remains| remains.first_local.is_none_or(|seq| seq > horizon));
    ensure!(is_purged, "TMPDIR has no room to rewrite a chunk without its deleted rows");
    Ok(())
}
