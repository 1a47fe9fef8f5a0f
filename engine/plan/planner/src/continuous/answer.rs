//! The plan that takes the place of a GROUP BY:
//!
//! ```text
//! GROUP BY, merging states ← joins ← UNION ALL ← partials
//!                                              ← GROUP BY, making states ← the source's rows in dirty spans
//! ```
//! Where each group is one partial, nothing is merged: its states become results one by one. Collected rows are unnested
//! after the joins.

use super::answer_from_aggregates::{Freshness, Rewriter};
use super::calls::StoredCall;
use super::collected::unnested;
use super::grouping::{Grouping, SOURCE, joined, paired, replaced};
use super::guards::guarded;
use super::layout::Layout;
use super::matching::Match;
use crate::context::Relation;
use crate::scans::provider::HypertableProvider;
use crate::scans::references::{name_of, reference};
use datafusion::common::Result;
use datafusion::common::metadata::FieldMetadata;
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::expr::Alias;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, Union, ident, lit, not, when};
use definitions::continuous::{ContinuousDef, Imported};
use definitions::{TableChunks, TableDef};
use functions::error::raise;
use functions::scalar::cast_to;
use lowering::lower::numbered_name;
use proto::{ChunkId, Error, SqlState, TimeRanges};
use semantics::continuous::{in_ranges, time_of_label};
use semantics::plans::{filtered, projected};
use std::collections::BTreeSet;
use std::sync::Arc;
use tree::RelationName;

pub(super) struct Answer<'a> {
    pub aggregate: &'a ContinuousDef,
    pub layout: Arc<Layout>,
    pub grouping: &'a Grouping,
    pub found: Match,
    /// Where live partials are read, where history is, and where the source's rows are.
    pub live: TimeRanges,
    pub history: TimeRanges,
    pub raw: TimeRanges,
    /// The periods within `raw` whose rows do not count, because the history stands for them.
    pub ignored: TimeRanges,
}

impl Answer<'_> {
    pub fn plan(&self, rewriter: &Rewriter<'_>) -> Result<LogicalPlan> {
        let Answer { grouping, found, .. } = self;
        let states = found.calls.iter().map(StoredCall::as_states).collect::<Option<Vec<_>>>();
        let Some(states) = states.filter(|_| found.has_same_groups && self.layout.bucket.is_uncut()) else {
            return self.named(self.merged(rewriter, &TimeRanges::all())?);
        };
        let split = self.history.intersection(&self.raw.union(&self.aggregate.coverage.split));
        let keys = grouping.keys.iter().map(|key| replaced(key.clone(), |part| paired(&found.keys, part)));
        let results = states.iter().map(|states| {
            states.finished(states.calls.iter().filter_map(|call| paired(&found.stored, call)).collect())
        });
        let mut arms =
            vec![projected(self.partials(rewriter, &split.complement())?, numbered("result", keys.chain(results)))?];
        if !split.is_empty() {
            arms.push(self.merged(rewriter, &split)?);
        } else if !self.raw.is_empty() {
            arms.push(grouped(self.rows(rewriter)?, "result", grouping.keys.clone(), grouping.calls.clone())?);
        }
        let arms = arms.into_iter().map(|arm| self.typed(arm)).collect::<Result<_>>()?;
        self.named(united(arms)?)
    }

    /// The results of all raw rows, and of the partials at these times.
    fn merged(&self, rewriter: &Rewriter<'_>, times: &TimeRanges) -> Result<LogicalPlan> {
        let Answer { grouping, found, .. } = self;
        let (of_rows, of_partials): (Vec<_>, Vec<_>) = found.keys.iter().chain(&found.stored).cloned().unzip();
        let mut arms = vec![projected(self.partials(rewriter, times)?, numbered("partial", of_partials))?];
        if !self.raw.is_empty() {
            let (keys, calls) = of_rows.split_at(found.keys.len());
            arms.push(grouped(self.rows(rewriter)?, "partial", keys.to_vec(), calls.to_vec())?);
        }
        let plan = united(arms)?;
        let mut keys =
            of_rows.into_iter().zip(plan.schema().columns().into_iter().map(Expr::Column)).collect::<Vec<_>>();
        let mut stored = keys.split_off(found.keys.len());
        let above = |expr: &Expr| replaced(expr.clone(), |part| paired(&keys, part));
        let plan = unnested(joined(plan, &grouping.steps, above)?, &found.calls, &mut stored, &grouping.schema)?;
        let read = |expr: Expr| replaced(expr, |part| paired(&stored, part));
        let calls = found.calls.iter().enumerate().map(|(position, call)| match call {
            StoredCall::States(states) => {
                states.merged(states.calls.iter().cloned().map(read).collect(), found.has_same_groups)
            }
            StoredCall::Nested(call) => read(Expr::AggregateFunction(call.as_ref().clone())),
            StoredCall::Collected(collected) => collected.over_rows(position, &stored),
        });
        grouped(plan, "result", grouping.keys.iter().map(above).collect(), calls.collect())
    }

    fn partials(&self, rewriter: &Rewriter<'_>, times: &TimeRanges) -> Result<LogicalPlan> {
        let (live, history) = (self.live.intersection(times), self.history.intersection(times));
        let stored = rewriter.partials(self.aggregate, &self.layout, (&live, &history), HypertableProvider::new)?;
        let partials = filtered(stored, self.aggregate.finished.iter().map(|_| self.layout.is_partial()).collect())?;
        filtered(guarded(partials, &self.found.guards)?, self.found.filters.clone())
    }

    fn rows(&self, rewriter: &Rewriter<'_>) -> Result<LogicalPlan> {
        let Grouping { source, guards, filters, .. } = self.grouping;
        let counted = in_ranges(self.layout.time.clone(), &self.raw.without(&self.ignored));
        let rows = filtered(rewriter.source(source, None)?, vec![counted])?;
        filtered(guarded(rows, guards)?, filters.clone())
    }

    /// With the types that the GROUP BY had.
    fn typed(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let fields = plan.schema().fields().iter().zip(self.grouping.output.fields());
        let columns = numbered(
            "result",
            fields.map(|(own, wanted)| cast_to(ident(own.name()), own.data_type(), wanted.data_type())),
        );
        projected(plan, columns)
    }

    /// And with its names.
    fn named(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let columns =
            plan.schema().fields().iter().zip(self.grouping.output.iter()).map(|(own, (relation, wanted))| {
                let expr = Box::new(cast_to(ident(own.name()), own.data_type(), wanted.data_type()));
                let is_told = wanted
                    .metadata()
                    .iter()
                    .all(|(key, value)| key == proto::data_node::FIELD_ID || own.metadata().get(key) == Some(value));
                let metadata = (!is_told).then(|| FieldMetadata::from(wanted.metadata().clone()));
                Expr::Alias(Alias { expr, relation: relation.cloned(), name: wanted.name().clone(), metadata })
            });
        let columns = columns.collect();
        projected(plan, columns)
    }
}

type NewProvider = fn(RelationName, Arc<TableDef>) -> HypertableProvider;

impl Rewriter<'_> {
    /// The live partials at some times and the history at some, under the layout's names.
    pub(super) fn partials(
        &self,
        aggregate: &ContinuousDef,
        layout: &Layout,
        (live, history): (&TimeRanges, &TimeRanges),
        provider: NewProvider,
    ) -> Result<LogicalPlan> {
        let (def, chunks) = table(self.aggregates.unchecked(&RelationName::unchecked(aggregate.partials)))?;
        let own = def.columns.iter().filter(|column| Imported::position_of(column.id).is_none());
        if aggregate.has_states()
            && !own.map(|column| column.ty.arrow()).eq(layout.columns.iter().map(|(_, ty)| ty.arrow()))
        {
            return Err(self.unanswerable(aggregate, "its partials have other columns than its definition needs"));
        }
        let scan = self.scan(def, chunks, provider)?;
        let columns = scan.schema().columns().into_iter().enumerate().map(|(at, column)| {
            let own = layout.columns.get(at).filter(|_| aggregate.has_states());
            let name = own.map_or(&column.name, |(name, _)| name).clone();
            Expr::Column(column).alias(name)
        });
        let (start, late) = (|| ident(&layout.columns[Layout::START].0), || ident(&layout.columns[Layout::LATE].0));
        let (times, time, mut conditions) = (live.union(history), time_of_stored(aggregate, layout)?, Vec::new());
        if aggregate.bucket.calendar.is_some() {
            // Only a condition on the start itself excludes chunks.
            conditions.push(in_ranges(start(), &times.union(&aggregate.bucket.starts_of(&times))));
        }
        conditions.push(in_ranges(time.clone(), &times));
        for (only, wanted) in [
            (live.intersection(&aggregate.coverage.archived).without(history), late()),
            (history.without(live), not(late())),
        ] {
            conditions.extend((!only.is_empty()).then(|| in_ranges(time.clone(), &only.complement()).or(wanted)));
        }
        filtered(projected(scan, columns.collect())?, conditions)
    }

    /// The rows of a grouping's source; of a table, those of `only` these chunks.
    pub(super) fn source(&self, source: &LogicalPlan, only: Option<&BTreeSet<ChunkId>>) -> Result<LogicalPlan> {
        let rows = match source {
            LogicalPlan::TableScan(scan) => {
                let (def, chunks) = self.readable(&name_of(&scan.table_name))?;
                let some = only.map(|only| chunks.only(only));
                self.scan(def, some.unwrap_or(chunks), HypertableProvider::new)?
            }
            lower => self.rewritten(lower.inputs()[0].clone(), Freshness::RealTime)?,
        };
        LogicalPlanBuilder::from(rows).alias(SOURCE)?.build()
    }

    /// The owner of an aggregate can lose the right to read its hypertable.
    fn readable(&self, name: &RelationName) -> Result<Table> {
        match self.scope.relation(name) {
            Some(Relation::Restricted(part)) => {
                let text = format!("permission denied for {}", part.shown_as);
                Err(raise(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text)))
            }
            whole => table(whole),
        }
    }

    fn scan(&self, def: Arc<TableDef>, chunks: TableChunks, provider: NewProvider) -> Result<LogicalPlan> {
        let name = RelationName::Chunks(def.id);
        self.scope.bring(name.clone(), Relation::Table { def: Arc::clone(&def), chunks });
        LogicalPlanBuilder::scan(reference(&name), provider_as_source(Arc::new(provider(name, def))), None)?.build()
    }
}

/// A time in the bucket of a stored row. An imported or finished row starts with its bucket's label, which may lie in another bucket.
pub(super) fn time_of_stored(aggregate: &ContinuousDef, layout: &Layout) -> Result<Expr> {
    let start = ident(&layout.columns[Layout::START].0);
    if aggregate.bucket.calendar.is_none() {
        return Ok(start);
    }
    let is_partial = if aggregate.has_states() { layout.is_partial() } else { lit(false) };
    when(is_partial, start.clone()).otherwise(time_of_label(start, &aggregate.bucket))
}

type Table = (Arc<TableDef>, TableChunks);

fn table(relation: Option<Relation>) -> Result<Table> {
    match relation {
        Some(Relation::Table { def, chunks }) => Ok((def, chunks)),
        _ => Err(raise(Error::internal("a continuous aggregate has lost a table"))),
    }
}

/// Under names that no column of a user's has.
pub(super) fn numbered(stem: &str, exprs: impl IntoIterator<Item = Expr>) -> Vec<Expr> {
    exprs
        .into_iter()
        .enumerate()
        .map(|(at, expr)| expr.alias(numbered_name(&format!("{stem}_{}", at + 1), 0)))
        .collect()
}

/// Its columns are `numbered`.
pub(super) fn grouped(plan: LogicalPlan, stem: &str, keys: Vec<Expr>, calls: Vec<Expr>) -> Result<LogicalPlan> {
    let keys_count = keys.len();
    let mut keys = numbered(stem, keys.into_iter().chain(calls));
    let calls = keys.split_off(keys_count);
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), keys, calls)?))
}

fn united(mut arms: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    match arms.len() {
        1 => Ok(arms.swap_remove(0)),
        _ => Ok(LogicalPlan::Union(Union::try_new(arms.into_iter().map(Arc::new).collect())?)),
    }
}
