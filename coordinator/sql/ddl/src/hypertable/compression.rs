//! What the options of compression, which TimescaleDB now calls the columnstore, say of a hypertable.

use super::options::{OptionKey, PREFIX, TimescaleOptions};
use crate::errors::{invalid_table, invalid_value, syntax_error, undefined_column};
use definitions::{ColumnDef, Compression, Ordering, TableDef};
use proto::{ColumnId, Error, Result, SqlState};
use syntax::ast::{ExprKind, Ident, SortBy, SortByDir};
use syntax::lists;
use types::PgType;

/// What a statement said; `None`: nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CompressionOptions {
    pub enabled: Option<bool>,
    pub segment_by: Option<Vec<ColumnId>>,
    pub order_by: Option<Vec<Ordering>>,
}

impl CompressionOptions {
    /// `None` when no option is about compression. A sparse index is only checked: segments have statistics of all columns.
    ///
    /// # Errors
    /// `22023` for an unknown value, `42601` for a list that cannot be read, `42703` for an unknown column.
    pub fn parse(table: &TableDef, options: &TimescaleOptions) -> Result<Option<CompressionOptions>> {
        let read = CompressionOptions {
            enabled: options.flag(OptionKey::Columnstore)?,
            segment_by: options.text(OptionKey::SegmentBy)?.map(|text| segment_by(table, text)).transpose()?,
            order_by: options.text(OptionKey::OrderBy)?.map(|text| order_by(table, text)).transpose()?,
        };
        let index = options.text(OptionKey::SparseIndex)?;
        index.map_or(Ok(()), |text| check_sparse_index(table, text))?;
        Ok((index.is_some() || read != CompressionOptions::default()).then_some(read))
    }

    /// Tells whoever asks for a sparse index that it changes nothing.
    pub fn sparse_index_notice(options: &TimescaleOptions) -> Option<service::Notice> {
        options.text(OptionKey::SparseIndex).ok().flatten().filter(|list| !list.trim().is_empty())?;
        let detail = "Segments choose their own sparse indexes: minimums and maximums, and bloom filters for text columns with many values.";
        let hint = "To skip more rows by a column, use CREATE INDEX, or name it in timescaledb.segmentby or timescaledb.orderby.";
        Some(service::Notice::notice("the option sparse_index has no effect").detail(detail).hint(hint))
    }

    /// The hypertable's compression from now on; `None` when it is switched off. Any setting switches it on. What was not said
    /// stays as it was, and rows within a segment are in the order of time at last.
    ///
    /// # Errors
    /// `TS001` for a plain table, `42701` for a column named twice,
    /// `42883` for a column without an order.
    pub fn resolve(self, table: &TableDef) -> Result<Option<Compression>> {
        let Some(hypertable) = &table.hypertable else {
            let message = format!("table \"{}\" is not a hypertable", table.name);
            return Err(Error::new(SqlState::HYPERTABLE_NOT_EXIST, message));
        };
        if self.enabled == Some(false) {
            return Ok(None);
        }
        let before = hypertable.compression.clone().unwrap_or(Compression { segment_by: vec![], order_by: vec![] });
        let segment_by = self.segment_by.unwrap_or(before.segment_by);
        let mut order_by = self.order_by.unwrap_or(before.order_by);
        let time = hypertable.time_column;
        if !segment_by.contains(&time) && order_by.iter().all(|ordering| ordering.column != time) {
            order_by.push(Ordering { column: time, descending: true, nulls_first: true });
        }
        let resolved = Compression { segment_by, order_by };
        check(table, &resolved)?;
        Ok(Some(resolved))
    }
}

fn check(table: &TableDef, resolved: &Compression) -> Result<()> {
    let name = |id: ColumnId| table.column_by_id(id).map_or("", |column| &column.name);
    let order_by = resolved.order_by.iter().map(|ordering| ordering.column).collect::<Vec<_>>();
    for (columns, option) in [(&resolved.segment_by, "segmentby"), (&order_by, "orderby")] {
        if let Some(twice) = twice(columns) {
            let error = Error::new(SqlState::DUPLICATE_COLUMN, format!("duplicate column name \"{}\"", name(twice)));
            return Err(error.hint(format!("The {PREFIX}compress_{option} option must reference distinct column.")));
        }
    }
    if let Some(both) = order_by.iter().find(|column| resolved.segment_by.contains(column)) {
        let message = format!("cannot use column \"{}\" for both ordering and segmenting", name(*both));
        return Err(invalid_table(message).hint(format!(
            "Use separate columns for the {PREFIX}compress_orderby and {PREFIX}compress_segmentby options."
        )));
    }
    let columns = resolved.columns().filter_map(|id| table.column_by_id(id));
    let mut unordered =
        columns.filter(|column| matches!(column.ty, PgType::Json | PgType::Jsonb | PgType::Array(_) | PgType::Row(_)));
    match unordered.next() {
        None => Ok(()),
        Some(column) if column.ty == PgType::Json => {
            let message = format!("invalid ordering column type {}", column.ty);
            Err(Error::new(SqlState::UNDEFINED_FUNCTION, message)
                .detail("Could not identify a less-than operator for the type."))
        }
        Some(column) => Err(Error::unsupported(format!("compression by a column of type {}", column.ty)).hint("Leave the column out of segmentby and orderby, or use a generated column with the part that queries filter by.")),
    }
}

fn twice(columns: &[ColumnId]) -> Option<ColumnId> {
    columns.iter().enumerate().find(|(n, column)| columns[..*n].contains(column)).map(|(_, column)| *column)
}

fn segment_by(table: &TableDef, text: &str) -> Result<Vec<ColumnId>> {
    let names = lists::names(text).map_err(|_| {
        syntax_error(format!("unable to parse segmenting option \"{text}\""))
            .hint("The option timescaledb.compress_segmentby must be a set of columns separated by commas.")
    })?;
    names.iter().map(|name| Ok(column(table, name, "compress_segmentby")?.id)).collect()
}

fn order_by(table: &TableDef, text: &str) -> Result<Vec<Ordering>> {
    let unreadable = || {
        syntax_error(format!("unable to parse ordering option \"{text}\"")).hint(
            "The timescaledb.compress_orderby option must be a set of column names with sort options, separated by \
             commas. It is the same format as an ORDER BY clause.",
        )
    };
    let items = lists::orderings(text).map_err(|_| unreadable())?;
    let ordering = |item: &SortBy| {
        let ExprKind::ColumnRef(name) = &item.expr.kind else { return Err(unreadable()) };
        let [name] = &name.0[..] else { return Err(unreadable()) };
        let descending = item.direction == Some(SortByDir::Desc);
        let nulls_first = item.nulls_first.unwrap_or(descending);
        Ok(Ordering { column: column(table, name, "compress_orderby")?.id, descending, nulls_first })
    };
    items.iter().map(ordering).collect()
}

/// `minmax(a), bloom(b, c)`.
fn check_sparse_index(table: &TableDef, text: &str) -> Result<()> {
    let indexes = lists::calls(text);
    let unreadable = |_| syntax_error(format!("unable to parse sparse index option \"{text}\""));
    for (kind, columns) in indexes.map_err(unreadable)? {
        let kind_alone = kind.strip_prefix("compress_").unwrap_or(&kind);
        if !matches!(kind_alone, "bloom" | "minmax" | "min_max" | "firstlast" | "first_last") {
            return Err(invalid_value(format!("unrecognized sparse index type \"{kind}\"")));
        }
        columns.iter().try_for_each(|name| column(table, name, "sparse_index").map(drop))?;
    }
    Ok(())
}

fn column<'a>(table: &'a TableDef, name: &Ident, option: &str) -> Result<&'a ColumnDef> {
    let name = name.folded();
    table.column(&name).ok_or_else(|| {
        undefined_column(format!("column \"{name}\" does not exist"))
            .hint(format!("The {PREFIX}{option} option must reference a valid column."))
    })
}
