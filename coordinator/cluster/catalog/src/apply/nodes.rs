//! Changes of data nodes, and of the lists of dropped replicas that they have yet to remove.

use crate::{CatalogState, NodeAlteration, NodeDef, errors};
use definitions::{ChunkDef, Replica};
use proto::{Error, NodeName, ReplicaId, Result, SqlState, TableId};
use std::sync::Arc;

impl CatalogState {
    pub(crate) fn edit_node(&mut self, name: &NodeName) -> Result<&mut NodeDef> {
        let node = Arc::make_mut(&mut self.nodes).get_mut(name);
        node.map(Arc::make_mut).ok_or_else(|| errors::no_node(name))
    }

    pub(super) fn add_node(&mut self, node: &NodeDef) -> Result<()> {
        if self.nodes.contains_key(&node.name) {
            return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "server", node.name.as_str()));
        }
        self.role(&node.owner)?;
        Arc::make_mut(&mut self.nodes).insert(node.name.clone(), Arc::new(node.clone()));
        self.oid_taken(node.oid);
        Ok(())
    }

    pub(super) fn alter_node(&mut self, name: &NodeName, alteration: &NodeAlteration) -> Result<()> {
        let node = self.edit_node(name)?;
        if let Some(host) = &alteration.host {
            node.host.clone_from(host);
        }
        if let Some(database) = &alteration.database {
            node.database.clone_from(database);
        }
        node.port = alteration.port.unwrap_or(node.port);
        node.draining = alteration.draining.unwrap_or(node.draining);
        node.available = alteration.available.unwrap_or(node.available);
        Ok(())
    }

    /// Refused while the node has chunks. Takes it from the tables that would use it.
    pub(super) fn drop_node(&mut self, name: &NodeName) -> Result<()> {
        self.node(name)?;
        for (id, chunks) in self.chunks.iter() {
            if chunks.iter().any(|chunk| chunk.replica_on(name).is_some()) {
                let table = self.tables.get(id).map_or_else(|| id.to_string(), |table| table.name.clone());
                let text = format!("data node \"{name}\" still holds data for distributed hypertable \"{table}\"");
                return Err(Error::new(SqlState::DATA_NODE_IN_USE, text));
            }
        }
        let uses = |table: &TableId| {
            let hypertable = self.tables.get(table).and_then(|table| table.hypertable.as_ref());
            hypertable.is_some_and(|hypertable| hypertable.data_nodes.contains(name))
        };
        for id in self.tables.keys().copied().filter(|id| uses(id)).collect::<Vec<_>>() {
            let hypertable = self.edit_table(id)?.hypertable.as_mut();
            hypertable.expect("found above").data_nodes.retain(|node| node != name);
        }
        self.end_hints(|_, hints| hints.place.node == *name);
        Arc::make_mut(&mut self.nodes).remove(name);
        let garbage = Vec::from_iter(self.garbage.get(name).into_iter().flat_map(|own| own.keys().copied()));
        self.forget_garbage(name, &garbage);
        self.forget_second_node(name);
        Ok(())
    }

    pub(super) fn forget_garbage(&mut self, node: &NodeName, chunks: &[ReplicaId]) {
        let garbage = Arc::make_mut(&mut self.garbage);
        let Some(of_node) = garbage.get_mut(node) else { return };
        chunks.iter().for_each(|chunk| {
            of_node.remove(chunk);
        });
        if of_node.is_empty() {
            garbage.remove(node);
        }
        for id in chunks.iter().filter(|id| !garbage.values().any(|own| own.contains_key(*id))) {
            self.garbage_databases.remove(id);
        }
    }

    /// For a chunk that its table has lost.
    pub(crate) fn add_garbage_of(&mut self, chunk: &ChunkDef) {
        self.add_garbage(&chunk.replicas);
        self.retire(chunk.sets());
        let permanent = self.tables.get(&chunk.table).filter(|table| !crate::temporary::is_temporary(&table.schema));
        if let Some(database) = permanent.and_then(|table| self.databases.get(&table.database)) {
            self.garbage_databases.extend(chunk.replicas.iter().map(|replica| (replica.id, database.oid)));
        }
    }

    pub(crate) fn add_garbage(&mut self, replicas: &[Replica]) {
        for replica in replicas {
            Arc::make_mut(&mut self.garbage).entry(replica.node.clone()).or_default().insert(replica.id, self.seq);
        }
    }
}
