//! Which chunks have a later one of their table, and when the next of them may have its last merge.
//!
//! A node does not know the time range of a chunk, so it goes by the times of sealed rows. If it takes a chunk for finished too early,
//! the later rows count as late ones. No answer depends on it.

use super::plan::Stage;
use crate::agenda::Ranking;
use crate::store::state::Chunk;
use crate::store::{Core, Store};
use proto::{ReplicaId, TableId};
use std::collections::BTreeSet;
use std::time::Duration;

/// After a last merge, the next one waits so many times as long. After an upgrade all old chunks are due at once, and this leaves them
/// a quarter of one thread.
const PAUSE_FACTOR: u32 = 3;

#[derive(Default)]
pub(in crate::store) struct Finishing {
    /// The first and the last time of each chunk.
    starts: Ranking<(TableId, i64)>,
    ends: Ranking<(TableId, i64)>,
    pub(super) paused_until: Duration,
    merges_count: u64,
}

impl Store {
    /// How many windows of finished chunks compaction has made since the store was opened.
    pub fn finished_count(&self) -> u64 {
        self.core.finishing.lock().merges_count
    }
}

impl Core {
    /// Notes the times of chunks that have changed, and adds those that they have superseded.
    pub(super) fn add_superseded(&self, agenda: &mut BTreeSet<ReplicaId>) {
        let mut superseded = Vec::new();
        for id in agenda.iter() {
            let span = self.state.lock().chunks.get(id).and_then(span_of);
            superseded.extend(self.finishing.lock().note_span(*id, span));
        }
        agenda.extend(superseded);
    }

    pub(super) fn stage_of(&self, chunk: &Chunk) -> Stage {
        let has_later = |span: Span| self.finishing.lock().latest_start(span.table) > span.end;
        if !self.has_current_format() {
            Stage::Unfinalized
        } else if chunk.unsealed() {
            Stage::Unsealed
        } else if span_of(chunk).is_some_and(has_later) {
            Stage::Superseded
        } else {
            Stage::Sealed
        }
    }
}

impl Finishing {
    /// The times are those of the store's clock.
    pub(super) fn note_merge(&mut self, started: Duration, ended: Duration, is_done: bool) {
        self.paused_until = ended + PAUSE_FACTOR * ended.saturating_sub(started);
        self.merges_count += u64::from(is_done);
    }

    /// Returns the chunks that end between the table's former latest start and this one.
    fn note_span(&mut self, id: ReplicaId, span: Option<Span>) -> Vec<ReplicaId> {
        let former = span.map_or(i64::MAX, |span| self.latest_start(span.table));
        self.starts.set(id, span.map(|span| (span.table, span.start)));
        self.ends.set(id, span.map(|span| (span.table, span.end)));
        let Some(Span { table, start, .. }) = span.filter(|span| span.start > former) else { return Vec::new() };
        let earlier = self.ends.up_to((table, start - 1)).rev();
        earlier.take_while(|(end, _)| *end >= (table, former)).map(|(_, id)| id).collect()
    }

    fn latest_start(&self, table: TableId) -> i64 {
        match self.starts.up_to((table, i64::MAX)).next_back() {
            Some(((other, start), _)) if other == table => start,
            _ => i64::MIN,
        }
    }
}

/// The times of a chunk's sealed rows. Both ends are included.
#[derive(Clone, Copy)]
struct Span {
    table: TableId,
    start: i64,
    end: i64,
}

fn span_of(chunk: &Chunk) -> Option<Span> {
    let times = chunk.segments.iter().filter_map(|segment| segment.record.time);
    let (start, end) = times.reduce(|(start, end), (min, max)| (start.min(min), end.max(max)))?;
    Some(Span { table: chunk.layout.table, start, end })
}
