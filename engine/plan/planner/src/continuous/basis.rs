//! What a cached plan has assumed of continuous aggregates. A plan that reads partials holds the ranges of time that were dirty, so it
//! is right only until a write, a refresh or a new chunk changes them.

use super::matching;
use crate::context::{Relation, Scope};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use definitions::continuous::{Bucket, ContinuousDef};
use proto::{TableId, TimeRanges};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::RelationName;

pub(crate) enum Basis {
    /// The partials of the aggregates that could not answer.
    Unused(Vec<TableId>),
    /// Also the tables that the plan scans as `RelationName::Chunks`.
    Used(Vec<Status>, Vec<TableId>),
}

/// All that the rewriter reads of one aggregate.
#[derive(PartialEq)]
pub(crate) struct Status {
    aggregate: Arc<ContinuousDef>,
    dirty: TimeRanges,
    /// Of the chunks of its hypertable and of its partials.
    times: [TimeRanges; 2],
}

/// The range of time of a query of a hypertable, as far as its plan depends on it: which spans of an aggregate lie wholly in it, and
/// which it touches. So a range that moves with `now()` needs a new plan only when it enters another bucket.
pub(crate) struct Window {
    filters: Vec<Expr>,
    time: Expr,
    bucket: Bucket,
    spans: [TimeRanges; 2],
}

impl Window {
    /// `filters` leave these `times`.
    pub(super) fn new(filters: Vec<Expr>, time: &Expr, bucket: &Bucket, times: &TimeRanges) -> Window {
        Window { filters, time: time.clone(), bucket: bucket.clone(), spans: spans(bucket, times) }
    }

    /// Whether it is the same with these values of the plan's parameters.
    pub fn holds_for(&self, values: &[ScalarValue]) -> bool {
        matching::window(&self.filters, &self.time, values)
            .is_some_and(|times| spans(&self.bucket, &times) == self.spans)
    }
}

fn spans(bucket: &Bucket, times: &TimeRanges) -> [TimeRanges; 2] {
    [bucket.spans_within(times), bucket.spans_around(times)]
}

impl Basis {
    /// Calls `rewrite`, which also tells whether it has used an aggregate. The basis is read first, so a change in between can only
    /// outdate the plan.
    pub fn of<T, E>(scope: &Scope, rewrite: impl FnOnce() -> Result<(T, bool), E>) -> Result<(T, Basis), E> {
        let statuses = statuses(scope);
        let (rewritten, is_used) = rewrite()?;
        let scanned = |(name, _)| if let RelationName::Chunks(table) = name { Some(table) } else { None };
        let basis = match is_used {
            true => Basis::Used(statuses, scope.used().into_iter().filter_map(scanned).collect()),
            false => Basis::Unused(statuses.iter().map(|status| status.aggregate.partials).collect()),
        };
        Ok((rewritten, basis))
    }

    pub fn is_used(&self) -> bool {
        matches!(self, Basis::Used(..))
    }

    /// Whether it is that of this run, too. If so, `scope` gets the tables that the rewriter had brought.
    pub fn holds_in(&self, scope: &Scope) -> bool {
        match self {
            Basis::Unused(partials) => candidates(scope).map(|aggregate| &aggregate.partials).eq(partials),
            Basis::Used(known, tables) => {
                let bring = |id: &TableId| table(*id, scope).map(|table| scope.bring(RelationName::Chunks(*id), table));
                *known == statuses(scope) && tables.iter().all(|id| bring(id).is_some())
            }
        }
    }
}

fn statuses(scope: &Scope) -> Vec<Status> {
    let Some(aggregates) = scope.context.relations.aggregates() else { return Vec::new() };
    let times = |id| match table(id, scope) {
        Some(Relation::Table { chunks, .. }) => chunks.times(),
        _ => TimeRanges::default(),
    };
    let status = |aggregate: &Arc<ContinuousDef>| Status {
        aggregate: Arc::clone(aggregate),
        dirty: aggregates.dirty(aggregate),
        times: [aggregate.hypertable, aggregate.partials].map(times),
    };
    candidates(scope).map(status).collect()
}

fn table(id: TableId, scope: &Scope) -> Option<Relation> {
    scope.context.relations.aggregates()?.unchecked(&RelationName::unchecked(id))
}

/// The aggregates that a statement over the relations of `scope` may read.
pub(super) fn candidates(scope: &Scope) -> impl Iterator<Item = &Arc<ContinuousDef>> {
    let mut found = BTreeMap::new();
    if let Some(aggregates) = scope.context.relations.aggregates().filter(|aggregates| !aggregates.all().is_empty()) {
        for table in scope.tables_read() {
            found.extend(
                aggregates.using(table).into_iter().filter(|it| it.hypertable == table).map(|it| (it.view, it)),
            );
        }
    }
    found.into_values()
}
