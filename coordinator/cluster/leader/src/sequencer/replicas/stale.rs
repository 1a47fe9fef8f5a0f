//! A stale node: one that has returned with less than it acknowledged (see `acknowledged`).
//!
//! Nobody knows which chunks lack rows, so none of its replicas is trusted. Each starts again under a new number and is
//! copied from another replica. If some chunk has no other replica that can be read, the node stays down and its files
//! stay as they are, until the right directory is back or an operator accepts the loss.

use crate::sequencer::Sequencer;
use crate::sequencer::handshake::core::check_identity;
use catalog::{CatalogChange, CatalogState, ChunkMove, NodeDef, ReplicaChange};
use cluster::errors::refused;
use cluster::within;
use definitions::{ChunkDef, Replica, ReplicaState};
use proto::{CommitSeq, DataNode, Error, NodeName, ReplicaId, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How many replica numbers a node is asked about in one call.
const REPLICAS_PER_CALL: u32 = 50_000;

impl Sequencer {
    /// Has all replicas of a stale node, which is down, copied anew. Afterwards it is not stale.
    ///
    /// # Errors
    /// TS174 when rows would be lost; the node's, the log's.
    pub(crate) async fn renew_stale(self: &Arc<Self>, def: &NodeDef, node: &dyn DataNode) -> Result<()> {
        let (catalog, name) = (self.catalog(), &def.name);
        if replicas_on(&catalog, name).any(|(chunk, own)| !self.is_replaceable(chunk, own)) {
            return Err(stale_error(def));
        }
        proto::mark!("recovery: a stale node is copied again");
        tracing::warn!(
            node = %name,
            "a data node has lost commits that it had acknowledged: its replicas are copied anew from the others"
        );
        let changes = replicas_on(&catalog, name).map(|(chunk, own)| self.renewal(chunk, own)).collect();
        self.replace_replicas(name, node, changes).await
    }

    /// Lets a stale or empty node back in although rows are lost. Each chunk without another complete replica goes on with the
    /// most recent replica that is available, or with its set in the bucket.
    /// Gives the number of these chunks. Durable on return.
    ///
    /// # Errors
    /// 55000 when the node is not stale, or rows would be lost and that is not accepted; the node's, the log's.
    pub async fn restore_stale_node(self: &Arc<Self>, def: &NodeDef, accept_data_loss: bool) -> Result<usize> {
        let (name, link) = (&def.name, self.nodes.link(&def.name)?);
        let expected = self.expected_of(&link);
        let node = self.nodes.connector.connect(name, &def.address())?;
        let status = within(self.nodes.timeouts().hello, node.hello()).await?;
        if self.is_empty_successor(def, &status) {
            return self.give_up_directory(name, node.as_ref(), status.incarnation, accept_data_loss).await;
        }
        check_identity(def, &status, (self.id, self.epoch))?;
        if link.is_up() || !self.is_stale(node.as_ref(), &status, &expected).await? {
            return Err(refused(format!("data node \"{name}\" has not lost any commits")));
        }
        let (catalog, mut changes, mut losing, mut revived) = (self.catalog(), Vec::new(), Vec::new(), Vec::new());
        for (chunk, own) in replicas_on(&catalog, name) {
            if self.is_replaceable(chunk, own) {
                changes.push(self.renewal(chunk, own));
            } else {
                self.check_not_replaying(chunk)?;
                let latest = self.latest_replica(chunk, own, status.commit_seq_max);
                if latest == own.id && chunk.has_settled_set() {
                    revived.push((chunk, own.id));
                } else {
                    changes.push((ReplicaChange::Rewind.of(chunk, latest), own.id));
                }
                losing.push(chunk);
            }
        }
        if !losing.is_empty() && !accept_data_loss {
            let text = format!("chunks on data node \"{name}\" may lose committed changes");
            let hint = "If the changes are lost for good, use accept_data_loss => true.";
            return Err(refused(text).detail(describe_loss(&catalog, name, &losing)).hint(hint));
        }
        for (replica, (chunk, _)) in self.update_from_sets(node.as_ref(), &revived).await?.into_iter().zip(&revived) {
            changes.push((ChunkMove::Revive { node: name.clone(), replica }.of(chunk), replica));
        }
        proto::mark!("recovery: the loss of commits is accepted");
        tracing::warn!(node = %name, chunks = losing.len(), "the loss of commits on a data node was accepted");
        self.replace_replicas(name, node.as_ref(), changes).await?;
        if !revived.is_empty() {
            self.expect_adoptions(name)?;
        }
        self.check_node(link).await;
        Ok(losing.len())
    }

    /// Whether nothing is lost if the replica is thrown away.
    fn is_replaceable(&self, chunk: &ChunkDef, own: &Replica) -> bool {
        own.state == ReplicaState::EMPTY
            || chunk.in_sync().any(|other| other.id != own.id && self.nodes.is_sound(other))
    }

    /// The change, and the number that the node's replica has afterwards.
    fn renewal(&self, chunk: &ChunkDef, own: &Replica) -> (CatalogChange, ReplicaId) {
        let new = self.new_replica_id();
        (ReplicaChange::Renew(new).of(chunk, own.id), new)
    }

    /// The replica with which a chunk that loses commits goes on. One that is behind may still be more recent than the stale one.
    fn latest_replica(&self, chunk: &ChunkDef, own: &Replica, own_seq: CommitSeq) -> ReplicaId {
        let reach = |replica: &Replica| match replica.state {
            ReplicaState::InSync { .. } => CommitSeq::MAX,
            ReplicaState::Behind { after } => after,
        };
        let others = chunk.replicas.iter().filter(|other| other.id != own.id && self.nodes.is_sound(other));
        let best = others.max_by_key(|other| reach(other)).filter(|other| reach(other) > own_seq.min(reach(own)));
        best.unwrap_or(own).id
    }

    /// The node counts as stale until the last step, so that all of this is done again after a failure in between.
    async fn replace_replicas(
        self: &Arc<Self>,
        name: &NodeName,
        node: &dyn DataNode,
        changes: Vec<(CatalogChange, ReplicaId)>,
    ) -> Result<()> {
        let (mut changes, handled): (Vec<_>, BTreeSet<_>) = changes.into_iter().unzip();
        let newest = Arc::clone(&self.tip.lock().catalog);
        changes.extend(newest.all_hints().filter(|hints| hints.place.node == *name).map(|hints| hints.end()));
        let until = self.commit_changes(changes).await?;
        let catalog = self.catalog();
        if replicas_on(&catalog, name).any(|(_, own)| !handled.contains(&own.id)) {
            let text = format!("data node \"{name}\" was given another replica meanwhile");
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, text));
        }
        self.drop_unlisted(&catalog, name, node).await?;
        // Readers of the past must look for its dropped chunks elsewhere.
        if let Some(garbage) = catalog.garbage().get(name) {
            let chunks = garbage.keys().copied().collect();
            self.change(vec![CatalogChange::ForgetGarbage { node: name.clone(), chunks }]).await?;
        }
        self.forget_acknowledged(name, until).await
    }

    /// Whoever still asks for a replaced replica must be refused. An old directory also has replicas that were dropped
    /// since, and that no list of garbage names any more.
    async fn drop_unlisted(&self, catalog: &CatalogState, name: &NodeName, node: &dyn DataNode) -> Result<()> {
        let limit = self.nodes.timeouts().call;
        let listed = replicas_on(catalog, name).map(|(_, own)| own.id).collect::<BTreeSet<_>>();
        let mut unlisted = Vec::new();
        if let Some(garbage) = catalog.garbage().get(name) {
            unlisted.extend(garbage.keys().copied());
        }
        for ids in [0..catalog.next_chunk(), ReplicaId::FURTHER.0..catalog.next_replica()] {
            let end = ids.end;
            for first in ids.step_by(REPLICAS_PER_CALL as usize) {
                let asked = (first..end.min(first.saturating_add(REPLICAS_PER_CALL))).map(ReplicaId).collect();
                let held = within(limit, node.chunk_stats(asked)).await?;
                unlisted.extend(held.iter().map(|stats| stats.chunk).filter(|id| !listed.contains(id)));
            }
        }
        within(limit, node.drop_chunks(unlisted)).await
    }
}

/// A list, so that no borrowed closure is held across an await.
fn replicas_on<'a>(catalog: &'a CatalogState, node: &NodeName) -> std::vec::IntoIter<(&'a ChunkDef, &'a Replica)> {
    let replicas = catalog.all_chunks().filter_map(|chunk| Some((chunk.as_ref(), chunk.replica_on(node)?)));
    replicas.collect::<Vec<_>>().into_iter()
}

fn table_name<'a>(catalog: &'a CatalogState, chunk: &ChunkDef) -> &'a str {
    catalog.table_by_id(chunk.table).map_or("", |table| catalog.shown_name(table))
}

fn stale_error(def: &NodeDef) -> Error {
    let text = format!(
        "{} has lost commits that it had acknowledged (its data directory is an old copy, or its log was cut short), \
         and no other available node has all its rows",
        def.address()
    );
    let hint = format!(
        "Put the current data directory back, or start a node that has another replica. If the commits are lost for good, \
         call seriatim.restore_stale_node('{}', accept_data_loss => true).",
        def.name
    );
    Error::new(SqlState::DATA_NODE_INVALID_CONFIG, text).hint(hint)
}

/// Names the tables, and the nodes whose complete replicas would be given up.
fn describe_loss(catalog: &CatalogState, stale: &NodeName, chunks: &[&ChunkDef]) -> String {
    let quoted = |names: BTreeSet<&str>| names.iter().map(|name| format!("\"{name}\"")).collect::<Vec<_>>().join(", ");
    let tables = quoted(chunks.iter().map(|chunk| table_name(catalog, chunk)).collect());
    let others = chunks.iter().flat_map(|chunk| chunk.nodes()).filter(|node| *node != stale);
    let others = quoted(others.map(NodeName::as_str).collect());
    match others.is_empty() {
        true => format!("Chunks of {tables} have no other replica with all rows."),
        false => format!(
            "Chunks of {tables} have no other available replica with all rows. Their replicas on {others} would be discarded."
        ),
    }
}
