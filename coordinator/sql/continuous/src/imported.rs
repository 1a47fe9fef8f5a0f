//! Gives a continuous aggregate finished rows for some of its buckets (`definitions::continuous::Imported`).

use crate::{Host, Partials, finished, put, with_value_columns};
use arrow::array::{ArrayRef, BooleanArray, RecordBatch, new_null_array};
use arrow::compute::filter_record_batch;
use binder::BoundQuery;
use catalog::{Gate, Relation, ViewDef, errors};
use cluster::locks::Mode;
use definitions::continuous::{Bucket, ContinuousDef, Coverage, Imported, times_of};
use definitions::{ColumnDef, TableDef};
use futures::StreamExt;
use planner::Layout;
use proto::{Error, Result, SqlState, TableId, TimeRanges, boxed};
use std::sync::Arc;
use tree::{Builder, Column, FromItem, Reader, RelationName};
use types::PgType;

pub struct ImportBuckets {
    pub view: TableId,
    /// A table with the columns of the view. Its rows outside of `buckets` are ignored.
    pub rows: TableId,
    pub buckets: TimeRanges,
    /// Whether some of the buckets may have been imported before.
    pub replaces: bool,
    /// Whether the chunks of these buckets were dropped, so that only a forced refresh may compute them again.
    pub are_dropped: bool,
    /// Whether raw rows have changed since the buckets were computed, so that the next refresh of finished rows replaces them.
    pub are_outdated: bool,
}

/// # Errors
/// `42804` for a table with other columns than the aggregate's, `55000` if history would be lost, `0A000` for an aggregate whose rows
/// cannot be told by their buckets, and those of reading the table.
#[boxed]
pub async fn import_buckets(session: &mut dyn Host, import: ImportBuckets) -> Result<()> {
    session.lock(&[(import.rows, Mode::AccessShare)]).await?;
    let views = finished::views_to_lock(&*session.catalog().await, import.view);
    Partials::lock(session, &views).await?;
    finished::begin_if_needed(session, import.view).await?;
    let catalog = session.catalog().await;
    if !import.are_dropped {
        catalog.require(Gate::AggregateHistory, "importing buckets whose rows are not dropped")?;
    }
    let (Some(Relation::View(view)), Some(rows)) =
        (catalog.relation_by_id(import.view), catalog.table_by_id(import.rows))
    else {
        return Err(errors::changed_meanwhile("the continuous aggregate or the table"));
    };
    let mut aggregate = ContinuousDef::clone(catalog.aggregate(view.id)?);
    let layout = Layout::of_view(view.id, aggregate.source, &session.query_context().await?)?;
    let has_records = view.columns.iter().any(|column| *column.ty.innermost().0 == PgType::Record);
    let bucket_column = layout.shown_bucket.filter(|_| !has_records).ok_or_else(|| {
        Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot import buckets into continuous aggregate \"{}\"", view.name),
        )
        .hint("It must show its bucket, and have no windows, limits, gap filling or columns of type record.")
    })?;
    let buckets = import.buckets.intersection(&aggregate.coverage.kept());
    check_columns(view, rows)?;
    check_buckets(view, &aggregate.coverage, &buckets, import.replaces)?;

    // As a change of its own, so that the aggregates above this one follow where buckets are only replaced.
    let mut partials = Partials::open(session, view.id).await?;
    partials.clear_imported(session, &buckets).await?;
    partials.close(session).await?;

    let table = with_value_columns(
        TableDef::clone(catalog.partials_of(&aggregate)),
        view,
        aggregate.source,
        Some(bucket_column),
    );
    aggregate.coverage.clone_from(&session.catalog().await.aggregate(view.id)?.coverage);
    aggregate.coverage.version += 1;
    put(session, aggregate, table).await?;

    let mut partials = Partials::open(session, view.id).await?;
    partials.remove_rows(session, &buckets).await?;
    // Where the raw rows exist, finished rows need no protection, because only a change of those rows has them computed again.
    let is_refresh = !import.are_dropped && partials.aggregate.finished.is_some();
    if is_refresh {
        partials.recompute(session, &buckets, &buckets).await?;
        if import.are_outdated {
            partials.coverage.stale = partials.coverage.stale.union(&buckets);
        }
    } else {
        partials.clear(session, &buckets, &buckets).await?;
        partials.set_imported(partials.coverage.imported.buckets.union(&buckets))?;
        partials.coverage.imported.bucket_column = bucket_column;
    }
    if !is_refresh && catalog.keeps_history() {
        partials.coverage.history = partials.coverage.history.union(&buckets);
        if import.are_dropped {
            partials.coverage.dropped = partials.coverage.dropped.union(&buckets);
        }
    }
    let (table, added) = (Arc::clone(&partials.table), Imported { buckets: buckets.clone(), bucket_column });
    let batches = session
        .rows(Arc::new(all_rows(rows)))
        .await?
        .map(move |batch| stored(&within(&batch?, &added, &layout.bucket)?, bucket_column, &table));
    session.insert(&partials.table, batches.boxed()).await?;
    partials.close(session).await?;
    if is_refresh {
        finished::move_watermark(session, view.id, &buckets).await?;
        finished::outdate_upper(session, view.id, buckets).await?;
    }
    Ok(())
}

fn check_columns(view: &ViewDef, rows: &TableDef) -> Result<()> {
    let is_same = |(own, other): (&ColumnDef, &ColumnDef)| own.name == other.name && own.ty.same_as(&other.ty);
    if view.columns.len() == rows.columns.len() && view.columns.iter().zip(&rows.columns).all(is_same) {
        return Ok(());
    }
    let text = format!("table \"{}\" has other columns than continuous aggregate \"{}\"", rows.name, view.name);
    Err(Error::new(SqlState::DATATYPE_MISMATCH, text).hint("Their names, types and order must be the same."))
}

fn check_buckets(view: &ViewDef, coverage: &Coverage, buckets: &TimeRanges, replaces: bool) -> Result<()> {
    let has = |what| {
        let text = format!("continuous aggregate \"{}\" already has {what} in this range", view.name);
        Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
    };
    let dropped = coverage.archived.union(&coverage.dropped).without(&coverage.imported.buckets);
    if !buckets.intersection(&dropped).is_empty() {
        return Err(has("history of dropped chunks").hint("A forced refresh of the range removes that history."));
    }
    if !replaces && !buckets.intersection(&coverage.imported.buckets).is_empty() {
        return Err(has("imported buckets").hint("Call import_buckets with replace_if_exists => true to replace them."));
    }
    Ok(())
}

/// With the privileges and policies of the session's role.
fn all_rows(table: &TableDef) -> BoundQuery {
    let (name, mut builder) = (RelationName::Id { id: table.id, reader: Reader::Session }, Builder::default());
    let row = table.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
    let values = row.iter().map(Column::read).collect();
    BoundQuery::of(builder.select(values, Some(FromItem::relation(&table.name, name, row)), None))
}

/// Those rows of the view that are in the `added` buckets.
fn within(rows: &RecordBatch, added: &Imported, bucket: &Bucket) -> Result<RecordBatch> {
    let starts = times_of(rows.column(added.bucket_column).as_ref())?;
    let mut time_of = bucket.time_of_label();
    let is_added = BooleanArray::from_unary(&starts, |start| added.buckets.contains(time_of(start)));
    filter_record_batch(rows, &is_added).map_err(|error| Error::internal(error.to_string()))
}

/// Rows that begin with the view's columns, as rows of the table of partials.
pub(crate) fn stored(rows: &RecordBatch, bucket_column: usize, table: &TableDef) -> Result<RecordBatch> {
    let columns = table.columns.iter().enumerate().map(|(at, column)| {
        let values: ArrayRef = match (at, Imported::position_of(column.id)) {
            (Layout::START, _) => Arc::clone(rows.column(bucket_column)),
            (Layout::LATE, _) => Arc::new(BooleanArray::from(vec![false; rows.num_rows()])),
            (_, Some(position)) => Arc::clone(rows.column(position)),
            (_, None) => new_null_array(&column.ty.arrow(), rows.num_rows()),
        };
        (&column.name, values, true)
    });
    RecordBatch::try_from_iter_with_nullable(columns).map_err(|error| Error::internal(error.to_string()))
}
