//! Measures how much memory one query holds, in this process and on its nodes.

use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::RuntimeEnv;
use futures::{Stream, stream};
use parking_lot::Mutex;
use proto::{MemoryShare, QueryId};
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::watch;

/// A query is large if it holds more than one part of the pool in so many, within these bounds.
const LARGE_PART: usize = 64;
const LARGE_BYTES_MIN: usize = 1 << 20;
const LARGE_BYTES_MAX: usize = 8 << 20;
/// A peak is reported again when it has grown by one part in so many.
const STEP_PART: u32 = 8;

#[derive(Debug)]
pub struct Meter {
    pool_bytes: usize,
    bytes: AtomicUsize,
    /// The highest in any process. It is zero until the query is large.
    peak: watch::Sender<MemoryShare>,
}

impl Meter {
    pub(super) fn new(pool_bytes: usize) -> Arc<Meter> {
        Arc::new(Meter { pool_bytes, bytes: AtomicUsize::new(0), peak: watch::Sender::new(MemoryShare(0)) })
    }

    /// The same runtime, whose reservations count for this query.
    pub fn measuring(self: &Arc<Self>, runtime: &RuntimeEnv) -> Arc<RuntimeEnv> {
        let memory_pool = Arc::new(Metered { meter: Arc::clone(self), pool: Arc::clone(&runtime.memory_pool) });
        Arc::new(RuntimeEnv { memory_pool, ..runtime.clone() })
    }

    /// The query holds so much in some process.
    pub fn note(&self, share: MemoryShare) {
        let share = share.min(MemoryShare::WHOLE);
        self.peak.send_if_modified(|peak| {
            let has_grown = share.0 > peak.0 + peak.0 / STEP_PART;
            *peak = if has_grown { share } else { *peak };
            has_grown
        });
    }

    pub(super) fn peaks(&self) -> watch::Receiver<MemoryShare> {
        self.peak.subscribe()
    }

    fn grow(&self, additional: usize) {
        self.bytes.fetch_add(additional, Ordering::Relaxed);
        self.note_unreserved(0);
    }

    /// The query holds so much beside its reservations.
    pub fn note_unreserved(&self, bytes: usize) {
        let bytes = self.bytes.load(Ordering::Relaxed) + bytes;
        if bytes > (self.pool_bytes / LARGE_PART).clamp(LARGE_BYTES_MIN, LARGE_BYTES_MAX) {
            self.note_bytes(bytes);
        }
    }

    fn note_bytes(&self, bytes: usize) {
        let room = crate::memory::room(self.pool_bytes).max(1);
        let share = bytes.min(room).saturating_mul(MemoryShare::WHOLE.0 as usize).div_ceil(room);
        self.note(MemoryShare(share as u32));
    }
}

#[derive(Debug)]
struct Metered {
    meter: Arc<Meter>,
    pool: Arc<dyn MemoryPool>,
}

impl MemoryPool for Metered {
    fn name(&self) -> &str {
        self.pool.name()
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.pool.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.pool.grow(reservation, additional);
        self.meter.grow(additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.pool.shrink(reservation, shrink);
        self.meter.bytes.fetch_sub(shrink, Ordering::Relaxed);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let granted = self.pool.try_grow(reservation, additional);
        match granted {
            Ok(()) => self.meter.grow(additional),
            // In a crowded pool, a query spills before it gets large.
            Err(_) => self.meter.note_bytes(self.meter.bytes.load(Ordering::Relaxed).saturating_add(additional)),
        }
        granted
    }

    fn reserved(&self) -> usize {
        self.pool.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.pool.memory_limit()
    }
}

impl fmt::Display for Metered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.pool, f)
    }
}

/// The meters of the queries that have fragments on a node.
pub struct Meters {
    pool_bytes: usize,
    /// Each with the number of its fragments.
    queries: Mutex<HashMap<QueryId, (Arc<Meter>, usize)>>,
}

impl Meters {
    pub fn new(pool_bytes: usize) -> Arc<Meters> {
        Arc::new(Meters { pool_bytes, queries: Mutex::default() })
    }

    /// The meter for a fragment of this query, and the reports for its coordinator. They never end.
    pub fn of(self: &Arc<Self>, query: QueryId) -> (Arc<Meter>, impl Stream<Item = MemoryShare> + Send + use<>) {
        let mut queries = self.queries.lock();
        let (meter, fragments_count) = queries.entry(query).or_insert_with(|| (Meter::new(self.pool_bytes), 0));
        *fragments_count += 1;
        let fragment = Fragment { meters: Arc::clone(self), query };
        let reports = stream::unfold((meter.peaks(), fragment), |(mut peaks, fragment)| async move {
            peaks.changed().await.ok()?;
            let peak = *peaks.borrow_and_update();
            Some((MemoryShare(peak.0 * fragment.meters.coordinators_count()), (peaks, fragment)))
        });
        (Arc::clone(meter), reports)
    }

    /// Coordinators do not know of each other's queries, so those with large ones get equal parts of the node's memory.
    fn coordinators_count(&self) -> u32 {
        let queries = self.queries.lock();
        let large = queries.iter().filter(|(_, (meter, _))| meter.peak.borrow().0 > 0);
        large.map(|(query, _)| query.lease()).collect::<BTreeSet<_>>().len() as u32
    }
}

struct Fragment {
    meters: Arc<Meters>,
    query: QueryId,
}

impl Drop for Fragment {
    fn drop(&mut self) {
        let mut queries = self.meters.queries.lock();
        let (_, fragments_count) = queries.get_mut(&self.query).expect("a query stays while it has fragments");
        *fragments_count -= 1;
        if *fragments_count == 0 {
            queries.remove(&self.query);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, StreamExt};

    #[test]
    fn the_fragments_of_a_query_count_together_and_coordinators_divide_a_node() {
        let meters = Meters::new(64 << 20);
        let fragments = [1, 1, 2].map(|lease| {
            let (meter, reports) = meters.of(QueryId::new(lease, 7));
            let memory = MemoryConsumer::new("rows").register(&meter.measuring(&RuntimeEnv::default()).memory_pool);
            memory.grow(if lease == 1 { 1 << 20 } else { 8 << 20 });
            let mut reports = reports.boxed();
            (reports.next().now_or_never().flatten(), reports, memory)
        });
        let part = |divisor: u32| Some(MemoryShare(MemoryShare::WHOLE.0 / divisor));
        assert_eq!(fragments.map(|(report, ..)| report), [None, part(16), part(2)]);
        assert!(meters.queries.lock().is_empty());
    }
}
