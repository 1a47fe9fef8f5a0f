//! A new disk for a lost one: a node that answers at a known address with an empty data directory takes the old one's name, and
//! is filled from the other replicas. Only when these have every row: the old directory may just not be mounted.

use crate::txn::Cluster;
use crate::txn::handshake::within;
use catalog::{CatalogChange, NodeDef, ReplicaChange};
use proto::{CommitSeq, DataNode, Error, NodeIdentity, NodeStatus, PROTOCOL, Result, SqlState};
use std::sync::Arc;

impl Cluster {
    /// Whether the catalog has the node's directory now instead of another. A cluster without replicas takes none.
    ///
    /// # Errors
    /// TS174 when rows would be lost; the node's, the log's.
    pub(in crate::txn) async fn renew_if_empty(
        self: &Arc<Self>,
        def: &NodeDef,
        node: &dyn DataNode,
        status: &NodeStatus,
    ) -> Result<bool> {
        let (catalog, name) = (self.catalog(), &def.name);
        let identity = NodeIdentity { cluster: self.id, name: name.clone() };
        // An earlier try may have bound it.
        let is_empty = status.epoch_max == 0 && status.identity.as_ref().is_none_or(|bound| *bound == identity);
        let replicates =
            || catalog.default_replication_factor() > 1 || catalog.all_chunks().any(|chunk| chunk.replicas.len() > 1);
        if status.protocol != PROTOCOL || status.incarnation == def.incarnation || !is_empty || !replicates() {
            return Ok(false);
        }
        let mut lost =
            catalog.garbage().get(name).map(|garbage| garbage.keys().copied().collect::<Vec<_>>()).unwrap_or_default();
        let mut changes = Vec::new();
        for chunk in catalog.all_chunks() {
            let Some(replica) = chunk.replica_on(name) else { continue };
            if !chunk.in_sync().any(|other| other.node != *name && self.nodes.is_sound(other)) {
                let (address, table) =
                    (def.address(), catalog.table_by_id(chunk.table).map_or("", |table| &table.name));
                let text =
                    format!("{address} has an empty data directory, and no other node has all rows of \"{table}\"");
                return Err(Error::new(SqlState::DATA_NODE_INVALID_CONFIG, text));
            }
            lost.push(replica.id);
            changes.push((chunk, replica.id));
        }
        let limit = self.nodes.timeouts().call;
        within(limit, node.attach(identity)).await?;
        // Whoever still asks for one of them must be refused, not shown an empty chunk.
        within(limit, node.drop_chunks(lost)).await?;
        tracing::warn!(node = %name, replicas = changes.len(), "a data node has an empty data directory: it is filled from the others");
        let renewed =
            changes.into_iter().map(|(chunk, old)| ReplicaChange::Renew(self.new_replica_id()).of(chunk, old));
        let changes =
            renewed.chain([CatalogChange::RenewNode { name: name.clone(), incarnation: status.incarnation }]).collect();
        self.change(changes).await?;
        self.forget_acknowledged(name, CommitSeq::MAX).await?;
        self.owed.lock().forget_nodes(|node| node == name);
        Ok(true)
    }
}
