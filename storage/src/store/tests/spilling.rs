//! Transactions that are larger than their share of memory, or older than the log.

use super::*;
use proto::{OwnChanges, TxnOutcome, UniqueKey};
use std::ops::Range;
use vfs::Fault;

const MEMORY_BYTES: usize = 64 << 10;

fn small(vfs: &SimVfs) -> Store {
    open_with(vfs, StoreOptions { delta_bytes_max: MEMORY_BYTES, ..options() })
}

/// A segment has them in another order.
fn rows(numbers: Range<i64>) -> Vec<Row> {
    numbers.map(|number| row(number, ["c", "b", "a"][number as usize % 3], 1.0, number)).collect()
}

fn files(vfs: &SimVfs) -> Vec<String> {
    vfs.list(&Path::new(DIR).join(SEGMENTS_DIR)).unwrap()
}

/// Turns rows 0..10 into rows 5..20 and 25..40.
fn change(store: &Store, mode: CommitMode, reached: &mut TxnOutcome) -> Result<()> {
    store.stage(txn(2), SubTxn(0), vec![write(1, &rows(10..30)), write(2, &rows(0..3))])?;
    let found = addressed(store, ScanRequest { txn: Some(txn(2).into()), ..request(1, 1) })?;
    let doomed = found.iter().filter(|(row, _)| row.time % 20 < 5).map(|(_, at)| *at).collect::<Vec<_>>();
    store.stage(txn(2), SubTxn(1), vec![write(1, &rows(50..60))])?;
    spill(store, 2)?;
    store.discard(txn(2), SubTxn(1)..SubTxn(2))?;
    store.stage(txn(2), SubTxn(2), vec![removal(1, &doomed), write(1, &rows(30..40))])?;
    store.seal(ReplicaId(1))?;
    if mode == CommitMode::Prepared {
        store.prepare(txn(2))?;
        *reached = TxnOutcome::Prepared;
    }
    store.commit(txn(2), CommitSeq(2), mode)?;
    *reached = TxnOutcome::Committed(CommitSeq(2));
    [2, 1].into_iter().try_for_each(|chunk| store.seal(ReplicaId(chunk)).map(drop))
}

#[test]
fn a_spilled_transaction_is_atomic_with_a_crash_between_any_two_writes() {
    let mut counts = Counts::new("crashes of a spilled transaction");
    for (round, mode) in (0..rounds()).flat_map(|round| [(round, CommitMode::Prepared), (round, CommitMode::OnePhase)])
    {
        for step in 0.. {
            let (vfs, mut reached) = (SimVfs::new(round * 1000 + step), TxnOutcome::Unknown);
            let store = small(&vfs);
            insert(&store, 1, 1, 1, &rows(0..10)).unwrap();
            vfs.set_fault(Fault::Crash(step));
            let changed = change(&store, mode, &mut reached);
            if !vfs.crashed() {
                changed.unwrap();
                break;
            }
            vfs.restart();
            drop(store);
            let store = small(&vfs);
            let outcome = store.outcome(txn(2)).unwrap();
            counts.add(format!("{outcome:?}"));
            let is_committed = matches!(outcome, TxnOutcome::Committed(_));
            assert!(outcome == reached || is_committed || reached == TxnOutcome::Unknown, "step {step}");
            // A new file must not get the number of one that only the log names.
            insert(&store, 3, 3, 2, &rows(7..8)).unwrap();
            store.seal(ReplicaId(2)).unwrap();
            let expected = if outcome == TxnOutcome::Unknown {
                assert_eq!(files(&vfs).len(), orders(&vfs, ReplicaId(1)).len() + 1, "step {step}");
                [rows(0..10), Vec::new()]
            } else {
                store.commit(txn(2), CommitSeq(2), mode).unwrap();
                [[rows(5..20), rows(25..40)].concat(), rows(0..3)]
            };
            vfs.restart();
            drop(store);
            let store = small(&vfs);
            assert_eq!([1, 2].map(|chunk| read(&store, chunk, 2).unwrap()), expected, "step {step}");
            assert_eq!(read(&store, 1, 1).unwrap(), rows(0..10), "step {step}");
            store.close().unwrap();
            assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
        }
    }
    assert_eq!(counts.kinds(), 3);
}

#[test]
fn loading_and_updating_many_times_the_memory_takes_little_of_it_and_of_the_log() {
    let vfs = SimVfs::new(1);
    let store = small(&vfs);
    for start in (0..20_000).step_by(400) {
        store.stage(txn(1), SubTxn(0), vec![write(1, &rows(start..start + 400))]).unwrap();
    }
    let own = ScanRequest { txn: Some(OwnChanges { txn: txn(1), until: SubTxn(1) }), ..request(1, 0) };
    for old in addressed(&store, own.clone()).unwrap().chunks(400) {
        let addresses = old.iter().map(|(_, at)| *at).collect::<Vec<_>>();
        let new = old.iter().flat_map(|(row, _)| rows(row.time + 1..row.time + 2)).collect::<Vec<_>>();
        store.stage(txn(1), SubTxn(1), vec![removal(1, &addresses), write(1, &new)]).unwrap();
        assert!(store.core.state.lock().bytes < MEMORY_BYTES);
    }
    assert_eq!(rows_of(store.scan(own).unwrap()).unwrap().len(), 20_000);
    store.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).unwrap();
    assert!(store.core.log.end().0 < 3 * MEMORY_BYTES as u64);
    vfs.restart();
    assert_eq!(read(&small(&vfs), 1, 1).unwrap(), rows(1..20_001));
}

#[test]
fn an_idle_transaction_does_not_keep_the_log() {
    let vfs = SimVfs::new(1);
    let store = small(&vfs);
    insert(&store, 1, 1, 1, &rows(0..10)).unwrap();
    let first = addressed(&store, request(1, 1)).unwrap()[0].1;
    store.stage(txn(2), SubTxn::FIRST, vec![removal(1, &[first]), write(1, &rows(10..12))]).unwrap();
    store.stage(txn(3), SubTxn::FIRST, vec![write(1, &rows(20..22))]).unwrap();
    for number in 10..30 {
        insert(&store, number, number, 2, &rows(0..1000)).unwrap();
        store.seal(ReplicaId(2)).unwrap();
        store.seal_due().unwrap();
    }
    assert!(store.core.log.end().0 - store.core.log.start().0 < 2 * MEMORY_BYTES as u64);
    store.commit(txn(2), CommitSeq(30), CommitMode::OnePhase).unwrap();
    vfs.restart();
    let store = small(&vfs);
    assert_eq!(read(&store, 1, 30).unwrap(), rows(1..12));
    let lost = store.scan(ScanRequest { txn: Some(txn(3).into()), ..request(1, 30) });
    assert!(matches!(lost, Err(StorageError::TxnLost(_))));
}

#[test]
fn keys_in_random_order_are_found_through_a_few_files_which_a_rollback_removes() {
    let vfs = SimVfs::new(1);
    let store = small(&vfs);
    let keyed = |numbers: Range<i64>| {
        let rows = numbers.map(|number| row(0, "a", 1.0, number * 7919 % 10_007)).collect::<Vec<_>>();
        let keys = vec![UniqueKey { name: "key".to_owned(), columns: vec![NUMBER] }];
        vec![ChunkWrite { layout: ChunkLayout { keys, ..layout() }, ..write(1, &rows) }]
    };
    for start in (0..1200).step_by(50) {
        store.stage(txn(1), SubTxn(0), keyed(start..start + 50)).unwrap();
        spill(&store, 1).unwrap();
    }
    store.core.remove_garbage();
    assert!((1..6).contains(&files(&vfs).iter().filter(|name| name.ends_with(".keys")).count()));
    for (number, sub) in (0..1200).step_by(23).zip(1..) {
        let again = store.stage(txn(1), SubTxn(sub), keyed(number..number + 1));
        assert!(matches!(again, Err(StorageError::Duplicate { .. })), "{number}");
        store.discard(txn(1), SubTxn(sub)..SubTxn(sub + 1)).unwrap();
    }
    let other = store.stage(txn(2), SubTxn::FIRST, keyed(7..8));
    assert!(matches!(other, Err(StorageError::LockTimeout { holder, .. }) if holder == Some(txn(1))));
    store.abort(txn(1)).unwrap();
    store.stage(txn(2), SubTxn::FIRST, keyed(7..8)).unwrap();
    store.seal_due().unwrap();
    assert_eq!(files(&vfs), Vec::<String>::new());
}

#[test]
fn removals_of_consecutive_rows_take_next_to_no_memory() {
    let vfs = SimVfs::new(1);
    let store = small(&vfs);
    let all = (0..70_000).map(|number| row(number, "a", 1.0, number)).collect::<Vec<_>>();
    insert(&store, 1, 1, 1, &all).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    let stays = |row: &Row| row.time % 4099 < 2;
    let doomed = addressed(&store, request(1, 1)).unwrap().into_iter().filter(|(row, _)| !stays(row));
    for addresses in doomed.map(|(_, at)| at).collect::<Vec<_>>().chunks(700) {
        store.stage(txn(2), SubTxn::FIRST, vec![removal(1, addresses)]).unwrap();
        store.seal_due().unwrap();
    }
    assert!(store.core.state.lock().bytes < 1 << 10);
    store.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).unwrap();
    vfs.restart();
    assert_eq!(read(&small(&vfs), 1, 2).unwrap(), all.into_iter().filter(stays).collect::<Vec<_>>());
}

#[test]
fn compaction_waits_for_a_scan_of_addresses_and_for_the_snapshot_of_a_large_one() {
    let store =
        open_with(&SimVfs::new(1), StoreOptions { address_pin: Duration::ZERO, merge_segments_min: 2, ..options() });
    for number in 1..=2 {
        insert(&store, number, number, 1, &rows(0..9000)).unwrap();
        store.seal(ReplicaId(1)).unwrap();
    }
    let scan = store.scan(ScanRequest { columns: vec![wanted(ColumnId::ROW)], ..request(1, 2) }).unwrap();
    assert_eq!(store.merge_due().unwrap(), 0);
    scan.for_each(drop);
    store.advance_horizon(CommitSeq(2), CommitSeq(2)).unwrap();
    assert_eq!(store.merge_due().unwrap(), 0);
    store.advance_horizon(CommitSeq(3), CommitSeq(3)).unwrap();
    assert_eq!(store.merge_due().unwrap(), 1);
}

#[test]
fn a_missing_segment_that_only_the_log_names_is_damage() {
    let vfs = SimVfs::new(1);
    let store = small(&vfs);
    store.stage(txn(1), SubTxn::FIRST, vec![write(1, &rows(0..5))]).unwrap();
    spill(&store, 1).unwrap();
    store.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).unwrap();
    drop(store);
    vfs.remove(&Path::new(DIR).join(SEGMENTS_DIR).join(&files(&vfs)[0])).unwrap();
    assert_eq!(crate::verify(&vfs, Path::new(DIR)).len(), 1);
    let store = small(&vfs);
    assert_eq!(store.status().damaged, [ReplicaId(1)]);
    assert!(matches!(read(&store, 1, 1), Err(StorageError::Damaged { .. })));
}

#[test]
fn removals_by_identity_stop_reading_all_segments_of_an_unordered_table() {
    let vfs = SimVfs::new(1);
    let store = small(&vfs);
    // No bounds tell these rows apart, and each is there twice.
    let rows = |values: Range<i32>| values.map(|value| row(0, "a", f64::from(value / 2), 0)).collect::<Vec<_>>();
    for start in (0..400).step_by(100) {
        store.stage(txn(1), SubTxn::FIRST, vec![write(1, &rows(start..start + 100))]).unwrap();
        spill(&store, 1).unwrap();
    }
    store.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).unwrap();
    let paths =
        store.core.state.lock().all_segments(ReplicaId(1)).map(|segment| segment.path().to_owned()).collect::<Vec<_>>();
    let contents = vfs.contents(&paths[3]).unwrap();
    let mut found = addressed(&store, request(1, 1)).unwrap();
    found.sort();
    for (step, doomed) in found[..300].chunks(15).enumerate() {
        if step == 5 {
            // Reading the last segment fails from now on.
            vfs.set_contents(&paths[3], &vec![0; contents.len()]);
        }
        let claim = removal(1, &doomed.iter().map(|(_, at)| *at).collect::<Vec<_>>());
        let body = store.identify(txn(2), &claim).unwrap();
        store.stage(txn(2), SubTxn::FIRST, vec![ChunkWrite { body, ..claim }]).unwrap();
    }
    vfs.set_contents(&paths[3], &contents);
    store.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).unwrap();
    assert_eq!(read(&store, 1, 2).unwrap(), rows(300..400));
}
