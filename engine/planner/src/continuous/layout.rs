//! What an aggregate's partials hold, as its definition implies it. It is derived anew by each process, and so it is a format on
//! disk: the same definition must give the same columns in every later version.
//!
//! ```text
//! bucket | late | keys, in the order of GROUP BY and then of the joins | count(*) | states, in the order of the calls
//! ```

use super::calls::StoredCall;
use super::grouping::{Grouping, Rows, any_part, is_of_source, source_column};
use super::immutable::is_immutable;
use super::{Aggregates, Rewriter, unsealed};
use crate::context::Scope;
use crate::prepare::Planner;
use crate::references::name_of;
use crate::state::session_state;
use crate::{QueryContext, Relation, Relations};
use arrow::datatypes::{DataType, Fields};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use definitions::Settings;
use definitions::continuous::{Bucket, ContinuousDef};
use functions::error::{from_datafusion, to_datafusion};
use functions::options::QueryMemory;
use proto::{Error, SqlState, TableId, TimeRanges};
use semantics::continuous::{bucket_of, rows_count};
use std::sync::Arc;
use tree::RelationName;
use tree::stack::with_large_stack;
use types::PgType;

#[derive(Debug, PartialEq)]
pub struct Layout {
    pub bucket: Bucket,
    /// As `ContinuousDef::bucket_column`.
    pub bucket_column: Option<usize>,
    /// The same, whatever else the rows of the view depend on. `None`: no aggregate can be built on it.
    shown_bucket: Option<usize>,
    /// Of the partials. A key that is a column of the source has its name.
    pub columns: Vec<(String, PgType)>,
    pub(super) time: Expr,
    pub(super) bucket_key: Expr,
    pub(super) filters: Vec<Expr>,
    pub(super) keys: Vec<Expr>,
    pub(super) states: Vec<Expr>,
    /// The calls that read nothing but the source.
    own_calls: Vec<Expr>,
    /// The source's columns, by whose names the expressions go.
    source: Fields,
}

impl Layout {
    /// Positions among `columns`.
    pub const START: usize = 0;
    pub(super) const LATE: usize = 1;
    pub const FIRST_KEY: usize = 2;

    /// Of a view that is, or is to become, an aggregate over `source`.
    ///
    /// # Errors
    /// TimescaleDB's for a query that cannot be one.
    pub fn of_view(view: TableId, source: TableId, context: &QueryContext) -> proto::Result<Layout> {
        let derived = |settings: Settings| {
            with_large_stack(|| derive(view, source, &QueryContext { settings, ..context.clone() }))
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

    /// The position of `count(*)`.
    pub fn first_state(&self) -> usize {
        Layout::FIRST_KEY + self.keys.len()
    }

    /// Whether the partials of one are those of the other.
    pub fn stores_as(&self, other: &Layout) -> bool {
        (&self.bucket_key, &self.filters, &self.keys, &self.states)
            == (&other.bucket_key, &other.filters, &other.keys, &other.states)
    }

    /// For each column, where the partials of `former` have it. `None`: they are of other groups.
    pub fn columns_in(&self, former: &Layout) -> Option<Vec<Option<usize>>> {
        let find =
            |exprs: &[Expr], first: usize, wanted: &Expr| Some(first + exprs.iter().position(|expr| expr == wanted)?);
        let keys = self.keys.iter().map(|key| find(&former.keys, Layout::FIRST_KEY, key)).collect::<Vec<_>>();
        let states = self.states.iter().map(|state| find(&former.states, former.first_state(), state));
        let same_groups = (&self.bucket_key, &self.filters, self.keys.len())
            == (&former.bucket_key, &former.filters, former.keys.len());
        (same_groups && !keys.contains(&None))
            .then(|| (0..Layout::FIRST_KEY).map(Some).chain(keys).chain(states).collect())
    }

    /// The spans whose live partials an earlier release may have computed from other buckets than `time_bucket` gives now. They
    /// count as dirty, also in a view that is `materialized_only`. `stored` has the times of the chunks of partials.
    pub fn outdated(&self, aggregate: &ContinuousDef, stored: &TimeRanges) -> TimeRanges {
        let former_rule = &aggregate.coverage.former_rule;
        if *former_rule != TimeRanges::all() {
            return former_rule.clone();
        }
        // Such a call may be about any column, so that no span is known to be unaffected.
        let has_zoned_call = |expr: &Expr| {
            any_part(expr, |part| bucket_of(part, &DataType::Null).is_some_and(|(bucket, _)| bucket.is_zoned()))
        };
        if self.keys.iter().chain(&self.filters).chain(&self.states).any(has_zoned_call) {
            return self.bucket.starts_of(stored);
        }
        let rows = self.bucket.buckets_around(stored);
        let below = aggregate.lower_buckets.iter().fold(TimeRanges::default(), |changed, lower| {
            lower.starts_of(&changed.union(&lower.changed_by_rule(&rows)))
        });
        self.bucket.spans_around(&below).union(&self.bucket.changed_by_rule(stored))
    }

    /// Whether its buckets are of a `date` or a `timestamp`, and have an offset with days.
    pub fn has_local_offset(&self) -> bool {
        bucket_of(&self.bucket_key, &DataType::Null).is_none()
    }

    fn of(grouping: &Grouping, time: Expr) -> Result<Layout> {
        let (schema, mut keys) = (&grouping.schema, grouping.source_keys());
        let time_type = time.get_type(schema)?;
        let bucket_of = |key| {
            bucket_of(key, &time_type)
                .filter(|(bucket, of)| **of == time && bucket.suits(&time_type))
                .map(|(bucket, _)| bucket)
        };
        let Some((bucket_key, bucket)) = grouping.keys.iter().find_map(|key| Some((key.clone(), bucket_of(key)?)))
        else {
            let error = Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "continuous aggregate view must include a valid time bucket function",
            );
            return Err(to_datafusion(error.hint("Group by time_bucket() of the time column, with constant arguments. For timestamptz, an offset of days needs a time zone; one of months is an origin.")));
        };
        keys.retain(|key| *key != bucket_key);
        let mut states = vec![rows_count()];
        for state in StoredCall::all_of(grouping)?.iter().flat_map(StoredCall::stored) {
            if !states.contains(&state) {
                states.push(state);
            }
        }
        let own_calls = grouping.calls.iter().filter(|call| is_of_source(call)).cloned().collect::<Vec<_>>();
        if ![&keys, &grouping.filters, &own_calls, &states].into_iter().flatten().all(|expr| is_immutable(expr, schema))
        {
            return Err(mutable());
        }
        let mut columns = vec![
            ("bucket".to_owned(), stored_type(&time, schema)?.unlimited().clone()),
            ("late".to_owned(), PgType::Bool),
        ];
        for (at, expr) in keys.iter().chain(&states).enumerate() {
            let kind = if at < keys.len() { "key" } else { "state" };
            let mut name = expr.try_as_col().map_or_else(|| format!("{kind}_{}", at + 1), |column| column.name.clone());
            while columns.iter().any(|(other, _)| *other == name) {
                name.push('_');
            }
            columns.push((name, stored_type(expr, schema)?));
        }
        let (filters, source) = (grouping.filters.clone(), schema.fields().clone());
        Ok(Layout {
            bucket,
            bucket_column: None,
            shown_bucket: None,
            columns,
            time,
            bucket_key,
            filters,
            keys,
            states,
            own_calls,
            source,
        })
    }
}

impl Rewriter<'_> {
    /// `Layout::outdated`, at the statement's snapshot.
    pub(super) fn outdated(&self, aggregate: &ContinuousDef, layout: &Layout) -> TimeRanges {
        if aggregate.coverage.former_rule.is_empty() {
            return TimeRanges::default();
        }
        let stored = match self.aggregates.unchecked(&RelationName::unchecked(aggregate.partials)) {
            Some(Relation::Table { chunks, .. }) => chunks.iter().map(|chunk| chunk.time).collect(),
            _ => TimeRanges::default(),
        };
        layout.outdated(aggregate, &stored)
    }

    /// As `derive`, with the precision of decimals and the element type of arrays that the partials have. Another release may have
    /// chosen different ones for the same values.
    pub(super) fn stored_layout(&self, aggregate: &ContinuousDef) -> Result<(Layout, LogicalPlan)> {
        let (mut layout, source) = derive(aggregate.view, aggregate.source, &self.scope.context)?;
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

/// The layout, and the source as the view reads it.
fn derive(view: TableId, source: TableId, context: &QueryContext) -> Result<(Layout, LogicalPlan)> {
    let scope =
        Scope::new(&QueryContext { relations: Arc::new(Unchecked(Arc::clone(&context.relations))), ..context.clone() });
    derive_in(view, source, &session_state(&context.settings, QueryMemory::default()), &scope)
}

/// As `derive`, with the privileges and policies of `scope`.
pub(super) fn derive_in(
    view: TableId,
    source: TableId,
    state: &SessionState,
    scope: &Scope,
) -> Result<(Layout, LogicalPlan)> {
    let rewriter = Rewriter::new(state, scope)?;
    let Some(Relation::View { query, .. }) = scope.relation(&RelationName::unchecked(view)) else {
        return Err(invalid("Its view is gone."));
    };
    let plan = Planner::new(state, scope).and_then(|planner| planner.view(view, &query));
    let plan = unsealed(plan.map_err(to_datafusion)?, state)?;
    let (mut found, mut has_groups) = (None, false);
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Aggregate(groups) = node {
            has_groups = true;
            found = Grouping::of(groups, state, &|node| rewriter.reference(node) == Some((view, source)));
        }
        Ok(if found.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    let grouping = found.ok_or_else(|| match has_groups {
        true => invalid("Below its GROUP BY there may be conditions, inner joins and left joins with the hypertable on the left: no windows, limits, grouping sets, set-returning or volatile functions, and no functions that need the session."),
        false => {
            let error = Error::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid continuous aggregate query");
            to_datafusion(error.hint("Include at least one aggregate function and a GROUP BY clause with time bucket."))
        }
    })?;
    let time = match (&grouping.source, rewriter.aggregates.all().get(&source)) {
        (LogicalPlan::TableScan(scan), _) => {
            scope.relation(&name_of(&scan.table_name)).and_then(|relation| Some(relation.table()?.time_column()?.0))
        }
        (_, Some(lower)) if lower.bucket_column.is_none() => {
            derive_in(lower.view, lower.source, state, scope)?.0.shown_bucket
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
    Ok((layout, grouping.source))
}

/// The time that a column of the source holds.
fn time_in(field: &arrow::datatypes::Field) -> Expr {
    let column = source_column(field.name());
    if PgType::from_field(field) == Some(PgType::Uuid) { functions::uuid_v7::time_of(column) } else { column }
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

pub(super) fn stored_type(expr: &Expr, schema: &DFSchema) -> Result<PgType> {
    let (_, field) = expr.to_field(schema)?;
    let is_storable = |ty: &PgType| match ty {
        PgType::Array(element) if matches!(element.unlimited(), PgType::Array(_) | PgType::Interval) => false,
        _ => !ty.has_fields(),
    };
    PgType::from_field(&field)
        .filter(is_storable)
        .ok_or_else(|| invalid(format!("Values of type {} cannot be stored.", field.data_type())))
}

pub(super) fn invalid(detail: impl Into<String>) -> DataFusionError {
    to_datafusion(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid continuous aggregate query").hint("Group the hypertable by time_bucket() with plain aggregates, and compute the rest in a view on top of the aggregate.").detail(detail))
}

fn mutable() -> DataFusionError {
    let error =
        Error::new(SqlState::FEATURE_NOT_SUPPORTED, "only immutable functions supported in continuous aggregate view");
    to_datafusion(error.hint("Keys, conditions and arguments must not depend on the current time, nor on the session's time zone: name one with AT TIME ZONE."))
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
