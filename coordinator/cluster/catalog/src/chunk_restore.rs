//! Plans how dropped or lost chunks are put back from earlier catalogs: which ones return, and what becomes of aggregates.
//!
//! Rows that return must leave the history of aggregates, but states cannot be subtracted. So the history of each span that they
//! touch is replaced by that of the earlier catalog. That is right if the span's source then lacks exactly what it lacked at that
//! time, and is refused otherwise.

use crate::objects::Gaps;
use crate::{CatalogChange, CatalogState, Gate};
use definitions::continuous::{ContinuousDef, Coverage};
use definitions::{ChunkDef, ColumnDef, ColumnSource, TableDef};
use proto::{ChunkId, Error, Result, SqlState, TableId, TimeRanges};
use std::sync::Arc;

/// The plan for one table, or for the partials of one aggregate. Its steps go back in time.
pub struct ChunkRestore {
    /// The catalog before any step has run.
    today: Arc<CatalogState>,
    pub table: Arc<TableDef>,
    /// Only the chunks within it return.
    window: TimeRanges,
    /// The gaps of the table, or of the aggregate's hypertable, that the steps so far leave.
    gaps: Gaps,
    /// The times that the steps so far take back from the aggregate's own retention.
    revived: TimeRanges,
    pub steps: Vec<RestoreStep>,
    /// The number of chunks that are gone, but whose rows may be in others.
    pub superseded_count: usize,
}

/// What is taken from one earlier state.
pub struct RestoreStep {
    pub then: Arc<CatalogState>,
    /// The chunks whose rows return. Those of partials are in `repairs`.
    pub chunks: Vec<Arc<ChunkDef>>,
    /// An aggregate comes after the one that it is built on.
    pub repairs: Vec<AggregateRepair>,
}

pub struct AggregateRepair {
    /// As the earlier catalog has it, if that has it at all.
    former: Coverage,
    pub view: TableId,
    pub partials: TableId,
    /// The spans that are computed again at the end.
    pub changed: TimeRanges,
    /// Those among them in which everything that is stored is removed.
    pub cleared: TimeRanges,
    /// Those among these whose earlier history and imported buckets are copied.
    pub copied: TimeRanges,
    /// The spans in which all earlier partials were history, whatever their column `late` says.
    pub closed: TimeRanges,
    /// The buckets that stay history, but have their chunks again.
    undropped: TimeRanges,
    /// Its own chunks that were dropped or lost.
    chunks: Vec<Arc<ChunkDef>>,
    is_revived: bool,
}

impl ChunkRestore {
    /// # Errors
    /// `42809` for a relation without chunks of its own, `55000` before the upgrade is finalized.
    pub fn new(today: Arc<CatalogState>, table: TableId, window: TimeRanges) -> Result<ChunkRestore> {
        today.require(Gate::Gaps, "restoring chunks")?;
        let table = Arc::clone(today.existing_table(table)?);
        if table.is_partitioned() || table.query.is_some() || crate::temporary::is_temporary(&table.schema) {
            let text = format!("cannot restore chunks of \"{}\"", table.name);
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text)
                .hint("Name a hypertable, a continuous aggregate, a permanent table or a single partition."));
        }
        let own = today.aggregate_in(table.id);
        if own.is_some() && window != TimeRanges::all() {
            return Err(Error::unsupported("restoring a range of the chunks of a continuous aggregate")
                .hint("Restore all of them, and drop the oldest again."));
        }
        let gaps = Arc::unwrap_or_clone(today.gaps_of(own.map_or(table.id, |own| own.hypertable)));
        let revived = TimeRanges::default();
        Ok(ChunkRestore { today, table, window, gaps, revived, steps: Vec::new(), superseded_count: 0 })
    }

    /// Adds a step for those of the chunks `gone` that can return, and says whether there is anything to do. They are chunks of
    /// `then`, of the table or of the partials of its aggregates.
    ///
    /// # Errors
    /// `55000` if rows no longer fit their table, or an aggregate would be wrong afterwards.
    pub fn add_step(&mut self, then: Arc<CatalogState>, gone: &[Arc<ChunkDef>]) -> Result<bool> {
        let today = Arc::clone(&self.today);
        let own = today.aggregate_in(self.table.id);
        let mut step = RestoreStep { then, chunks: Vec::new(), repairs: Vec::new() };
        for chunk in gone {
            if own.is_some() || chunk.table != self.table.id || !covers(&self.window, chunk) {
                continue;
            }
            if today.lacks_rows_of(chunk, &step.then) {
                self.gaps.close(chunk.id, chunk.time, chunk.slots);
                step.chunks.push(Arc::clone(chunk));
            } else {
                self.superseded_count += 1;
            }
        }
        if !step.chunks.is_empty() {
            check_columns(&step.then, &today, self.table.id)?;
        }
        let mut returning = times_of(&step.chunks);
        if let Some(own) = own {
            let kept = step.then.aggregate(own.view)?.coverage.kept();
            returning = kept.without(&own.coverage.kept()).without(&self.revived);
            self.revived = self.revived.union(&returning);
        }
        for aggregate in today.aggregates_over(own.map_or(self.table.id, |own| own.hypertable)) {
            let repair = self.repair(&step, aggregate, &returning, gone);
            if !repair.changed.is_empty() || !repair.undropped.is_empty() {
                self.check_repair(&step.then, aggregate, &repair)?;
                step.repairs.push(repair);
            }
        }
        let has_work = !step.chunks.is_empty() || !step.repairs.is_empty();
        self.steps.extend(has_work.then_some(step));
        Ok(has_work)
    }

    /// Whether all chunks are known to have been dropped or lost. Others may have been truncated, which subscribers have followed.
    pub fn undoes_only_drops(&self) -> bool {
        let gaps = self.today.gaps_of(self.table.id);
        self.steps.iter().flat_map(|step| &step.chunks).all(|chunk| gaps.covers(chunk))
    }

    /// Whether rows have been written since to the place of a chunk that returns.
    pub fn meets_later_rows(&self) -> bool {
        self.steps.iter().flat_map(|step| &step.chunks).any(|chunk| !self.today.overlapping(chunk).is_empty())
    }

    /// The chunks that return, including those of partials.
    pub fn chunks(&self) -> Vec<&Arc<ChunkDef>> {
        let of_partials = self.steps.iter().flat_map(|step| &step.repairs).flat_map(|repair| &repair.chunks);
        self.steps.iter().flat_map(|step| &step.chunks).chain(of_partials).collect()
    }

    /// The changes that keep the chunks from returning twice, given the catalog with their rows. An empty one stays a gap.
    pub fn closed_gaps(&self, filled: &CatalogState) -> Vec<CatalogChange> {
        let chunks = self.chunks().into_iter().filter(|chunk| !filled.overlapping(chunk).is_empty());
        chunks
            .map(|chunk| CatalogChange::CloseGap {
                table: chunk.table,
                chunk: chunk.id,
                time: chunk.time,
                slots: chunk.slots,
            })
            .collect()
    }

    /// The table or the view that gets rows back.
    fn subject(&self) -> TableId {
        self.today.aggregate_in(self.table.id).map_or(self.table.id, |own| own.view)
    }

    fn repair(
        &self,
        step: &RestoreStep,
        aggregate: &ContinuousDef,
        returning: &TimeRanges,
        gone: &[Arc<ChunkDef>],
    ) -> AggregateRepair {
        let (view, partials, bucket, now) =
            (aggregate.view, aggregate.partials, &aggregate.bucket, &aggregate.coverage);
        let former = step.then.aggregates.get(&view).map(|former| match self.today.keeps_history() {
            true => step.then.coverage_with_periods(former),
            false => former.coverage.clone(),
        });
        let former = former.unwrap_or_default();
        let stored = |coverage: &Coverage| {
            coverage.archived.union(&bucket.spans_around(&coverage.history).without(&coverage.imported.buckets))
        };
        let revived = if view == self.subject() { returning.clone() } else { TimeRanges::default() };
        let kept = now.kept().union(&revived);
        let is_missing = |chunk: &&Arc<ChunkDef>| {
            chunk.table == partials
                && kept.has_any_of(chunk.time.start(), chunk.time.end() - 1)
                && self.today.lacks_rows_of(chunk, &step.then)
        };
        let chunks = gone.iter().filter(is_missing).cloned().collect::<Vec<_>>();
        let lost = bucket.spans_around(&times_of(&chunks)).intersection(&now.kept());
        let irreplaceable = stored(now)
            .intersection(&stored(&former))
            .union(&now.imported.buckets.intersection(&former.imported.buckets));
        let (mut changed, mut cleared) = (lost.union(&revived), lost.intersection(&irreplaceable).union(&revived));
        let mut undropped = TimeRanges::default();
        if aggregate.source == self.subject() {
            // Rows that depend on more than the source would get today's prices. Only the newest bucket, which may be filling, has to follow.
            let newest = now
                .watermark
                .filter(|_| aggregate.bucket_column.is_none())
                .map_or(i64::MIN, |end| end.saturating_sub(1));
            let staying = bucket.buckets_within(&now.history.intersection(&TimeRanges::between(i64::MIN, newest)));
            undropped = staying.intersection(&bucket.buckets_around(returning)).without(&now.imported.buckets);
            undropped = undropped.without(&bucket.buckets_around(&now.dropped.without(returning)));
            let spans = bucket.spans_around(returning).without(&staying);
            (changed, cleared) = (changed.union(&spans), cleared.union(&spans.intersection(&stored(now))));
        }
        let below = step.repairs.iter().find(|repair| repair.view == aggregate.source);
        if let Some((lower, below)) = self.today.aggregates.get(&aggregate.source).zip(below) {
            changed = changed.union(&bucket.spans_around(&lower.bucket.starts_of(&below.changed)));
        }
        let copied = cleared.intersection(&stored(&former).union(&former.imported.buckets));
        let copied = copied.without(&former.imported.buckets.intersection(&now.computed()));
        let closed = bucket.spans_within(&former.history);
        AggregateRepair {
            former,
            closed,
            undropped,
            view,
            partials,
            changed,
            cleared,
            copied,
            chunks,
            is_revived: !revived.is_empty(),
        }
    }

    fn check_repair(&self, then: &CatalogState, aggregate: &ContinuousDef, repair: &AggregateRepair) -> Result<()> {
        let (today, name) = (&*self.today, self.today.shown_name(self.today.partials_of(aggregate)));
        let refusal = |detail: &str| {
            let text = format!("cannot restore the history of continuous aggregate \"{name}\"");
            Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).detail(detail)
        };
        // At these times the source will have other rows than it had then.
        let differing = match today.aggregates.get(&aggregate.source) {
            None => {
                let former = then.gaps_of(aggregate.hypertable);
                let closed = former.beyond(&today.gaps_of(aggregate.hypertable));
                self.gaps.beyond(&former).union(&closed.intersection(&repair.copied))
            }
            Some(lower) if lower.view == self.subject() => TimeRanges::default(),
            Some(lower) => {
                let former = then.aggregates.get(&lower.view).map_or_else(TimeRanges::all, |it| it.coverage.kept());
                former.without(&lower.coverage.kept()).union(&lower.coverage.kept().without(&former))
            }
        };
        let imported = repair.copied.intersection(&repair.former.imported.buckets);
        if !differing.intersection(&repair.cleared).without(&imported).is_empty() {
            return Err(refusal("It shares a bucket with other chunks that have been dropped or restored since.").hint(
                "Undo later drops first, or widen the range. A forced refresh of those buckets gives up their history.",
            ));
        }
        if repair.copied.is_empty() {
            return Ok(());
        }
        let [old, new] = [then, today].map(|catalog| catalog.views.get(&aggregate.view).map(|view| &view.query));
        if old != new {
            return Err(refusal("Its query has been replaced since.")
                .hint("Give it its former query again. A forced refresh of those buckets gives up their history."));
        }
        check_columns(then, today, aggregate.partials)
    }
}

impl RestoreStep {
    /// The chunks of `then` that have to be read, table by table.
    pub fn sources(&self) -> Vec<(Arc<TableDef>, Vec<Arc<ChunkDef>>)> {
        let mut all = vec![self.chunks.clone()];
        for repair in &self.repairs {
            let chunks = self.then.chunks(repair.partials).iter();
            let needed = chunks.filter(|chunk| repair.copied.has_any_of(chunk.time.start(), chunk.time.end() - 1));
            all.push(needed.cloned().collect());
        }
        all.into_iter()
            .filter_map(|chunks| Some((Arc::clone(self.then.table_by_id(chunks.first()?.table)?), chunks)))
            .collect()
    }
}

impl AggregateRepair {
    /// Describes what is copied, in the coverage of partials that have been cleared.
    pub fn amend(&self, coverage: &mut Coverage) {
        if self.is_revived {
            coverage.kept_from = self.former.kept_from;
        }
        let history = self.copied.intersection(&self.former.archived);
        let imported = self.copied.intersection(&self.former.imported.buckets);
        if !imported.is_empty() {
            coverage.imported.buckets = coverage.imported.buckets.union(&imported);
            coverage.imported.bucket_column = self.former.imported.bucket_column;
        }
        coverage.history = coverage.history.union(&self.copied.intersection(&self.former.history));
        coverage.dropped = coverage.dropped.union(&self.copied.intersection(&self.former.dropped));
        coverage.archived = coverage.archived.union(&history);
        coverage.dropped = coverage.dropped.without(&self.undropped);
        coverage.archived = coverage.archived.without(&self.undropped);
        coverage.split = coverage.split.union(&history.intersection(&self.former.split));
        coverage.stale = coverage.stale.union(&self.changed);
    }
}

impl CatalogState {
    fn gaps_of(&self, table: TableId) -> Arc<Gaps> {
        self.gaps.get(&table).cloned().unwrap_or_default()
    }

    /// The times of a former chunk at which the table has others for any of its slots.
    fn overlapping(&self, former: &ChunkDef) -> TimeRanges {
        let chunks = self.chunks(former.table).between(former.time.start(), former.time.end() - 1);
        let times: TimeRanges = chunks.filter(|chunk| chunk.slots.overlaps(&former.slots)).map(|it| it.time).collect();
        times.intersection(&former.time.into())
    }

    /// Whether this chunk was written in a gap, was dropped, and has not returned.
    pub fn lacks_late_chunk(&self, table: TableId, chunk: ChunkId) -> bool {
        self.gaps_of(table).lacks_late_chunk(chunk)
    }

    /// Whether no other chunk can have taken over the rows of a chunk of `then` that is gone.
    fn lacks_rows_of(&self, former: &ChunkDef, then: &CatalogState) -> bool {
        let (gaps, overlapping) = (self.gaps_of(former.table), self.overlapping(former));
        if then.gaps_of(former.table).covers(former) && !gaps.lacks_late_chunk(former.id) {
            return overlapping.is_empty();
        }
        overlapping.without(&gaps.times(former.slots)).is_empty()
    }
}

fn times_of(chunks: &[Arc<ChunkDef>]) -> TimeRanges {
    chunks.iter().map(|chunk| chunk.time).collect()
}

fn covers(times: &TimeRanges, chunk: &ChunkDef) -> bool {
    times.has_all_of(chunk.time.start(), chunk.time.end() - 1)
}

/// Columns may have been added, dropped and renamed, unless DDL has computed values for them that the old rows lack.
fn check_columns(then: &CatalogState, today: &CatalogState, table: TableId) -> Result<()> {
    let (former, now) = (then.existing_table(table)?, today.existing_table(table)?);
    let is_converted = |column: &ColumnDef| {
        !matches!(column.source, ColumnSource::Computed(_))
            && then.conversions_count(table, column.id) != today.conversions_count(table, column.id)
    };
    let convert = "Convert the rows with INSERT … SELECT, from FOR SYSTEM_TIME AS OF or from a copy made by `seriatim restore --as`.";
    for new in &now.columns {
        let replaces_another = former.column(&new.name).is_some_and(|old| now.column_by_id(old.id).is_none());
        let (what, hint) = match former.column_by_id(new.id) {
            _ if replaces_another => ("redefined", convert),
            Some(old) if is_converted(new) || !new.ty.holds(&old.ty) => ("redefined", convert),
            None if is_converted(new) => (
                "added and filled",
                "If you can do without its values, drop the column, restore the chunks, and add it again.",
            ),
            _ => continue,
        };
        let text =
            format!("column \"{}\" of \"{}\" has been {what} since these chunks were dropped", new.name, now.name);
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).hint(hint));
    }
    Ok(())
}
