//! Where the finished rows of continuous aggregates are out of date after a restore.
//!
//! Restored rows get new commits, so the cluster cannot tell which of them a refresh has counted. The backup still has their former
//! commits. The next refresh gives today's values to every span that is named here, so none is named without need.

use super::moment::Moment;
use definitions::continuous::{RANGES_MAX, range_of};
use definitions::{ChunkDef, TableDef};
use proto::statistics::{ChangesRequest, ScalarKind};
use proto::{ReplicaId, TableId, TimeRanges};
use std::collections::BTreeMap;
use storage::Store;

/// By the views of the aggregates.
#[derive(Default)]
pub struct StaleSpans(BTreeMap<TableId, TimeRanges>);

impl StaleSpans {
    pub fn of(&self, view: TableId) -> Option<&TimeRanges> {
        self.0.get(&view).filter(|spans| !spans.is_empty())
    }

    pub fn add_left_out(&mut self, moment: &Moment, chunk: &ChunkDef) {
        for (view, spans) in moment.catalog.finished_spans(chunk.table, &TimeRanges::from(chunk.time)) {
            self.add(view, &spans);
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
            let mut spans = aggregate.spans_of(&TimeRanges::from(chunk.time)).intersection(dirty);
            if let Some(time) = table.stored_time().filter(|_| !spans.is_empty()) {
                let after = aggregate.coverage.refreshed;
                let request = ChangesRequest { chunk: id, series: (time, ScalarKind::Int), after };
                let cells = store.changed_series_until(&request, moment.snapshot)?;
                let times: TimeRanges = cells.iter().map(|cell| range_of(table, chunk, cell.time)).collect();
                spans = spans.intersection(&aggregate.spans_of(&times));
            }
            self.add(aggregate.view, &spans);
        }
        Ok(())
    }

    fn add(&mut self, view: TableId, spans: &TimeRanges) {
        let known = self.0.entry(view).or_default();
        *known = known.union(spans).coarsened(RANGES_MAX);
    }
}
