//! Gives a continuous aggregate what its table in a dump holds. All other rows of the dump have been loaded before.
//!
//! Only what cannot be computed again is believed. The other partials are computed from the rows that have arrived, because they also
//! answer queries of the hypertable, and a dump may lack some of its rows.

use super::{State, nested_arrays};
use crate::{Host, Partials, finished, put, with_imported_columns, with_value_columns};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, new_null_array};
use arrow::compute::{cast, filter_record_batch, is_null};
use arrow::datatypes::DataType;
use binder::BoundQuery;
use catalog::{CatalogChange, Gate, Relation, ViewDef, errors};
use cluster::locks::Mode;
use definitions::continuous::{ContinuousDef, Coverage, Imported};
use definitions::{ColumnDef, TableDef};
use futures::{StreamExt, TryStreamExt};
use planner::Layout;
use proto::{CommitSeq, Error, Result, SqlState, TableId, TimeRange, TimeRanges, boxed};
use std::sync::Arc;
use tree::{Builder, Column, FromItem, Reader, RelationName};
use types::PgType;

/// The catalog holds the state. That of an aggregate has a few thousand ranges at most.
const STATE_BYTES_MAX: usize = 4 << 20;

/// Replaces what the aggregate has stored. Returns false if the `dump` table has no state, as in a dump without data.
///
/// # Errors
/// `55000` if the aggregate has history already, `42804` for rows that do not fit its query, and those of a refresh.
#[boxed]
pub async fn load(session: &mut dyn Host, view: TableId, dump: &TableDef) -> Result<bool> {
    let Some(state) = read_state(session, dump).await? else { return Ok(false) };
    let catalog = session.catalog().await;
    session.lock(&[(catalog.aggregate(view)?.hypertable, Mode::ShareRowExclusive)]).await?;
    let catalog = Partials::lock(session, &finished::views_to_lock(&catalog, view)).await?;
    let Some(Relation::View(definition)) = catalog.relation_by_id(view) else {
        return Err(errors::changed_meanwhile("the continuous aggregate"));
    };
    let former = catalog.aggregate(view)?;
    if !former.coverage.irreplaceable().is_empty() {
        let text = format!("continuous aggregate \"{}\" already has history", definition.name);
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).hint("TRUNCATE removes it."));
    }
    if !state.coverage.history.is_empty() || !state.coverage.dropped.is_empty() {
        catalog.require(Gate::AggregateHistory, "loading the history of a continuous aggregate")?;
    }
    let layout = Layout::of_view(view, former.source, &session.query_context().await?)?;
    let mut aggregate = redefined(former, definition, &layout, &state).ok_or_else(|| misfit(dump))?;
    // The dump may be of a cluster whose upgrade was not finalized.
    if catalog.keeps_history() {
        aggregate.coverage = catalog.coverage_with_periods(&aggregate);
    }
    let table = TableDef::clone(catalog.partials_of(former));
    let imported = Some(&state.coverage.imported).filter(|imported| !imported.is_empty());
    let table = match (state.finished, imported) {
        (Some(finished), _) => with_value_columns(table, definition, former.source, finished.bucket_column),
        (None, Some(imported)) => with_value_columns(table, definition, former.source, Some(imported.bucket_column)),
        (None, None) => with_imported_columns(table, std::iter::empty()),
    };
    let positions = positions(&table, aggregate.has_states(), dump, &state).ok_or_else(|| misfit(dump))?;
    if catalog.has_chunks(table.id) {
        session.change(CatalogChange::Truncate(table.id)).await?;
    }
    put(session, aggregate, table).await?;

    let mut partials = Partials::open(session, view).await?;
    let (table, rows) = (Arc::clone(&partials.table), session.rows(Arc::new(select(dump, dump.columns.len()))).await?);
    let batches = rows.map(move |batch| stored(&batch?, &positions, &table));
    session.insert(&partials.table, batches.boxed()).await?;
    session.transaction().lock().await.flush().await?;

    partials.coverage.stale = state.coverage.stale;
    if catalog.keeps_history() {
        partials.coverage.doubtful = state.coverage.doubtful;
    }
    let clean = partials.coverage.computed().without(&partials.coverage.stale);
    partials.recompute(session, &clean, &TimeRanges::default()).await?;
    // The rows of the hypertable are no change, even if this transaction has loaded them.
    if partials.aggregate.finished.is_some() {
        partials.own = TimeRanges::default();
    }
    partials.close(session).await?;
    session.transaction().lock().await.renew_after_load(view);
    Ok(true)
}

async fn read_state(session: &mut dyn Host, dump: &TableDef) -> Result<Option<State>> {
    if dump.columns.first().is_none_or(|column| column.ty != PgType::Text) {
        return Err(misfit(dump));
    }
    let (mut rows, mut state, mut has_rows) = (session.rows(Arc::new(select(dump, 1))).await?, None::<State>, false);
    while let Some(batch) = rows.try_next().await? {
        has_rows |= batch.num_rows() > 0;
        let texts = cast(batch.column(0), &DataType::Utf8).map_err(|error| Error::internal(error.to_string()))?;
        for text in texts.as_string::<i32>().iter().flatten() {
            // A second state means that the rows were loaded twice.
            if state.is_some() || text.len() > STATE_BYTES_MAX {
                return Err(misfit(dump));
            }
            state = Some(serde_json::from_str(text).map_err(|_| misfit(dump))?);
        }
    }
    if has_rows && state.is_none() { Err(misfit(dump)) } else { Ok(state) }
}

/// The aggregate in the form that the dumped one had, which also depends on what had happened to it. `None` if it cannot have that.
fn redefined(former: &ContinuousDef, view: &ViewDef, layout: &Layout, state: &State) -> Option<ContinuousDef> {
    let Coverage { stale, doubtful, archived, split, history, dropped, imported, .. } = &state.coverage;
    let is_ordered = |ranges: &TimeRanges| {
        ranges.iter().filter_map(|range| TimeRange::new(range.start(), range.end())).collect::<TimeRanges>() == *ranges
    };
    let has_states = match state.finished.map(|finished| finished.count_column) {
        None => former.has_states(),
        Some(Some(column)) => former.has_states() && column == layout.first_state(),
        Some(None) => true,
    };
    let bucket_columns = state.finished.and_then(|finished| finished.bucket_column).into_iter();
    let shows_bucket = bucket_columns.chain([imported.bucket_column]).all(|column| column < view.columns.len());
    let is_valid = [stale, doubtful, archived, split, history, dropped, &imported.buckets].into_iter().all(is_ordered);
    let coverage = Coverage {
        version: former.coverage.version + 1,
        refreshed: CommitSeq::ZERO,
        doubtful: TimeRanges::default(),
        former_rule: TimeRanges::default(),
        ..state.coverage.clone()
    };
    let aggregate = ContinuousDef { finished: state.finished, coverage, layout: Default::default(), ..former.clone() };
    (has_states && shows_bucket && is_valid).then_some(aggregate)
}

/// For each column of the table of partials, where the `dump` table has it. `None` if it has other columns.
fn positions(table: &TableDef, has_states: bool, dump: &TableDef, state: &State) -> Option<Vec<Option<usize>>> {
    let position = |(at, column): (usize, &ColumnDef)| {
        let is_value = Imported::position_of(column.id).is_some();
        if !is_value && !has_states && at >= Layout::FIRST_KEY {
            return Some(None);
        }
        // Imported rows have no value in a column that the view has got later.
        let Some(found) = state.columns.iter().position(|id| *id == column.id) else { return is_value.then_some(None) };
        let given = &dump.columns.get(found + 1)?.ty;
        let fits = if is_nested(&column.ty) { *given == PgType::Text } else { given.same_as(&column.ty) };
        fits.then_some(Some(found + 1))
    };
    table.columns.iter().enumerate().map(position).collect()
}

fn is_nested(ty: &PgType) -> bool {
    ty.innermost().1 > 1
}

/// Rows of the dump table, other than that of the state, as rows of the table of partials.
fn stored(rows: &RecordBatch, positions: &[Option<usize>], table: &TableDef) -> Result<RecordBatch> {
    let internal = |error: arrow::error::ArrowError| Error::internal(error.to_string());
    let rows = filter_record_batch(rows, &is_null(rows.column(0)).map_err(internal)?).map_err(internal)?;
    let mut columns = Vec::new();
    for (column, position) in table.columns.iter().zip(positions) {
        let values: ArrayRef = match position.map(|at| rows.column(at)) {
            None => new_null_array(&column.ty.arrow(), rows.num_rows()),
            Some(texts) if is_nested(&column.ty) => nested_arrays::parse(texts.as_ref(), &column.ty)?,
            Some(values) => Arc::clone(values),
        };
        if !column.nullable && values.null_count() > 0 {
            let text = format!("null value in column \"{}\" of the rows of a continuous aggregate", column.name);
            return Err(Error::new(SqlState::NOT_NULL_VIOLATION, text));
        }
        columns.push((&column.name, values, true));
    }
    RecordBatch::try_from_iter_with_nullable(columns).map_err(internal)
}

/// The first columns of all rows, with the privileges of the session's role.
fn select(table: &TableDef, columns_count: usize) -> BoundQuery {
    let (name, mut builder) = (RelationName::Id { id: table.id, reader: Reader::Session }, Builder::default());
    let row = table.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
    let values = row.iter().take(columns_count).map(Column::read).collect();
    BoundQuery::of(builder.select(values, Some(FromItem::relation(&table.name, name, row)), None))
}

fn misfit(dump: &TableDef) -> Error {
    let text = format!("table \"{}\" does not hold the rows of its continuous aggregate", dump.name);
    Error::new(SqlState::DATATYPE_MISMATCH, text).hint("Load the dump again, unchanged and into an empty database.")
}
