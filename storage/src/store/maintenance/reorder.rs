//! Reordering: segments in another order than the wanted one are written again, each by a merge of its own. A crash leaves each
//! segment in the old order or in the new one.
//!
//! The background follows the order that the leader has named, as with any other compaction. It does not follow the layouts of writes:
//! an old chunk gets none, and those of two releases may differ, which would turn a chunk back and forth.
//!
//! `seal_sorted` does it at once. Rows then move even if somebody may hold their addresses, as with every seal that is asked for: who
//! comes with an old address is refused, and finds the row again.

use super::merge::{Compaction, claimed};
use super::plan::{Kind, Plan};
use crate::error::{Result, StorageError};
use crate::store::seal::Cause;
use crate::store::{Core, Store};
use proto::{ChunkLayout, ReplicaId, ScanTally};
use segment::Segment;
use segment::address::Part;
use std::sync::Arc;
use std::time::Duration;

/// No further window is begun after this time, because the caller does not wait for ever. The background does the rest.
const FINISHING_TIME_MAX: Duration = Duration::from_secs(180);

impl Store {
    /// Seals what the chunk holds unsealed, rewrites its segments that are in another order than the layout's, and finishes its
    /// windows. What is sealed and merged from now on has the layout's order too, until a write brings another layout.
    ///
    /// Left as they are: tiered segments, those of which a transaction is removing rows, and those without a column of the order.
    ///
    /// # Errors
    /// Those of `seal`; a damaged segment. What was rewritten before stays so.
    pub fn seal_sorted(&self, chunk: ReplicaId, layout: &ChunkLayout) -> Result<(), StorageError> {
        let core = &self.core;
        core.check()?;
        core.indexing.forget_other_order(chunk, &layout.sort);
        if let Some(chunk) = core.state.lock().chunks.get_mut(&chunk) {
            chunk.layout = layout.clone();
        }
        core.seal(chunk, Cause::Asked)?;
        let (deadline, _one_at_a_time) = (core.clock.elapsed() + FINISHING_TIME_MAX, core.merging.lock());
        for number in core.missorted(chunk, layout) {
            core.check()?;
            if let Some(compaction) = core.reorderable(chunk, number, layout)? {
                core.merge(&compaction)?;
            }
        }
        let watch = core.watch(&core.state.lock());
        while core.clock.elapsed() < deadline
            && let Some(compaction) = core.next_compaction(chunk, &watch, true)?
            && core.merge(&compaction)?
        {}
        Ok(())
    }
}

impl Core {
    fn missorted(&self, id: ReplicaId, layout: &ChunkLayout) -> Vec<u64> {
        let state = self.state.lock();
        let segments = state.chunks.get(&id).into_iter().flat_map(|chunk| chunk.segments.iter());
        let local = segments.map(|segment| &segment.record).filter(|one| one.place.is_local());
        local.filter(|one| one.sort != layout.sort).map(|one| one.number).collect()
    }

    /// `None` when the segment is to stay as it is.
    fn reorderable(&self, id: ReplicaId, number: u64, layout: &ChunkLayout) -> Result<Option<Compaction>> {
        let (segment, deletes, horizon) = {
            let state = self.state.lock();
            let Some(chunk) = state.chunks.get(&id).filter(|chunk| chunk.damage.is_none()) else { return Ok(None) };
            let segment = chunk.segments.iter().find(|segment| segment.record.number == number);
            let segment = segment.filter(|_| !claimed(&state, id).contains(&Part::segment(number)));
            let Some(segment) = segment.cloned() else { return Ok(None) };
            (segment, Arc::clone(&chunk.deletes), state.horizon(self.clock.elapsed(), self.options.snapshot_age_max))
        };
        let sortable = self.is_sortable(id, &segment, layout)?;
        let plan = Plan { kind: Kind::Reorder, segments: vec![segment] };
        Ok(sortable.then(|| Compaction { chunk: id, layout: layout.clone(), plan, deletes, horizon }))
    }

    /// Whether the segment is still there, and has all columns of the order.
    pub(super) fn is_sortable(&self, id: ReplicaId, segment: &Arc<Segment>, layout: &ChunkLayout) -> Result<bool> {
        let open = self.open_segment(id, segment, &ScanTally::default())?;
        Ok(open.is_some_and(|open| layout.sort.iter().all(|column| open.field(*column).is_some())))
    }
}
