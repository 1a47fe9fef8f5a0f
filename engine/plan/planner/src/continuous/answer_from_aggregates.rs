//! Finds each GROUP BY that a continuous aggregate must or may answer, and chooses the aggregate.
//! ```text
//! SELECT time_bucket('1 day', time), avg(v) FROM readings GROUP BY 1
//! Aggregate by day: avg(v)   =>   Aggregate by day: merge
//!   Scan readings                   Union (hourly partials), (readings where those are dirty)
//! ```
//! It is valid when `matching` finds that the groups and their calls can be computed from those of the aggregate.

use super::answer::Answer;
use super::basis::{Window, candidates};
use super::grouping::{Grouping, invalid, replaced};
use super::guards::behind_barrier;
use super::layout::Layout;
use super::matching::{self, Match};
use crate::context::{Aggregates, Relation, Scope};
use crate::scans::references::{name_of, reference};
use crate::state::unsealed;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan};
use definitions::AggregateUse;
use definitions::continuous::ContinuousDef;
use functions::error::raise;
use hyperfunctions::Accuracy;
use optimizer::rewrites::stages;
use proto::{Error, Shortcut, TableId, TimeRanges};
use semantics::continuous::in_ranges;
use semantics::plans::{PlanWalk, TreeWalk, any_node, filtered};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use tree::{Reader, RelationName};

/// A query of the hypertable is not answered from partials that stand for fewer rows.
const ROWS_PER_PARTIAL_MIN: f64 = 4.0;

/// An analyzed plan with answers from aggregates.
pub(crate) struct Rewritten {
    pub plan: LogicalPlan,
    /// One for each aggregate that can answer a GROUP BY over its hypertable, whether it does or not.
    pub windows: Vec<Window>,
}

/// `None`: no aggregate can answer. `values` are those of the parameters of a generic plan.
///
/// # Errors
/// Of analysis.
pub(crate) fn answer_from_aggregates(
    plan: &LogicalPlan,
    values: &[ScalarValue],
    state: &SessionState,
    scope: &Scope,
) -> Result<Option<Rewritten>> {
    if candidates(scope).next().is_none() || !any_node(plan, |node| matches!(node, LogicalPlan::Aggregate(_))) {
        return Ok(None);
    }
    let rewriter = Rewriter { values, ..Rewriter::new(state, scope)? };
    let source =
        |it: &Arc<ContinuousDef>| reference(&RelationName::Id { id: it.source, reader: Reader::OwnerOf(it.view) });
    let sources = candidates(scope).map(source).collect();
    let plan = rewriter.rewritten(unsealed(plan.clone(), state, sources, None)?, Freshness::AsDeclared)?;
    let windows = rewriter.windows.take();
    let sealed = (!windows.is_empty() || rewriter.reads_view.get())
        .then(|| stages::after_analysis(plan, state.config_options()));
    Ok(sealed.transpose()?.map(|plan| Rewritten { plan, windows }))
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Freshness {
    AsDeclared,
    /// Also of views that are `materialized_only`: as an aggregate reads the one below it. Finished rows are read as they are.
    RealTime,
}

pub(super) struct Rewriter<'a> {
    state: &'a SessionState,
    pub scope: &'a Scope,
    pub aggregates: &'a dyn Aggregates,
    reads_view: Cell<bool>,
    /// The plan computes partials. It cannot call the session, and reads only the finished rows of a lower aggregate that has such.
    is_refresh: bool,
    values: &'a [ScalarValue],
    windows: RefCell<Vec<Window>>,
}

impl<'a> Rewriter<'a> {
    pub fn new(state: &'a SessionState, scope: &'a Scope) -> Result<Rewriter<'a>> {
        let aggregates = scope.context.relations.aggregates().ok_or_else(|| {
            raise(Error::unsupported("continuous aggregates here").hint("Run the aggregate's query on its hypertable."))
        })?;
        Ok(Rewriter {
            state,
            scope,
            aggregates,
            reads_view: Cell::new(false),
            is_refresh: false,
            values: &[],
            windows: RefCell::default(),
        })
    }

    pub fn for_refresh(state: &'a SessionState, scope: &'a Scope) -> Result<Rewriter<'a>> {
        Ok(Rewriter { is_refresh: true, ..Rewriter::new(state, scope)? })
    }

    pub fn rewritten(&self, plan: LogicalPlan, freshness: Freshness) -> Result<LogicalPlan> {
        plan.change_nested_down(&mut |node| {
            if let Some(aggregate) = self.reader_of(&node) {
                if !aggregate.has_states() {
                    let rows = self.covered_rows(aggregate, node, freshness)?;
                    return Ok(Transformed::new(rows, true, TreeNodeRecursion::Jump));
                }
                // Without partials its history would be missing.
                return Err(self.unanswerable(aggregate, "it reads its source outside of its GROUP BY"));
            }
            let LogicalPlan::Aggregate(groups) = &node else { return Ok(Transformed::no(node)) };
            let answer = match Grouping::of(groups, self.state, &|node| {
                self.reader_of(node).is_some_and(ContinuousDef::has_states)
            }) {
                Some(grouping) => Some(self.of_view(&grouping, freshness)?),
                None => {
                    self.scope.shortcuts().try_attempt(Shortcut::ContinuousAggregates, || self.of_hypertable(groups))?
                }
            };
            Ok(answer.map_or_else(|| Transformed::no(node), Transformed::yes))
        })
        .data()
    }

    /// The view in which this node stands for a table or for the view of an aggregate, and which.
    pub fn reference(&self, node: &LogicalPlan) -> Option<(TableId, TableId)> {
        let (reference, is_view) = match node {
            LogicalPlan::TableScan(scan) => (&scan.table_name, false),
            LogicalPlan::SubqueryAlias(view) => (&view.alias, true),
            _ => return None,
        };
        let RelationName::Id { id, reader: Reader::OwnerOf(view) } = name_of(reference) else { return None };
        (!is_view || self.aggregates.all().contains_key(&id)).then_some((view, id))
    }

    /// The aggregate whose view reads its source in this node.
    fn reader_of(&self, node: &LogicalPlan) -> Option<&'a ContinuousDef> {
        let (view, read) = self.reference(node)?;
        self.aggregates.all().get(&view).map(Arc::as_ref).filter(|aggregate| aggregate.source == read)
    }

    pub fn unanswerable(&self, aggregate: &ContinuousDef, why: &str) -> datafusion::error::DataFusionError {
        let name = self.aggregates.name(aggregate.view);
        invalid(format!("\"{name}\" cannot be answered from what it stores: {why}."))
    }

    fn of_view(&self, grouping: &Grouping, freshness: Freshness) -> Result<LogicalPlan> {
        let aggregate = self.reader_of(&grouping.source).expect("the grouping was found by it");
        let matched = |layout: Arc<Layout>| {
            let found = Match::of(grouping, &layout, &TimeRanges::all(), &self.scope.context.settings.time_zone);
            found.map(|found| (found, layout)).map_err(|why| self.unanswerable(aggregate, why))
        };
        // The known layout may call a routine by a name that it no longer has.
        let (found, layout) =
            matched(self.layout(aggregate, &grouping.source)?).or_else(|_| matched(self.layout_anew(aggregate)?))?;
        if !found.time_filters.is_empty() {
            return Err(self.unanswerable(aggregate, "it reads its source with different conditions"));
        }
        self.reads_view.set(true);
        let (computed, reads_source) = self.covered(aggregate, freshness);
        let dirty = if reads_source { self.aggregates.dirty(aggregate) } else { TimeRanges::default() };
        let raw = dirty.union(&self.outdated(aggregate, &layout)).intersection(&computed);
        let (raw, ignored) = (raw.without(&aggregate.closed_spans()), aggregate.coverage.history.clone());
        let (live, history) = (computed.without(&raw), computed.intersection(&aggregate.coverage.archived));
        self.answered(Answer { aggregate, layout, grouping, found, live, history, raw, ignored })
    }

    /// The buckets in which the view's query is computed, and whether its dirty spans are read from the source.
    fn covered(&self, aggregate: &ContinuousDef, freshness: Freshness) -> (TimeRanges, bool) {
        let computed = aggregate.coverage.computed();
        if let Some(finishing) = self.scope.finishing.as_ref().filter(|it| it.view == aggregate.view) {
            return (computed.intersection(&finishing.buckets), finishing.reads_source);
        }
        match aggregate.finished {
            None => (computed, !aggregate.materialized_only || freshness == Freshness::RealTime),
            Some(_) if aggregate.materialized_only || self.is_refresh => (TimeRanges::default(), false),
            Some(_) => {
                let later = aggregate.bucket.buckets_from(aggregate.coverage.watermark.unwrap_or(i64::MIN));
                (computed.intersection(&later), true)
            }
        }
    }

    /// The rows of `source` that the view of an aggregate without partials groups.
    fn covered_rows(
        &self,
        aggregate: &ContinuousDef,
        source: LogicalPlan,
        freshness: Freshness,
    ) -> Result<LogicalPlan> {
        self.reads_view.set(true);
        let columns = source.schema().columns();
        let time = replaced(self.layout(aggregate, &source)?.time.clone(), |part| {
            let name = &part.try_as_col()?.name;
            columns.iter().find(|column| column.name == *name).cloned().map(Expr::Column)
        });
        let source = source.map_children(|lower| self.rewritten(lower, Freshness::RealTime).map(Transformed::yes))?;
        let counted = self.covered(aggregate, freshness).0.without(&aggregate.coverage.history);
        filtered(source.data, vec![in_ranges(time, &counted)])
    }

    /// Automatic use.
    fn of_hypertable(&self, groups: &Aggregate) -> Result<Option<LogicalPlan>> {
        let settings = &self.scope.context.settings;
        let accuracy = match settings.aggregates {
            AggregateUse::On => Accuracy::Rounded,
            AggregateUse::Exact => Accuracy::Exact,
            AggregateUse::Off => return Ok(None),
        };
        let Some(grouping) = Grouping::of(groups, self.state, &|node| self.aggregates_of(node).is_some()) else {
            self.note_unfit_guard(groups);
            return Ok(None);
        };
        let (aggregates, times) = self.aggregates_of(&grouping.source).expect("the grouping was found by it");
        let (mut answers, mut reasons) = (Vec::new(), Vec::new());
        for aggregate in aggregates {
            match self.automatic(aggregate, &grouping, &times, accuracy) {
                Ok(answer) => answers.push(answer),
                Err(why) => reasons.push(format!("{} is not used: {why}", self.aggregates.name(aggregate.view))),
            }
        }
        let cost = |answer: &Answer<'_>| {
            answer.raw.length() as f64 + answer.live.length() as f64 / rows_per_partial(answer.aggregate)
        };
        let best = answers.into_iter().min_by(|a, b| cost(a).total_cmp(&cost(b)));
        if best.is_none() {
            reasons.into_iter().for_each(|why| self.scope.note(why));
        }
        best.map(|answer| self.answered(answer)).transpose()
    }

    /// Tells EXPLAIN if the GROUP BY has no normal form only because of what is behind a security barrier.
    fn note_unfit_guard(&self, groups: &Aggregate) {
        let hidden = |node: &LogicalPlan| {
            let below = std::iter::successors(behind_barrier(node), |node| node.inputs().first().copied());
            below
                .take_while(|node| !matches!(node, LogicalPlan::Aggregate(_)))
                .find_map(|node| self.aggregates_of(node))
        };
        let Some(grouping) = Grouping::of(groups, self.state, &|node| hidden(node).is_some()) else { return };
        for aggregate in hidden(&grouping.source).into_iter().flat_map(|(aggregates, _)| aggregates) {
            let why = "a row security policy or a security barrier must be evaluated for each row";
            self.scope.note(format!("{} is not used: {why}", self.aggregates.name(aggregate.view)));
        }
    }

    /// Those over the table that this node scans, if it has any, and the times of its chunks.
    fn aggregates_of(&self, node: &LogicalPlan) -> Option<(Vec<&'a ContinuousDef>, TimeRanges)> {
        let (LogicalPlan::TableScan(scan), None) = (node, self.reader_of(node)) else { return None };
        let name = Some(name_of(&scan.table_name))
            .filter(|name| !matches!(name, RelationName::Chunks(_) | RelationName::ListedChunks(..)))?;
        let Relation::Table { def, chunks } = self.scope.relation(&name)? else { return None };
        let aggregates = self
            .aggregates
            .using(def.id)
            .into_iter()
            .map(Arc::as_ref)
            .filter(|aggregate| aggregate.source == def.id && aggregate.has_states())
            .collect::<Vec<_>>();
        (!aggregates.is_empty()).then(|| (aggregates, chunks.times()))
    }

    fn automatic<'b>(
        &self,
        aggregate: &'b ContinuousDef,
        grouping: &'b Grouping,
        times: &TimeRanges,
        accuracy: Accuracy,
    ) -> Result<Answer<'b>, &'static str> {
        let layout = self.layout(aggregate, &grouping.source).map_err(|_| "its definition cannot be planned")?;
        let found = Match::of(grouping, &layout, times, &self.scope.context.settings.time_zone)?;
        let exact = matching::window(&found.time_filters, &layout.time, self.values)
            .ok_or("a condition is not about its keys")?;
        if found.calls.iter().any(|call| call.accuracy() > accuracy) {
            return Err("merged states would give another result, or save nothing");
        }

        // The raw rows are filtered by the query's own conditions too, so whole spans do for all values that fall into them.
        let wanted = if self.values.is_empty() { exact.clone() } else { aggregate.bucket.spans_around(&exact) };
        self.windows.borrow_mut().push(Window::new(
            found.time_filters.clone(),
            &layout.time,
            &aggregate.bucket,
            &exact,
        ));
        let clean = aggregate
            .spans_of(times)
            .intersection(&aggregate.coverage.computed())
            .without(&aggregate.bucket.spans_around(&aggregate.coverage.history))
            .without(&self.aggregates.dirty(aggregate).union(&self.outdated(aggregate, &layout)));
        let live = aggregate.bucket.spans_within(&exact).intersection(&clean);
        if live.is_empty() {
            return Err("no whole bucket in the range of time is refreshed");
        }
        if rows_per_partial(aggregate) < ROWS_PER_PARTIAL_MIN {
            return Err("its groups have too few rows");
        }
        let raw = wanted.intersection(times).without(&live);
        Ok(Answer {
            aggregate,
            layout,
            grouping,
            found,
            live,
            history: TimeRanges::default(),
            raw,
            ignored: TimeRanges::default(),
        })
    }

    fn answered(&self, answer: Answer<'_>) -> Result<LogicalPlan> {
        let name = self.aggregates.name(answer.aggregate.view);
        self.scope.note(match answer.raw.length().div_ceil(answer.aggregate.bucket.length().unsigned_abs()) {
            0 => format!("{name} (partials only)"),
            buckets => format!("{name} (partials; buckets from raw rows: {buckets})"),
        });
        answer.plan(self)
    }
}

fn rows_per_partial(aggregate: &ContinuousDef) -> f64 {
    aggregate.coverage.rows_count as f64 / aggregate.coverage.partials_count.max(1) as f64
}
