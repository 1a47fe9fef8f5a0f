//! Reads chunks through one server, and writes their layers. It knows nothing of the manifest, or of other workers.
//!
//! The names of its layers end with a random id of its own. So a worker that was given up, and still runs, cannot replace or remove
//! the file that another one has written for the same chunk.

use super::groups;
use super::layer::{Digest, LayerWriter};
use super::repository::Repository;
use super::source::{SnapshotReader, code_of};
use super::waiting::within;
use anyhow::{Context, ensure};
use definitions::ChunkDef;
use futures::TryStreamExt;
use proto::{ClusterId, CommitSeq, Rng, SqlState, SystemRng};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use storage::ExportHead;
use tokio::task::JoinSet;

/// Those of an export without commits: its beginning and its end.
const EMPTY_FRAMES: usize = 2;
/// With a pause that grows by `FAILOVER_PAUSE` each time, the attempts outlast a node that is shutting down.
const FAILOVERS_MAX: u32 = 6;
const FAILOVER_PAUSE: Duration = Duration::from_millis(400);
/// It leaves a backup that was stopped time to remove its other files.
pub const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// The commits of a chunk that earlier layers lack.
#[derive(Clone, Serialize, Deserialize)]
pub struct Task {
    pub chunk: Arc<ChunkDef>,
    pub after: CommitSeq,
}

/// What a task has produced.
#[derive(Clone, Serialize, Deserialize)]
pub struct Exported {
    /// It has all commits of the chunk, and so replaces the earlier layers.
    pub is_whole: bool,
    /// As `ExportHead::horizon`.
    pub horizon: CommitSeq,
    /// `None` if there was no commit.
    pub layer: Option<NewLayer>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct NewLayer {
    pub path: String,
    pub digest: Digest,
    pub first_removal: CommitSeq,
}

/// The paths of their layers.
pub fn files_of(exported: &[Exported]) -> Vec<String> {
    exported.iter().filter_map(|it| it.layer.as_ref()).map(|layer| layer.path.clone()).collect()
}

pub struct Worker {
    pub source: SnapshotReader,
    repository: Repository,
    cluster: ClusterId,
    id: u64,
    /// The longest wait for the source.
    silence_max: Duration,
    /// The files that it has begun to write, and has not handed over.
    files: Vec<String>,
    /// The layer that was begun last. It is kept here so that its upload can be aborted after a signal.
    layer: Option<LayerWriter>,
    /// Small layers become durable here while the next chunks are read.
    finishing: JoinSet<anyhow::Result<()>>,
}

impl Worker {
    pub fn new(source: SnapshotReader, repository: Repository, cluster: ClusterId, silence_max: Duration) -> Worker {
        let (id, files, finishing) = (SystemRng.next_u64() >> 1, Vec::new(), JoinSet::new());
        Worker { source, repository, cluster, id, silence_max, files, layer: None, finishing }
    }

    /// Does all tasks, and hands their durable layers over. After an error or a dropped future, call `discard`.
    pub async fn batch(&mut self, tasks: &[Task]) -> anyhow::Result<Vec<Exported>> {
        let mut exported = Vec::new();
        for task in tasks {
            self.make_room().await?;
            exported.push(self.chunk(task).await?);
        }
        self.sync().await?;
        self.files.clear();
        Ok(exported)
    }

    /// To be called before each `chunk`. An error concerns an earlier layer.
    pub async fn make_room(&mut self) -> anyhow::Result<()> {
        self.wait_for_layers(groups::COUNT_MAX - 1).await
    }

    /// The layer is durable after `sync`. After an error of the cluster, `recover` lets it go on with another chunk.
    pub async fn chunk(&mut self, task: &Task) -> anyhow::Result<Exported> {
        for failovers_count in 0..FAILOVERS_MAX {
            match self.export(task).await {
                Err(error) if code_of(&error) == Some(SqlState::SERIALIZATION_FAILURE) => {}
                exported => return exported,
            }
            self.recover().await?;
            tokio::time::sleep(FAILOVER_PAUSE * failovers_count).await;
        }
        self.export(task).await
    }

    pub async fn recover(&mut self) -> anyhow::Result<()> {
        self.abort_layer().await?;
        within(self.silence_max, self.source.recover()).await
    }

    pub async fn sync(&mut self) -> anyhow::Result<()> {
        self.wait_for_layers(0).await
    }

    /// Hands over the files that it has begun. To be called after `sync` or `abort`.
    pub fn take_files(&mut self) -> Vec<String> {
        std::mem::take(&mut self.files)
    }

    /// No file appears afterwards.
    pub async fn abort(&mut self) -> anyhow::Result<()> {
        let aborted = self.abort_layer().await;
        // A layer that is on its way would arrive after its removal.
        while self.finishing.join_next().await.is_some() {}
        aborted
    }

    /// Removes the files that it has not handed over. What it fails to remove, a later `--keep` does.
    pub async fn discard(&mut self) {
        let discarding = async {
            let _ = self.abort().await;
            let files = self.take_files();
            self.repository.remove_all(&files).await
        };
        let _ = tokio::time::timeout(DISCARD_TIMEOUT, discarding).await;
    }

    async fn export(&mut self, task: &Task) -> anyhow::Result<Exported> {
        let (limit, mut first) = (self.silence_max, Vec::new());
        let mut frames = within(limit, self.source.chunk(&task.chunk, task.after)).await?;
        while first.len() <= EMPTY_FRAMES
            && let Some(frame) = within(limit, frames.try_next()).await?
        {
            first.push(frame);
        }
        ensure!(first.len() >= EMPTY_FRAMES, "the server sent too little");
        let ExportHead { after, until, horizon, first_removal, .. } =
            ExportHead::of(&first[0]).context("the server sent no export")?;
        let mut exported = Exported { is_whole: after == CommitSeq::ZERO, horizon, layer: None };
        if first.len() > EMPTY_FRAMES {
            let path = format!("chunks/{}/{}-{after}-{until}-{}", self.cluster, task.chunk.id, self.id);
            self.files.push(path.clone());
            let layer = self.layer.insert(self.repository.write_layer(&path));
            for frame in first {
                layer.push(&frame).await?;
            }
            while let Some(frame) = within(limit, frames.try_next()).await? {
                layer.push(&frame).await?;
            }
            let digest = layer.digest();
            self.finish_layer(path.clone()).await?;
            exported.layer = Some(NewLayer { path, digest, first_removal: first_removal.unwrap_or_default() });
        }
        Ok(exported)
    }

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

    async fn abort_layer(&mut self) -> anyhow::Result<()> {
        match &mut self.layer {
            Some(layer) => layer.abort().await,
            None => Ok(()),
        }
    }
}
