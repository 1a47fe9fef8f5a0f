//! Derives the layout of an aggregate by planning its view.

use super::answer_from_aggregates::Rewriter;
use super::grouping::{Grouping, Rows, invalid, is_of_source, source_column};
use super::immutable::is_immutable;
use super::layout::{Layout, mutable};
use crate::context::{Aggregates, QueryContext, Relation, Relations, Scope};
use crate::prepare::Planner;
use crate::scans::references::name_of;
use crate::state::{session_state, unsealed};
use arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan};
use definitions::Settings;
use definitions::continuous::{ContinuousDef, Shape};
use definitions::view::ViewQuery;
use functions::error::{from_datafusion, raise};
use functions::options::QueryMemory;
use proto::{Error, SqlState, TableId, TimeRanges};
use semantics::plans::PlanWalk;
use std::sync::Arc;
use tree::RelationName;
use tree::stack::with_large_stack;
use types::PgType;

impl Layout {
    /// Of a view that is, or is to become, an aggregate over `source`.
    ///
    /// # Errors
    /// TimescaleDB's for a query that cannot be one.
    pub fn of_view(view: TableId, source: TableId, context: &QueryContext) -> proto::Result<Layout> {
        Layout::checked(view, source, false, None, context)
    }

    /// As `of_view`, for a query that is being defined. `zone` is going to be the aggregate's `time_zone`.
    ///
    /// # Errors
    /// As `of_view`.
    pub fn of_new_view(
        view: TableId,
        source: TableId,
        zone: Option<&str>,
        context: &QueryContext,
    ) -> proto::Result<Layout> {
        Layout::checked(view, source, false, zone, context)
    }

    /// As `of_new_view`, for an aggregate that is going to have no partials.
    ///
    /// # Errors
    /// TimescaleDB's for a bucket that is not valid.
    pub fn of_buckets(
        view: TableId,
        source: TableId,
        zone: Option<&str>,
        context: &QueryContext,
    ) -> proto::Result<Layout> {
        Layout::checked(view, source, true, zone, context)
    }

    fn checked(
        view: TableId,
        source: TableId,
        only_buckets: bool,
        zone: Option<&str>,
        context: &QueryContext,
    ) -> proto::Result<Layout> {
        let derived = |settings: Settings| {
            with_large_stack(|| derive(view, source, only_buckets, zone, &QueryContext { settings, ..context.clone() }))
                .map_err(from_datafusion)
        };
        let (layout, _) = derived(context.settings.clone())?;
        // Constants are folded by now. Those that were none show in another session.
        let (time_zone, now_us) = ("ODD-13:47".to_owned(), context.settings.now_us - 47_123_456_789_012);
        let (other, _) = derived(Settings { time_zone, now_us, user: String::new(), ..context.settings.clone() })?;
        if !layout.stores_as(&other) || layout.own_calls != other.own_calls {
            return Err(from_datafusion(mutable()));
        }
        Ok(layout)
    }
}

impl Rewriter<'_> {
    /// `Layout::outdated`, at the statement's snapshot.
    pub(super) fn outdated(&self, aggregate: &ContinuousDef, layout: &Layout) -> TimeRanges {
        if aggregate.coverage.former_rule.is_empty() {
            return TimeRanges::default();
        }
        let stored = match self.aggregates.unchecked(&RelationName::unchecked(aggregate.partials)) {
            Some(Relation::Table { chunks, .. }) => chunks.times(),
            _ => TimeRanges::default(),
        };
        layout.outdated(aggregate, &stored)
    }

    /// As `derive`, with the precision of decimals and the element type of arrays that the partials have. Another release may have
    /// chosen different ones for the same values.
    pub(super) fn stored_layout(&self, aggregate: &ContinuousDef) -> Result<(Layout, LogicalPlan)> {
        let (mut layout, source) = derive(aggregate.view, aggregate.source, false, None, &self.scope.context)?;
        let partials = self.aggregates.unchecked(&RelationName::unchecked(aggregate.partials));
        let stored = partials.iter().filter_map(Relation::table).flat_map(|table| &table.columns);
        for ((_, ty), stored) in layout.columns.iter_mut().zip(stored) {
            let holds_same_values = match (ty.arrow(), stored.ty.arrow()) {
                (DataType::Decimal128(_, scale), DataType::Decimal128(_, stored_scale)) => scale == stored_scale,
                (derived, stored) => derived != stored && derived.equals_datatype(&stored),
            };
            if holds_same_values {
                ty.clone_from(&stored.ty);
            }
        }
        Ok((layout, source))
    }

    pub(super) fn layout(&self, aggregate: &ContinuousDef, source: &LogicalPlan) -> Result<Arc<Layout>> {
        let known = aggregate.layout.get::<Layout>();
        if let Some(known) = known.filter(|known| known.source == *source.schema().fields()) {
            return Ok(known);
        }
        self.layout_anew(aggregate)
    }

    pub(super) fn layout_anew(&self, aggregate: &ContinuousDef) -> Result<Arc<Layout>> {
        let layout = Arc::new(self.stored_layout(aggregate)?.0);
        aggregate.layout.set(&layout);
        Ok(layout)
    }
}

/// The layout, and the source as the view reads it. `only_buckets` is implied for an aggregate that has no partials.
fn derive(
    view: TableId,
    source: TableId,
    only_buckets: bool,
    new_zone: Option<&str>,
    context: &QueryContext,
) -> Result<(Layout, LogicalPlan)> {
    let mut scope =
        Scope::new(&QueryContext { relations: Arc::new(Unchecked(Arc::clone(&context.relations))), ..context.clone() });
    scope.new_offset_zone = new_zone.map(|zone| (view, zone.to_owned()));
    derive_in(view, source, only_buckets, &session_state(&context.settings, QueryMemory::default()), &scope)
}

/// As `derive`, with the privileges and policies of `scope`.
pub(super) fn derive_in(
    view: TableId,
    source: TableId,
    only_buckets: bool,
    state: &SessionState,
    scope: &Scope,
) -> Result<(Layout, LogicalPlan)> {
    let rewriter = Rewriter::new(state, scope)?;
    let Some(Relation::View { query, .. }) = scope.relation(&RelationName::unchecked(view)) else {
        return Err(invalid("Its view is gone."));
    };
    let known = rewriter.aggregates.all().get(&view);
    let query = match only_buckets || known.is_some_and(|known| !known.has_states()) {
        true => {
            let shape = Shape::of(query.bound().map_err(raise)?, source);
            ViewQuery::new(shape.ok_or_else(|| invalid("Its rows cannot be stored bucket by bucket."))?.buckets())
        }
        false => query,
    };
    let (plan, grouping) = view_grouping(view, source, &query, state, scope)?;
    let time = match (&grouping.source, rewriter.aggregates.all().get(&source)) {
        (LogicalPlan::TableScan(scan), _) => {
            scope.relation(&name_of(&scan.table_name)).and_then(|relation| Some(relation.table()?.time_column()?.0))
        }
        (_, Some(lower)) if lower.finished.is_some() => lower.finished.and_then(|finished| finished.bucket_column),
        (_, Some(lower)) if lower.bucket_column.is_none() => {
            derive_in(lower.view, lower.source, false, state, scope)?.0.shown_bucket
        }
        (_, lower) => lower.and_then(|lower| lower.bucket_column),
    };
    let time = time.ok_or_else(|| {
        invalid(
            "The continuous aggregate that it reads must show its bucket, and have no windows, limits or gap filling.",
        )
    })?;
    let mut layout = Layout::of(&grouping, time_in(grouping.schema.field(time)))?;
    if let Some((at, is_tracked)) = bucket_column(&plan, &grouping, &layout.bucket_key) {
        (layout.shown_bucket, layout.bucket_column) = (Some(at), is_tracked.then_some(at));
    }
    if let Some(finished) = known.and_then(|known| known.finished) {
        layout.shown_bucket = finished.bucket_column;
    }
    Ok((layout, grouping.source))
}

/// The plan of the view's `query`, and the `GROUP BY` in it that reads the source.
pub(super) fn view_grouping(
    view: TableId,
    source: TableId,
    query: &ViewQuery,
    state: &SessionState,
    scope: &Scope,
) -> Result<(LogicalPlan, Grouping)> {
    let rewriter = Rewriter::new(state, scope)?;
    let plan = Planner::new(state, scope).and_then(|planner| planner.view(view, query));
    let plan = unsealed(plan.map_err(raise)?, state, Vec::new(), None)?;
    let (mut found, mut has_groups) = (None, false);
    // DISTINCT ON is a grouping in the plan too.
    query.bound().map_err(raise)?.query.visit_queries(&mut |query| {
        has_groups |= matches!(&query.body, tree::Body::Select(select) if select.grouping.is_some());
    });
    plan.visit_nested(&mut |node| {
        if let LogicalPlan::Aggregate(groups) = node {
            found = Grouping::of(groups, state, &|node| rewriter.reference(node) == Some((view, source)));
        }
        Ok(if found.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    let grouping = found.filter(|_| has_groups).ok_or_else(|| match has_groups {
        true => invalid("Below its GROUP BY there may be conditions, inner joins and left joins with the hypertable on the left: no windows, limits, grouping sets, set-returning or volatile functions, and no functions that need the session."),
        false => {
            let error = Error::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid continuous aggregate query");
            raise(error.hint("Include at least one aggregate function and a GROUP BY clause with time bucket."))
        }
    })?;
    Ok((plan, grouping))
}

/// The time that a column of the source holds.
fn time_in(field: &arrow::datatypes::Field) -> Expr {
    let column = source_column(field.name());
    if PgType::from_field(field) == Some(PgType::Uuid) { functions::time::uuid_v7::time_of(column) } else { column }
}

/// With whether the rows of the view depend on nothing but the source's rows in their bucket.
fn bucket_column(view: &LogicalPlan, grouping: &Grouping, bucket_key: &Expr) -> Option<(usize, bool)> {
    let rows = Rows::of(
        view,
        &|node| matches!(node, LogicalPlan::Aggregate(groups) if Arc::ptr_eq(&groups.schema, &grouping.output)),
    )?;
    let schema = DFSchema::try_from_qualified_schema(super::grouping::SOURCE, grouping.output.as_arrow()).ok()?;
    let is_local =
        rows.columns.iter().chain(&rows.filters).all(|expr| is_of_source(expr) && is_immutable(expr, &schema));
    let bucket = source_column(schema.field(grouping.keys.iter().position(|key| key == bucket_key)?).name());
    let has_no_joins = rows.steps.is_empty() && grouping.steps.is_empty();
    let is_tracked = is_local && has_no_joins && grouping.keys.iter().chain(&grouping.calls).all(is_of_source);
    Some((rows.columns.iter().position(|column| *column == bucket)?, is_tracked))
}

/// Planning a definition reads no row.
struct Unchecked(Arc<dyn Relations>);

impl Relations for Unchecked {
    fn relation(&self, name: &RelationName) -> Option<Relation> {
        self.0.aggregates()?.unchecked(name)
    }

    fn catalog(&self) -> Option<&dyn binder::Catalog> {
        self.0.catalog()
    }

    fn aggregates(&self) -> Option<&dyn Aggregates> {
        self.0.aggregates()
    }
}
