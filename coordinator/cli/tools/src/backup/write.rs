//! Making a backup, and taking its files away again when it fails or is stopped.

use super::base::{Base, Chain, Reading};
use super::gaps::described;
use super::groups;
use super::key::Key;
use super::layer::LayerWriter;
use super::manifest::{Entry, Manifest};
use super::past::Past;
use super::repository::Repository;
use super::rescue::last_attempt;
use super::source::{SnapshotReader, code_of};
use anyhow::{Context, anyhow, ensure};
use catalog::{BackupId, Period};
use definitions::ChunkDef;
use futures::TryStreamExt;
use gateway::CatalogBackup;
use proto::{ClusterId, CommitSeq, Rng, SqlState, SystemRng, boxed};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use storage::ExportHead;
use tokio::task::{JoinSet, block_in_place};
use tokio_util::sync::CancellationToken;

/// Those of an export without commits: its beginning and its end.
const EMPTY_FRAMES: usize = 2;
/// Whoever sent a signal is waiting. What is left after this long, a later `--keep` removes.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(20);
/// With a pause that grows by `FAILOVER_PAUSE` each time, the attempts outlast a node that is shutting down.
const FAILOVERS_MAX: u32 = 6;
const FAILOVER_PAUSE: Duration = Duration::from_millis(400);

pub struct Plan {
    pub place: String,
    pub key: Option<Key>,
    /// `None`: it builds on no earlier backup.
    pub base: Option<Reading>,
    pub skip_unavailable: bool,
    /// It was asked for with `--as-of`.
    pub is_attempt: bool,
    /// With the hold of a policy, it includes the past since the backup that it builds on.
    pub hold: Option<String>,
}

/// A backup that is in its destination.
pub struct Written {
    pub repository: Repository,
    pub cluster: ClusterId,
    pub entry: Entry,
    pub base: Option<BackupId>,
    pub past: Option<Past>,
    /// The chunks that were left out, as people read them.
    pub gaps: Vec<String>,
    chunks_count: usize,
    changed_count: usize,
    bytes: u64,
}

impl fmt::Display for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Written { entry, changed_count, chunks_count, bytes, .. } = self;
        write!(f, "backup {entry}: {changed_count} of {chunks_count} chunks written, {bytes} bytes")?;
        match self.gaps.len() {
            0 => Ok(()),
            count => write!(f, "; {count} unavailable chunks were left out"),
        }
    }
}

#[boxed]
pub async fn run(mut source: SnapshotReader, plan: &Plan, stop: &CancellationToken) -> anyhow::Result<Written> {
    let catalog = unless_stopped(stop, source.catalog()).await?;
    let manifest = Manifest::new(catalog);
    let backup = block_in_place(|| manifest.decoded())?;
    let cluster = backup.catalog.cluster();
    let repository = block_in_place(|| Repository::create(&plan.place, plan.key.clone(), cluster))?;
    // SQL has no unsigned integers.
    let id = BackupId(SystemRng.next_u64() >> 1);
    let (files, finishing) = (Vec::new(), JoinSet::new());
    let mut writer =
        Writer { source, repository, cluster, id, manifest, past_after: None, files, layer: None, finishing };
    let written = unless_stopped(stop, writer.write(plan, &backup)).await;
    if written.is_err() {
        // The first failure is the one to report.
        let _ = tokio::time::timeout(CLEAN_UP_TIMEOUT, writer.clean_up()).await;
    }
    written
}

pub async fn unless_stopped<T>(
    stop: &CancellationToken,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        outcome = work => outcome,
        () = stop.cancelled() => Err(anyhow!("stopped by a signal")),
    }
}

struct Writer {
    source: SnapshotReader,
    repository: Repository,
    cluster: ClusterId,
    id: BackupId,
    manifest: Manifest,
    /// The snapshot with which the manifest's past begins.
    past_after: Option<CommitSeq>,
    /// The files that this backup has begun to write, in that order.
    files: Vec<String>,
    /// The layer that was begun last. It is kept here so that its upload can be aborted after a signal.
    layer: Option<LayerWriter>,
    /// Small layers become durable here while the next chunks are read.
    finishing: JoinSet<anyhow::Result<()>>,
}

impl Writer {
    async fn write(&mut self, plan: &Plan, backup: &CatalogBackup) -> anyhow::Result<Written> {
        let (repository, running) = (self.repository.clone(), format!("running/{}", self.cluster));
        let marker = format!("{running}/{}", self.id.0);
        self.files.push(marker.clone());
        repository.put(&marker, Vec::new()).await?;
        let entries = repository.entries().await?;
        let mut base = match plan.base {
            Some(reading) => Base::find(&repository, &entries, backup, reading).await?,
            None => None,
        };
        if base.is_none() {
            repository.check_key(&entries).await?;
        }
        if plan.is_attempt {
            self.manifest.attempt =
                Some(last_attempt(&repository, &entries).await?.map_or(1, |(number, _)| number + 1));
        }
        let mut dropped = Vec::new();
        if let Some(base) = &mut base {
            if let Some(hold) = &plan.hold {
                dropped = self.begin_past(hold, base).await?;
            }
            let chunks = backup.catalog.all_chunks().chain(&dropped).cloned().collect::<Vec<_>>();
            base.forget_damaged(&repository, &chunks).await?;
        }
        let mut written = Written {
            repository: repository.clone(),
            cluster: self.cluster,
            entry: Entry::after(&entries, backup, self.id),
            base: base.as_ref().map(|base| base.id),
            past: None,
            gaps: Vec::new(),
            chunks_count: 0,
            changed_count: 0,
            bytes: 0,
        };
        self.chunks(plan, backup, base.as_ref(), &mut written).await?;
        self.finish_past(&dropped, base.as_ref(), &mut written).await?;
        self.wait_for_layers(0).await?;
        // A cluster that can commit nothing, for a full disk, say, can still be backed up.
        let mut recorded = self.source.end(self.id).await;
        self.files.push(written.entry.path());
        repository.put_manifest(&written.entry, &self.manifest).await?;
        let is_marked = repository.files(&running).await?.contains_key(&marker);
        ensure!(
            is_marked,
            "another backup with --keep has removed files of this one; run one backup at a time for each place"
        );
        self.files.clear();
        // A marker that stays does no harm, and some credentials may not delete.
        let _ = repository.remove(&marker).await;
        if recorded.is_ok() && written.gaps.is_empty() {
            recorded = self.source.complete().await;
        }
        written.past = self.manifest.past.take();
        if let Err(error) = recorded {
            tracing::warn!("the cluster has not recorded this backup, so later ones may not build on it: {error:#}");
        }
        Ok(written)
    }

    async fn chunks(
        &mut self,
        plan: &Plan,
        backup: &CatalogBackup,
        base: Option<&Base>,
        written: &mut Written,
    ) -> anyhow::Result<()> {
        let unchanged = match base {
            Some(base) => self.source.unchanged(base.snapshot).await?,
            None => BTreeSet::new(),
        };
        let chunks = backup.catalog.all_chunks().collect::<Vec<_>>();
        written.chunks_count = chunks.len();
        for chunk in chunks {
            self.wait_for_layers(groups::COUNT_MAX - 1).await?;
            let error = match self.chunk(chunk, base, unchanged.contains(&chunk.id)).await {
                Ok(bytes) => {
                    written.changed_count += usize::from(bytes > 0);
                    written.bytes += bytes;
                    continue;
                }
                Err(error) => error,
            };
            let gap = described(&backup.catalog, chunk);
            let is_unavailable = match code_of(&error) {
                Some(SqlState::CONNECTION_FAILURE | SqlState::SERIALIZATION_FAILURE) => true,
                // No other replica can stand in for the bucket.
                Some(SqlState::IO_ERROR | SqlState::DATA_CORRUPTED) => chunk.sets().next().is_some(),
                _ => false,
            };
            if !(is_unavailable && plan.skip_unavailable) {
                let remedy = if is_unavailable { ", which --skip-unavailable would leave out" } else { "" };
                return Err(error.context(format!("cannot back up {gap}{remedy}")));
            }
            self.recover().await?;
            self.manifest.left_out.insert(chunk.id);
            written.gaps.push(gap);
        }
        Ok(())
    }

    /// Adds the past to the manifest, or the reason why there is none. Gives the chunks that were dropped in it.
    async fn begin_past(&mut self, hold: &str, base: &Base) -> anyhow::Result<Vec<Arc<ChunkDef>>> {
        let with_dropped = |period: Period| -> Result<_, String> {
            let dropped = block_in_place(|| period.dropped_chunks()).map_err(|error| error.message)?;
            Ok((period, dropped))
        };
        let (period, dropped) = match self.source.period(hold, base.snapshot).await?.and_then(with_dropped) {
            Ok(found) => found,
            Err(reason) => {
                tracing::warn!(hold, %reason, "no moment between this backup and the last one can be restored");
                self.manifest.no_past_reason = Some(reason);
                return Ok(Vec::new());
            }
        };
        let period = block_in_place(|| gateway::encode_period(&period));
        let since_us = base.manifest.past.as_ref().and_then(|past| past.unbroken_since_us).unwrap_or(base.time_us);
        let (from_us, unbroken_since_us) = (base.time_us, Some(since_us));
        self.manifest.past = Some(Past { from_us, unbroken_since_us, period, forgotten: BTreeMap::new() });
        self.past_after = Some(base.snapshot);
        Ok(dropped)
    }

    /// Adds the dropped chunks. One that the cluster cannot send is left out, because the backup of the present matters more.
    async fn finish_past(
        &mut self,
        dropped: &[Arc<ChunkDef>],
        base: Option<&Base>,
        written: &mut Written,
    ) -> anyhow::Result<()> {
        let mut is_whole = written.gaps.is_empty();
        for chunk in dropped {
            if self.manifest.layers.contains_key(&chunk.id) {
                continue;
            }
            self.wait_for_layers(groups::COUNT_MAX - 1).await?;
            match self.chunk(chunk, base, false).await {
                Ok(bytes) => written.bytes += bytes,
                Err(error) if code_of(&error).is_some() => {
                    self.recover().await?;
                    tracing::warn!(chunk = %chunk.id, "a backup left out a chunk that has been dropped: {error:#}");
                    is_whole = false;
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(past) = self.manifest.past.as_mut().filter(|past| !is_whole || !past.forgotten.is_empty()) {
            past.unbroken_since_us = None;
        }
        Ok(())
    }

    /// Adds the chunk to the manifest. Gives the bytes written.
    async fn chunk(&mut self, chunk: &Arc<ChunkDef>, base: Option<&Base>, is_unchanged: bool) -> anyhow::Result<u64> {
        let mut chain = Chain::default();
        if let Some(base) = base
            && let Some(earlier) = base.chain(chunk.id)
        {
            chain = if is_unchanged { earlier } else { base.shortened(earlier) };
        }
        let (mut bytes, mut failovers_count) = (0, 0);
        if !is_unchanged || chain.until == CommitSeq::ZERO {
            bytes = loop {
                let exported = self.export(chunk, &mut chain).await;
                let code = exported.as_ref().err().and_then(code_of);
                if code != Some(SqlState::SERIALIZATION_FAILURE) || failovers_count == FAILOVERS_MAX {
                    break exported?;
                }
                self.recover().await?;
                tokio::time::sleep(FAILOVER_PAUSE * failovers_count).await;
                failovers_count += 1;
            };
        }
        let inherited =
            chain.layers.iter().filter_map(|layer| Some((layer.clone(), *base?.manifest.digests.get(layer)?)));
        self.manifest.digests.extend(inherited);
        if let Some(base) = base {
            for layer in chain.layers.iter().filter(|layer| base.manifest.digests.contains_key(*layer)) {
                self.manifest.set_first_removal(layer, base.manifest.first_removal(layer));
            }
        }
        self.manifest.layers.insert(chunk.id, chain.layers);
        Ok(bytes)
    }

    /// Writes the commits that the chain lacks as a new layer, and gives its size. A failure leaves the chain as it was.
    async fn export(&mut self, chunk: &Arc<ChunkDef>, chain: &mut Chain) -> anyhow::Result<u64> {
        let (mut frames, mut first) = (self.source.chunk(chunk, chain.until).await?, Vec::new());
        while first.len() <= EMPTY_FRAMES
            && let Some(frame) = frames.try_next().await?
        {
            first.push(frame);
        }
        ensure!(first.len() >= EMPTY_FRAMES, "the server sent too little");
        let ExportHead { after, until, horizon, first_removal, .. } =
            ExportHead::of(&first[0]).context("the server sent no export")?;
        let (mut added, mut bytes) = (None, 0);
        if first.len() > EMPTY_FRAMES {
            let path = format!("chunks/{}/{}-{after}-{until}-{}", self.cluster, chunk.id, self.id.0);
            self.files.push(path.clone());
            let layer = self.layer.insert(self.repository.write_layer(&path));
            for frame in first {
                layer.push(&frame).await?;
            }
            while let Some(frame) = frames.try_next().await? {
                layer.push(&frame).await?;
            }
            let digest = layer.digest();
            self.finish_layer(path.clone()).await?;
            self.manifest.digests.insert(path.clone(), digest);
            self.manifest.set_first_removal(&path, first_removal.unwrap_or_default());
            (added, bytes) = (Some(path), digest.bytes);
        }
        if let Some(past) = &mut self.manifest.past
            && Some(horizon) > self.past_after
        {
            past.forgotten.insert(chunk.id, horizon);
        }
        if after == CommitSeq::ZERO {
            chain.layers.clear();
        }
        chain.layers.extend(added);
        Ok(bytes)
    }

    /// The layer is durable after `wait_for_layers(0)`.
    async fn finish_layer(&mut self, path: String) -> anyhow::Result<()> {
        let repository = self.repository.clone();
        if let Some(mut small) = self.layer.take_if(|layer| layer.digest().bytes <= groups::SMALL_BYTES_MAX) {
            self.finishing.spawn(async move {
                small.finish().await.with_context(|| format!("cannot write {path}"))?;
                repository.make_private(&path);
                Ok(())
            });
        } else if let Some(large) = &mut self.layer {
            large.finish().await?;
            repository.make_private(&path);
        }
        Ok(())
    }

    /// Waits until at most so many layers are not durable yet.
    async fn wait_for_layers(&mut self, count_max: usize) -> anyhow::Result<()> {
        while self.finishing.len() > count_max
            && let Some(finished) = self.finishing.join_next().await
        {
            finished??;
        }
        Ok(())
    }

    /// After the cluster has failed to send a chunk.
    async fn recover(&mut self) -> anyhow::Result<()> {
        self.abort_layer().await?;
        self.source.recover().await
    }

    async fn abort_layer(&mut self) -> anyhow::Result<()> {
        match &mut self.layer {
            Some(layer) => layer.abort().await,
            None => Ok(()),
        }
    }

    /// The manifest goes first, if there is one, and nothing else goes while it stays.
    async fn clean_up(&mut self) -> anyhow::Result<()> {
        let aborted = self.abort_layer().await;
        // A layer that is on its way would arrive after its removal.
        while self.finishing.join_next().await.is_some() {}
        if let Some(last) = self.files.pop() {
            self.repository.remove(&last).await?;
        }
        self.repository.remove_all(&self.files).await?;
        aborted
    }
}
