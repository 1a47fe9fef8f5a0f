//! CREATE and ALTER of continuous aggregates: a view is made as any other, and then gets a table for its partials.

use super::materialized::Definition;
use super::partials_table::{partials_table, set_compression};
use super::{offset_zone, plain_view};
use crate::caller::Name;
use crate::errors::{no_relation, not_allowed, wrong_object, wrong_state};
use crate::hypertable::options::{OptionKey, TimescaleOptions};

use crate::{Context, Upkeep};
use arrow::array::new_null_array;
use catalog::{CatalogChange, CatalogState, Relation, Tag, ViewDef, temporary};
use continuous::finished;
use continuous::{Calls, Cause, Partials, Refresh, put, with_imported_columns, with_value_columns};
use definitions::continuous::{ContinuousDef, Coverage, Finished, Shape};
use definitions::view::ViewQuery;
use definitions::{ColumnDef, TableDef};
use futures::TryStreamExt;
use pgcatalog::AggregateLabel;
use planner::{Layout, Maintenance};
use proto::{CommitSeq, Error, Result, SqlState, TableId, TimeRanges, TimeSlicing};
use service::Notice;
use std::sync::Arc;
use syntax::ast::{DefElem, ViewStmt};
use types::PgType;

const ALLOWED: &[OptionKey] = &[
    OptionKey::Continuous,
    OptionKey::MaterializedOnly,
    OptionKey::GroupIndexes,
    OptionKey::Finalized,
    OptionKey::ChunkInterval,
    OptionKey::Columnstore,
    OptionKey::SegmentBy,
    OptionKey::OrderBy,
    OptionKey::CompressChunkInterval,
    OptionKey::GranularRefresh,
];

/// What `WITH (timescaledb.…)` says.
#[derive(Default)]
pub struct Options {
    pub continuous: Option<bool>,
    pub materialized_only: Option<bool>,
    compress: Option<bool>,
    /// The chunk interval that a dump gives.
    slicing: Option<TimeSlicing>,
    /// The zone of offsets that a dump gives.
    time_zone: Option<String>,
    /// For `chunk_interval`, whose meaning depends on the type of the bucket.
    given: TimescaleOptions,
}

impl Options {
    /// # Errors
    /// `22023` for an unknown option or value.
    pub fn parse(options: &[DefElem]) -> Result<Options> {
        let given = TimescaleOptions::parse(options, ALLOWED)?;
        for without_effect in [OptionKey::GroupIndexes, OptionKey::Finalized] {
            given.flag(without_effect)?;
        }
        // Partials are sorted by their keys whatever these say, but they switch compression on.
        let has_order = given.text(OptionKey::SegmentBy)?.or(given.text(OptionKey::OrderBy)?).is_some();
        Ok(Options {
            continuous: given.flag(OptionKey::Continuous)?,
            materialized_only: given.flag(OptionKey::MaterializedOnly)?,
            compress: given.flag(OptionKey::Columnstore)?.or(has_order.then_some(true)),
            slicing: None,
            time_zone: None,
            given,
        })
    }

    /// Sets what they say of the table of partials.
    fn apply(&self, table: &mut TableDef, layout: &Layout) -> Result<()> {
        set_compression(table, layout, self.compress);
        if let Some(slicing) = self.given.slicing(&layout.columns[Layout::START].1)?.or(self.slicing) {
            table.hypertable.iter_mut().for_each(|own| own.slicing = slicing);
        }
        Ok(())
    }
}

/// # Errors
/// Those of a view; TimescaleDB's for a query that cannot be a continuous aggregate.
pub async fn create(session: &mut dyn Context, create: &ViewStmt, options: &Options) -> Result<()> {
    session.check_writable("CREATE MATERIALIZED VIEW")?;
    let (commits, (schema, name)) = (session.commits().await, create.name.schema_and_name());
    let (schema, catalog) = (session.target_schema(schema.as_deref()).await?, session.catalog().await);
    let former = match catalog.relation(session.database(), &schema, &name) {
        Some(_) if create.if_not_exists => {
            session.notice(Notice::notice(format!("continuous aggregate \"{name}\" already exists, skipping")));
            return Ok(());
        }
        Some(found) if create.or_replace => {
            let former = Former::of(session, &catalog, found).await?;
            if session.catalog().await.aggregates_with(Tag::Uses(found.id().0)).any(|upper| upper.source == found.id())
            {
                let text = format!("cannot replace continuous aggregate \"{name}\" because others are built on it");
                return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text));
            }
            Some(former)
        }
        _ => None,
    };
    let view = plain_view::define(session, create).await?;
    // The view has locked the hypertable, whose previous holder may have replaced its chunks.
    session.look_anew().await?;
    make(session, view, options, former).await?;
    let now = session.catalog().await;
    let aggregate = now.aggregate(view)?;
    if aggregate.finished.is_some() && query_of(&catalog, view).is_some_and(|old| Some(old) != query_of(&now, view)) {
        let coverage = Coverage { refreshed: CommitSeq::ZERO, ..aggregate.coverage.clone() };
        session.change(CatalogChange::SetCoverage { view, coverage }).await?;
    }
    if create.with_data {
        let hint = "Use WITH NO DATA if you do not want to refresh the continuous aggregate on creation.";
        let catalog = session.catalog().await;
        if !catalog.extent(catalog.aggregate(view)?).is_empty() {
            session.notice(Notice::notice(format!("refreshing continuous aggregate \"{name}\"")).hint(hint));
        }
        session.keep_up(Upkeep::Refresh(Refresh::new(view, TimeRanges::all(), Cause::Policy)), commits).await?;
    }
    Ok(())
}

fn query_of(catalog: &CatalogState, view: TableId) -> Option<&ViewQuery> {
    if let Relation::View(view) = catalog.relation_by_id(view)? { Some(&view.query) } else { None }
}

/// Of a view that a dump has made. The dump of an earlier release says how the times in the text of that view are to be read.
pub async fn adopt(session: &mut dyn Context, name: &Name, label: AggregateLabel) -> Result<()> {
    let AggregateLabel { materialized_only, compress, interval, has_values, reading, time_zone } = label;
    let catalog = session.catalog().await;
    let found = session.find(&catalog, name).ok_or_else(|| session.caller().no_relation(&catalog, name))?;
    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
    if let (Relation::View(view), Some(reading)) = (found, reading)
        && !reading.is_of(&session.query_context().await?.settings)
        && has_times(view)?
    {
        let text = format!("continuous aggregate \"{}\" was defined in another time zone or date style", view.name);
        let hint = "Times without an offset in its query were read as this session reads them. Check its definition.";
        session.notice(Notice::warning(SqlState::WARNING, &text).hint(hint));
    }
    if has_values {
        let text = format!("the dump lacks the values that continuous aggregate \"{}\" has kept", found.name());
        let notice = Notice::warning(SqlState::WARNING, text)
            .detail("Its buckets will be computed with today's joined rows and functions.")
            .hint("Use seriatim backup, or copy its rows and call import_buckets.");
        session.notice(notice);
    }
    let (materialized_only, compress) = (Some(materialized_only), Some(compress));
    // Earlier releases gave each day of an offset 24 hours.
    let (slicing, time_zone) = (interval.and_then(TimeSlicing::new), time_zone.or_else(|| Some("UTC".to_owned())));
    let options = Options { materialized_only, compress, slicing, time_zone, ..Options::default() };
    make(session, found.id(), &options, None).await
}

fn has_times(view: &ViewDef) -> Result<bool> {
    let mut found = false;
    view.query.bound()?.query.visit(&mut |part| {
        let is_time = matches!(part.ty.unlimited(), PgType::Date | PgType::Timestamp | PgType::Timestamptz);
        found |= is_time && matches!(part.as_constant(), Some(tree::Constant::Text(_)));
    });
    Ok(found)
}

/// An aggregate before its view is replaced.
pub(crate) struct Former {
    partials: Partials,
    layout: Layout,
    history: service::RowStream,
}

impl Former {
    pub(crate) async fn of(session: &mut dyn Context, catalog: &CatalogState, found: Relation<'_>) -> Result<Former> {
        locked(session, catalog, found).await?;
        let partials = Partials::open(session.host(), found.id()).await?;
        let (aggregate, context) = (&partials.aggregate, session.query_context().await?);
        let layout = Layout::of_view(aggregate.view, aggregate.source, &context)?;
        Ok(Former { history: partials.query(session.host(), Maintenance::History).await?, partials, layout })
    }

    /// The new aggregate takes over the table's name, with its policies, and what it can use of the partials.
    async fn give_way(
        mut self,
        session: &mut dyn Context,
        mut aggregate: ContinuousDef,
        layout: &Layout,
        mut table: TableDef,
    ) -> Result<()> {
        let (former, coverage) = (&self.partials.aggregate, &self.partials.aggregate.coverage);
        if former.source != aggregate.source {
            return Err(Error::unsupported("replacing a continuous aggregate by one over another source")
                .hint("Drop the continuous aggregate, and create it again."));
        }
        aggregate.coverage = Coverage { version: coverage.version + 1, ..coverage.clone() };
        let bucket_column = |aggregate: &ContinuousDef| aggregate.finished.map(|finished| finished.bucket_column);
        let moves_bucket = former.finished.is_some() && bucket_column(former) != bucket_column(&aggregate);
        let has_other_states = former.has_states() != aggregate.has_states();
        if moves_bucket || has_other_states || (!former.has_states() && former.bucket != aggregate.bucket) {
            if !coverage.irreplaceable().is_empty() {
                let text = "cannot change the form of a continuous aggregate that has history";
                return Err(wrong_state(text).detail("The new query could not use what is stored of dropped rows."));
            }
            let kept_from = coverage.kept_from.and_then(|_| first_bucket(layout, coverage));
            aggregate.coverage = Coverage { version: coverage.version + 1, kept_from, ..Coverage::default() };
            session.change(CatalogChange::Truncate(table.id)).await?;
            return put(session.host(), aggregate, table).await;
        }
        if !former.has_states() {
            // The columns of partials that it once had stay, because its chunks may be placed by one of them.
            table.columns.clone_from(&self.partials.table.columns);
            return put(session.host(), aggregate, self.placed_as_before(table)).await;
        }
        let (kept, imported) = self.partials.table.columns.split_at(self.layout.columns.len());
        table = with_imported_columns(table, imported.iter().cloned());
        let columns = layout.columns_in(&self.layout);
        let hides_bucket = !coverage.imported.is_empty() && layout.shown_bucket != self.layout.shown_bucket;
        if hides_bucket || (columns.is_none() && !coverage.irreplaceable().is_empty()) {
            let text = "cannot change the bucket, keys or conditions of a continuous aggregate that has history";
            return Err(wrong_state(text).detail("Rows that it was made of have been dropped."));
        }
        if !coverage.imported.is_empty() {
            session.notice(Notice::notice("imported buckets keep their values, and have NULL in new columns"));
        }
        if layout.stores_as(&self.layout) {
            table.columns.clone_from(&self.partials.table.columns);
            return put(session.host(), aggregate, self.placed_as_before(table)).await;
        }
        if columns.iter().flatten().any(Option::is_none) && !coverage.archived.is_empty() {
            session.notice(Notice::notice("new aggregate functions do not count the rows that were dropped before"));
        }
        // Where states are only appended, the partials stay as they are, with NULL in the new columns.
        if columns
            .as_ref()
            .is_some_and(|columns| columns.iter().take(kept.len()).copied().eq((0..kept.len()).map(Some)))
        {
            table.columns[..kept.len()].iter_mut().zip(kept).for_each(|(own, former)| own.ty.clone_from(&former.ty));
            aggregate.coverage.refreshed = CommitSeq::ZERO;
            return put(session.host(), aggregate, self.placed_as_before(table)).await;
        }
        let kept_from = coverage.kept_from.and_then(|_| first_bucket(layout, coverage));
        let (refreshed, stale) = (CommitSeq::ZERO, TimeRanges::default());
        aggregate.coverage =
            Coverage { refreshed, stale, kept_from, rows_count: 0, partials_count: 0, ..aggregate.coverage };
        session.change(CatalogChange::Truncate(table.id)).await?;
        put(session.host(), aggregate, table.clone()).await?;
        let Some(mut columns) = columns else { return Ok(()) };
        columns.extend((kept.len()..kept.len() + imported.len()).map(Some));
        while let Some(batch) = self.history.try_next().await? {
            let column = |(at, own): (&Option<usize>, &ColumnDef)| {
                at.map_or_else(|| new_null_array(&own.ty.arrow(), batch.num_rows()), |at| batch.column(at).clone())
            };
            let copied = columns.iter().zip(&table.columns).map(column).collect();
            Partials::write(session.host(), &table, copied).await?;
        }
        Ok(())
    }

    /// Chunks that stay need the space column that has placed their rows. The source may have got another one since.
    fn placed_as_before(&self, mut table: TableDef) -> TableDef {
        let space = self.partials.table.hypertable.as_ref().and_then(|own| own.space.clone());
        table.hypertable.iter_mut().for_each(|own| own.space.clone_from(&space));
        table
    }
}

/// The start of the layout's first bucket that the aggregate's own retention has left whole.
fn first_bucket(layout: &Layout, coverage: &Coverage) -> Option<i64> {
    layout.bucket.buckets_within(&coverage.kept()).iter().next().map(|kept| kept.start())
}

/// The catalog once nobody else changes the relation, which must be an aggregate of the session's.
pub(crate) async fn locked(
    session: &mut dyn Context,
    catalog: &CatalogState,
    found: Relation<'_>,
) -> Result<Arc<CatalogState>> {
    if !catalog.aggregates().contains_key(&found.id()) {
        return Err(wrong_object(format!("\"{}\" is not a continuous aggregate", found.name())));
    }
    session.check_owner_of("continuous aggregate", found.name(), found.owner()).await?;
    Partials::lock(session.host(), &finished::views_to_lock(catalog, found.id())).await
}

pub(crate) async fn make(
    session: &mut dyn Context,
    view: TableId,
    options: &Options,
    former: Option<Former>,
) -> Result<()> {
    let catalog = session.catalog().await;
    let (source, definition) = source_of(&catalog, view)?;
    if former.is_none() && matches!(source, Relation::Table(table) if table.security.is_enabled) {
        return Err(not_allowed("cannot create continuous aggregate on hypertable with row security")
            .hint("Disable row-level security on the hypertable, or use an ordinary view."));
    }
    let lower = catalog.aggregates().get(&source.id());
    // Its retention will wait for the aggregate, and queries of it will be answered from there.
    session
        .check_owner_of(
            if lower.is_some() { "continuous aggregate" } else { "hypertable" },
            source.name(),
            source.owner(),
        )
        .await?;
    let session_zone = session.query_context().await?.settings.time_zone;
    let time_zone = offset_zone::of(&catalog, definition, options.time_zone.as_ref().unwrap_or(&session_zone))?;
    let (layout, finished) = stored_form(session, &catalog, definition, source.id(), time_zone.as_deref()).await?;
    offset_zone::check_storable(&catalog, &layout.bucket)?;
    let hypertable =
        catalog.table_by_id(lower.map_or(source.id(), |lower| lower.hypertable)).expect("a view keeps what it reads");
    let mut table = partials_table(session, &layout, hypertable, former.as_ref().map(|former| &*former.partials.table));
    definition.owner.clone_into(&mut table.owner);
    options.apply(&mut table, &layout)?;
    let aggregate = ContinuousDef {
        view,
        source: source.id(),
        hypertable: hypertable.id,
        partials: table.id,
        bucket: layout.bucket.clone(),
        lower_buckets: lower
            .iter()
            .flat_map(|lower| lower.lower_buckets.iter().chain([&lower.bucket]))
            .cloned()
            .collect(),
        bucket_column: layout.bucket_column.filter(|_| finished.is_none_or(|it| it.count_column.is_some())),
        materialized_only: options
            .materialized_only
            .or(former.as_ref().map(|former| former.partials.aggregate.materialized_only))
            .unwrap_or(false),
        finished,
        reading: None,
        time_zone,
        coverage: Coverage::default(),
        layout: Default::default(),
    };
    match former {
        Some(former) => former.give_way(session, aggregate, &layout, table).await?,
        None => put(session.host(), aggregate, table).await?,
    }
    if let Some(Finished { bucket_column, .. }) = finished {
        let now = session.catalog().await;
        let mut aggregate = ContinuousDef::clone(now.aggregate(view)?);
        let table = with_value_columns(
            TableDef::clone(now.partials_of(&aggregate)),
            definition,
            aggregate.source,
            bucket_column,
        );
        aggregate.coverage.version += 1;
        put(session.host(), aggregate, table).await?;
    }
    // What no reader could plan is refused now.
    let all = Arc::new(Definition { view, query: definition.query.clone() });
    session.check_query(all, true).await?;
    Box::pin(finished::follow_definition(session.host(), view)).await?;
    if lower.is_some_and(|lower| lower.materialized_only && lower.finished.is_none()) {
        Partials::lock(session.host(), &[source.id()]).await?;
        finished::begin_if_needed(session.host(), source.id()).await?;
    }
    Ok(())
}

/// With the view itself.
fn source_of(catalog: &CatalogState, view: TableId) -> Result<(Relation<'_>, &ViewDef)> {
    let invalid = |detail| {
        not_allowed("invalid continuous aggregate view")
            .hint("Read exactly one hypertable or continuous aggregate in FROM, or use an ordinary materialized view.")
            .detail(detail)
    };
    let Some(Relation::View(view)) = catalog.relation_by_id(view) else { return Err(invalid("It is not a view.")) };
    let is_source = |read: &Relation<'_>| {
        matches!(read, Relation::Table(table) if table.hypertable.is_some())
            || catalog.aggregates().contains_key(&read.id())
    };
    match view
        .query
        .reads()
        .into_iter()
        .filter_map(|id| catalog.relation_by_id(id))
        .filter(is_source)
        .collect::<Vec<_>>()[..]
    {
        _ if temporary::is_temporary(&view.schema) => Err(invalid("It must not use temporary tables or views.")),
        [source] => Ok((source, view)),
        [] => Err(invalid("At least one hypertable should be used in the view definition.")),
        _ => Err(invalid("Only one hypertable or continuous aggregate is allowed in the view definition.")),
    }
}

/// The layout, and the finished rows if the aggregate has had such or can have no partials. Partials would not equal the aggregate
/// of their rows if a function could give another result later.
async fn stored_form(
    session: &mut dyn Context,
    catalog: &CatalogState,
    view: &ViewDef,
    source: TableId,
    zone: Option<&str>,
) -> Result<(Layout, Option<Finished>)> {
    let (context, calls) = (session.query_context().await?, Calls::of(catalog, view)?);
    let Some(shape) = Shape::of(view.query.bound()?, source) else {
        if calls.has_mutable_routine {
            return Err(not_allowed("only immutable functions supported in continuous aggregate view").hint(
                "Write one SELECT without window functions, DISTINCT and LIMIT, whose rows can be stored, and put a view on top of it.",
            ));
        }
        let layout = Layout::of_new_view(view.id, source, zone, &context)?;
        if finished::has_join(view) && catalog.keeps_history() {
            return Err(not_allowed(
                "a continuous aggregate with a join must be one SELECT without window functions, DISTINCT and LIMIT",
            )
            .detail("Its rows could not be stored, so a change of a joined table would rewrite its history.")
            .hint("Keep the GROUP BY in the aggregate, and put a view with the rest on top of it."));
        }
        return Ok((layout, None));
    };
    let (former, bucket_column) = (catalog.aggregates().get(&view.id), shape.bucket_column);
    let mut obstacle = None;
    if former.is_none_or(|former| former.has_states()) && !Calls::per_row(catalog, &shape).is_mutable() {
        let may_differ = calls.is_mutable() || calls.may_follow_zone || !calls.routines.is_empty();
        match Layout::of_new_view(view.id, source, zone, &context) {
            Ok(layout) => {
                let finished = Finished { bucket_column, count_column: Some(layout.first_state()) };
                return Ok((layout, former.and_then(|former| former.finished).and(Some(finished))));
            }
            Err(error) if error.code == SqlState::FEATURE_NOT_SUPPORTED && may_differ => obstacle = Some(error),
            Err(error) => return Err(error),
        }
    }
    let layout = Layout::of_buckets(view.id, source, zone, &context)?;
    // Whoever calls a function that is declared mutable expects this.
    if let Some(obstacle) = obstacle.filter(|_| !calls.is_mutable()) {
        session.notice(keeps_values(view, obstacle));
    }
    Ok((layout, Some(Finished { bucket_column, count_column: None })))
}

fn keeps_values(view: &ViewDef, obstacle: Error) -> Notice {
    let text = format!("continuous aggregate \"{}\" will show late rows only after a refresh", view.name);
    let cause = obstacle.detail.as_deref().unwrap_or("A key, a condition or an argument may depend on the session.");
    Notice::warning(SqlState::WARNING, text)
        .detail(format!("It keeps the values of each refresh, because its query can have no partials. {cause}"))
        .hint("Add a refresh policy with add_continuous_aggregate_policy().")
}

/// `ALTER MATERIALIZED VIEW … SET (…)`.
pub async fn alter(session: &mut dyn Context, name: &Name, if_exists: bool, options: &[DefElem]) -> Result<()> {
    session.check_writable("ALTER MATERIALIZED VIEW")?;
    let (options, catalog) = (Options::parse(options)?, session.catalog().await);
    let Some(found) = session.find(&catalog, name) else {
        return session.skip_missing(&catalog, name, if_exists, no_relation(name));
    };
    let now = locked(session, &catalog, found).await?;
    if options.continuous == Some(false) {
        return Err(not_allowed("cannot disable continuous aggregates").hint("Drop the aggregate with DROP MATERIALIZED VIEW, or stop its refreshes with remove_continuous_aggregate_policy."));
    }
    if let Some(notice) = options.given.granular_refresh_notice() {
        session.notice(notice);
    }
    let mut aggregate = ContinuousDef::clone(now.aggregate(found.id())?);
    let layout = Layout::of_view(aggregate.view, aggregate.source, &session.query_context().await?)?;
    let mut table = TableDef::clone(now.partials_of(&aggregate));
    options.apply(&mut table, &layout)?;
    let compression = table.hypertable.as_ref().and_then(|own| own.compression.clone());
    session.change(CatalogChange::SetCompression { table: table.id, compression }).await?;
    aggregate.materialized_only = options.materialized_only.unwrap_or(aggregate.materialized_only);
    aggregate.coverage.version += 1;
    put(session.host(), aggregate, table).await?;
    if options.materialized_only.is_some() {
        Box::pin(finished::follow_definition(session.host(), found.id())).await?;
    }
    Ok(())
}
