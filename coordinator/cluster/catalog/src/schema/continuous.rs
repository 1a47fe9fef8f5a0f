//! Continuous aggregates in the catalog: a view, a hypertable of partials, and what these cover (`definitions::continuous`).
//!
//! No schema lists the table of partials, so that no statement can write to it or change it. It follows the view's owner and the
//! placement of the hypertable.

use crate::{CatalogChange, CatalogState, ChunkKey, Gate, Tag, errors};
use definitions::continuous::{ContinuousDef, Coverage};
use definitions::{ChunkDef, SharedMap, TableDef};
use proto::{CommitSeq, Result, TableId, TimeRanges};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::ExprKind;

/// The functions and operators to which earlier releases gave other results for a few values.
const CHANGED_FUNCTIONS: [&str; 6] = ["upper", "lower", "initcap", "~~*", "!~~*", "sign"];

impl CatalogState {
    /// By their views. One comes after the one that it is built on.
    pub fn aggregates(&self) -> &SharedMap<TableId, Arc<ContinuousDef>> {
        &self.aggregates
    }

    /// # Errors
    /// `40001` when the view is none any more.
    pub fn aggregate(&self, view: TableId) -> Result<&Arc<ContinuousDef>> {
        self.aggregates.get(&view).ok_or_else(|| errors::changed_meanwhile("the continuous aggregate"))
    }

    /// Those over the hypertable, and those over these.
    pub fn aggregates_over(&self, hypertable: TableId) -> impl Iterator<Item = &Arc<ContinuousDef>> {
        self.aggregates_with(Tag::Uses(hypertable.0)).filter(move |aggregate| aggregate.hypertable == hypertable)
    }

    /// The one whose partials the table holds.
    pub fn aggregate_in(&self, partials: TableId) -> Option<&Arc<ContinuousDef>> {
        self.aggregates_with(Tag::Uses(partials.0)).find(|aggregate| aggregate.partials == partials)
    }

    /// The one whose table of partials has this name, which is another name of its view.
    pub fn aggregate_named(&self, database: &str, schema: &str, name: &str) -> Option<&Arc<ContinuousDef>> {
        self.tables_with(Tag::Place(database, schema, name)).find_map(|table| self.aggregate_in(table.id))
    }

    /// The name that users know the table by: for partials, that of their aggregate.
    pub fn shown_name<'a>(&'a self, table: &'a TableDef) -> &'a str {
        let view = self.aggregate_in(table.id).and_then(|aggregate| self.views.get(&aggregate.view));
        view.map_or(&table.name, |view| &view.name)
    }

    pub fn partials_of(&self, aggregate: &ContinuousDef) -> &Arc<TableDef> {
        &self.tables[&aggregate.partials]
    }

    /// Whether dropping chunks of the table is any aggregate's concern.
    pub fn is_aggregated(&self, table: TableId) -> bool {
        self.aggregates_with(Tag::Uses(table.0))
            .any(|aggregate| [aggregate.hypertable, aggregate.partials].contains(&table))
    }

    /// The spans in which the aggregate's source may have rows.
    pub fn extent(&self, aggregate: &ContinuousDef) -> TimeRanges {
        aggregate.bucket.spans_around(&match self.aggregates.get(&aggregate.source) {
            Some(lower) => {
                // Stale buckets that the lower aggregate keeps may have outlived their chunks.
                let stored = self.chunks(lower.partials).times();
                let kept = if lower.keeps_refreshes() {
                    lower.coverage.stale.intersection(stored)
                } else {
                    TimeRanges::default()
                };
                lower.bucket.starts_of(&self.extent(lower).union(&lower.coverage.irreplaceable()).union(&kept))
            }
            None => self.chunks(aggregate.hypertable).times().clone(),
        })
    }

    /// Whether an earlier release may have stored other partials than this one would, and may still do so. Real-time readers then
    /// take all live partials as dirty. A user-defined function may call anything.
    pub fn has_former_partials(&self, aggregate: &ContinuousDef) -> bool {
        if self.allows(Gate::SimpleCase) {
            return false;
        }
        let mut found = self.aggregates.get(&aggregate.source).is_some_and(|lower| self.has_former_partials(lower));
        if let Some(stored) = self.views.get(&aggregate.view).and_then(|view| view.query.bound().ok()) {
            tree::stack::with_large_stack(|| {
                stored.query.visit(&mut |part| {
                    let ExprKind::Call(call) = &part.kind else { return };
                    found |= call.function.routine().is_some() || CHANGED_FUNCTIONS.contains(&call.function.name);
                })
            });
        }
        found
    }

    /// Before the cluster version is raised: the next refresh computes such partials again.
    pub(crate) fn forget_former_partials(&mut self, raised_to: u32) {
        if raised_to < Gate::SimpleCase.version() {
            return;
        }
        let views =
            self.aggregates.values().filter(|it| self.has_former_partials(it)).map(|it| it.view).collect::<Vec<_>>();
        self.edit_coverages(views, |aggregate| Coverage { refreshed: CommitSeq::ZERO, ..aggregate.coverage.clone() });
    }

    /// The last commit whose changes of the catalog make sense only together with its rows: who reads by this catalog must see it.
    pub fn rewritten(&self) -> CommitSeq {
        self.rewritten
    }

    pub(crate) fn put_aggregate(
        &mut self,
        aggregate: &ContinuousDef,
        partials: &TableDef,
        chunks: &[ChunkKey],
    ) -> Result<()> {
        let version = self.aggregates.get(&aggregate.view).map_or(0, |former| former.coverage.version + 1);
        if !self.views.contains_key(&aggregate.view)
            || version != aggregate.coverage.version
            || chunks.iter().any(|key| self.chunk(*key).is_none())
        {
            return Err(errors::changed_meanwhile("the continuous aggregate or its hypertable"));
        }
        self.tables.insert(partials.id, Arc::new(partials.clone()));
        let mut aggregate = aggregate.clone();
        // Earlier rewinds have marked no spans in an aggregate that only now gets finished rows.
        let had_finished = self.aggregates.get(&aggregate.view).is_some_and(|former| former.finished.is_some());
        if aggregate.finished.is_some() && !had_finished && aggregate.coverage.refreshed < self.rewound {
            aggregate.coverage.refreshed = CommitSeq::ZERO;
        }
        self.aggregates.insert(aggregate.view, Arc::new(aggregate));
        self.oid_taken(partials.id.0);
        self.next_hypertable = partials.hypertable.iter().fold(self.next_hypertable, |next, own| next.max(own.id + 1));
        Ok(())
    }

    pub(crate) fn set_coverage(&mut self, view: TableId, coverage: &Coverage) -> Result<()> {
        if self.aggregate(view)?.coverage.version != coverage.version {
            return Err(errors::changed_meanwhile("the continuous aggregate"));
        }
        let former = &self.aggregate(view)?.coverage;
        // A period can cease to be history within a span that still has the partials of dropped rows.
        let ended = former.history.without(&coverage.history);
        let erased = former.irreplaceable().without(&coverage.irreplaceable()).union(&ended);
        let erased = erased.intersection(&coverage.kept());
        let imported = coverage.imported.buckets.without(&former.imported.buckets);
        self.edit_coverages([view], |_| coverage.clone());
        self.follow_history(view, erased.union(&imported));
        self.rewritten = self.seq;
        Ok(())
    }

    /// The view's history has changed in these spans. No change of a chunk tells the aggregates that are built on it.
    fn follow_history(&mut self, view: TableId, spans: TimeRanges) {
        if spans.is_empty() {
            return;
        }
        let mut changed = BTreeMap::from([(view, spans)]);
        for upper in self.aggregates_over(self.aggregates[&view].hypertable) {
            if let Some((lower, spans)) = self.aggregates.get(&upper.source).zip(changed.get(&upper.source)) {
                let spans = upper.bucket.spans_around(&lower.bucket.starts_of(spans)).without(&upper.closed_spans());
                changed.insert(upper.view, spans);
            }
        }
        self.edit_coverages(changed.keys().copied().filter(|upper| *upper != view), |upper| Coverage {
            stale: upper.coverage.stale.union(&changed[&upper.view]),
            ..upper.coverage.clone()
        });
    }

    /// Each gets the next version.
    pub(super) fn edit_coverages(
        &mut self,
        views: impl IntoIterator<Item = TableId>,
        edited: impl Fn(&ContinuousDef) -> Coverage,
    ) {
        for view in views {
            let Some(aggregate) = self.aggregates.get_mut(&view) else { continue };
            let coverage = Coverage { version: aggregate.coverage.version + 1, ..edited(aggregate) };
            Arc::make_mut(aggregate).coverage = coverage;
        }
    }

    /// What was made of its rows goes with them, unless the same transaction says that it is history now.
    pub(crate) fn follow_dropped_chunk(&mut self, chunk: &ChunkDef) {
        self.edit_coverages(self.aggregates.keys_with(Tag::Uses(chunk.table.0)), |aggregate| Coverage {
            stale: aggregate.coverage.stale.union(&aggregate.spans_of(&chunk.time.into())),
            ..aggregate.coverage.clone()
        });
    }

    /// The chunk may have lost commits. That outdates finished rows only at its times, and the partials of other aggregates everywhere.
    pub(crate) fn follow_rewound_chunk(&mut self, chunk: &ChunkDef) {
        self.rewound = self.seq;
        self.follow_lost_rows(chunk);
    }

    /// Rows of the chunk may have come or gone without a commit that tells of it.
    pub(crate) fn follow_lost_rows(&mut self, chunk: &ChunkDef) {
        let (spans, has_doubts) = (self.finished_spans(chunk.table, &chunk.time.into()), self.keeps_history());
        self.edit_coverages(spans.keys().copied(), |aggregate| {
            let (coverage, spans) = (&aggregate.coverage, &spans[&aggregate.view]);
            // If the aggregate's own chunk is affected, its partials say nothing about its finished rows.
            let doubtful = match has_doubts && aggregate.partials != chunk.table {
                true => coverage.doubtful.union(&spans.without(&coverage.stale)),
                false => coverage.doubtful.without(spans),
            };
            Coverage { stale: coverage.stale.union(spans), doubtful, ..coverage.clone() }
        });
    }

    /// Comes before these spans are made stale. Those that are stale already may be so for a better reason.
    pub(crate) fn note_doubtful(&mut self, view: TableId, spans: &TimeRanges) {
        self.edit_coverages((!spans.is_empty()).then_some(view), |aggregate| Coverage {
            doubtful: aggregate.coverage.doubtful.union(&spans.without(&aggregate.coverage.stale)),
            ..aggregate.coverage.clone()
        });
    }

    /// The spans that depend on the table's rows at these times, by the views of the aggregates with finished rows. The table is a
    /// hypertable or a table of partials.
    pub fn finished_spans(&self, table: TableId, times: &TimeRanges) -> BTreeMap<TableId, TimeRanges> {
        let concerned = self.aggregates_over(table).chain(self.aggregate_in(table));
        let spans = concerned.filter(|it| it.finished.is_some()).map(|it| match it.partials == table {
            true => (it.view, it.bucket.spans_around(times)),
            false => (it.view, it.spans_of(times)),
        });
        spans.collect()
    }

    /// Prepares the catalog of a backup for a restore. `dirty` has the dirty spans of those aggregates with finished rows for which
    /// they are known. Any other such aggregate is computed again, but for its history.
    pub fn outdate_finished(&mut self, dirty: &BTreeMap<TableId, TimeRanges>) {
        let views = self.aggregates.values().filter(|it| it.finished.is_some()).map(|it| it.view).collect::<Vec<_>>();
        self.edit_coverages(views, |aggregate| match dirty.get(&aggregate.view) {
            Some(spans) => Coverage { stale: aggregate.coverage.stale.union(spans), ..aggregate.coverage.clone() },
            None => Coverage { refreshed: CommitSeq::ZERO, ..aggregate.coverage.clone() },
        });
    }

    /// Commits of another cluster mean nothing here: all is computed again, but for history and for what `outdate_finished` has left.
    pub(crate) fn forget_refresh_points(&mut self) {
        self.edit_coverages(Vec::from_iter(self.aggregates.keys().copied()), ContinuousDef::restored_coverage);
    }

    /// What has been written to the hypertables of these aggregates up to this commit counts as a change only in their stale spans,
    /// to which `stale` is added.
    pub(crate) fn renew_refresh_points(&mut self, mut views: Vec<TableId>, stale: &TimeRanges) {
        views.retain(|view| self.aggregates.get(view).is_some_and(|it| it.keeps_refresh_point()));
        let refreshed = self.seq;
        self.edit_coverages(views, |aggregate| Coverage {
            refreshed,
            stale: aggregate.coverage.stale.union(stale),
            ..aggregate.coverage.clone()
        });
    }

    pub(crate) fn forget_aggregate(&mut self, view: TableId) {
        if let Some(aggregate) = self.aggregates.remove(&view) {
            self.forget_table(aggregate.partials);
        }
    }

    /// Before a table is truncated: the aggregates that outlive its rows have to compute their spans again.
    pub(crate) fn follow_truncation(&mut self, table: TableId) {
        let views =
            self.aggregates_over(table).filter(|it| self.outlives_truncation(it)).map(|it| it.view).collect::<Vec<_>>();
        let times = self.chunks(table).times().clone();
        self.edit_coverages(views, |aggregate| {
            let mut coverage = aggregate.coverage.clone();
            let spans = aggregate.spans_of(&times).without(&aggregate.closed_spans());
            // A chunk need not have rows in all its spans, and a bucket that has lost none must keep its prices.
            if aggregate.finished.is_some() {
                coverage.doubtful = coverage.doubtful.union(&spans.without(&coverage.stale));
            }
            Coverage { stale: coverage.stale.union(&spans), ..coverage }
        });
    }

    /// Any other aggregate is emptied with its hypertable.
    fn outlives_truncation(&self, aggregate: &ContinuousDef) -> bool {
        let mut chain = self.aggregates_below(aggregate).into_iter().chain([aggregate]);
        self.keeps_history()
            && chain.any(|own| {
                own.keeps_refreshes() || own.coverage.kept_from.is_some() || !own.coverage.irreplaceable().is_empty()
            })
    }

    /// Behind a change that was applied: the same for the partials that depend on what it changed.
    pub(crate) fn follow_in_partials(&mut self, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        let concerned: Vec<_> = match change {
            C::SetOwner { relation, .. } => self.aggregates.get(relation).cloned().into_iter().collect(),
            C::SetDataNodes { table, .. }
            | C::SetHashSlices { table, .. }
            | C::SetReplicationFactor { table: Some(table), .. }
            | C::SetIntegerNow { table, .. }
            | C::Truncate(table) => self.aggregates_over(*table).cloned().collect(),
            _ => return Ok(()),
        };
        for aggregate in &concerned {
            let table = aggregate.partials;
            let has_space = || self.partials_of(aggregate).hypertable.iter().any(|own| own.space.is_some());
            let same = match change {
                C::SetOwner { owner, .. } => C::SetOwner { relation: table, owner: owner.clone() },
                C::SetDataNodes { nodes, .. } => C::SetDataNodes { table, nodes: nodes.clone() },
                C::SetHashSlices { hash_slices, .. } if has_space() => {
                    C::SetHashSlices { table, hash_slices: *hash_slices }
                }
                C::SetReplicationFactor { factor, .. } => {
                    C::SetReplicationFactor { table: Some(table), factor: *factor }
                }
                C::SetIntegerNow { function, .. } => C::SetIntegerNow { table, function: function.clone() },
                C::Truncate(_) if !self.outlives_truncation(aggregate) => {
                    self.edit_coverages([aggregate.view], |_| Coverage::default());
                    C::Truncate(table)
                }
                _ => continue,
            };
            self.apply(&same)?;
        }
        Ok(())
    }
}
