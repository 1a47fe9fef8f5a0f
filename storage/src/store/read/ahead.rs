//! What a scan needs from the bucket before it can be opened. A reader that must not block awaits `fetch_tails` and then
//! `fetch_filters`. Once the scan is open, it asks `ChunkScan::awaited` before each batch.

use crate::manifest::deletes::emptied_by;
use crate::store::{ScanRequest, Store};
use proto::bucket::Fetch;
use proto::{ReplicaId, ScanTally};
use segment::Segment;
use std::sync::Arc;

impl Store {
    /// Whether reading the chunk may need the bucket.
    pub fn reads_bucket(&self, chunk: ReplicaId) -> bool {
        self.core.options.bucket.is_some()
            && self
                .core
                .state
                .lock()
                .chunks
                .get(&chunk)
                .is_some_and(|it| it.segments.iter().any(|it| it.is_in_bucket()))
    }

    pub fn fetch_tails(&self, request: &ScanRequest) -> Option<Fetch> {
        Fetch::all(self.wanted_objects(request).iter().filter_map(|segment| segment.fetch_tail(&request.tally)))
    }

    /// It opens the segments. If that fails, the scan reports why.
    pub fn fetch_filters(&self, request: &ScanRequest) -> Option<Fetch> {
        let (wanted, uncounted) = (self.wanted_objects(request), ScanTally::default());
        let open =
            wanted.iter().map_while(|segment| self.core.open_segment(request.chunk, segment, &uncounted).ok()?);
        let wants_last = request.last_point.is_some();
        Fetch::all(open.filter_map(|segment| segment.fetch_filters(&request.predicates, wants_last, &request.tally)))
    }

    fn wanted_objects(&self, request: &ScanRequest) -> Vec<Arc<Segment>> {
        let state = self.core.state.lock();
        let Some(chunk) = state.chunks.get(&request.chunk) else { return Vec::new() };
        let (segments, deletes, time) = (Arc::clone(&chunk.segments), Arc::clone(&chunk.deletes), chunk.layout.time);
        drop(state);
        let wanted = segments.iter().filter(|segment| {
            segment.is_in_bucket()
                && segment.record.may_match(time, &request.predicates)
                && emptied_by(&deletes, &segment.record).is_none_or(|seq| seq > request.snapshot)
                && !self.core.has_no_last_row(&segment.record, request, time)
        });
        wanted.cloned().collect()
    }
}
