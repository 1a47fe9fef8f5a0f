//! Chunks as relations of a query. A chunk has the columns, privileges and row-level policies of its hypertable.

use super::relations::StatementRelations;
use catalog::Relation as Found;
use catalog::search_path::find_chunk;
use definitions::{ChunkDef, TableDef};
use planner::{Relation, Restricted};
use proto::{ChunkId, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;
use tree::{Reader, RelationName};

impl StatementRelations {
    pub fn find_chunk(&self, name: &RelationName) -> Option<(&Arc<TableDef>, &Arc<ChunkDef>)> {
        let RelationName::Written { schema, name } = name else { return None };
        find_chunk(&self.catalog, &self.database, &self.search_path, schema.as_deref(), name)
    }

    /// `None` if the name means no chunks, or one that is gone.
    pub fn chunk_relation(&self, name: &RelationName) -> Option<Relation> {
        if let RelationName::ListedChunks(table, ids) = name {
            return self.listed_chunks(*table, &ids.iter().copied().collect());
        }
        let (table, chunk) = self.find_chunk(name)?;
        let source = RelationName::ListedChunks(table.id, vec![chunk.id]);
        let part = match self.found(Found::Table(table), name)? {
            Relation::Restricted(part) => Restricted { source, ..Restricted::clone(&part) },
            _ => Restricted {
                source,
                table: Some(Arc::clone(table)),
                conditions: Vec::new(),
                reader: Reader::Session,
                hides_rows: false,
                hidden_columns: Vec::new(),
                shown_as: String::new(),
            },
        };
        Some(Relation::Restricted(Arc::new(part)))
    }

    fn listed_chunks(&self, table: TableId, ids: &BTreeSet<ChunkId>) -> Option<Relation> {
        let Relation::Table { def, chunks } = self.opened(self.catalog.relation_by_id(table)?) else { return None };
        let chunks = chunks.only(ids);
        (chunks.count() == ids.len()).then_some(Relation::Table { def, chunks })
    }
}
