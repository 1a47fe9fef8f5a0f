//! Transition tables: all rows of a table that one statement has inserted, updated or deleted.

use super::function::RowFunction;
use super::queue::Queue;
use crate::assign::internal;
use crate::context::LocalRelations;
use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use lowering::routine::held_as;
use planner::Relation;
use proto::{Result, TableId};
use resources::Spool;
use std::collections::HashMap;
use std::sync::Arc;
use tree::RelationName;

/// Each table is made when the first trigger asks for it.
pub(super) struct Transitions<'a> {
    written: &'a [Queue],
    /// By table, command, and whether the rows are the old ones.
    made: HashMap<(TableId, &'static str, bool), Relation>,
    empty: Spool,
}

impl<'a> Transitions<'a> {
    pub fn new(written: &'a [Queue], empty: Spool) -> Transitions<'a> {
        Transitions { written, made: HashMap::new(), empty }
    }

    /// Those that the trigger has named.
    ///
    /// # Errors
    /// Of spooling them.
    pub async fn of(&mut self, function: &RowFunction) -> Result<LocalRelations> {
        let mut tables = LocalRelations::new();
        if function.trigger.old_table.is_some() {
            tables.push((RelationName::OLD_TABLE, self.table(function, true).await?));
        }
        if function.trigger.new_table.is_some() {
            tables.push((RelationName::NEW_TABLE, self.table(function, false).await?));
        }
        Ok(tables)
    }

    async fn table(&mut self, function: &RowFunction, are_old: bool) -> Result<Relation> {
        let (table, key) = (&function.table, (function.table.id, function.command, are_old));
        if let Some(made) = self.made.get(&key) {
            return Ok(made.clone());
        }
        let fields = table.columns.iter().map(|column| column.ty.field(&column.name, true)).collect::<Vec<_>>();
        let (schema, mut all) = (Arc::new(Schema::new(fields)), self.empty.new_empty());
        for queue in self.written {
            let mut batches = queue.spool.batches();
            while let Some(batch) = batches.next().await? {
                let is_alike = |other: &RowFunction| other.table.id == table.id && other.command == function.command;
                let own = queue.rows_of(&batch)?.into_iter();
                let own = own.filter(|queued| queued.rules.triggers().referencing().is_some_and(is_alike));
                for rows in own.filter_map(|queued| if are_old { queued.rows.old } else { queued.rows.new }) {
                    let columns = rows.columns().iter().zip(&table.columns);
                    let columns = columns.map(|(values, column)| held_as(values, &column.ty)).collect::<Result<_>>()?;
                    all.push(&RecordBatch::try_new(Arc::clone(&schema), columns).map_err(internal)?)?;
                }
            }
        }
        Ok(self.made.entry(key).or_insert(Relation::Spooled { schema, rows: Arc::new(all) }).clone())
    }
}
