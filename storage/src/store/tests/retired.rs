//! Versions that only the history shows: the past has them all, and the present does not pay for them.

use super::*;
use proto::SqlState;
use std::ops::RangeInclusive;

/// Chunk 1 has a row that never changes, and one with the number of its last commit.
fn store_with(vfs: &SimVfs, options: StoreOptions) -> Store {
    let store = open_with(vfs, options);
    insert(&store, 1, 1, 1, &[row(0, "cold", 0.0, 0), row(1, "hot", 0.0, 1)]).unwrap();
    store
}

fn stage_update(store: &Store, number: u64) {
    let (_, at) = addressed(store, request(1, number - 1)).unwrap().into_iter().max().unwrap();
    let writes = vec![removal(1, &[at]), write(1, &[row(1, "hot", 0.0, number as i64)])];
    store.stage(txn(number), SubTxn::FIRST, writes).unwrap();
}

fn update(store: &Store, numbers: RangeInclusive<u64>) {
    for number in numbers {
        stage_update(store, number);
        store.commit(txn(number), CommitSeq(number), CommitMode::OnePhase).unwrap();
        store.advance_horizon(CommitSeq(1), CommitSeq(number)).unwrap();
    }
}

fn check_past(store: &Store, snapshots: RangeInclusive<u64>) {
    for snapshot in snapshots {
        assert_eq!(read(store, 1, snapshot).unwrap(), [row(0, "cold", 0.0, 0), row(1, "hot", 0.0, snapshot as i64)]);
    }
}

fn rows_met(store: &Store, snapshot: u64) -> u64 {
    let request = request(1, snapshot);
    let tally = Arc::clone(&request.tally);
    rows_of(store.scan(request).unwrap()).unwrap();
    tally.totals().memory_rows + tally.totals().rows_read
}

#[test]
fn a_busy_row_is_read_without_its_past_and_is_sealed_although_it_is_claimed() {
    let vfs = SimVfs::new(1);
    let store = store_with(&vfs, StoreOptions { address_pin: Duration::from_secs(60), ..options() });
    update(&store, 2..=40);
    assert_eq!(rows_met(&store, 40), 3);
    check_past(&store, 1..=40);

    stage_update(&store, 41);
    assert!(store.seal(ReplicaId(1)).unwrap());
    assert_eq!(store.chunk_stats(&[ReplicaId(1)]).unwrap()[0].delta_bytes, 0);
    store.commit(txn(41), CommitSeq(41), CommitMode::OnePhase).unwrap();
    update(&store, 42..=60);
    assert_eq!(rows_met(&store, 60), 4);

    // The seal of another chunk cuts off the log that is not needed.
    insert(&store, 61, 61, 2, &[row(0, "other", 0.0, 0)]).unwrap();
    store.seal(ReplicaId(2)).unwrap();
    let store = after_crash(&vfs, store);
    check_past(&store, 1..=60);
    stage_update(&store, 62);
    for (horizon, merges_count) in [(39, 0), (40, 1)] {
        store.advance_horizon(CommitSeq(horizon), CommitSeq(61)).unwrap();
        assert_eq!(store.merge_due().unwrap(), merges_count);
        check_past(&store, horizon..=60);
    }
    assert_eq!(code(read(&store, 1, 39)), SqlState::SNAPSHOT_TOO_OLD);
}

#[test]
fn only_the_busiest_chunk_gives_up_its_past_for_memory() {
    let vfs = SimVfs::new(1);
    let store = store_with(&vfs, StoreOptions { delta_bytes_max: 32 << 10, merge_segments_min: 1000, ..options() });
    let other = [row(0, "other", 0.0, 0)];
    insert(&store, 1001, 1, 2, &other).unwrap();
    let (_, at) = addressed(&store, request(2, 1)).unwrap().remove(0);
    store.stage(txn(1002), SubTxn::FIRST, vec![removal(2, &[at])]).unwrap();
    store.commit(txn(1002), CommitSeq(2), CommitMode::OnePhase).unwrap();
    // So few commits are not packed.
    for first in (2..402).step_by(4) {
        update(&store, first..=first + 3);
        store.seal(ReplicaId(1)).unwrap();
        store.merge_due().unwrap();
    }
    let forgotten = store.usage().forgotten;
    let until = forgotten.values().next().unwrap().0;
    assert!((11..250).contains(&until), "{until}");
    let store = after_crash(&vfs, store);
    assert_eq!(code(read(&store, 1, until - 1)), SqlState::SNAPSHOT_TOO_OLD);
    check_past(&store, until..=until + 10);
    assert_eq!(read(&store, 2, 1).unwrap(), other);
    store.merge_due().unwrap();
    assert_eq!(store.usage().forgotten, forgotten);
    store.advance_horizon(CommitSeq(until), CommitSeq(401)).unwrap();
    store.merge_due().unwrap();
    assert!(store.usage().forgotten.is_empty());
}
