//! A unique key stores the [folded form](types::PgType::folding) of each column that has one, such as the lower case of a `citext`.
//! The key still lists the column itself, and only [`KeyDef::compared_columns`] has the stored one in its place. With `NULLS NOT DISTINCT`,
//! it is a text that is never NULL.

use crate::computed_key::ComputedKey;
use crate::table::ColumnDef;
use crate::{IndexItem, KeyDef, TableDef};
use proto::ColumnId;
use types::PgType;

impl KeyDef {
    /// Makes a new key store the folded forms that it needs. They take the table's next free ids.
    pub fn with_folding(mut self, table: &TableDef) -> KeyDef {
        let item = |column: &ColumnId| IndexItem::Column { column: *column, descending: false, nulls_first: false };
        for column in self.columns.iter().filter_map(|id| table.column_by_id(*id)) {
            let is_text = self.has_equal_nulls && !is_required_time(column);
            let Some(ty) = is_text.then_some(PgType::Text).or_else(|| column.ty.key_column()) else { continue };
            let key = self.computed.get_or_insert_with(|| ComputedKey {
                items: self.columns.iter().map(item).collect(),
                has_equal_nulls: self.has_equal_nulls,
                ..ComputedKey::default()
            });
            let id = ColumnId(table.next_column.0 + key.stored.len() as u32);
            key.stored.push((id, ty));
            key.folded.push(column.id);
            if !key.reads.contains(&column.id) {
                key.reads.push(column.id);
            }
        }
        self
    }

    /// Whether it would overlook a NULL in this column that should equal another.
    pub fn needs_values_in(&self, column: ColumnId) -> bool {
        self.has_equal_nulls && self.compared_columns().any(|id| id == column)
    }

    /// Whether it has neither an expression nor a condition.
    pub fn is_over_columns(&self) -> bool {
        self.computed.as_ref().is_none_or(|key| key.stored.len() == key.folded.len())
    }

    /// The columns whose bytes the nodes compare.
    pub fn compared_columns(&self) -> impl Iterator<Item = ColumnId> {
        self.columns.iter().map(|id| self.folded_form(*id).unwrap_or(*id))
    }

    /// Whether it stores a [text](types::PgType::has_key_text) in the place of this column.
    pub fn has_text_of(&self, table: &TableDef, column: ColumnId) -> bool {
        self.folded_form(column).is_some() && table.column_by_id(column).is_some_and(|own| own.ty.has_key_text())
    }

    /// The stored column with the folded form of this one.
    pub(crate) fn folded_form(&self, column: ColumnId) -> Option<ColumnId> {
        let key = self.computed.as_ref()?;
        key.folded
            .iter()
            .rev()
            .zip(key.stored.iter().rev())
            .find(|(own, _)| **own == column)
            .map(|(_, (stored, _))| *stored)
    }
}

/// Such a column is compared as it is, because the nodes find the rows of a key by their time.
fn is_required_time(column: &ColumnDef) -> bool {
    !column.nullable && matches!(column.ty.unlimited(), PgType::Timestamptz | PgType::Timestamp | PgType::Date)
}
