//! Which compaction of a chunk comes next, and how much is left.
//!
//! A compaction gives way to those who remove its rows or hold their addresses, because moving rows costs them a little. Once it has
//! waited for `seal_age`, it goes ahead. So removals that keep coming do not starve it.

use super::merge::{Compaction, watch_claimed};
use super::plan::{Kind, Plan, Rules, Stage};
use crate::agenda::{Point, Watch};
use crate::error::Result;
use crate::manifest::deletes::{ChunkDeletes, emptied_by};
use crate::manifest::{ChunkEdit, Edit};
use crate::store::state::{Chunk, State};
use crate::store::{Core, StoreOptions};
use proto::{ChunkLayout, CommitSeq, ReplicaId, ScanTally};
use segment::address::Part;
use segment::{Segment, SegmentRecord};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A chunk with more small segments is merged even if somebody may hold addresses of its rows.
const PINNED_SEGMENTS_MAX: usize = 64;
/// A long statement is waited for so many times as long, because it may have to start again.
const LONG_STATEMENT_FACTOR: u32 = 12;
/// So many segments of an earlier release get their profiles and ranges with one edit of the manifest.
const PROFILED_MAX: usize = 64;

/// What planning needs of a chunk, taken in one look.
pub(super) struct Candidates {
    pub(super) layout: ChunkLayout,
    /// Whether the leader has named the layout's order.
    is_order_named: bool,
    /// Those that are local, and listed in the manifest.
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) deletes: Arc<ChunkDeletes>,
    delta_since: Duration,
    last_write: Duration,
    stage: Stage,
    horizon: CommitSeq,
}

impl Candidates {
    fn rules<'a>(&'a self, options: &'a StoreOptions, watch: &'a Watch, is_asked: bool) -> Rules<'a> {
        let Candidates { delta_since, last_write, stage, .. } = *self;
        Rules { options, layout: &self.layout, deletes: &self.deletes, watch, delta_since, last_write, stage, is_asked }
    }

    fn missorted(&self) -> impl Iterator<Item = &Arc<Segment>> {
        let others = self.segments.iter().filter(|it| self.is_order_named && it.record.sort != self.layout.sort);
        others.filter(|it| emptied_by(&self.deletes, &it.record).is_none())
    }
}

impl Core {
    /// `None` when nothing is due, or what is due must wait. `is_asked`: it finishes the windows, and gives way to nobody.
    pub(in crate::store) fn next_compaction(
        &self,
        id: ReplicaId,
        watch: &Watch,
        is_asked: bool,
    ) -> Result<Option<Compaction>> {
        let Some(chunk) = self.profiled_candidates(id, watch)? else { return Ok(None) };
        let rules = chunk.rules(&self.options, watch, is_asked);
        // Only the files tell which segments have the same columns.
        let shapes =
            if rules.due(&chunk.segments).is_empty() { Vec::new() } else { self.by_shape(id, &chunk.segments)? };
        let mut plans = shapes.iter().flat_map(|same| rules.due(same)).collect::<Vec<_>>();
        if !is_asked {
            plans.extend(self.reorderings(id, &chunk)?);
            // Windows come last, so that they find all their segments in order.
            plans.sort_by_key(|plan| plan.kind.makes_window());
        }
        self.note_backlog(id, plans.iter().flat_map(|plan| &plan.segments));
        let pause_end = Point::Time(self.finishing.lock().paused_until);
        plans.retain(|plan| is_asked || !matches!(plan.kind, Kind::Finish(_)) || watch.has_reached(pause_end));
        if !plans.is_empty() {
            // Something may stand in their way.
            watch.poll();
        }
        plans.retain(|plan| !plan.kind.makes_window() || self.has_disk_room(&self.segments_dir(), plan.bytes()));
        let is_due = !plans.is_empty();
        let avoided = if is_asked || !is_due { Some(HashSet::new()) } else { self.avoided(id, watch) };
        let plan = avoided.and_then(|avoided| {
            plans.into_iter().find(|plan| plan.parts().all(|part| !avoided.contains(&part))).or_else(|| {
                let is_free = |segment: &&Arc<Segment>| !avoided.contains(&Part::segment(segment.record.number));
                let free = shapes.iter().map(|same| same.iter().filter(is_free).cloned().collect::<Vec<_>>());
                free.flat_map(|same| rules.due(&same)).find(|plan: &Plan| plan.kind == Kind::Combine)
            })
        });
        if plan.is_none() && !is_asked {
            self.note_wait(id, is_due);
        }
        let Candidates { layout, deletes, horizon, .. } = chunk;
        Ok(plan.map(|plan| Compaction { chunk: id, layout, plan, deletes, horizon }))
    }

    /// A plan for each segment that is not in the leader's order, and can be brought into it.
    fn reorderings(&self, id: ReplicaId, chunk: &Candidates) -> Result<Vec<Plan>> {
        let (missorted, mut plans) = (chunk.missorted().cloned().collect::<Vec<_>>(), Vec::new());
        for same in self.by_shape(id, &missorted)? {
            if self.is_sortable(id, &same[0], &chunk.layout)? {
                plans.extend(same.into_iter().map(|segment| Plan { kind: Kind::Combine, segments: vec![segment] }));
            }
        }
        Ok(plans)
    }

    /// Sets the chunk's backlog from its records alone, before its turn has come.
    pub(super) fn estimate_backlog(&self, id: ReplicaId, watch: &Watch) {
        let Some(chunk) = self.candidates(id) else { return self.note_backlog(id, std::iter::empty()) };
        let rules = chunk.rules(&self.options, watch, false);
        let plans = rules.due(&chunk.segments);
        let unprofiled = rules.unprofiled(&chunk.segments);
        self.note_backlog(id, plans.iter().flat_map(|plan| &plan.segments).chain(&unprofiled).chain(chunk.missorted()));
    }

    fn note_backlog<'a>(&self, id: ReplicaId, segments: impl Iterator<Item = &'a Arc<Segment>>) {
        let bytes = segments.map(|it| (it.record.number, it.record.bytes as usize)).collect::<BTreeMap<_, _>>();
        self.backlog.lock().set(id, bytes.into_values().reduce(|sum, bytes| sum + bytes));
    }

    pub(super) fn candidates(&self, id: ReplicaId) -> Option<Candidates> {
        let order = self.indexing.order_of(id);
        let state = self.state.lock();
        let chunk = state.chunks.get(&id).filter(|chunk| chunk.damage.is_none() && !chunk.unmergeable)?;
        let adopted = chunk.adopted.iter().map(|adopted| adopted.segment.record.number).collect::<HashSet<_>>();
        let listed =
            chunk.segments.iter().filter(|it| it.record.place.is_local() && !adopted.contains(&it.record.number));
        Some(Candidates {
            layout: ChunkLayout {
                sort: order.as_deref().unwrap_or(&chunk.layout.sort[..]).to_vec(),
                ..chunk.layout.clone()
            },
            is_order_named: order.is_some(),
            segments: listed.cloned().collect(),
            deletes: Arc::clone(&chunk.deletes),
            delta_since: chunk.delta_since,
            last_write: chunk.last_write.0,
            stage: self.stage_of(chunk),
            horizon: state.horizon(self.clock.elapsed(), self.options.snapshot_age_max),
        })
    }

    /// First gives the segments of earlier releases their profiles and ranges.
    fn profiled_candidates(&self, id: ReplicaId, watch: &Watch) -> Result<Option<Candidates>> {
        while let Some(chunk) = self.candidates(id) {
            let unprofiled = chunk.rules(&self.options, watch, false).unprofiled(&chunk.segments);
            let (unprofiled, mut records) = (unprofiled.iter().map(|it| it.record.number), Vec::new());
            let unprofiled = unprofiled.collect::<HashSet<_>>();
            let lacks_profile = |record: &SegmentRecord| unprofiled.contains(&record.number);
            let old = chunk.segments.iter().filter(|it| it.record.ranges.is_none() || lacks_profile(&it.record));
            for segment in old.take(PROFILED_MAX) {
                self.check()?;
                let Some(open) = self.open_segment(id, segment, &ScanTally::default())? else { return Ok(None) };
                let record = if lacks_profile(&open.record) { open.profiled(id)? } else { open.record.clone() };
                records.push(open.ranged(record, chunk.layout.time));
            }
            if records.is_empty() {
                return Ok(Some(chunk));
            }
            if !self.list_profiled(id, records)? {
                watch.poll();
                return Ok(None);
            }
        }
        self.note_backlog(id, std::iter::empty());
        Ok(None)
    }

    /// The segments keep their numbers, so addresses, removals and indexes stay valid. `false`: one of them has gone, or is about to.
    fn list_profiled(&self, id: ReplicaId, records: Vec<SegmentRecord>) -> Result<bool> {
        let (_no_seal, mut durable) = (self.sealing.lock(), self.durable.lock());
        let _guard = self.stop_on_panic();
        let numbers = records.iter().map(|record| record.number).collect::<Vec<_>>();
        let listed = durable.chunks.get(&id).filter(|listed| {
            numbers.iter().all(|number| listed.segments.iter().any(|it| it.number == *number && it.place.is_local()))
        });
        let Some(listed) = listed.filter(|_| !self.state.lock().importing.contains(&id)) else { return Ok(false) };
        let change =
            ChunkEdit { removed: numbers, added: records.clone(), ..ChunkEdit::new(id, listed.layout.clone()) };
        self.edit_manifest(&mut durable, Edit { chunks: vec![change], ..Edit::default() })?;
        let renewed = |former: &Arc<Segment>| {
            let record = records.iter().find(|record| record.number == former.record.number);
            let Some(record) = record else { return Arc::clone(former) };
            let mut segment = self.places.segment(id, record.clone());
            Arc::get_mut(&mut segment).expect("it is new").indexes = Arc::clone(&former.indexes);
            segment
        };
        let mut state = self.state.lock();
        let chunk = state.chunks.get_mut(&id).expect("a chunk leaves only with the manifest locked");
        chunk.segments = Arc::new(chunk.segments.iter().map(renewed).collect());
        Ok(true)
    }

    /// Only segments with the same columns can be merged. Those that have gone are left out.
    fn by_shape(&self, id: ReplicaId, segments: &[Arc<Segment>]) -> Result<Vec<Vec<Arc<Segment>>>> {
        let mut shapes = BTreeMap::<u128, Vec<Arc<Segment>>>::new();
        for segment in segments {
            let shape = match segment.shape_hash.get() {
                Some(known) => *known,
                None => {
                    let Some(open) = self.open_segment(id, segment, &ScanTally::default())? else { continue };
                    *segment.shape_hash.get_or_init(|| open.shape_hash())
                }
            };
            shapes.entry(shape).or_default().push(Arc::clone(segment));
        }
        Ok(shapes.into_values().collect())
    }

    /// The segments that a compaction leaves alone for now. `None`: it leaves them all.
    fn avoided(&self, id: ReplicaId, watch: &Watch) -> Option<HashSet<Part>> {
        let (state, now, options) = (self.state.lock(), self.clock.elapsed(), &self.options);
        let chunk = state.chunks.get(&id)?;
        let oldest_writer = state.horizon(now, options.snapshot_age_max).max(state.oldest_read);
        let is_long = chunk.address_scans.load(Ordering::Relaxed) > oldest_writer.0;
        let patience = options.seal_age * if is_long { LONG_STATEMENT_FACTOR } else { 1 };
        if chunk.compaction_held_since.is_some_and(|since| watch.has_reached(Point::Time(since + patience))) {
            return Some(HashSet::new());
        }
        let is_held = chunk.is_addressed(now, oldest_writer) && may_wait(&state, id, chunk, options);
        (!is_held).then(|| watch_claimed(&state, id, watch))
    }

    fn note_wait(&self, id: ReplicaId, is_waiting: bool) {
        let mut state = self.state.lock();
        // A change puts the chunk on every agenda.
        if state.chunks.get(&id).is_some_and(|chunk| chunk.compaction_held_since.is_some() != is_waiting)
            && let Some(chunk) = state.chunks.get_mut(&id)
        {
            chunk.compaction_held_since = is_waiting.then(|| self.clock.elapsed());
        }
    }
}

/// Whether compaction can wait for those who hold addresses. A long statement is waited for however many segments there are.
fn may_wait(state: &State, id: ReplicaId, chunk: &Chunk, options: &StoreOptions) -> bool {
    let small_bytes = (options.segment_bytes_max / options.merge_segments_min) as u64;
    let small = chunk.segments.iter().filter(|it| it.record.raw_bytes < small_bytes && it.record.place.is_local());
    let small = small.filter(|it| it.record.window.is_none() && emptied_by(&chunk.deletes, &it.record).is_none());
    small.count() <= PINNED_SEGMENTS_MAX
        || chunk.is_scanned_for_addresses()
        || state.txns.values().any(|txn| txn.is_unlogged() && !txn.removals(id).is_empty())
}

impl Chunk {
    /// Whether somebody may hold addresses of its rows. No writer has a snapshot older than `horizon`.
    pub(in crate::store) fn is_addressed(&self, now: Duration, horizon: CommitSeq) -> bool {
        self.pinned_until > now
            || self.is_scanned_for_addresses()
            || self.address_scans.load(Ordering::Relaxed) > horizon.0
    }

    pub(in crate::store) fn is_scanned_for_addresses(&self) -> bool {
        Arc::strong_count(&self.address_scans) > 1
    }
}
