//! Making a backup, and taking its files away again when it fails or is stopped. Workers write the layers: its own one, and those of
//! its `crew`. Only this file writes the manifest, once all of them have ended.

use super::base::{Base, Chain, Reading};
use super::crew::{Crew, Helpers, Share};
use super::gaps::described;
use super::key::Key;
use super::manifest::{Entry, Manifest};
use super::past::Past;
use super::repository::Repository;
use super::rescue::last_attempt;
use super::source::{SnapshotReader, code_of};
use super::waiting::unless_stopped;
use super::worker::{Exported, Task, Worker, files_of};
use anyhow::ensure;
use catalog::{BackupId, Period};
use definitions::ChunkDef;
use gateway::CatalogBackup;
use proto::{ChunkId, ClusterId, CommitSeq, Rng, SqlState, SystemRng, boxed};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;

/// Whoever sent a signal is waiting. What is left after this long, a later `--keep` removes.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(20);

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
    pub helpers: Helpers,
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

impl Written {
    /// Counts a chunk for which so many bytes were written.
    fn count(&mut self, bytes: u64) {
        self.changed_count += usize::from(bytes > 0);
        self.bytes += bytes;
    }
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
    let marker = format!("running/{cluster}/{}", id.0);
    let worker = Worker::new(source, repository.clone(), cluster, Duration::MAX);
    let (crew, files) = (Crew::new(repository.clone(), cluster, marker.clone()), Vec::new());
    let mut writer = Writer { worker, crew, repository, cluster, id, marker, manifest, past_after: None, files };
    let written = unless_stopped(stop, writer.write(plan, &backup)).await;
    if written.is_err() {
        // The first failure is the one to report.
        let _ = tokio::time::timeout(CLEAN_UP_TIMEOUT, writer.clean_up()).await;
    }
    written
}

struct Writer {
    /// It reads in the backup's own transaction.
    worker: Worker,
    crew: Crew,
    repository: Repository,
    cluster: ClusterId,
    id: BackupId,
    /// The path of its file in `running/`.
    marker: String,
    manifest: Manifest,
    /// The snapshot with which the manifest's past begins.
    past_after: Option<CommitSeq>,
    /// The files of this backup that no worker answers for any more. The manifest is the last.
    files: Vec<String>,
}

impl Writer {
    async fn write(&mut self, plan: &Plan, backup: &CatalogBackup) -> anyhow::Result<Written> {
        let (repository, marker) = (self.repository.clone(), self.marker.clone());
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
        self.worker.sync().await?;
        self.files.extend(self.worker.take_files());
        // A cluster that can commit nothing, for a full disk, say, can still be backed up.
        let mut recorded = self.worker.source.end(self.id).await;
        self.files.push(written.entry.path());
        repository.put_manifest(&written.entry, &self.manifest).await?;
        let is_marked = repository.files(&format!("running/{}", self.cluster)).await?.contains_key(&marker);
        ensure!(
            is_marked,
            "another backup with --keep has removed files of this one; run one backup at a time for each place"
        );
        self.files.clear();
        // A marker that stays does no harm, and some credentials may not delete.
        let _ = repository.remove(&marker).await;
        if recorded.is_ok() && written.gaps.is_empty() {
            recorded = self.worker.source.complete().await;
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
            Some(base) => self.worker.source.unchanged(base.snapshot).await?,
            None => BTreeSet::new(),
        };
        let mut tasks = Vec::new();
        for chunk in backup.catalog.all_chunks() {
            written.chunks_count += 1;
            match base.filter(|_| unchanged.contains(&chunk.id)).and_then(|base| base.chain(chunk.id)) {
                Some(chain) => self.add_layers(chunk.id, chain.layers, base),
                None => tasks.push(task_for(chunk, base)),
            }
        }
        let servers = backup.catalog.servers();
        if !tasks.is_empty() && servers.has_grown() {
            self.crew.find_servers(&plan.helpers, &mut self.worker.source).await?;
        }
        // Another round follows only if the crew has lost a server.
        while !tasks.is_empty() {
            for task in self.crew.deal(servers, std::mem::take(&mut tasks)) {
                match self.own_chunk(&task, plan, backup).await? {
                    Some(exported) => written.count(self.add_exported(task.chunk.id, exported, base)),
                    None => written.gaps.push(described(&backup.catalog, &task.chunk)),
                }
            }
            while let Some(Share { tasks: mut dealt, exported, .. }) = self.crew.next_share().await? {
                self.files.extend(files_of(&exported));
                tasks.extend(dealt.split_off(exported.len()));
                for (task, exported) in dealt.iter().zip(exported) {
                    written.count(self.add_exported(task.chunk.id, exported, base));
                }
            }
        }
        Ok(())
    }

    /// `None` if the chunk is unavailable, and was left out.
    async fn own_chunk(
        &mut self,
        task: &Task,
        plan: &Plan,
        backup: &CatalogBackup,
    ) -> anyhow::Result<Option<Exported>> {
        self.worker.make_room().await?;
        let error = match self.worker.chunk(task).await {
            Ok(exported) => return Ok(Some(exported)),
            Err(error) => error,
        };
        let is_unavailable = match code_of(&error) {
            Some(SqlState::CONNECTION_FAILURE | SqlState::SERIALIZATION_FAILURE) => true,
            // No other replica can stand in for the bucket.
            Some(SqlState::IO_ERROR | SqlState::DATA_CORRUPTED) => task.chunk.sets().next().is_some(),
            _ => false,
        };
        if !(is_unavailable && plan.skip_unavailable) {
            let remedy = if is_unavailable { ", which --skip-unavailable would leave out" } else { "" };
            return Err(error.context(format!("cannot back up {}{remedy}", described(&backup.catalog, &task.chunk))));
        }
        self.worker.recover().await?;
        self.manifest.left_out.insert(task.chunk.id);
        Ok(None)
    }

    /// Adds the past to the manifest, or the reason why there is none. Gives the chunks that were dropped in it.
    async fn begin_past(&mut self, hold: &str, base: &Base) -> anyhow::Result<Vec<Arc<ChunkDef>>> {
        let with_dropped = |period: Period| -> Result<_, String> {
            let dropped = block_in_place(|| period.dropped_chunks()).map_err(|error| error.message)?;
            Ok((period, dropped))
        };
        let (period, dropped) = match self.worker.source.period(hold, base.snapshot).await?.and_then(with_dropped) {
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
            self.worker.make_room().await?;
            let outcome = self.worker.chunk(&task_for(chunk, base)).await;
            match outcome {
                Ok(exported) => written.bytes += self.add_exported(chunk.id, exported, base),
                Err(error) if code_of(&error).is_some() => {
                    self.worker.recover().await?;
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

    /// Adds the chunk of a task to the manifest. Gives the bytes written.
    fn add_exported(&mut self, chunk: ChunkId, exported: Exported, base: Option<&Base>) -> u64 {
        let Exported { is_whole, horizon, layer } = exported;
        let (mut layers, mut bytes) = (if is_whole { Vec::new() } else { chain_below(chunk, base).layers }, 0);
        if let Some(layer) = layer {
            self.manifest.digests.insert(layer.path.clone(), layer.digest);
            self.manifest.set_first_removal(&layer.path, layer.first_removal);
            bytes = layer.digest.bytes;
            layers.push(layer.path);
        }
        if let Some(past) = &mut self.manifest.past
            && Some(horizon) > self.past_after
        {
            past.forgotten.insert(chunk, horizon);
        }
        self.add_layers(chunk, layers, base);
        bytes
    }

    fn add_layers(&mut self, chunk: ChunkId, layers: Vec<String>, base: Option<&Base>) {
        for layer in &layers {
            if let Some(base) = base
                && let Some(digest) = base.manifest.digests.get(layer)
            {
                self.manifest.digests.insert(layer.clone(), *digest);
                self.manifest.set_first_removal(layer, base.manifest.first_removal(layer));
            }
        }
        self.manifest.layers.insert(chunk, layers);
    }

    /// The manifest goes first, if there is one, and nothing else goes while it stays. No worker has files by then.
    async fn clean_up(&mut self) -> anyhow::Result<()> {
        let (handed_over, aborted) = tokio::join!(self.crew.stop(), self.worker.abort());
        self.files.extend(handed_over);
        self.files.extend(self.worker.take_files());
        if let Some(last) = self.files.pop() {
            self.repository.remove(&last).await?;
        }
        self.repository.remove_all(&self.files).await?;
        aborted
    }
}

fn task_for(chunk: &Arc<ChunkDef>, base: Option<&Base>) -> Task {
    Task { chunk: Arc::clone(chunk), after: chain_below(chunk.id, base).until }
}

/// The layers of the base that stay below a new one.
fn chain_below(chunk: ChunkId, base: Option<&Base>) -> Chain {
    base.and_then(|base| Some(base.shortened(base.chain(chunk)?))).unwrap_or_default()
}
