//! The objects that rows are made of: all that exist, or those that `lookups` has found. Only the kinds of which there may be
//! many thousands are selected. Either way they come in the same order.

use crate::system::{Role, Schema, SystemCatalog, View};
use catalog::SequenceDef;
use definitions::{ChunkDef, TableDef};
use proto::{ChunkId, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// `None` selects everything.
pub(crate) struct Selection(pub Option<Found>);

#[derive(Default)]
pub(crate) struct Found {
    pub tables: Vec<Arc<TableDef>>,
    pub views: Vec<View>,
    pub sequences: Vec<Arc<SequenceDef>>,
    /// By table, and then by the start of their time.
    pub chunks: BTreeMap<TableId, BTreeMap<(i64, ChunkId), Arc<ChunkDef>>>,
    /// By name.
    pub schemas: BTreeMap<String, Schema>,
    pub roles: Vec<Role>,
    pub jobs: BTreeSet<u32>,
    /// The oids that were looked up.
    pub oids: BTreeSet<u32>,
}

impl Selection {
    pub const ALL: Selection = Selection(None);

    pub fn tables(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<TableDef>> {
        self.0.as_ref().map_or_else(|| catalog.tables(), |found| found.tables.clone())
    }

    pub fn views(&self, catalog: &dyn SystemCatalog) -> Vec<View> {
        self.0.as_ref().map_or_else(|| catalog.views(), |found| found.views.clone())
    }

    pub fn sequences(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<SequenceDef>> {
        self.0.as_ref().map_or_else(|| catalog.sequences(), |found| found.sequences.clone())
    }

    pub fn chunks(&self, catalog: &dyn SystemCatalog, table: TableId) -> Vec<Arc<ChunkDef>> {
        match &self.0 {
            Some(found) => found.chunks.get(&table).into_iter().flat_map(BTreeMap::values).cloned().collect(),
            None => catalog.chunks(table),
        }
    }

    pub fn schemas(&self, catalog: &dyn SystemCatalog) -> Vec<Schema> {
        self.0.as_ref().map_or_else(|| catalog.schemas(), |found| found.schemas.values().cloned().collect())
    }

    pub fn roles(&self, catalog: &dyn SystemCatalog) -> Vec<Role> {
        self.0.as_ref().map_or_else(|| catalog.roles(), |found| found.roles.clone())
    }

    pub fn jobs(&self) -> Option<&BTreeSet<u32>> {
        self.0.as_ref().map(|found| &found.jobs)
    }

    pub fn oids(&self) -> Option<&BTreeSet<u32>> {
        self.0.as_ref().map(|found| &found.oids)
    }
}
