//! The statistics that the optimizer keeps of a table.

use definitions::{ChunkDef, TableChunks, TableDef};
use definitions::{ChunkIndex, Replica};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use optimizer::cost::{ColumnStatistics, Demand, Freshness, NEWEST_CHUNKS, StatisticsCache};
use parking_lot::Mutex;
use proto::statistics::ChunkExtent;
use proto::statistics::{ColumnSample, Sample, SampleRequest};
use proto::{ChunkId, Clock, CommitSeq, NodeName, NodeQueries, ReplicaId, TableId, TimeRanges};
use proto::{FragmentRequest, FragmentStream, Offer, Result, SlotSet, TimeRange};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Each of its chunks gains a row in each second.
#[derive(Default)]
struct Node {
    seconds: Mutex<u64>,
}

impl Clock for Node {
    fn now_us(&self) -> i64 {
        0
    }

    fn elapsed(&self) -> Duration {
        Duration::from_secs(*self.seconds.lock())
    }
}

impl NodeQueries for Node {
    fn execute<'a: 'b, 'b>(&'a self, _: FragmentRequest) -> BoxFuture<'b, Result<FragmentStream>> {
        unreachable!("a refresh runs no query")
    }

    fn offer<'a: 'b, 'b>(&'a self, _: Offer) -> BoxFuture<'b, Result<()>> {
        unreachable!("a refresh runs no query")
    }

    fn sample<'a: 'b, 'b>(&'a self, request: SampleRequest) -> BoxFuture<'b, Result<Sample>> {
        let extent = ChunkExtent { rows: *self.seconds.lock(), time: None };
        let chunks = request.chunks.iter().map(|id| (*id, extent)).collect();
        Box::pin(ready(Ok(Sample { chunks, ..Sample::default() })))
    }
}

#[tokio::test]
async fn a_statement_waits_for_first_samples_only_once() {
    let node = Arc::new(Node::default());
    let cache = StatisticsCache::new(node.clone());
    let table = Arc::new(TableDef::new(TableId(1), "postgres", "public", "slow", "postgres"));
    let (chunks, snapshot) = (TableChunks::indexed(&Arc::new(ChunkIndex::from(Vec::new()))), CommitSeq(1));
    let mut demand = Demand { table, chunks, columns: BTreeSet::new(), snapshot, freshness: Freshness::Recent };
    *node.seconds.lock() = 10;
    // The refresh does not end, because this task never gives way to it.
    cache.request(&demand, &|_: &NodeName| None);
    for (second, since, freshness, is_first, waits) in [
        (11, 10, Freshness::Recent, true, true),
        (11, 10, Freshness::Recent, false, false),
        (11, 10, Freshness::Known, true, false),
        (11, 9, Freshness::Recent, true, false),
        (12, 12, Freshness::Recent, true, false),
    ] {
        (*node.seconds.lock(), demand.freshness) = (second, freshness);
        cache.pose_as_first_sample(TableId(1), is_first);
        assert_eq!(cache.wait(&demand, &mut Some(Duration::from_secs(since))).now_or_never().is_none(), waits);
    }
}

#[tokio::test]
async fn old_chunks_are_counted_only_now_and_then() {
    let table = Arc::new(TableDef::new(TableId(1), "postgres", "public", "long", "postgres"));
    let chunk = |id: u32| ChunkDef {
        id: ChunkId(id),
        table: table.id,
        time: TimeRange::new(id.into(), i64::from(id) + 1).unwrap(),
        slots: SlotSet::hash_slice(0, 1),
        replicas: vec![Replica::new("dn1".into(), ReplicaId(id))],
        created_us: 0,
        compressed: false,
        tier: None,
    };
    let node = Arc::new(Node::default());
    let cache = StatisticsCache::new(node.clone());
    for (second, chunks_count, freshness, rows) in [
        (1, 500, Freshness::Recent, 500),
        (2, 510, Freshness::Recent, 510 + NEWEST_CHUNKS),
        (2, 510, Freshness::Current, 2 * 510),
        (3, 900, Freshness::Recent, 3 * 900),
        (100, 900, Freshness::Recent, 100 * 900),
    ] {
        *node.seconds.lock() = second;
        let index = ChunkIndex::from(Vec::from_iter((0..chunks_count).map(chunk).map(Arc::new)));
        let (chunks, snapshot) = (TableChunks::indexed(&Arc::new(index)), CommitSeq(second));
        let demand = Demand { table: Arc::clone(&table), chunks, columns: BTreeSet::new(), snapshot, freshness };
        assert!(cache.request(&demand, &|_: &NodeName| Some(node.clone() as Arc<dyn NodeQueries>)));
        cache.wait(&demand, &mut None).await;
        assert_eq!(cache.known(table.id).unwrap().rows as usize, rows);
    }
}

#[test]
fn the_ends_of_a_table_correct_a_sample_of_few_segments() {
    // A million rows have 100,000 ids, and the sampled segment has the first 100.
    let keys = (0..1_000).map(|row| row / 10).collect();
    let ends = [Some((0, 99)), Some((99_900, 99_999))];
    let columns = vec![ColumnSample { keys, ends, ..ColumnSample::default() }];
    let sample = Sample { columns, population_rows: 1_000, ..Sample::default() };
    let ids = ColumnStatistics::of(&[sample], 0, 1e6, Duration::ZERO);
    assert_eq!((ids.distinct, ids.share_within(&TimeRanges::between(50_000, 75_000))), (100_000.0, 0.25));
}
