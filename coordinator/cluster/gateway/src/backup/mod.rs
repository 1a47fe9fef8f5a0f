//! The cluster's side of a backup: the catalog and the chunks of one snapshot, each chunk as a catch-up would get it. And of a
//! restore: another cluster's catalog, whose rows then come as `segments`, or as any others do. Where it all is kept, the client knows.
//! Both can have `workers` on several servers.

mod job;
mod object_ids;
mod partial_restore;
mod segments;
mod workers;

pub use partial_restore::{ChunksFromBackup, PartialRestore};
pub use segments::SegmentRestore;
pub use workers::{BackupServers, RestoreServers, SqlAddress, servers_of};

use crate::{Cluster, Transaction};
use catalog::{BackupId, CatalogChange, CatalogState, ChunkKey, ChunkMove, Period, Restorer, errors};
use cluster::errors::{is_node_failure, refused};
use consensus::FORMAT;
use definitions::{ChunkDef, Replica};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use proto::failpoint::{self, Bug};
use proto::tier::SetAccess;
use proto::{
    ChunkId, CommitSeq, Error, FrameStream, NodeChunks, NodeName, NodeReplicas, ReplicaId, Result, SqlState, TableId,
    TimeRanges, boxed,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A restore adds so many chunks in one commit. All at once may not fit into a record of the log.
const RESTORED_CHUNKS_MAX: usize = 1000;

#[derive(Serialize, Deserialize)]
pub struct CatalogBackup {
    /// That of a coordinator's directory.
    pub format: u32,
    pub time_us: i64,
    pub snapshot: CommitSeq,
    pub catalog: Arc<CatalogState>,
    /// The backups that the cluster knew when this one was made. With `AS OF`, some may be younger than `snapshot`.
    #[serde(default)]
    pub known: Vec<BackupId>,
    /// The dirty spans of the aggregates that have finished rows, by their views. Of one that is missing, all spans count as dirty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub dirty: BTreeMap<TableId, TimeRanges>,
}

/// The JSON in which a backup stores a period. It is written here, beside the catalog's, so that no other crate compiles the code for it.
pub fn encode_period(period: &Period) -> String {
    serde_json::to_string(period).expect("the log keeps a catalog in the same way")
}

/// # Errors
/// If the text is not from [`encode_period`].
pub fn decode_period(json: &str) -> serde_json::Result<Period> {
    serde_json::from_slice(json.as_bytes())
}

impl CatalogBackup {
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the log keeps a catalog in the same way")
    }

    /// # Errors
    /// 22023 for other bytes, and for those of a later version, of which something would be lost.
    pub fn decode(bytes: &[u8]) -> Result<CatalogBackup> {
        let unreadable = |why: String| {
            Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("cannot read the backup's catalog: {why}"))
        };
        let backup = serde_json::from_slice::<CatalogBackup>(bytes).map_err(|error| unreadable(error.to_string()))?;
        let newest = FORMAT.newest();
        match backup.format > newest {
            true => {
                Err(unreadable(format!("it has format version {}, this build reads version {newest}", backup.format)))
            }
            false => Ok(backup),
        }
    }

    /// As `decode`, for a restore into the cluster with this catalog.
    ///
    /// # Errors
    /// Also 55000 if a server of the previous release could not read what the backup may have.
    pub fn decode_for(bytes: &[u8], target: &CatalogState) -> Result<CatalogBackup> {
        let backup = CatalogBackup::decode(bytes)?;
        if backup.format > FORMAT.at(target.cluster_version()) {
            return Err(catalog::not_finalized("restoring a backup of this release"));
        }
        Ok(backup)
    }

    /// What a backup would have been at this snapshot and time, which lie in the period before this one.
    ///
    /// # Errors
    /// When this release refuses a change that an earlier one has made.
    pub fn earlier(&self, period: &Period, snapshot: CommitSeq, time_us: i64) -> Result<CatalogBackup> {
        let catalog = Arc::new(period.catalog_at(snapshot)?);
        Ok(CatalogBackup { format: self.format, time_us, snapshot, catalog, known: Vec::new(), dirty: BTreeMap::new() })
    }

    /// The catalog for a restore. One that leaves chunks out must then call `Transaction::note_stale`.
    pub fn into_restored(self) -> CatalogState {
        let mut catalog = Arc::unwrap_or_clone(self.catalog);
        catalog.outdate_finished(&self.dirty);
        catalog
    }
}

impl Transaction {
    /// # Errors
    /// 55000 unless it has gone back to a moment, which may be now: only then are its catalog and its snapshot of one.
    pub fn catalog_backup(&self) -> Result<CatalogBackup> {
        let (backup, changes) = (self.backup_moment()?, self.change_view());
        let finished = self.base.aggregates().values().filter(|aggregate| aggregate.finished.is_some());
        let dirty = finished.map(|aggregate| (aggregate.view, changes.dirty(&self.base, aggregate))).collect();
        Ok(CatalogBackup { dirty, ..backup })
    }

    /// As `catalog_backup`, without the dirty spans, for which the leader must be asked.
    fn backup_moment(&self) -> Result<CatalogBackup> {
        self.base.check_not_restoring()?;
        let time_us = self.as_of_us.ok_or_else(|| refused("a backup needs a transaction AS OF SYSTEM TIME"))?;
        let (catalog, known) = (Arc::clone(&self.base), self.cluster.catalog().backups().to_vec());
        let format = FORMAT.at(self.cluster.catalog().cluster_version());
        Ok(CatalogBackup { format, time_us, snapshot: self.snapshot().seq(), catalog, known, dirty: BTreeMap::new() })
    }

    /// The ids of the chunks that have no commit after an earlier backup's snapshot, as a JSON array. It takes one call to each
    /// node. The chunks of a node that does not answer are not among them.
    ///
    /// # Errors
    /// As `catalog_backup`.
    #[boxed]
    pub async fn unchanged_chunks(&mut self, after: CommitSeq) -> Result<Vec<u8>> {
        let CatalogBackup { snapshot, catalog, .. } = self.backup_moment()?;
        let choice = self.replica_choice().await?;
        let mut by_node = BTreeMap::<NodeName, (Vec<ChunkId>, Vec<ReplicaId>)>::new();
        if (self.followed.rewound()..=snapshot).contains(&after) {
            for chunk in catalog.all_chunks().map(|chunk| choice.of(chunk)) {
                by_node.entry(chunk.preferred().node.clone()).or_default().extend([(chunk.id, chunk.preferred().id)]);
            }
        }
        let (mut unchanged, after) = (Vec::new(), if Bug::ChangedChunkNotBackedUp.is_on() { snapshot } else { after });
        for (node, (ids, replicas)) in by_node {
            let Ok(link) = self.cluster.nodes.link(&node) else { continue };
            let lasts = link.last_commits(replicas).await.unwrap_or_default();
            unchanged.extend(ids.into_iter().zip(lasts).filter(|(_, last)| *last <= after).map(|(id, _)| id));
        }
        Ok(serde_json::to_vec(&unchanged).expect("ids are numbers"))
    }

    /// The chunk's commits from an earlier backup's snapshot to this one's, or all of them: see `NodeReplicas::export`. A sound
    /// replica on this server is read first.
    ///
    /// # Errors
    /// Here or among the frames: 40001 when its node fails and another attempt may succeed, 08006 when no replica is left.
    #[boxed]
    pub async fn chunk_backup(&mut self, table: TableId, chunk: ChunkId, after: CommitSeq) -> Result<FrameStream> {
        let CatalogBackup { snapshot, catalog, .. } = self.backup_moment()?;
        let chunk = catalog.chunks(table).get(chunk).ok_or_else(|| errors::changed_meanwhile("the chunk"))?;
        failpoint::pass("b1");
        let choice = self.replica_choice().await?;
        choice.prefer_own_node();
        let chosen = choice.of(chunk);
        let after = if (self.followed.rewound()..=snapshot).contains(&after) { after } else { CommitSeq::ZERO };
        let replica = chosen.preferred();
        if self.cluster.nodes.connector.is_local(&replica.node) {
            proto::mark!("backup: a server reads its own replica");
        }
        let (cluster, chunk) = (Arc::clone(&self.cluster), Arc::clone(chunk));
        let link = cluster.nodes.link(&replica.node)?;
        let failure = move |error: Error| Arc::clone(&cluster).export_failure(Arc::clone(&chunk), error);
        let access = if Bug::TierBackupByReference.is_on() { SetAccess::Refer } else { SetAccess::Read };
        match link.export(replica.id, after, snapshot, self.cluster.epoch, access).await {
            Ok(frames) => Ok(frames.or_else(move |error| failure(error).map(Err)).boxed()),
            Err(error) => Err(failure(error).await),
        }
    }

    /// The same for one of `Period::dropped_chunks`. Nothing repairs its replicas, so each is tried in turn.
    ///
    /// # Errors
    /// Here: 72000 when no replica can be read. Among the frames: as `chunk_backup`.
    #[boxed]
    pub async fn dropped_chunk_backup(&mut self, chunk: &Arc<ChunkDef>, after: CommitSeq) -> Result<FrameStream> {
        let (cluster, until) = (Arc::clone(&self.cluster), self.snapshot().seq());
        let mut reason = "no data node has it any more".to_owned();
        for replica in chunk.in_sync().cloned().collect::<Vec<_>>() {
            match cluster.export_garbage(&replica, after, until).await {
                Ok(Some(frames)) => {
                    let chunk = Arc::clone(chunk);
                    let failure = move |error: Error| Arc::clone(&cluster).export_failure(Arc::clone(&chunk), error);
                    return Ok(frames.or_else(move |error| failure(error).map(Err)).boxed());
                }
                Ok(None) => {}
                Err(error) => reason = error.message,
            }
        }
        Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, reason))
    }
}

impl Cluster {
    /// `None` if the replica is gone. A node that has been replaced would show it as empty, so the catalog is asked last.
    async fn export_garbage(
        &self,
        replica: &Replica,
        after: CommitSeq,
        until: CommitSeq,
    ) -> Result<Option<FrameStream>> {
        let link = self.nodes.link(&replica.node)?;
        let mut frames = link.export(replica.id, after, until, self.epoch, SetAccess::Read).await?;
        let first = frames.try_next().await?;
        self.sync().await?;
        let catalog = self.catalog();
        let is_kept = catalog.is_garbage(replica) && !catalog.is_lost_garbage(replica);
        Ok(is_kept.then(|| stream::iter(first.map(Ok::<_, Error>)).chain(frames).boxed()))
    }

    /// Finds out whether the chunk still has a replica to read.
    async fn export_failure(self: Arc<Self>, chunk: Arc<ChunkDef>, error: Error) -> Error {
        if !is_node_failure(&error) && error.code != SqlState::ADMIN_SHUTDOWN {
            return error;
        }
        self.nodes.probe().await;
        let catalog = self.catalog();
        let listed = catalog.chunk(ChunkKey::of(&chunk)).unwrap_or(&chunk);
        let has_replica =
            listed.in_sync().any(|replica| self.nodes.is_sound(replica) && !catalog.is_lost_garbage(replica));
        Error {
            code: if has_replica { SqlState::SERIALIZATION_FAILURE } else { SqlState::CONNECTION_FAILURE },
            ..error
        }
    }

    /// Records that a backup with all chunks is in its destination.
    ///
    /// # Errors
    /// Of the commit.
    pub async fn complete_backup(self: &Arc<Self>) -> Result<()> {
        self.change(vec![CatalogChange::SetLastBackup(self.clock.now_us())]).await
    }

    /// The session with this process number, as the catalog names it.
    pub fn restorer(&self, pid: i32) -> Restorer {
        Restorer { epoch: self.epoch, pid }
    }

    /// # Errors
    /// 55000 unless this cluster is new, or was left in the middle of a restore.
    pub async fn begin_restore(self: &Arc<Self>, backup: CatalogBackup, restorer: Restorer) -> Result<()> {
        let (fitted, chunks) = self.catalog().fitted(backup.into_restored(), restorer, || self.new_replica_id())?;
        self.change(vec![CatalogChange::BeginRestore(Box::new(fitted))]).await?;
        for chunks in chunks.chunks(RESTORED_CHUNKS_MAX) {
            let added = chunks.iter().cloned().map(CatalogChange::AddChunk);
            let changes = std::iter::once(CatalogChange::ContinueRestore(restorer)).chain(added).collect();
            self.change(changes).await?;
        }
        Ok(())
    }

    /// Queues a chunk that has all its rows for the tier.
    ///
    /// # Errors
    /// 55000 unless this session is restoring the cluster.
    pub async fn tier_restored(self: &Arc<Self>, chunk: ChunkId, restorer: Restorer) -> Result<()> {
        let catalog = self.catalog();
        let chunk = catalog.chunk_by_id(chunk).ok_or_else(|| errors::changed_meanwhile("the chunk"))?;
        self.change(vec![CatalogChange::ContinueRestore(restorer), ChunkMove::Queue.of(chunk)]).await
    }
}
