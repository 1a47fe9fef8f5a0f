//! The end of segments whose rows are all removed. Only older snapshots read them, so they go when the horizon passes them.
//!
//! Which commit removed which of their rows is kept in memory. If that takes too much, the chunk that needs the most loses its
//! oldest such segment early. Reads of that part of its past are refused from then on, and other chunks keep theirs.
//! The leader learns of it from the node's usage.

use super::merge::{Compaction, watch_claimed};
use super::plan::{Kind, Plan};
use crate::agenda::{Point, Sizes, Watch};
use crate::manifest::deletes::emptied_by;
use crate::store::Core;
use crate::store::state::{Chunk, Job};
use proto::{CommitSeq, ReplicaId};
use segment::Segment;
use segment::address::Part;
use std::sync::Arc;

/// Their removals take at most this part of the write memory, in addition to it.
const BUDGET_PART: usize = 4;
/// So many segments of a chunk go with one edit of the manifest, and one new deletes file.
const EXPIRED_MAX: usize = 64;

impl Core {
    /// A compaction that leaves nothing. `surplus` is zero, or what `over_budget` has returned.
    pub(super) fn expired(&self, id: ReplicaId, surplus: CommitSeq, watch: &Watch) -> Option<Compaction> {
        let state = self.state.lock();
        let chunk = state.chunks.get(&id)?;
        let claimed = std::cell::LazyCell::new(|| watch_claimed(&state, id, watch));
        let due = emptied(chunk).filter(|(seq, _)| *seq <= surplus || watch.has_reached(Point::Horizon(*seq)));
        let due = due.filter(|(_, segment)| !claimed.contains(&Part::segment(segment.record.number)));
        let due = due.take(EXPIRED_MAX).map(|(seq, segment)| (seq, Arc::clone(segment))).collect::<Vec<_>>();
        let horizon = due.iter().map(|(seq, _)| *seq).max()?;
        let (layout, deletes) = (chunk.layout.clone(), Arc::clone(&chunk.deletes));
        drop(claimed);
        drop(state);
        if !watch.has_reached(Point::Horizon(horizon)) {
            tracing::warn!(table = %layout.table, "the history of a table is shortened, because it has too many updates for the memory");
        }
        let plan = Plan { kind: Kind::Combine, segments: due.into_iter().map(|(_, segment)| segment).collect() };
        Some(Compaction { chunk: id, layout, plan, deletes, horizon })
    }

    /// Updates the sizes and `State::forgotten`. Returns the chunk that must give up some of its past, and up to which commit.
    pub(in crate::store) fn over_budget(&self, sizes: &mut Sizes) -> Option<(ReplicaId, CommitSeq)> {
        let mut state = self.state.lock();
        let watch = self.watch(&state);
        for id in state.chunks.take_agenda(Job::HistoryBudget, &watch) {
            let segments = state.chunks.get(&id).into_iter().flat_map(|chunk| unread(chunk, &watch));
            sizes.set(id, segments.map(|(_, bytes)| bytes).reduce(|sum, bytes| sum + bytes));
            state.chunks.defer(Job::HistoryBudget, id, &watch);
            if let Some((table, horizon)) = state.chunks.get(&id).map(|chunk| (chunk.layout.table, chunk.horizon)) {
                let until = state.forgotten.entry(table).or_default();
                *until = horizon.max(*until);
            }
        }
        let wanted_from = state.oldest_snapshot;
        state.forgotten.retain(|_, until| *until > wanted_from);
        let excess = sizes.total().checked_sub(self.options.delta_bytes_max / BUDGET_PART)?;
        let (id, mut freed) = (sizes.largest()?, 0);
        let mut segments = unread(&state.chunks[&id], &watch).collect::<Vec<_>>();
        segments.sort_unstable();
        let enough = segments.iter().find(|(_, bytes)| {
            freed += bytes;
            freed >= excess
        });
        enough.or(segments.last()).map(|(seq, _)| (id, *seq))
    }
}

/// For each emptied segment that no open transaction reads: the commit that took its last row, and the bytes of its removals.
fn unread(chunk: &Chunk, watch: &Watch) -> impl Iterator<Item = (CommitSeq, usize)> {
    let unread = emptied(chunk).filter(move |(seq, _)| watch.has_reached(Point::OldestRead(*seq)));
    unread.map(move |(seq, segment)| (seq, chunk.deletes[&Part::segment(segment.record.number)].bytes()))
}

/// The local segments that have lost their last row, each with the commit that took it.
fn emptied(chunk: &Chunk) -> impl Iterator<Item = (CommitSeq, &Arc<Segment>)> {
    let segments =
        chunk.segments.iter().filter(|it| it.record.place.is_local() && chunk.damage.is_none() && !chunk.unmergeable);
    segments.filter_map(move |it| Some((emptied_by(&chunk.deletes, &it.record)?, it)))
}
