//! How far a range of times can grow without touching further pages. Where series are short, a page has rows of a long time, so
//! a reader that proceeds in narrow ranges would decode it again and again.

use crate::store::Store;
use proto::{ColumnId, ReplicaId};
use std::sync::Arc;

impl Store {
    /// A reader wants the rows from one end of time up to `edge`. Returns the time up to which it can read at about the same cost.
    /// Does not wait for the disk.
    pub fn page_reach(&self, chunk: ReplicaId, time: ColumnId, edge: i64, descending: bool) -> i64 {
        // Ranks descend in the order of reading.
        let rank = |us: i64| if descending { us } else { !us };
        let ranks = |(min, max): (i64, i64)| if descending { (min, max) } else { (!max, !min) };
        let (segments, mut unpaged) = {
            let state = self.core.state.lock();
            let Some(chunk) = state.chunks.get(&chunk) else { return edge };
            let blocks = chunk.delta.blocks().iter().chain(chunk.retired.removed_after(proto::CommitSeq::ZERO));
            let blocks = blocks.filter_map(|block| block.rows.time).collect::<Vec<_>>();
            (Arc::clone(&chunk.segments), blocks)
        };
        let (bottom, mut firsts) = (rank(edge), Vec::new());
        for segment in segments.iter() {
            let is_cut = segment.record.time.map(ranks).is_some_and(|(last, first)| last < bottom && bottom <= first);
            match is_cut.then(|| segment.page_times(time)).flatten() {
                Some(pages) => {
                    firsts.extend(pages.into_iter().map(|page| ranks(page).1).filter(|first| *first < bottom))
                }
                None => unpaged.extend(segment.record.time),
            }
        }
        firsts.extend(
            unpaged.into_iter().map(ranks).filter(|(last, _)| *last < bottom).map(|(_, first)| first.min(bottom - 1)),
        );
        rank(firsts.into_iter().max().map_or(i64::MIN, |first| first + 1))
    }
}
