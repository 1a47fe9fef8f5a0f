//! The columns in which a table of partials holds imported and finished rows.

use catalog::ViewDef;
use definitions::continuous::{Imported, Shape};
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, TableId};

/// The table of partials with a column for each of the view's, other than its bucket. `source` is what the view groups.
pub fn with_value_columns(table: TableDef, view: &ViewDef, source: TableId, bucket_column: Option<usize>) -> TableDef {
    let shape = view.query.bound().ok().and_then(|query| Shape::of(query, source));
    let columns = view.columns.iter().enumerate().filter(|(at, _)| Some(*at) != bucket_column);
    let columns = columns.map(|(at, column)| {
        let name = Imported::column_name(at, shape.as_ref().is_some_and(|shape| shape.shows_key(at)));
        ColumnDef::new(Imported::column_id(at), name, column.ty.clone())
    });
    with_imported_columns(table, columns)
}

/// The table of partials with these columns for imported and finished rows, in the place of any that it had.
pub fn with_imported_columns(mut table: TableDef, columns: impl Iterator<Item = ColumnDef>) -> TableDef {
    table.columns.retain(|column| Imported::position_of(column.id).is_none());
    for mut column in columns {
        while table.column(&column.name).is_some() {
            column.name.push('_');
        }
        table.next_column = table.next_column.max(ColumnId(column.id.0 + 1));
        table.columns.push(column);
    }
    table
}
