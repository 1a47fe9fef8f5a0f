//! The end of segments whose rows are all removed. Only older snapshots read them, so they go when the horizon passes them.
//!
//! Which commit removed which of their rows is kept in memory. If that takes too much, the chunk that needs the most loses its
//! oldest such segment early. Reads of that part of its past are refused from then on, and other chunks keep theirs.

use super::merge::{Merging, claimed};
use crate::deletes::{Part, emptied_by};
use crate::error::Result;
use crate::store::Core;
use crate::store::state::Chunk;
use proto::{CommitSeq, ReplicaId, ScanTally};
use segment::Segment;
use std::sync::Arc;

/// Their removals take at most this part of the write memory, in addition to it.
const BUDGET_PART: usize = 4;

impl Core {
    /// A compaction that leaves nothing. `surplus` is what `over_budget` has returned.
    pub(super) fn expired(&self, id: ReplicaId, surplus: Option<(ReplicaId, CommitSeq)>) -> Result<Option<Merging>> {
        let state = self.state.lock();
        let Some(chunk) = state.chunks.get(&id) else { return Ok(None) };
        let kept_from = state.horizon(self.clock.elapsed(), self.options.snapshot_age_max);
        let horizon = surplus.filter(|(chunk, _)| *chunk == id).map_or(kept_from, |(_, seq)| seq.max(kept_from));
        let claimed = std::cell::LazyCell::new(|| claimed(&state, id));
        let due = emptied(chunk, horizon).find(|(_, segment)| !claimed.contains(&Part::segment(segment.record.number)));
        let Some((seq, segment)) = due.map(|(seq, segment)| (seq, Arc::clone(segment))) else { return Ok(None) };
        let (layout, deletes) = (chunk.layout.clone(), Arc::clone(&chunk.deletes));
        drop(claimed);
        drop(state);
        if seq > kept_from {
            tracing::warn!(table = %layout.table, "the history of a table is shortened, because it has too many updates for the memory");
        }
        let input = segment.open(self.vfs.as_ref(), &self.files, &ScanTally::default())?;
        Ok(Some(Merging::new(layout, false, vec![input], &deletes, horizon)))
    }

    /// The chunk that must give up some of its past, and up to which commit.
    pub(super) fn over_budget(&self) -> Option<(ReplicaId, CommitSeq)> {
        let state = self.state.lock();
        let sizes = state.chunks.iter().flat_map(|(id, chunk)| {
            let bytes = |segment: &Segment| chunk.deletes[&Part::segment(segment.record.number)].bytes();
            emptied(chunk, state.oldest_read).map(move |(seq, segment)| (*id, seq, bytes(segment)))
        });
        let mut sizes = sizes.collect::<Vec<_>>();
        let total = |sizes: &[(ReplicaId, CommitSeq, usize)]| sizes.iter().map(|(.., bytes)| bytes).sum::<usize>();
        let excess = total(&sizes).checked_sub(self.options.delta_bytes_max / BUDGET_PART)?;
        sizes.sort_unstable();
        let largest = sizes.chunk_by(|a, b| a.0 == b.0).max_by_key(|own| total(own))?;
        let enough = (0..largest.len()).find(|last| total(&largest[..=*last]) >= excess);
        let (id, seq, _) = largest[enough.unwrap_or(largest.len() - 1)];
        Some((id, seq))
    }
}

/// The segments that had lost their last row by `until`, each with the commit that took it.
fn emptied(chunk: &Chunk, until: CommitSeq) -> impl Iterator<Item = (CommitSeq, &Arc<Segment>)> {
    let segments = chunk.segments.iter().filter(|_| chunk.damage.is_none() && !chunk.unmergeable);
    segments.filter_map(move |it| Some((emptied_by(&chunk.deletes, &it.record).filter(|seq| *seq <= until)?, it)))
}
