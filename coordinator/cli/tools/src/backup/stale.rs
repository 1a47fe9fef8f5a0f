//! Where the finished rows of continuous aggregates are out of date after a restore.
//!
//! Restored rows get new commits, so the cluster cannot tell which of them a refresh has counted. The backup still has their former
//! commits. The next refresh gives today's values to every span that is named here, so none is named without need.

use super::moment::Moment;
use definitions::continuous::{RANGES_MAX, range_at, range_of};
use definitions::{ChunkDef, TableDef};
use proto::statistics::{ChangesRequest, ScalarKind};
use proto::{ReplicaId, TableId, TimeRanges};
use std::collections::BTreeMap;
use storage::Store;

/// By the views of the aggregates.
#[derive(Default)]
pub struct StaleSpans {
    changed: BTreeMap<TableId, TimeRanges>,
    /// Where the backup cannot tell whether rows have changed.
    unknown: BTreeMap<TableId, TimeRanges>,
}

impl StaleSpans {
    /// The stale spans, and those among them that are `Coverage::doubtful`.
    pub fn of(&self, view: TableId) -> Option<(TimeRanges, TimeRanges)> {
        let [changed, unknown] = [&self.changed, &self.unknown].map(|all| all.get(&view).cloned().unwrap_or_default());
        let stale = changed.union(&unknown);
        (!stale.is_empty()).then(|| (stale, unknown.without(&changed)))
    }

    pub fn add_left_out(&mut self, moment: &Moment, chunk: &ChunkDef) {
        for (view, spans) in moment.catalog.finished_spans(chunk.table, &TimeRanges::from(chunk.time)) {
            add(&mut self.changed, view, &spans);
        }
    }

    /// Adds what has changed in the chunk between each aggregate's refresh point and the moment. The store has the chunk as `id`.
    pub fn add_changes(
        &mut self,
        moment: &Moment,
        table: &TableDef,
        chunk: &ChunkDef,
        store: &Store,
        id: ReplicaId,
    ) -> anyhow::Result<()> {
        for aggregate in moment.catalog.aggregates_over(table.id) {
            let Some(dirty) = moment.dirty.get(&aggregate.view) else { continue };
            let spans = aggregate.spans_of(&TimeRanges::from(chunk.time)).intersection(dirty);
            let Some(time) = table.stored_time().filter(|_| !spans.is_empty()) else {
                add(&mut self.unknown, aggregate.view, &spans);
                continue;
            };
            let request =
                ChangesRequest { chunk: id, series: (time, ScalarKind::Int), after: aggregate.coverage.refreshed };
            let cells = store.changed_series_until(&request, moment.snapshot)?;
            let changed =
                cells.iter().flat_map(|cell| cell.series.iter().flatten()).filter_map(|time| range_at(table, time));
            let unknown =
                cells.iter().filter(|cell| cell.series.is_none()).map(|cell| range_of(table, chunk, cell.time));
            add(&mut self.changed, aggregate.view, &spans.intersection(&aggregate.spans_of(&changed.collect())));
            add(&mut self.unknown, aggregate.view, &spans.intersection(&aggregate.spans_of(&unknown.collect())));
        }
        Ok(())
    }
}

fn add(all: &mut BTreeMap<TableId, TimeRanges>, view: TableId, spans: &TimeRanges) {
    let known = all.entry(view).or_default();
    *known = known.union(spans).coarsened(RANGES_MAX);
}
