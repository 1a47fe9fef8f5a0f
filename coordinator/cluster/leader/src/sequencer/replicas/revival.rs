//! A chunk in the bucket that has lost all its replicas goes on from its set. It loses only the commits that came after that.

use crate::sequencer::Sequencer;
use catalog::CatalogState;
use cluster::leader::IdKind;
use cluster::within;
use definitions::ChunkDef;
use futures::future::try_join_all;
use proto::tier::{MoveStep, ReplicaMove};
use proto::{DataNode, NodeIdentity, NodeName, ReplicaId, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Each waits for one answer of the bucket and one fsync.
const ADOPTIONS_MAX: usize = 16;

impl Sequencer {
    /// Gives an empty directory the node's replicas of these chunks. It refuses whoever asks for any other former replica.
    ///
    /// # Errors
    /// The node's and the bucket's. No set is given up because it cannot be read now, and the call can be repeated.
    pub(super) async fn fill_from_sets(
        &self,
        catalog: &CatalogState,
        name: &NodeName,
        node: &dyn DataNode,
        chunks: &[Arc<ChunkDef>],
    ) -> Result<()> {
        let own = |chunk: &Arc<ChunkDef>| chunk.replica_on(name).map(|replica| replica.id);
        let revived = chunks.iter().filter_map(|chunk| Some((chunk.as_ref(), own(chunk)?))).collect::<Vec<_>>();
        let mut lost = catalog.all_chunks().filter_map(own).collect::<BTreeSet<_>>();
        lost.extend(catalog.garbage().get(name).into_iter().flat_map(|garbage| garbage.keys().copied()));
        for (_, id) in &revived {
            lost.remove(id);
        }
        let limit = self.nodes.timeouts().call;
        within(limit, node.attach(NodeIdentity { cluster: self.id, name: name.clone() })).await?;
        let adoptions = revived.iter().map(|(chunk, id)| self.adopt_newest_set(node, chunk, *id)).collect::<Vec<_>>();
        in_groups(adoptions).await?;
        within(limit, node.drop_chunks(Vec::from_iter(lost))).await
    }

    /// Has the node get a marker when it is up. A copy of its directory from before the adoptions counts as stale from then on.
    pub(super) fn expect_adoptions(&self, name: &NodeName) -> Result<()> {
        self.nodes.link(name)?.acknowledged().lock().needs_marker = true;
        Ok(())
    }

    /// Has an old copy of a directory adopt the sets of these chunks. Returns the number that each replica has afterwards.
    ///
    /// # Errors
    /// As `fill_from_sets`.
    pub(super) async fn update_from_sets(
        &self,
        node: &dyn DataNode,
        replicas: &[(&ChunkDef, ReplicaId)],
    ) -> Result<Vec<ReplicaId>> {
        let updates = replicas.iter().map(|(chunk, own)| self.update_from_set(node, chunk, *own)).collect::<Vec<_>>();
        in_groups(updates).await
    }

    /// A replica that has all rows of the set keeps its later commits. Any other refuses the set, and is replaced.
    async fn update_from_set(&self, node: &dyn DataNode, chunk: &ChunkDef, own: ReplicaId) -> Result<ReplicaId> {
        match self.adopt_newest_set(node, chunk, own).await {
            Err(error) if error.code == SqlState::SNAPSHOT_TOO_OLD => {
                let new = ReplicaId(self.new_id(IdKind::Replica).await?);
                self.adopt_newest_set(node, chunk, new).await.map(|()| new)
            }
            outcome => outcome.map(|()| own),
        }
    }

    async fn adopt_newest_set(&self, node: &dyn DataNode, chunk: &ChunkDef, replica: ReplicaId) -> Result<()> {
        proto::mark!("recovery: a chunk goes on from its set");
        let (limit, bytes_per_second) = (self.nodes.timeouts().call, self.options.replicas.copy_bytes_per_second);
        let reached = within(limit, node.tier_stats(vec![replica], false)).await?.first().map(|stats| stats.version);
        let (sets, mut outcome) = (chunk.sets().collect::<Vec<_>>(), Ok(()));
        for (version, set) in sets {
            if reached >= Some(version) {
                return Ok(());
            }
            let adoption =
                ReplicaMove { replica, version, step: MoveStep::Adopt(set), epoch: self.epoch, bytes_per_second };
            outcome = within(limit, node.move_replica(adoption)).await;
            // The upload of a newer set than the settled one may not have ended.
            if !outcome.as_ref().is_err_and(|error| error.code == SqlState::SNAPSHOT_TOO_OLD) {
                break;
            }
        }
        outcome.map_err(|error| {
            error.hint(format!(
                "Check the node's --tier-to. If the objects of chunk {} are lost too, drop that chunk.",
                chunk.id
            ))
        })
    }
}

async fn in_groups<T>(mut adoptions: Vec<impl Future<Output = Result<T>>>) -> Result<Vec<T>> {
    let mut outcomes = Vec::new();
    while !adoptions.is_empty() {
        let group = Vec::from_iter(adoptions.drain(..adoptions.len().min(ADOPTIONS_MAX)));
        outcomes.extend(try_join_all(group).await?);
    }
    Ok(outcomes)
}
