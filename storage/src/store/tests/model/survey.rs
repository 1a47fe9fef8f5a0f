//! Samples and changed series against the twin.

use super::super::*;
use super::twin::{Kept, Twin};
use proto::statistics::{ChangesRequest, SampleRequest, ScalarKind};

/// A sample is drawn from no more.
const SAMPLED_SEGMENTS_MAX: usize = 32;

pub(super) fn check(store: &Store, twin: &Twin, chunk: u32, after: u64) {
    let rows = || twin.committed.iter().filter(move |kept| kept.chunk == chunk);
    let host = |kept: &Kept| kept.row.host.clone().map(proto::Scalar::Text);
    let changed = rows().filter(|kept| kept.added > after || kept.removed > Some(after)).collect::<Vec<_>>();
    let request = ChangesRequest { chunk: ReplicaId(chunk), series: (HOST, ScalarKind::Text), after: CommitSeq(after) };
    let cells = store.changed_series(&request).unwrap();
    // No snapshot shows a row that one commit has added and removed.
    for kept in changed.into_iter().filter(|kept| kept.removed != Some(kept.added)) {
        let cell = cells.iter().find(|cell| (cell.time.0..=cell.time.1).contains(&kept.row.time));
        let cell = cell.unwrap_or_else(|| panic!("no cell has {:?}: {cells:?}", kept.row));
        assert!(cell.series.as_ref().is_none_or(|series| series.contains(&host(kept).unwrap())), "{:?}", kept.row);
    }

    // A sample that is large enough has every row of its segments, but it reads nothing from the bucket.
    if store.reads_bucket(ReplicaId(chunk)) {
        return;
    }
    let request =
        SampleRequest { chunks: vec![ReplicaId(chunk)], columns: vec![(TIME, ScalarKind::Int)], rows_count: 60_000 };
    let mut found = store.sample(&request).unwrap().columns.remove(0).keys;
    let mut expected = rows().filter(|kept| kept.removed.is_none()).map(|kept| kept.row.time).collect::<Vec<_>>();
    found.sort_unstable();
    expected.sort_unstable();
    let segments_count = store.core.state.lock().chunks.get(&ReplicaId(chunk)).map_or(0, |it| it.segments.len());
    if segments_count < SAMPLED_SEGMENTS_MAX {
        assert_eq!(found, expected);
    } else {
        let mut rest = expected.iter();
        assert!(found.iter().all(|time| rest.any(|other| other == time)), "{found:?} is not part of {expected:?}");
    }
}
