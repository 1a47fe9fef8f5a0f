//! A new disk for a lost one: a node that answers at a known address with an empty data directory takes the old one's name, and
//! is filled from the other replicas. Only when these have every row: the old directory may just not be mounted.

use super::loss::describe_chunks;
use crate::sequencer::Sequencer;
use crate::sequencer::handshake::core::check_protocol;
use catalog::{CatalogChange, NodeDef, ReplicaChange, VACANT};
use cluster::errors::refused;
use cluster::within;
use proto::{CommitSeq, DataNode, Error, NodeIdentity, NodeName, NodeStatus, Result, SqlState};
use std::sync::Arc;

impl Sequencer {
    /// Whether the catalog has the node's directory now instead of another. A cluster without replicas takes none.
    ///
    /// # Errors
    /// TS174 when rows would be lost; the node's, the log's.
    pub(crate) async fn renew_if_empty(
        self: &Arc<Self>,
        def: &NodeDef,
        node: &dyn DataNode,
        status: &NodeStatus,
    ) -> Result<bool> {
        let (catalog, name) = (self.catalog(), &def.name);
        let identity = NodeIdentity { cluster: self.id, name: name.clone() };
        let replicates =
            || catalog.default_replication_factor() > 1 || catalog.all_chunks().any(|chunk| chunk.replicas.len() > 1);
        if !self.is_empty_successor(def, status) || (def.incarnation != VACANT && !replicates()) {
            return Ok(false);
        }
        let mut lost =
            catalog.garbage().get(name).map(|garbage| garbage.keys().copied().collect::<Vec<_>>()).unwrap_or_default();
        let mut changes = Vec::new();
        for chunk in catalog.all_chunks() {
            let Some(replica) = chunk.replica_on(name) else { continue };
            if !chunk.in_sync().any(|other| other.node != *name && self.nodes.is_sound(other)) {
                let text = format!("{} has an empty data directory, and no other node has all its rows", def.address());
                let hint = format!(
                    "If its disk is not mounted, mount it and start it again. If its directory is lost for good, \
                     seriatim.restore_stale_node('{name}') says what that costs, and can let the node in."
                );
                return Err(Error::new(SqlState::DATA_NODE_INVALID_CONFIG, text).hint(hint));
            }
            lost.push(replica.id);
            changes.push((chunk, replica.id));
        }
        let limit = self.nodes.timeouts().call;
        within(limit, node.attach(identity)).await?;
        // Whoever still asks for one of them must be refused, not shown an empty chunk.
        within(limit, node.drop_chunks(lost)).await?;
        proto::mark!("recovery: an empty node is filled from the others");
        tracing::warn!(node = %name, replicas = changes.len(), "a data node has an empty data directory: it is filled from the others");
        let renewed =
            changes.into_iter().map(|(chunk, old)| ReplicaChange::Renew(self.new_replica_id()).of(chunk, old));
        let changes =
            renewed.chain([CatalogChange::RenewNode { name: name.clone(), incarnation: status.incarnation }]).collect();
        self.change(changes).await?;
        self.forget_directory(name).await.map(|()| true)
    }

    async fn forget_directory(&self, name: &NodeName) -> Result<()> {
        self.forget_acknowledged(name, CommitSeq::MAX).await?;
        self.owed.lock().forget_nodes(|node| node == name);
        Ok(())
    }

    pub(super) fn is_empty_successor(&self, def: &NodeDef, status: &NodeStatus) -> bool {
        // An earlier try may have bound it.
        let is_free = status.identity.as_ref().is_none_or(|bound| bound.cluster == self.id && bound.name == def.name);
        let is_compatible = check_protocol(&def.name, status, self.catalog().cluster_version()).is_ok();
        is_compatible && status.incarnation != def.incarnation && status.epoch_max == 0 && is_free
    }

    /// Stops waiting for the node's former directory, so that the next check of the nodes takes the empty one. Gives the
    /// number of chunks that lose rows. Durable on return.
    ///
    /// # Errors
    /// 55000 when rows would be lost and that is not accepted; the node's, the bucket's, the log's.
    pub(super) async fn give_up_directory(
        self: &Arc<Self>,
        name: &NodeName,
        node: &dyn DataNode,
        incarnation: u64,
        accept_data_loss: bool,
    ) -> Result<usize> {
        let catalog = self.catalog();
        let mut loss = catalog.loss_of(&[name.clone()].into(), |_| false);
        loss.outdated.iter().try_for_each(|chunk| self.check_not_replaying(chunk))?;
        let mut lines = Vec::new();
        for (what, chunks) in [
            ("All rows", &loss.dropped),
            ("The latest changes", &loss.outdated),
            ("Any changes since tiering", &loss.tiered),
        ] {
            lines.extend(describe_chunks(&catalog, chunks).iter().map(|line| format!("{what} are lost in {line}.")));
        }
        if !lines.is_empty() && !accept_data_loss {
            let text = format!("chunks on data node \"{name}\" would lose committed changes");
            let hint = match loss.outdated.iter().any(|chunk| catalog.hints(chunk.id).is_some()) {
                true => {
                    "Start all other data nodes first, because hints can bring changes back. If they are lost too, use accept_data_loss => true."
                }
                false => "If its directory is lost for good, use accept_data_loss => true.",
            };
            return Err(refused(text).detail(lines.join("\n")).hint(hint));
        }
        // After a quick restart, nothing may have noticed yet that the former process is gone.
        let link = self.nodes.link(name)?;
        if link.is_up() {
            link.set_down(Error::new(SqlState::CONNECTION_FAILURE, "the data node has been restarted"));
        }
        if loss.tiered.is_empty() {
            self.change(loss.changes).await?;
        } else {
            self.fill_from_sets(&catalog, name, node, &loss.tiered).await?;
            loss.changes.push(CatalogChange::RenewNode { name: name.clone(), incarnation });
            self.change(loss.changes).await?;
            self.forget_directory(name).await?;
            self.expect_adoptions(name)?;
        }
        proto::mark!("recovery: the directory of a node is given up");
        tracing::warn!(node = %name, loss = %lines.join(" "), "the directory of a data node was given up");
        Ok(loss.dropped.len() + loss.outdated.len() + loss.tiered.len())
    }
}
