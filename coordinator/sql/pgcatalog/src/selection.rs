//! The objects that rows are made of: all that exist, or those that `lookups` has found. Only the kinds of which there may be
//! many thousands are selected. Either way they come in the same order.

use crate::system::{Role, Schema, SystemCatalog, View};
use catalog::{DomainDef, FunctionDef, SequenceDef, TypeDef};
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
    pub routines: Vec<Arc<FunctionDef>>,
    pub user_types: Vec<Arc<TypeDef>>,
    pub domains: Vec<Arc<DomainDef>>,
    /// The tables of which all chunks are selected.
    pub with_chunks: BTreeSet<TableId>,
    /// Single chunks by table, and then by the start of their time.
    pub chunks: BTreeMap<TableId, BTreeMap<(i64, ChunkId), Arc<ChunkDef>>>,
    /// By name.
    pub schemas: BTreeMap<String, Schema>,
    pub roles: Vec<Role>,
    pub jobs: BTreeSet<u32>,
    /// The oids that were looked up.
    pub oids: BTreeSet<u32>,
    /// The names of the types, routines and whole schemas that were looked up.
    pub names: BTreeSet<String>,
    /// Whether types or routines were looked up by a pattern.
    pub has_pattern: bool,
}

/// The type of the rows of a table or a view. It has the relation's oid.
pub(crate) struct RowType {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub owner: String,
}

impl Selection {
    pub const ALL: Selection = Selection(None);

    pub fn tables(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<TableDef>> {
        self.0.as_ref().map_or_else(|| catalog.tables(), |found| found.tables.clone())
    }

    /// The tables and views that have triggers.
    pub fn with_triggers(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<TableDef>> {
        let views = self.views(catalog).into_iter().filter_map(|view| catalog.triggered_view(view.oid));
        self.tables(catalog).into_iter().filter(|table| !table.triggers.is_empty()).chain(views).collect()
    }

    pub fn views(&self, catalog: &dyn SystemCatalog) -> Vec<View> {
        self.0.as_ref().map_or_else(|| catalog.views(), |found| found.views.clone())
    }

    pub fn sequences(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<SequenceDef>> {
        self.0.as_ref().map_or_else(|| catalog.sequences(), |found| found.sequences.clone())
    }

    pub fn routines(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<FunctionDef>> {
        self.all_routines(catalog).into_iter().filter(|own| own.is_callable()).collect()
    }

    /// With the operators and the casts.
    pub fn all_routines(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<FunctionDef>> {
        self.0.as_ref().map_or_else(|| catalog.routines(), |found| found.routines.clone())
    }

    pub fn user_types(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<TypeDef>> {
        self.0.as_ref().map_or_else(|| catalog.user_types(), |found| found.user_types.clone())
    }

    pub fn row_types(&self, catalog: &dyn SystemCatalog) -> Vec<RowType> {
        let of_tables = self.tables(catalog).into_iter().map(|table| RowType {
            oid: table.id.0,
            schema: table.schema.clone(),
            name: table.name.clone(),
            owner: table.owner.clone(),
        });
        let of_views = self.views(catalog).into_iter();
        let of_views = of_views.map(|View { oid, schema, name, owner, .. }| RowType { oid, schema, name, owner });
        of_tables.chain(of_views).collect()
    }

    pub fn domains(&self, catalog: &dyn SystemCatalog) -> Vec<Arc<DomainDef>> {
        self.0.as_ref().map_or_else(|| catalog.domains(), |found| found.domains.clone())
    }

    /// For an object that is in no index.
    pub fn may_have(&self, oid: u32, schema: &str, name: &str) -> bool {
        let Some(found) = &self.0 else { return true };
        found.has_pattern || found.oids.contains(&oid) || found.names.contains(schema) || found.names.contains(name)
    }

    pub fn chunks(&self, catalog: &dyn SystemCatalog, table: TableId) -> Vec<Arc<ChunkDef>> {
        match self.0.as_ref().filter(|found| !found.with_chunks.contains(&table)) {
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
