//! Reads the column list and the row filter with which a table joins a publication.

use crate::Context;
use crate::definition::{bind, depends_on_settings, of_table};
use crate::errors::{duplicate_object, invalid_value, not_allowed};
use crate::lookup::column_of;
use binder::Definition;
use catalog::Publication;
use definitions::{ColumnSource, Membership, TableDef};
use proto::{ColumnId, Error, Result, SqlState};
use syntax::ast::{Expr, Ident, PublicationTable};
use tree::{Dependencies, Stored, Volatility};

pub const LISTS_OR_SCHEMAS: &str = "A publication cannot have both column lists and TABLES IN SCHEMA.";
const NEEDS_ROOT: &str = "For a partitioned table, that needs publish_via_partition_root.";

pub async fn read(
    session: &mut dyn Context,
    publication: &Publication,
    table: &TableDef,
    written: &PublicationTable,
) -> Result<Membership> {
    session.check_owner(table).await?;
    let (TableDef { schema, name, .. }, needs_root) = (table, table.is_partitioned() && !publication.via_root);
    let filter = match &written.filter {
        Some(_) if needs_root => {
            let text = format!("cannot use publication WHERE clause for relation \"{name}\"");
            return Err(invalid_value(text).detail(NEEDS_ROOT));
        }
        Some(condition) => Some(row_filter(session, table, condition).await?),
        None => None,
    };
    if !written.columns.is_empty() && (needs_root || !publication.schemas.is_empty()) {
        let text =
            format!("cannot use column list for relation \"{schema}.{name}\" in publication \"{}\"", publication.name);
        return Err(invalid_value(text).detail(if needs_root { NEEDS_ROOT } else { LISTS_OR_SCHEMAS }));
    }
    let columns = column_list(table, &written.columns)?;
    Ok(Membership { oid: session.new_oid(), publication: publication.oid, columns, filter })
}

/// A filter runs later, as the subscriber's role. So it must depend on nothing but the row, and must run no user's code.
async fn row_filter(session: &mut dyn Context, table: &TableDef, condition: &Expr) -> Result<Stored> {
    let filter = bind(session, of_table(table), condition, Definition::RowFilter).await?;
    let is_built_in = *filter.dependencies() == Dependencies::default()
        && table.columns.iter().all(|column| column.domain.get().is_none() || !filter.reads(column.id));
    let is_immutable = filter.expr()?.volatility() == Volatility::Immutable && !depends_on_settings(&filter);
    if is_built_in && is_immutable && !filter.has_subquery() && !filter.reads_whole_row() {
        return Ok(filter);
    }
    let hint = "Use only columns and constants of built-in types, and immutable built-in functions and operators.";
    Err(condition.location.mark(not_allowed("invalid publication WHERE expression").hint(hint)))
}

fn column_list(table: &TableDef, names: &[Ident]) -> Result<Vec<ColumnId>> {
    let mut ids = Vec::new();
    for name in names.iter().map(Ident::folded) {
        let column = column_of(table, &name)?;
        if matches!(column.source, ColumnSource::Computed(_)) {
            let text = format!("cannot use generated column \"{name}\" in publication column list");
            return Err(Error::new(SqlState::INVALID_COLUMN_REFERENCE, text));
        }
        if ids.contains(&column.id) {
            return Err(duplicate_object(format!("duplicate column \"{name}\" in publication column list")));
        }
        ids.push(column.id);
    }
    ids.sort_by_cached_key(|id| table.position(*id));
    Ok(ids)
}
