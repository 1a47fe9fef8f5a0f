//! What a statement does to a table, and the batches of changes in which it does that.

use crate::assign::{concat, internal, taken};
use arrow::array::{AsArray, RecordBatch, UInt32Array};
use arrow::compute::sort_to_indices;
use arrow::datatypes::UInt32Type;
use binder::BoundWrite;
use definitions::{ColumnDef, ColumnSource, Demand, TableDef, TriggerDef};
use proto::{ColumnId, Result};

/// What is done to a table's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writing {
    Insert,
    Update,
    Delete,
    /// Each of its clauses is one of the others.
    Merge,
}

impl Writing {
    pub fn command(self) -> &'static str {
        match self {
            Writing::Insert => "INSERT",
            Writing::Update => "UPDATE",
            Writing::Delete => "DELETE",
            Writing::Merge => "MERGE",
        }
    }
}

/// What is done to a table's rows, as its triggers see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub writing: Writing,
    /// Columns that an UPDATE sets, and the generated ones that it computes anew.
    pub set: Vec<ColumnId>,
    /// Columns whose proposed values have their domains already.
    pub passed: Vec<ColumnId>,
}

impl Event {
    pub const INSERT: Event = Event { writing: Writing::Insert, set: Vec::new(), passed: Vec::new() };
    pub const DELETE: Event = Event { writing: Writing::Delete, set: Vec::new(), passed: Vec::new() };

    /// An UPDATE with these columns in its SET list. As in PostgreSQL, a generated column counts as set if it reads one of them,
    /// or if the table has a BEFORE UPDATE row trigger, which may change any.
    pub fn update(table: &TableDef, mut set: Vec<ColumnId>) -> Event {
        let has_trigger = table.triggers.iter().any(|it| it.on_update && !it.after && !it.each_statement);
        for column in &table.columns {
            if let ColumnSource::Computed(value) = &column.source
                && (has_trigger || set.iter().any(|id| value.reads(*id)))
            {
                set.push(column.id);
            }
        }
        Event { writing: Writing::Update, set, passed: Vec::new() }
    }

    /// With what the binder knows about the statement's values.
    pub fn of_statement(self, bound: &BoundWrite) -> Event {
        let passed = if self.writing == Writing::Insert { &bound.passed.inserted } else { &bound.passed.updated };
        Event { passed: passed.clone(), ..self }
    }

    /// The UPDATE of an upsert or a MERGE. In PostgreSQL 15, it fires the triggers on `UPDATE OF` any generated column.
    pub fn beside_inserts(mut self, table: &TableDef) -> Event {
        let watched = table.triggers.iter().flat_map(|it| &it.columns).filter_map(|id| table.column_by_id(*id));
        self.set.extend(watched.filter(|it| matches!(it.source, ColumnSource::Computed(_))).map(|it| it.id));
        self
    }

    /// Whether a trigger may change columns that the statement does not set.
    fn may_change_any(&self, table: &TableDef) -> bool {
        let has_trigger = table.triggers.iter().any(|trigger| !trigger.after && self.fires(trigger));
        self.writing == Writing::Update && (has_trigger || table.partition.has_rules_below())
    }

    /// Whether no row gives up a value of a unique key.
    pub fn keeps_keys(&self, table: &TableDef) -> bool {
        let may_change = |column: &&ColumnDef| table.may_change(column, &self.set);
        let is_of_key = |column: &ColumnDef| table.keys.iter().any(|key| key.reads(column.id));
        match self.writing {
            Writing::Insert => true,
            Writing::Update => !self.may_change_any(table) && !table.columns.iter().filter(may_change).any(is_of_key),
            Writing::Delete | Writing::Merge => false,
        }
    }

    /// Whether no row gets new values in an exclusion constraint or a deferrable key.
    pub fn keeps_exclusions(&self, table: &TableDef) -> bool {
        let is_read = |column: &ColumnDef| table.exclusions().any(|index| index.reads(column.id));
        let may_change = |column: &ColumnDef| is_read(column) && table.may_change(column, &self.set);
        self.writing == Writing::Update && !self.may_change_any(table) && !table.columns.iter().any(may_change)
    }

    /// The positions of the columns whose old values the writer needs: all, or those of the keys that may change.
    pub fn old_columns(&self, table: &TableDef) -> Vec<usize> {
        // The foreign keys of a row are checked if it moves to another partition.
        let checks_moves = self.writing == Writing::Update && table.is_partitioned() && !table.foreign_keys.is_empty();
        let (mut needs_all, mut needs_keys) = (checks_moves, false);
        for demand in table.demands() {
            match demand {
                Demand::Trigger(trigger) => needs_all |= self.fires(trigger),
                Demand::RulesOfPartitions => needs_all = true,
                Demand::ReferencedBy(_) => needs_keys = true,
                Demand::Partitioning(partition) => needs_keys |= partition.of.is_some(),
                Demand::Constraint(_)
                | Demand::GeneratedColumn(_)
                | Demand::Domain(_)
                | Demand::DisabledKey(_)
                | Demand::Policies(_) => {}
            }
        }
        let keys = if needs_keys && !self.keeps_keys(table) { &table.keys[..] } else { &[] };
        let references = table.foreign_keys.iter().map(|key| &key.columns);
        let references = references.filter(|ids| ids.iter().any(|id| self.set.contains(id)));
        let references = references.flatten().copied().collect::<Vec<ColumnId>>();
        let is_needed = |at: &usize| {
            let id = table.columns[*at].id;
            needs_all || keys.iter().any(|key| key.reads(id)) || references.contains(&id)
        };
        (0..table.columns.len()).filter(is_needed).collect()
    }

    pub fn fires(&self, trigger: &TriggerDef) -> bool {
        match self.writing {
            Writing::Insert => trigger.on_insert,
            Writing::Update => {
                let is_set = trigger.columns.iter().any(|column| self.set.contains(column));
                trigger.on_update && (is_set || trigger.columns.is_empty())
            }
            Writing::Delete => trigger.on_delete,
            Writing::Merge => false,
        }
    }
}

/// Rows that are all inserted, all updated or all deleted. The batches that it has are of one length.
#[derive(Clone)]
pub struct Changes {
    pub(crate) writing: Writing,
    pub(crate) progress: Progress,
    /// As `Addresses::into_batch` makes them.
    pub(crate) addresses: Option<RecordBatch>,
    /// At least the [`Event::old_columns`] have their values. The others may be NULL.
    pub(crate) old: Option<RecordBatch>,
    pub(crate) new: Option<RecordBatch>,
    /// Further columns, which RETURNING may read.
    pub(crate) carried: Option<RecordBatch>,
    /// If `writing` is `Merge`: whether the rows include inserts, updates and deletes.
    pub(crate) merged: [bool; 3],
}

/// How far rows have come when the writer gets them.
#[derive(Clone, Copy, PartialEq)]
pub enum Progress {
    Proposed,
    /// They have passed BEFORE triggers, generated columns, checks and policies.
    Admitted,
    /// A node has made, checked and staged them.
    Staged,
}

impl Changes {
    pub(crate) fn of(writing: Writing) -> Changes {
        let (progress, merged) = (Progress::Proposed, [false; 3]);
        Changes { writing, progress, addresses: None, old: None, new: None, carried: None, merged }
    }

    pub fn inserted(rows: RecordBatch, progress: Progress) -> Changes {
        Changes { new: Some(rows), progress, ..Changes::of(Writing::Insert) }
    }

    pub(crate) fn count(&self) -> usize {
        [&self.new, &self.old, &self.addresses].into_iter().flatten().next().map_or(0, RecordBatch::num_rows)
    }

    /// Whether it has inserts, updates and deletes.
    pub(crate) fn kinds(&self) -> [bool; 3] {
        match self.writing {
            Writing::Merge => self.merged,
            own => [Writing::Insert, Writing::Update, Writing::Delete].map(|kind| kind == own),
        }
    }

    /// OLD and NEW. A row that moves has both, but one partition sees it as deleted and the other as inserted.
    pub(crate) fn seen(&self) -> [Option<&RecordBatch>; 2] {
        let old = self.old.as_ref().filter(|_| self.writing != Writing::Insert);
        [old, self.new.as_ref().filter(|_| self.writing != Writing::Delete)]
    }

    pub(crate) fn chosen(&self, places: &UInt32Array) -> Result<Changes> {
        let of = |rows: &Option<RecordBatch>| rows.as_ref().map(|rows| taken(rows, places)).transpose();
        let (addresses, carried) = (of(&self.addresses)?, of(&self.carried)?);
        Ok(Changes { addresses, old: of(&self.old)?, new: of(&self.new)?, carried, ..*self })
    }

    pub(crate) fn joined(writing: Writing, parts: &[Changes]) -> Result<Changes> {
        let of = |field: fn(&Changes) -> &Option<RecordBatch>| {
            let batches = parts.iter().flat_map(field).cloned().collect::<Vec<_>>();
            batches.first().map(|first| concat(&first.schema(), &batches)).transpose()
        };
        let (addresses, carried) = (of(|it| &it.addresses)?, of(|it| &it.carried)?);
        Ok(Changes { addresses, old: of(|it| &it.old)?, new: of(|it| &it.new)?, carried, ..Changes::of(writing) })
    }

    /// Each row by itself. Those of several parts come in the order of their last carried column.
    pub(crate) fn singly(parts: &[Changes]) -> impl Iterator<Item = Result<Changes>> + Send {
        let mut rows = Vec::new();
        for part in parts {
            let order = part.carried.as_ref().filter(|_| parts.len() > 1).and_then(|carried| carried.columns().last());
            let place = |row: usize| order.map(|order| order.as_primitive::<UInt32Type>().value(row));
            rows.extend((0..part.count()).map(|row| (place(row), part, row as u32)));
        }
        rows.sort_by_key(|(place, ..)| *place);
        rows.into_iter().map(|(_, part, row)| part.chosen(&UInt32Array::from(vec![row])))
    }

    /// Sorts the new rows of both by their last carried column. The addresses are no longer beside their rows.
    pub(crate) fn interleaved(self, other: Changes) -> Result<Changes> {
        let merged = [0, 1, 2].map(|at| self.kinds()[at] || other.kinds()[at]);
        let mut all = Changes { old: None, merged, ..Changes::joined(Writing::Merge, &[self, other])? };
        let (addresses, carried) = (all.addresses.take(), all.carried.as_ref().expect("the rows carry their order"));
        let order = sort_to_indices(carried.column(carried.num_columns() - 1), None, None).map_err(internal)?;
        Ok(Changes { addresses, ..all.chosen(&order)? })
    }
}
