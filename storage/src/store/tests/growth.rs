//! Work on one chunk, and an idle second, visit no other chunks.

use super::merging::{remove, seal_many};
use super::*;
use proto::{IndexKey, IndexList, KeyPart};
use std::ops::Range;

fn store_with(vfs: &SimVfs, options: StoreOptions) -> (Store, Arc<ManualClock>) {
    store_and_clock(vfs, StoreOptions { address_pin: Duration::ZERO, ..options })
}

fn commit(store: &Store, number: u64, writes: impl IntoIterator<Item = ChunkWrite>) {
    store.stage(txn(number), SubTxn::FIRST, writes.into_iter().collect()).unwrap();
    store.commit(txn(number), CommitSeq(number), CommitMode::OnePhase).unwrap();
}

fn one_row(chunk: u32) -> ChunkWrite {
    write(chunk, &[row(0, "a", 1.0, 0)])
}

fn first_removed(store: &Store, chunk: u32) -> ChunkWrite {
    removal(chunk, &[addressed(store, request(chunk, u64::MAX)).unwrap()[0].1])
}

fn indexed(chunks: Range<u32>, is_partial: bool) -> IndexList {
    let keys = vec![IndexKey { parts: vec![KeyPart::Column(NUMBER)], is_probed: false }];
    IndexList { version: (1, 1), tables: vec![(keys, chunks.map(ReplicaId).collect())], orders: Vec::new(), is_partial }
}

/// Beside chunks that are sealed or not, with rows that are present or only in the history.
fn visits_beside(count: u32) -> Vec<(&'static str, usize)> {
    let (store, clock) = store_with(&SimVfs::new(1), StoreOptions { log_segment_bytes_max: 1 << 30, ..options() });
    let (others, one) = (10..10 + count, ReplicaId(1));
    commit(&store, 100, others.clone().map(one_row));
    commit(&store, 101, others.clone().step_by(2).map(|chunk| first_removed(&store, chunk)));
    others.clone().step_by(5).for_each(|chunk| assert!(store.seal(ReplicaId(chunk)).unwrap()));
    store.set_indexes(indexed(others, false), &|_| None);
    let second = || {
        clock.set_elapsed_secs(clock.elapsed().as_secs() + 1);
        store.advance_horizon(CommitSeq(1), CommitSeq(101)).unwrap();
        drop((store.status(), store.usage()));
        store.seal_due().unwrap() + store.merge_due().unwrap() + store.index_due().unwrap()
    };
    while second() > 0 {}
    let mut visits = Vec::new();
    let mut count = |name, work: &dyn Fn()| {
        store.core.state.lock().chunks.visits_count.take();
        work();
        visits.push((name, store.core.state.lock().chunks.visits_count.take()));
    };
    count("rest", &|| assert_eq!(second(), 0));
    count("commits and seals", &|| seal_many(&store, 1..=4));
    count("compaction", &|| assert_eq!(store.merge_due().unwrap(), 1));
    store.set_indexes(indexed(1..2, true), &|_| None);
    count("index", &|| assert_eq!(store.index_due().unwrap(), 1));
    count("sizes", &|| assert_eq!(store.index_sizes(vec![one]).len(), store.chunk_stats(&[one]).unwrap().len()));
    count("export", &|| assert!(store.export(one, CommitSeq::ZERO, CommitSeq(4)).unwrap().all(|it| it.is_ok())));
    count("expiry", &|| {
        remove(&store, 5, |_| true);
        store.seal(one).unwrap();
        store.advance_horizon(CommitSeq(5), CommitSeq(101)).unwrap();
        assert_eq!(second(), 1);
    });
    count("spill", &|| {
        store.stage(txn(6), SubTxn::FIRST, vec![one_row(1)]).unwrap();
        assert!(spill(&store, 6).unwrap());
        store.commit(txn(6), CommitSeq(6), CommitMode::OnePhase).unwrap();
        assert_eq!(store.seal_due().unwrap(), 1);
    });
    count("drop", &|| {
        store.drop_chunks(&[one]).unwrap();
        second();
    });
    visits
}

#[test]
fn no_job_visits_more_chunks_when_there_are_ten_times_as_many() {
    assert_eq!(visits_beside(40), visits_beside(400));
}

#[test]
fn segments_with_different_columns_are_not_opened_again() {
    let vfs = SimVfs::new(1);
    let (store, _) = store_with(&vfs, StoreOptions { open_files_max: 0, ..options() });
    seal_many(&store, 1..=3);
    let narrow = proto::ipc::decode_body(one_row(1).body).unwrap().project(&[0, 1, 3]).unwrap();
    commit(&store, 4, [ChunkWrite { body: proto::ipc::encode_body(&narrow).unwrap(), ..one_row(1) }]);
    store.seal(ReplicaId(1)).unwrap();
    assert_eq!(store.merge_due().unwrap(), 0);

    let (dir, away) = (store.core.segments_dir(), store.core.segments_dir().join("away"));
    vfs.rename(&dir.join("1-1.parquet"), &away).unwrap();
    commit(&store, 5, [one_row(1)]);
    assert_eq!(store.merge_due().unwrap(), 0, "the missing file is not noticed");
    vfs.rename(&away, &dir.join("1-1.parquet")).unwrap();

    remove(&store, 6, |_| true);
    store.seal(ReplicaId(1)).unwrap();
    store.advance_horizon(CommitSeq(6), CommitSeq(6)).unwrap();
    assert_eq!((store.merge_due().unwrap(), vfs.list(&dir).unwrap().len()), (1, 0), "they expire together");
}

#[test]
fn the_history_of_many_chunks_fits_its_budget_after_one_round() {
    let (store, _) = store_with(&SimVfs::new(1), StoreOptions { delta_bytes_max: 4 << 10, ..options() });
    for (chunk, number) in (0..50).zip((1..).step_by(2)) {
        commit(&store, number, [one_row(chunk)]);
        commit(&store, number + 1, [first_removed(&store, chunk)]);
        store.seal(ReplicaId(chunk)).unwrap();
    }
    assert_eq!(store.merge_due().unwrap(), 0, "transactions may still read it");
    store.advance_horizon(CommitSeq::ZERO, CommitSeq(100)).unwrap();
    store.merge_due().unwrap();
    // A commit takes 32 bytes, and together they stay below a quarter of the write memory.
    let has_past = |chunk: &u32| read(&store, *chunk, u64::from(2 * chunk + 1)).is_ok_and(|rows| rows.len() == 1);
    assert_eq!((0..50).filter(has_past).count(), 31);
}

#[test]
fn a_busy_chunk_does_not_wait_until_all_small_ones_are_sealed() {
    let (store, clock) = store_with(&SimVfs::new(1), StoreOptions { seal_bytes: 2 << 10, ..options() });
    commit(&store, 1, (10..50).map(one_row));
    clock.set_elapsed_secs(300);
    let (mut queue, mut sealed) = (store.core.seal_queue.lock(), Vec::new());
    for number in 2..100 {
        commit(&store, number, [write(1, &merging::batch(number))]);
        let Some((id, cause)) = store.core.next_seal(&mut queue) else { break };
        assert!(store.core.seal(id, cause).unwrap());
        sealed.push(id.0);
    }
    let between = sealed.split(|id| *id == 1).map(<[u32]>::len);
    assert!(between.clone().all(|count| count < 16) && between.sum::<usize>() == 40, "{sealed:?}");
}

#[test]
fn one_unsealed_row_does_not_keep_the_log_of_a_long_load() {
    const WRITE_BYTES: usize = 1 << 20;
    let small = StoreOptions { delta_bytes_max: WRITE_BYTES, seal_bytes: 128 << 10, ..options() };
    let (store, _clock) = store_with(&SimVfs::new(1), small);
    commit(&store, 1, [one_row(2)]);
    for number in 2..=200 {
        commit(&store, number, [write(1, &(0..800).map(|at| row(at, "a", 1.0, at)).collect::<Vec<_>>())]);
        store.seal_due().unwrap();
        assert!(store.usage().log_bytes < 2 * WRITE_BYTES as u64, "commit {number}");
    }
    assert!(store.core.log.end().0 > 4 * WRITE_BYTES as u64, "the load is too short to tell");
}
