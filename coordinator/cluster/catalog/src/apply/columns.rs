//! `CatalogState::apply` for the columns of tables.

use crate::{CatalogState, ColumnAlteration, Gate, Securable, errors, expressions};
use definitions::{ColumnDef, Compression, IndexItem};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::collections::BTreeSet;

/// PostgreSQL's limit.
const COLUMNS_MAX: usize = 1600;

impl CatalogState {
    pub(super) fn edit_column(&mut self, table: TableId, column: ColumnId) -> Result<&mut ColumnDef> {
        let columns = &mut self.edit_table(table)?.columns;
        let column = columns.iter_mut().find(|other| other.id == column);
        column.ok_or_else(|| errors::changed_meanwhile("the table"))
    }

    pub(super) fn add_column(&mut self, id: TableId, column: &ColumnDef) -> Result<()> {
        let table = self.existing_table(id)?;
        if table.column(&column.name).is_some() {
            return Err(errors::column_exists(&column.name, &table.name));
        }
        if column.id < table.next_column {
            return Err(errors::changed_meanwhile(&format!("table \"{}\"", table.name)));
        }
        if table.columns.len() == COLUMNS_MAX {
            return Err(too_many_columns());
        }
        let table = self.edit_table(id)?;
        table.next_column = ColumnId(column.id.0 + 1);
        table.columns.push(column.clone());
        if column.default.is_some() && column.missing.is_none() {
            self.count_conversion(id, column.id);
        }
        self.follow_columns(id)
    }

    pub(super) fn drop_column(&mut self, id: TableId, column: ColumnId) -> Result<()> {
        let table = self.existing_table(id)?;
        let of_table = table.column_by_id(column).ok_or_else(|| errors::changed_meanwhile("the table"))?;
        if let Some(hypertable) = &table.hypertable {
            if hypertable.dimension_kind_of(column).is_some() {
                let text = format!("cannot drop column named in partition key: \"{}\"", of_table.name);
                return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, text));
            }
            if hypertable.compression.iter().flat_map(Compression::columns).any(|other| other == column) {
                let text = "cannot drop orderby or segmentby column from a hypertable with compression enabled";
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
                    .hint("Take the column out of timescaledb.segmentby and timescaledb.orderby first."));
            }
        }
        if expressions(table).iter().any(|(_, stored)| stored.names(column)) {
            return Err(errors::changed_meanwhile(&format!("table \"{}\"", table.name)));
        }
        self.forget_foreign_keys(id, |key| key.columns.contains(&column));
        self.edit_grants(Securable::Relation(id))?.0.retain(|grant| grant.column != Some(column));
        self.owned_sequences(id, Some(column)).iter().for_each(|sequence| self.forget_sequence(sequence.id));
        if let Some(counts) = self.conversions.get_mut(&id) {
            counts.remove(&column);
        }
        let table = self.edit_table(id)?;
        table.columns.retain(|other| other.id != column);
        table.keys.retain(|key| !key.reads(column));
        let is_of = |item: &IndexItem| matches!(item, IndexItem::Column { column: other, .. } if *other == column);
        table.indexes.retain(|index| !index.items.iter().any(is_of));
        self.follow_columns(id)
    }

    pub(super) fn alter_column(&mut self, table: TableId, id: ColumnId, alteration: &ColumnAlteration) -> Result<()> {
        if alteration.nullable == Some(true)
            && let Some(key) = self.existing_table(table)?.keys.iter().find(|key| key.needs_values_in(id))
        {
            return Err(Error::unsupported("DROP NOT NULL for a time in a key with NULLS NOT DISTINCT")
                .hint(format!("Drop \"{}\" first, and add it again afterwards.", key.name)));
        }
        let has_rows = alteration.ty.is_some() && self.has_chunks(self.root_of(table));
        let column = self.edit_column(table, id)?;
        column.nullable = alteration.nullable.unwrap_or(column.nullable);
        column.not_null_name =
            alteration.not_null_name.clone().or(column.not_null_name.take()).filter(|_| !column.nullable);
        column.domain = alteration.domain.unwrap_or(column.domain);
        if let Some(default) = &alteration.default {
            column.default.clone_from(default);
        }
        if let Some(ty) = &alteration.ty {
            (column.ty, column.collation) = (ty.clone(), alteration.collation);
            // All rows are written again.
            if !has_rows {
                column.missing = None;
                self.count_conversion(table, id);
            }
        }
        self.follow_columns(table)
    }

    pub(crate) fn count_conversion(&mut self, table: TableId, column: ColumnId) {
        if self.allows(Gate::Gaps) {
            let count = self.conversions_count(table, column);
            let mut counts = self.conversions.remove(&table).unwrap_or_default();
            counts.insert(column, count + 1);
            self.conversions.insert(table, counts);
        }
    }

    pub fn conversions_count(&self, table: TableId, column: ColumnId) -> u64 {
        self.conversions.get(&table).and_then(|counts| counts.get(&column)).copied().unwrap_or(0)
    }
}

fn too_many_columns() -> Error {
    Error::new(SqlState::TOO_MANY_COLUMNS, format!("tables can have at most {COLUMNS_MAX} columns"))
}

pub(super) fn check_columns(columns: &[ColumnDef]) -> Result<()> {
    if columns.len() > COLUMNS_MAX {
        return Err(too_many_columns());
    }
    let mut names = BTreeSet::new();
    match columns.iter().find(|column| !names.insert(&column.name)) {
        None => Ok(()),
        Some(twice) => {
            let text = format!("column \"{}\" specified more than once", twice.name);
            Err(Error::new(SqlState::DUPLICATE_COLUMN, text))
        }
    }
}
