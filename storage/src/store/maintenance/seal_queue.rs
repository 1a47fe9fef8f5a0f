//! Which chunk is sealed next: the largest of those that are due, or the largest of all when memory runs short.
//!
//! A round lasts until none is left, and tries each chunk once, so that small ones get their turn.

use crate::agenda::{Point, Ranking, Sizes, Watch};
use crate::store::Core;
use crate::store::seal::Cause;
use crate::store::state::{Chunk, Job, State};
use proto::{ReplicaId, TableId};
use std::collections::HashSet;
use std::time::Duration;
use wal::Lsn;

/// A chunk is sealed at the latest when the log that it keeps is so many times the write memory.
const LOG_LAG_FACTOR: usize = 4;
/// A start reads the whole log, so a small chunk is sealed sooner: when that log is the write memory plus so many times its own size.
const OWN_LAG_FACTOR: usize = 128;
/// With more unsealed chunks, sealing them sooner would cost too much.
const FEW_CHUNKS_MAX: usize = 256;
/// A chunk without writes is sealed after this time, which is longer than usual intervals between samples. The second time
/// applies if the writers of its table have moved on to a later chunk.
const IDLE_TIME: Duration = Duration::from_secs(90);
const SUPERSEDED_IDLE_TIME: Duration = Duration::from_secs(3);
/// It must have this part of `seal_bytes`, so that late rows do not make tiny segments.
const IDLE_PART_MIN: usize = 64;
/// What a seal needs for each row, however narrow, to sort and encode it.
const SEAL_ROW_BYTES: usize = 80;
/// A segment with so many rows for each series stores little else, and has a directory of series.
const SERIES_ROWS_MIN: usize = 18;
/// Sealing is behind when so many times `seal_bytes` are due.
const BACKLOG_FACTOR: usize = 2;
/// After so many seals the largest chunk may be tried again, or it would fill the memory while thousands of small ones are sealed.
const TURN_SEALS: usize = 16;

#[derive(Default)]
pub(in crate::store) struct SealQueue {
    /// By their bytes.
    unsealed: Ranking<usize>,
    /// Without those that were tried.
    pub(in crate::store) due: Sizes,
    /// The time at which each delta begins.
    starts: Ranking<(TableId, i64)>,
    tried: HashSet<ReplicaId>,
    seals_count: usize,
}

impl SealQueue {
    pub(in crate::store) fn begin_round(&mut self, state: &mut State) {
        state.chunks.put_on_agenda(Job::Sealing, std::mem::take(&mut self.tried));
        self.seals_count = 0;
    }

    /// How much of the log the chunk may keep.
    fn lag_max(&self, chunk: &Chunk, write_bytes: usize) -> u64 {
        let longest = LOG_LAG_FACTOR.saturating_mul(write_bytes);
        let own = write_bytes.saturating_add(OWN_LAG_FACTOR * chunk.delta_bytes());
        (if self.unsealed.count() <= FEW_CHUNKS_MAX { longest.min(own) } else { longest }) as u64
    }

    /// Whether the writers of its table have moved on to a later chunk.
    pub(in crate::store) fn is_superseded(&self, chunk: &Chunk) -> bool {
        let end = chunk.delta.blocks().last().and_then(|block| block.rows.time);
        let latest = self.starts.up_to((chunk.layout.table, i64::MAX)).next_back();
        end.zip(latest).is_some_and(|((_, end), (start, _))| (chunk.layout.table, end) < start)
    }
}

impl Core {
    /// `None` ends the round.
    pub(in crate::store) fn next_seal(&self, queue: &mut SealQueue) -> Option<(ReplicaId, Cause)> {
        let mut state = self.state.lock();
        queue.seals_count += 1;
        if queue.seals_count.is_multiple_of(TURN_SEALS) {
            state.chunks.put_on_agenda(Job::Sealing, queue.unsealed.last().filter(|id| queue.tried.remove(id)));
        }
        self.update_seal_queue(queue, &mut state);
        let is_pressed = self.pressed(&state);
        state.memory.is_behind = !is_pressed && queue.due.total() / BACKLOG_FACTOR >= self.options.seal_bytes;
        state.memory.reviewed_bytes = state.chunks.delta_bytes();
        let (id, cause) = match is_pressed {
            true => (queue.unsealed.iter().map(|(_, id)| id).rfind(|id| !queue.tried.contains(id))?, Cause::Pressed),
            false => (queue.due.largest()?, Cause::Due),
        };
        queue.tried.insert(id);
        queue.due.set(id, None);
        Some((id, cause))
    }

    pub(in crate::store) fn update_seal_queue(&self, queue: &mut SealQueue, state: &mut State) {
        let watch = self.watch(state);
        let agenda = state.chunks.take_agenda(Job::Sealing, &watch);
        for id in &agenda {
            let start = |chunk: &Chunk| Some((chunk.layout.table, chunk.delta.blocks().first()?.rows.time?.0));
            queue.starts.set(*id, state.chunks.get(id).and_then(start));
        }
        for id in agenda {
            let chunk = state.chunks.get(&id).filter(|chunk| chunk.unsealed() && chunk.damage.is_none());
            let due = chunk.filter(|chunk| !queue.tried.contains(&id) && self.is_due(chunk, queue, &watch));
            queue.unsealed.set(id, chunk.map(Chunk::delta_bytes));
            queue.due.set(id, due.map(Chunk::delta_bytes));
            state.chunks.defer(Job::Sealing, id, &watch);
        }
    }

    pub(in crate::store) fn is_due(&self, chunk: &Chunk, queue: &SealQueue, watch: &Watch) -> bool {
        let is_ready = self.is_full(chunk)
            || !chunk.adopted.is_empty()
            || watch.has_reached(Point::Time(chunk.delta_since + self.options.seal_age))
            || self.is_idle(chunk, queue, watch);
        is_ready && watch.has_reached(Point::Time(chunk.pinned_until)) || self.is_overdue(chunk, queue, watch)
    }

    /// A chunk that is changed all the time is pinned all the time. Without an end to that, it would keep the node's log for ever.
    fn is_overdue(&self, chunk: &Chunk, queue: &SealQueue, watch: &Watch) -> bool {
        let options = &self.options;
        let lag_max = queue.lag_max(chunk, options.delta_bytes_max);
        let commits = chunk.retired.log_positions().map(|(commit_lsn, _)| commit_lsn);
        let commits = commits.chain(chunk.delta.writes().next().map(|write| write.commit_lsn));
        let oldest = commits.chain(chunk.removals.first().map(|removal| removal.commit_lsn)).min();
        chunk.delta_bytes() / 2 >= options.seal_bytes
            || chunk.retired.bytes() > options.seal_bytes / 2
            || watch.has_reached(Point::Time(chunk.delta_since + options.seal_age + 2 * options.address_pin))
            || oldest.is_some_and(|lsn| watch.has_reached(Point::LogEnd(Lsn(lsn.0.saturating_add(lag_max)))))
    }

    /// Whether the rows take `seal_bytes`. Dictionary-encoded rows count as that once they would take more both decoded and during
    /// their seal, unless their series are still short.
    fn is_full(&self, chunk: &Chunk) -> bool {
        let (blocks, max) = (chunk.delta.blocks().iter().map(|block| &block.rows), self.options.seal_bytes);
        let (rows, plain_bytes) =
            blocks.fold((0, 0), |(count, bytes), rows| (count + rows.len(), bytes + rows.plain_bytes));
        let series_count = chunk.delta.blocks().last().map_or(0, |block| block.rows.series_count());
        chunk.delta_bytes() >= max
            || (plain_bytes / 2 >= max && rows * SEAL_ROW_BYTES >= max && rows >= SERIES_ROWS_MIN * series_count)
    }

    /// Whether nobody seems to write to the chunk any more.
    fn is_idle(&self, chunk: &Chunk, queue: &SealQueue, watch: &Watch) -> bool {
        if chunk.delta_bytes() < self.options.seal_bytes / IDLE_PART_MIN {
            return false;
        }
        let (time, lsn) = chunk.last_write;
        // A bulk load fills many chunks in a few seconds.
        let has_paused = watch.has_reached(Point::LogEnd(Lsn(lsn.0 + self.options.seal_bytes as u64 / 2)))
            || watch.has_reached(Point::Time(time + SUPERSEDED_IDLE_TIME));
        if has_paused {
            // Other chunks supersede it. Few of this size fit into the memory.
            watch.poll();
        }
        has_paused && queue.is_superseded(chunk) || watch.has_reached(Point::Time(time + IDLE_TIME))
    }
}
