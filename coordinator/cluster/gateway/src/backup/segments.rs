//! Filling the chunks of a restored cluster with segments. Each replica imports them as it would a whole copy of another replica.
//!
//! The client sends one export for each chunk, and may mix their frames. Integers are little-endian.
//!
//! ```text
//! again and again:  chunk u32, length u32, frame
//! ```
//!
//! An import is no commit, so nothing tells a replica that has missed it to catch up. Therefore a chunk counts as restored only when
//! the catalog has been seen to list no replica but those that took the import. Any later replica is a copy of these.
//!
//! Doubtful cases
//! - A replica's node has failed, or the replica was added meanwhile and may be a copy of the empty chunk. It is removed, and the
//!   leader adds another. The catalog refuses to remove the last replica that is in sync.
//! - The client sends a chunk again, because its server has failed. The new export has a later commit, so it replaces the first one,
//!   and a node refuses the first one if that comes late.
//! - The restore ends halfway, or another takes over. The cluster stays closed, and the next restore makes all these replicas garbage.

use crate::Cluster;
use bytes::{Buf, Bytes, BytesMut};
use catalog::{CatalogChange, CatalogState, ReplicaChange, Restorer, errors};
use cluster::errors::{is_node_failure, replicas_changed};
use cluster::runtime::task;
use definitions::Replica;
use futures::channel::mpsc::{Sender, channel};
use futures::{SinkExt, StreamExt};
use proto::{ChunkId, CommitSeq, Error, FrameStream, MESSAGE_BYTES_MAX, NodeReplicas, Result, SqlState, boxed};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;
use wal::replication::ExportHead;

const HEADER_BYTES: usize = 8;
/// Of one statement. A node takes as many copies at once when it catches up.
const CHUNKS_MAX: usize = 32;
/// For each replica. A frame has about 1 MiB.
const QUEUED_FRAMES_MAX: usize = 2;
/// Another attempt is needed only if the leader has changed a replica during the one before.
const ATTEMPTS_MAX: usize = 20;

/// The replicas of each chunk that have taken its import.
type Filled = BTreeMap<ChunkId, Vec<Replica>>;

/// The imports of one statement. Dropping it ends them.
pub struct SegmentRestore {
    cluster: Arc<Cluster>,
    restorer: Restorer,
    unread: BytesMut,
    queues: BTreeMap<ChunkId, Vec<Sender<Result<Bytes>>>>,
    imports: JoinSet<(ChunkId, Replica, Result<()>)>,
}

impl Cluster {
    /// The commit to which restored segments are to belong.
    ///
    /// # Errors
    /// 55000 unless this session is restoring the cluster.
    pub fn restored_commit(&self, restorer: Restorer) -> Result<CommitSeq> {
        let catalog = self.catalog();
        catalog.check_restorer(restorer)?;
        Ok(catalog.seq())
    }
}

impl SegmentRestore {
    /// # Errors
    /// 55000 unless this session is restoring the cluster.
    pub fn new(cluster: Arc<Cluster>, restorer: Restorer) -> Result<SegmentRestore> {
        cluster.catalog().check_restorer(restorer)?;
        Ok(SegmentRestore {
            cluster,
            restorer,
            unread: BytesMut::new(),
            queues: BTreeMap::new(),
            imports: JoinSet::new(),
        })
    }

    /// A frame as the client sends it.
    pub fn encode(chunk: ChunkId, frame: &[u8]) -> Bytes {
        [&chunk.0.to_le_bytes()[..], &(frame.len() as u32).to_le_bytes()[..], frame].concat().into()
    }

    /// Takes the next bytes, cut anywhere. It waits for the slowest replica.
    ///
    /// # Errors
    /// As `new`; 22023 for other bytes.
    #[boxed]
    pub async fn write(&mut self, bytes: Bytes) -> Result<()> {
        self.unread.extend_from_slice(&bytes);
        while let Some((chunk, frame)) = self.next_frame()? {
            if !self.queues.contains_key(&chunk) {
                self.begin_imports(chunk, &frame)?;
            }
            for queue in self.queues.entry(chunk).or_default() {
                // An import that has ended tells `finish` why.
                let _ = queue.send(Ok(frame.clone())).await;
            }
        }
        Ok(())
    }

    /// On return the chunks are durable on all their replicas that are in sync.
    ///
    /// # Errors
    /// As `write`; those of the nodes, except for the failure of one whose chunks have other replicas.
    #[boxed]
    pub async fn finish(mut self) -> Result<()> {
        if !self.unread.is_empty() {
            return Err(invalid("a frame is cut short"));
        }
        self.queues.clear();
        let (mut filled, mut failed) = (Filled::new(), Vec::new());
        while let Some(ended) = self.imports.join_next().await {
            match ended.map_err(|error| Error::internal(format!("an import has failed: {error}")))? {
                (chunk, replica, Ok(())) => filled.entry(chunk).or_default().push(replica),
                (chunk, _, Err(error)) => failed.push((chunk, error)),
            }
        }
        for (chunk, error) in failed {
            let is_gone = is_node_failure(&error) || error.code == SqlState::SERIALIZATION_FAILURE;
            if !is_gone || !filled.contains_key(&chunk) {
                return Err(error);
            }
            proto::mark!("recovery: a restore goes on without a replica");
            tracing::warn!(%chunk, %error, "a chunk is restored without one of its replicas");
        }
        proto::failpoint::pass("b2");
        note_written(&self.cluster, self.restorer, &filled).await?;
        remove_unfilled(&self.cluster, self.restorer, &filled).await
    }

    fn next_frame(&mut self) -> Result<Option<(ChunkId, Bytes)>> {
        let Some(mut header) = self.unread.get(..HEADER_BYTES) else { return Ok(None) };
        let (chunk, length) = (ChunkId(header.get_u32_le()), header.get_u32_le() as usize);
        if length > MESSAGE_BYTES_MAX {
            return Err(invalid("a frame is too long"));
        }
        if self.unread.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        self.unread.advance(HEADER_BYTES);
        Ok(Some((chunk, self.unread.split_to(length).freeze())))
    }

    fn begin_imports(&mut self, id: ChunkId, first: &Bytes) -> Result<()> {
        // A restore that has taken over has the same chunks, so the replicas must come from the catalog that was checked.
        let catalog = self.cluster.catalog();
        catalog.check_restorer(self.restorer)?;
        let chunk = catalog.chunk_by_id(id).ok_or_else(|| invalid("a chunk is unknown"))?;
        let ExportHead { after, until, layout, .. } = ExportHead::of(first).map_err(invalid)?;
        let has_own_commit = after == CommitSeq::ZERO && (catalog.rewound()..=catalog.seq()).contains(&until);
        if !has_own_commit || layout.is_none_or(|layout| layout.table != chunk.table) {
            return Err(invalid("an export was not made for this restore"));
        }
        if self.queues.len() == CHUNKS_MAX {
            return Err(invalid("they belong to too many chunks"));
        }
        for replica in chunk.in_sync() {
            let (link, replica) = (self.cluster.nodes.link(&replica.node)?, replica.clone());
            let (queue, frames) = channel::<Result<Bytes>>(QUEUED_FRAMES_MAX);
            let frames: FrameStream = frames.boxed();
            self.queues.entry(id).or_default().push(queue);
            self.imports.spawn(task(async move {
                let outcome = link.import(replica.id, frames).await;
                (id, replica, outcome)
            }));
        }
        Ok(())
    }
}

/// Otherwise the leader would not know when the chunks last changed, and continuous aggregates would take them as dirty.
async fn note_written(cluster: &Arc<Cluster>, restorer: Restorer, filled: &Filled) -> Result<()> {
    let (mut transaction, catalog) = (cluster.begin(), cluster.catalog());
    transaction.change(CatalogChange::ContinueRestore(restorer))?;
    for chunk in filled.keys().filter_map(|id| catalog.chunk_by_id(*id)) {
        transaction.note_written(chunk, None);
    }
    transaction.commit().await.map(drop)
}

async fn remove_unfilled(cluster: &Arc<Cluster>, restorer: Restorer, filled: &Filled) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        cluster.sync().await?;
        let mut changes = removals(&cluster.catalog(), filled)?;
        if changes.is_empty() {
            return Ok(());
        }
        changes.insert(0, CatalogChange::ContinueRestore(restorer));
        if let Err(error) = cluster.change(changes).await
            && error.code != SqlState::SERIALIZATION_FAILURE
        {
            return Err(error);
        }
    }
    Err(replicas_changed())
}

fn removals(catalog: &CatalogState, filled: &Filled) -> Result<Vec<CatalogChange>> {
    let mut changes = Vec::new();
    for (id, replicas) in filled {
        let chunk = catalog.chunk_by_id(*id).ok_or_else(|| errors::changed_meanwhile("the chunk"))?;
        for listed in &chunk.replicas {
            if !replicas.iter().any(|replica| (replica.id, replica.state) == (listed.id, listed.state)) {
                changes.push(ReplicaChange::Remove.of(chunk, listed.id));
            }
        }
    }
    Ok(changes)
}

fn invalid(reason: impl std::fmt::Display) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("cannot restore these segments: {reason}"))
}
