//! The finished rows of a continuous aggregate (`definitions::continuous::Finished`): when it begins and ceases to store them, and
//! how a refresh writes them. The caller has locked [`views_to_lock`], unless a function says otherwise.

use crate::imported::stored;
use crate::open_bucket::check_states_droppable;
use crate::{Calls, Host, Partials, put, with_value_columns};
use binder::{BoundQuery, Environment};
use catalog::{CatalogChange, CatalogState, Relation, ViewDef, errors};
use definitions::TableDef;
use definitions::continuous::{ContinuousDef, Coverage, Finished, Finishing, Shape};
use definitions::view::ViewQuery;
use futures::StreamExt;
use planner::{Bindable, Layout, Maintenance};
use proto::{Error, Result, SqlState, TableId, TimeRanges, boxed};
use service::Notice;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tree::{Body, Builder, Computed, Reader};

/// The aggregate, and those that its finished rows can outdate.
pub fn views_to_lock(catalog: &CatalogState, view: TableId) -> Vec<TableId> {
    let has_rows = catalog.aggregates().get(&view).is_some_and(|own| own.keeps_refreshes());
    if has_rows { catalog.aggregates_from(view) } else { vec![view] }
}

/// Locks the aggregates with finished rows over a hypertable that the caller has locked, and returns their views.
///
/// # Errors
/// Of locks.
#[boxed]
pub async fn lock_over(session: &mut dyn Host, table: TableId) -> Result<Vec<TableId>> {
    let catalog = session.catalog().await;
    let views: Vec<_> = catalog.aggregates_over(table).filter(|it| it.finished.is_some()).map(|it| it.view).collect();
    if !views.is_empty() {
        Partials::lock(session, &views).await?;
    }
    Ok(views)
}

/// Makes the aggregate store finished rows if it needs them and has none yet. One of an earlier release is converted so.
///
/// # Errors
/// Of its query.
#[boxed]
pub async fn begin_if_needed(session: &mut dyn Host, view: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let aggregate = catalog.aggregate(view)?;
    if aggregate.finished.is_none() && is_needed(&catalog, aggregate)? {
        begin(session, view).await?;
    }
    Ok(())
}

/// Converts an aggregate with a join that an earlier release has made. This function takes the locks itself.
///
/// # Errors
/// Of its query.
#[boxed]
pub async fn keep_joined_rows(session: &mut dyn Host, view: TableId) -> Result<()> {
    let views = session.catalog().await.aggregates_from(view);
    Partials::lock(session, &views).await?;
    begin_if_needed(session, view).await
}

/// Makes an aggregate that keeps its refreshes store finished rows, if its query allows that. Its partials can then change without
/// changing what it shows.
pub(crate) async fn begin_if_possible(session: &mut dyn Host, view: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let aggregate = catalog.aggregate(view)?;
    if aggregate.finished.is_none() && shape_of(view_of(&catalog, view)?, aggregate.source).is_ok() {
        begin(session, view).await?;
    }
    Ok(())
}

/// Follows a change of its query or of its option `materialized_only`.
///
/// # Errors
/// Of its query.
#[boxed]
pub async fn follow_definition(session: &mut dyn Host, view: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let aggregate = catalog.aggregate(view)?;
    let is_live = !aggregate.materialized_only && aggregate.has_states() && !is_needed(&catalog, aggregate)?;
    if aggregate.finished.is_some() && is_live {
        cease(session, view).await?;
    }
    begin_if_needed(session, view).await?;
    let catalog = session.catalog().await;
    let (aggregate, definition) = (catalog.aggregate(view)?, view_of(&catalog, view)?);
    if aggregate.finished.is_some() && !aggregate.materialized_only && has_join(definition) {
        let text = format!("continuous aggregate \"{}\" shows late rows only after a refresh", definition.name);
        let detail = "It has a join, so it keeps each bucket as its last refresh has computed it.";
        session.notice(Notice::notice(text).detail(detail));
    }
    Ok(())
}

/// Whether the aggregate's rows may depend on more than its source, such as on joined tables or on the user's functions.
///
/// # Errors
/// `40001` if the aggregate is gone.
pub fn has_prices(catalog: &CatalogState, view: TableId) -> Result<bool> {
    let calls = Calls::of(catalog, view_of(catalog, view)?)?;
    Ok(catalog.aggregate(view)?.bucket_column.is_none() || !calls.routines.is_empty())
}

/// Whether the view reads any relation beside its source.
pub fn has_join(view: &ViewDef) -> bool {
    view.query.reads().len() > 1
}

/// Whether the aggregate has to store finished rows. It need not if the rest of its query depends on nothing but the states, because
/// those give the same rows at any time. But an aggregate that is built on it could not tell when its states were refreshed.
///
/// # Errors
/// For a view whose stored text has not been bound.
pub fn is_needed(catalog: &CatalogState, aggregate: &ContinuousDef) -> Result<bool> {
    let view = view_of(catalog, aggregate.view)?;
    if shape_of(view, aggregate.source).is_err() {
        return Ok(false);
    }
    let (calls, reads_more) = (Calls::of(catalog, view)?, aggregate.bucket_column.is_none());
    let is_read = aggregate.materialized_only && catalog.aggregates_from(view.id).len() > 1;
    Ok(calls.is_mutable()
        || (reads_more && calls.may_follow_zone)
        || (aggregate.materialized_only && (reads_more || !calls.routines.is_empty()))
        || (catalog.keeps_history() && (has_join(view) || is_read)))
}

/// Stores what the view shows now, up to the last bucket that has been refreshed. A real-time view goes on computing later ones.
async fn begin(session: &mut dyn Host, view: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let (mut aggregate, definition) = (ContinuousDef::clone(catalog.aggregate(view)?), view_of(&catalog, view)?);
    let layout = Layout::of_view(view, aggregate.source, &session.query_context().await?)?;
    let bucket_column = match aggregate.coverage.imported.is_empty() {
        true => shape_of(definition, aggregate.source)?.bucket_column,
        false => Some(aggregate.coverage.imported.bucket_column),
    };
    let table = with_value_columns(
        TableDef::clone(catalog.partials_of(&aggregate)),
        definition,
        aggregate.source,
        bucket_column,
    );
    let (has_partials, reads_source) = (catalog.has_chunks(table.id), !aggregate.materialized_only);
    // Aggregates that are built on it have read it in real time until now.
    let unshown =
        if reads_source { TimeRanges::default() } else { Partials::open_coverage(session, view).await?.coverage.stale };
    aggregate.finished = Some(Finished { bucket_column, count_column: Some(layout.first_state()) });
    aggregate.layout = Default::default();
    aggregate.coverage.version += 1;
    put(session, aggregate, table).await?;
    outdate_upper(session, view, unshown).await?;
    if !has_partials {
        return Ok(());
    }
    let catalog = session.catalog().await;
    let partials = Partials::unchanged(&catalog, view)?;
    let spans = partials.spans_in(session, Maintenance::Stored(partials.coverage.computed())).await?;
    let end = partials.aggregate.bucket.buckets_around(&spans.latest(1)).iter().next_back().map(|last| last.end());
    if let Some(end) = end {
        write(
            session,
            Finishing { view, buckets: partials.aggregate.bucket.buckets_from(end).complement(), reads_source },
        )
        .await?;
    }
    Ok(())
}

/// The buckets that are history keep their values, as imported ones.
async fn cease(session: &mut dyn Host, view: TableId) -> Result<()> {
    let (mut partials, catalog) = (Partials::open_coverage(session, view).await?, session.catalog().await);
    let former = Arc::clone(&partials.aggregate);
    if former.coverage.watermark.is_some() && has_prices(&catalog, view)? {
        let name = catalog.shown_name(&partials.table);
        let text = format!("continuous aggregate \"{name}\" no longer keeps the values of each refresh");
        let detail = "The buckets that have raw rows now follow today's joined rows and functions.";
        session.notice(Notice::warning(SqlState::WARNING, text).detail(detail));
    }
    if let Some(bucket_column) = former.finished.and_then(|finished| finished.bucket_column) {
        let with_rows = former.bucket.buckets_around(&catalog.extent(&former));
        let history = former.bucket.buckets_around(&former.coverage.archived).without(&with_rows);
        let history = history.union(&partials.closed_buckets()).intersection(&former.coverage.computed());
        partials.clear(session, &history, &history).await?;
        if catalog.keeps_history() {
            let dropped = former.bucket.buckets_around(&former.coverage.dropped).intersection(&history);
            partials.coverage.history = partials.coverage.history.union(&history);
            partials.coverage.dropped = partials.coverage.dropped.union(&dropped);
        }
        partials.set_imported(former.coverage.imported.buckets.union(&history))?;
        partials.coverage.imported.bucket_column = bucket_column;
    }
    let computed = partials.coverage.computed();
    partials.remove_rows(session, &computed).await?;
    partials.coverage.watermark = None;
    partials.close(session).await?;
    outdate_upper(session, view, computed).await?;
    redefine(session, view, None).await
}

/// Keeps what the aggregate has stored, before a routine is changed. `changed` has it and all that may call it. This function takes
/// the locks itself.
///
/// # Errors
/// `0A000` for an aggregate that cannot store finished rows, and as [`drop_states`].
#[boxed]
pub async fn keep_rows(session: &mut dyn Host, view: TableId, changed: &BTreeSet<u32>, what: &str) -> Result<()> {
    let catalog = Partials::lock(session, &[view]).await?;
    let (aggregate, definition) = (catalog.aggregate(view)?, view_of(&catalog, view)?);
    let what = format!("changing {what}, which the continuous aggregate \"{}\" calls,", definition.name);
    let Some(shape) = Shape::of(definition.query.bound()?, aggregate.source) else {
        return Err(Error::unsupported(what).hint(
            "Create a function with another name. Dropping the aggregate would also drop the history that it keeps.",
        ));
    };
    let changes_states = !Calls::per_row(&catalog, &shape).routines.is_disjoint(changed);
    if aggregate.finished.is_none() {
        begin(session, view).await?;
        let text = format!("continuous aggregate \"{}\" now keeps the values of each refresh", definition.name);
        session.notice(Notice::notice(text).hint("A forced refresh computes the buckets of its window again."));
    }
    if changes_states { drop_states(session, view).await } else { Ok(()) }
}

/// Leaves only the finished rows, if the aggregate has such.
///
/// # Errors
/// Of nodes, and `55000` if the bucket that is filling now needs the partials.
#[boxed]
pub async fn drop_states(session: &mut dyn Host, view: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let Some(finished) = catalog.aggregate(view)?.finished.filter(|it| it.count_column.is_some()) else {
        return Ok(());
    };
    check_states_droppable(session, catalog.aggregate(view)?).await?;
    let mut partials = Partials::open_coverage(session, view).await?;
    // The refresh point stays, so that the next refresh can still ask the nodes what has changed.
    partials.coverage = partials.aggregate.coverage.clone();
    partials.remove(session, Maintenance::Locate { live: TimeRanges::all(), history: TimeRanges::all() }).await?;
    partials.open_bucket_warning(&catalog).into_iter().for_each(|warning| session.notice(warning));
    partials.close(session).await?;
    redefine(session, view, Some(Finished { count_column: None, ..finished })).await
}

async fn redefine(session: &mut dyn Host, view: TableId, finished: Option<Finished>) -> Result<()> {
    let catalog = session.catalog().await;
    let mut aggregate =
        ContinuousDef { finished, layout: Default::default(), ..ContinuousDef::clone(catalog.aggregate(view)?) };
    let table = TableDef::clone(catalog.partials_of(&aggregate));
    aggregate.coverage.version += 1;
    put(session, aggregate, table).await
}

/// Computes the finished rows of the buckets around these spans again, if the aggregate has such, and returns their number.
/// Its partials must be up to date there.
pub(crate) async fn refresh(session: &mut dyn Host, view: TableId, spans: &TimeRanges) -> Result<u64> {
    let catalog = session.catalog().await;
    let aggregate = catalog.aggregate(view)?;
    let mut buckets = aggregate.bucket.buckets_around(spans).intersection(&aggregate.coverage.computed());
    buckets = buckets.without(&aggregate.bucket.buckets_within(&aggregate.coverage.history));
    if !aggregate.has_states() {
        buckets = buckets.without(&aggregate.bucket.buckets_around(&aggregate.coverage.archived));
    }
    if aggregate.finished.is_none() || buckets.is_empty() {
        return Ok(0);
    }
    let rows_count = write(session, Finishing { view, buckets: buckets.clone(), reads_source: false }).await?;
    outdate_upper(session, view, buckets).await?;
    Ok(rows_count)
}

async fn write(session: &mut dyn Host, finishing: Finishing) -> Result<u64> {
    let (view, catalog) = (finishing.view, session.catalog().await);
    let (definition, partials) = (view_of(&catalog, view)?, Partials::unchanged(&catalog, view)?);
    let (aggregate, computed) = (&partials.aggregate, partials.coverage.computed());
    partials.remove_rows(session, &finishing.buckets.intersection(&computed)).await?;
    let (bucket_key, written) = (shape_of(definition, aggregate.source)?.bucket_key, finishing.buckets.clone());
    let query = Arc::new(FinishedRows { query: definition.query.clone(), bucket_key, finishing });
    let (table, bucket_column) = (Arc::clone(&partials.table), definition.columns.len());
    let rows = session.rows_as(query, &definition.owner).await?;
    let batches = rows.map(move |batch| stored(&batch?, bucket_column, &table));
    let rows_count = session.insert(&partials.table, batches.boxed()).await?;
    session.transaction().lock().await.flush().await?;
    move_watermark(session, view, &written).await?;
    Ok(rows_count)
}

/// Sets the watermark after the finished rows of the `written` buckets have been replaced. It does not fall back over a bucket that a
/// `DELETE` has emptied, because the view would then compute that bucket again.
pub(crate) async fn move_watermark(session: &mut dyn Host, view: TableId, written: &TimeRanges) -> Result<()> {
    let partials = Partials::unchanged(&*session.catalog().await, view)?;
    let (aggregate, computed) = (&partials.aggregate, partials.coverage.computed());
    // The bucket that was the last one usually still has rows, which saves reading the earlier ones.
    let last = partials.coverage.watermark.map_or(i64::MIN, |end| end.saturating_sub(1));
    let recent = aggregate.bucket.buckets_around(&TimeRanges::between(last, i64::MAX)).intersection(&computed);
    let mut spans = partials.spans_in(session, Maintenance::Rows(recent)).await?;
    if spans.is_empty() && partials.coverage.watermark.is_some() && !written.contains(last) {
        return Ok(());
    } else if spans.is_empty() {
        spans = partials.spans_in(session, Maintenance::Rows(computed)).await?;
    }
    let watermark = aggregate.bucket.buckets_around(&spans.latest(1)).iter().next_back().map(|bucket| bucket.end());
    let coverage = Coverage { watermark, ..session.catalog().await.aggregate(view)?.coverage.clone() };
    session.change(CatalogChange::SetCoverage { view, coverage }).await
}

/// No change of a chunk tells the aggregates that are built on this one that its rows have changed in these buckets. Returns the
/// spans that this makes stale in each of them.
pub(crate) async fn outdate_upper(
    session: &mut dyn Host,
    view: TableId,
    buckets: TimeRanges,
) -> Result<BTreeMap<TableId, TimeRanges>> {
    if buckets.is_empty() {
        return Ok(BTreeMap::new());
    }
    let (catalog, mut changed) = (session.catalog().await, BTreeMap::from([(view, buckets)]));
    for upper in catalog.aggregates_from(view).into_iter().skip(1) {
        let upper = catalog.aggregate(upper)?;
        let times = catalog.aggregate(upper.source)?.bucket.starts_of(&changed[&upper.source]);
        let spans = upper.bucket.spans_around(&times).without(&upper.closed_spans());
        let coverage = Coverage { stale: upper.coverage.stale.union(&spans), ..upper.coverage.clone() };
        session.change(CatalogChange::SetCoverage { view: upper.view, coverage }).await?;
        changed.insert(upper.view, spans);
    }
    changed.remove(&view);
    Ok(changed)
}

/// The view's query in some buckets, with the bucket as a further column.
struct FinishedRows {
    query: ViewQuery,
    bucket_key: usize,
    finishing: Finishing,
}

impl Bindable for FinishedRows {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        let mut bound = binder::bind_stored(self.query.bound()?, Reader::OwnerOf(self.finishing.view), environment)?;
        let query = &mut bound.query;
        let Body::Select(select) = &mut query.body else { return Err(without_shape()) };
        let value = select.grouping.as_ref().ok_or_else(without_shape)?.keys[self.bucket_key].column.read();
        let column = Builder::after(&query.columns).column("finished_bucket", value.ty.clone());
        query.order_by.clear();
        select.outputs.truncate(query.columns.len());
        select.outputs.push(Computed { column: column.clone(), value });
        query.columns.push(column);
        bound.origins.push(None);
        Ok(bound)
    }

    fn finishing(&self) -> Option<Finishing> {
        Some(self.finishing.clone())
    }
}

fn view_of(catalog: &CatalogState, view: TableId) -> Result<&ViewDef> {
    let Some(Relation::View(view)) = catalog.relation_by_id(view) else {
        return Err(errors::changed_meanwhile("the continuous aggregate"));
    };
    Ok(view)
}

fn shape_of(view: &ViewDef, source: TableId) -> Result<Shape<'_>> {
    Shape::of(view.query.bound()?, source).ok_or_else(without_shape)
}

fn without_shape() -> Error {
    Error::internal("an aggregate with finished rows does not group its source by one bucket")
}
