//! How sequences are found, changed and dropped.

use super::dependents::Object;
use crate::{CatalogState, SequenceDef, SequencePosition, Tag, errors};
use proto::{ColumnId, Result, TableId};
use std::sync::Arc;

impl CatalogState {
    pub fn sequences(&self) -> impl Iterator<Item = &Arc<SequenceDef>> {
        self.sequences.values()
    }

    pub fn sequence(&self, id: TableId) -> Option<&Arc<SequenceDef>> {
        self.sequences.get(&id)
    }

    /// Those that go with a table, or with a column of it.
    pub fn owned_sequences(&self, table: TableId, column: Option<ColumnId>) -> Vec<Arc<SequenceDef>> {
        let owned = |(of, at): (TableId, ColumnId)| of == table && column.is_none_or(|column| column == at);
        self.sequences_with(Tag::Uses(table.0))
            .filter(|sequence| sequence.owned_by.is_some_and(owned))
            .cloned()
            .collect()
    }

    pub(crate) fn edit_sequence(&mut self, id: TableId) -> Result<&mut SequenceDef> {
        let sequence = self.sequences.get_mut(&id);
        sequence.map(Arc::make_mut).ok_or_else(|| errors::no_relation(id))
    }

    pub(crate) fn create_sequence(&mut self, sequence: &SequenceDef) -> Result<()> {
        assert!(self.relation_by_id(sequence.id).is_none(), "oid {} was given twice", sequence.id);
        self.role(&sequence.owner)?;
        self.check_owning_column(sequence)?;
        self.add_relation(&sequence.database, &sequence.schema, &sequence.name, sequence.id)?;
        self.sequences.insert(sequence.id, Arc::new(sequence.clone()));
        self.oid_taken(sequence.id.0);
        Ok(())
    }

    /// Keeps the position, which is `move_sequence`'s.
    pub(crate) fn alter_sequence(&mut self, sequence: &SequenceDef) -> Result<()> {
        self.check_owning_column(sequence)?;
        let known = self.edit_sequence(sequence.id)?;
        *known = SequenceDef { position: known.position, ..sequence.clone() };
        Ok(())
    }

    /// Does nothing when the sequence is gone.
    pub(crate) fn move_sequence(&mut self, id: TableId, position: SequencePosition) {
        if let Ok(sequence) = self.edit_sequence(id) {
            sequence.position = position;
        }
    }

    pub(crate) fn drop_sequence(&mut self, id: TableId) -> Result<()> {
        let sequence = Arc::clone(self.sequence(id).ok_or_else(|| errors::no_relation(id))?);
        self.check_unused(Object::Relation(id), &format!("sequence {}", sequence.name), Vec::new())?;
        self.forget_sequence(id);
        Ok(())
    }

    pub(crate) fn forget_sequence(&mut self, id: TableId) {
        self.grants.remove(&id);
        if let Some(sequence) = self.sequences.remove(&id) {
            self.remove_relation(&sequence.database, &sequence.schema, &sequence.name);
        }
    }

    fn check_owning_column(&self, sequence: &SequenceDef) -> Result<()> {
        let Some((table, column)) = sequence.owned_by else { return Ok(()) };
        let table = self.existing_table(table)?;
        let known = table.column_by_id(column).map(drop);
        known.ok_or_else(|| errors::changed_meanwhile(&format!("table \"{}\"", table.name)))
    }
}
