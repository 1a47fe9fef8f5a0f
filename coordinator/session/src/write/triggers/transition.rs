//! Transition tables: all rows of a table that one statement has inserted, updated or deleted.

use super::fired::Rows;
use super::function::{RowFunction, internal};
use crate::relations::LocalRelations;
use arrow::array::{Array, RecordBatch, RecordBatchOptions, new_empty_array};
use arrow::compute::concat;
use arrow::datatypes::Schema;
use definitions::TableDef;
use lowering::routine::held_as;
use planner::{Memory, Relation};
use proto::{Result, TableId};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use tree::RelationName;

/// Each table is made when the first trigger asks for it.
pub(super) struct Transitions<'a> {
    written: &'a [Rows],
    /// By table, command, and whether the rows are the old ones.
    made: HashMap<(TableId, &'static str, bool), RecordBatch>,
    memory: Memory,
}

impl<'a> Transitions<'a> {
    pub fn new(written: &'a [Rows], memory: Memory) -> Transitions<'a> {
        Transitions { written, made: HashMap::new(), memory }
    }

    /// Those that the trigger has named.
    ///
    /// # Errors
    /// `53200` when there is no memory for them.
    pub fn of(&mut self, function: &RowFunction) -> Result<LocalRelations> {
        let mut tables = LocalRelations::new();
        if function.trigger.old_table.is_some() {
            tables.push((RelationName::OLD_TABLE, Relation::Rows(self.rows(function, true)?)));
        }
        if function.trigger.new_table.is_some() {
            tables.push((RelationName::NEW_TABLE, Relation::Rows(self.rows(function, false)?)));
        }
        Ok(tables)
    }

    fn rows(&mut self, function: &RowFunction, are_old: bool) -> Result<RecordBatch> {
        let entry = match self.made.entry((function.table.id, function.command, are_old)) {
            Entry::Occupied(made) => return Ok(made.get().clone()),
            Entry::Vacant(entry) => entry,
        };
        let is_alike = |other: &RowFunction| other.table.id == function.table.id && other.command == function.command;
        let own = self.written.iter().filter(|rows| rows.rules.triggers().referencing().is_some_and(is_alike));
        let batches = own.filter_map(|rows| if are_old { rows.old.as_ref() } else { rows.new.as_ref() });
        let rows = joined(&function.table, &batches.collect::<Vec<_>>(), &self.memory)?;
        Ok(entry.insert(rows).clone())
    }
}

fn joined(table: &TableDef, batches: &[&RecordBatch], memory: &Memory) -> Result<RecordBatch> {
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    for (at, column) in table.columns.iter().enumerate() {
        let parts = batches.iter().map(|rows| held_as(rows.column(at), &column.ty)).collect::<Result<Vec<_>>>()?;
        let values = match parts.is_empty() {
            true => new_empty_array(&column.ty.arrow()),
            false => concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()).map_err(internal)?,
        };
        memory.grow(values.get_array_memory_size())?;
        fields.push(column.ty.field(&column.name, true));
        columns.push(values);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batches.iter().map(|rows| rows.num_rows()).sum()));
    RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options).map_err(internal)
}
