//! Removing rows by address: who sees what, who waits, what sealing and restarts keep.

use super::*;
use proto::SqlState;
use std::collections::BTreeSet;
use vfs::read_all;

fn rows(count: i64) -> Vec<Row> {
    (0..count).map(|i| row(i * 7919 % count, &format!("host_{:02}", i % 50), i as f64, i)).collect()
}

/// Removes the rows for which `pick` holds, as the latest snapshot shows them, without committing.
fn stage_removal(store: &Store, number: u64, chunk: u32, pick: impl Fn(&Row) -> bool) -> Result<usize> {
    let found = addressed(store, ScanRequest { txn: Some(txn(number).into()), ..request(chunk, u64::MAX) })?;
    let addresses = found.into_iter().filter(|(row, _)| pick(row)).map(|(_, at)| at).collect::<Vec<_>>();
    store.stage(txn(number), SubTxn::FIRST, vec![removal(chunk, &addresses)])?;
    Ok(addresses.len())
}

fn remove(store: &Store, number: u64, seq: u64, chunk: u32, pick: impl Fn(&Row) -> bool) -> Result<usize> {
    let count = stage_removal(store, number, chunk, pick)?;
    store.commit(txn(number), CommitSeq(seq), CommitMode::OnePhase)?;
    Ok(count)
}

fn numbers(rows: Vec<Row>) -> Vec<i64> {
    let mut numbers = rows.into_iter().map(|row| row.number.unwrap()).collect::<Vec<_>>();
    numbers.sort();
    numbers
}

#[test]
fn a_removal_hides_rows_from_later_snapshots_wherever_the_rows_are() {
    let (vfs, store) = new_store();
    insert(&store, 1, 1, 1, &rows(100)).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    insert(&store, 2, 2, 1, &[row(5, "x", 1.0, 1000), row(6, "x", 1.0, 1001)]).unwrap();
    let odd = |row: &Row| row.number.unwrap() % 2 == 1;
    assert_eq!(remove(&store, 3, 3, 1, odd).unwrap(), 51);
    // Twice as it is, twice sealed, twice after a restart: the second seal finds nothing, and the second restart too.
    let mut store = store;
    for round in 0..6 {
        let counts = (0..5).map(|snapshot| read(&store, 1, snapshot).unwrap().len()).collect::<Vec<_>>();
        assert_eq!(counts, [0, 100, 102, 51, 51], "round {round}");
        assert!(read(&store, 1, 3).unwrap().iter().all(|row| !odd(row)));
        assert_eq!(store.chunk_stats(&[ReplicaId(1)]).unwrap()[0].rows, 51);
        match round {
            2 | 3 => assert_eq!(store.seal(ReplicaId(1)).unwrap(), round == 2),
            4 | 5 => {
                store = after_crash(&vfs, store);
            }
            _ => {}
        }
    }
    store.close().unwrap();
    assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
}

#[test]
fn removals_in_the_log_come_back_after_a_restart() {
    let (vfs, store) = new_store();
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    insert(&store, 2, 2, 1, &[row(5, "x", 1.0, 1000)]).unwrap();
    remove(&store, 3, 3, 1, |row| row.number == Some(1000) || row.number == Some(3)).unwrap();
    let store = after_crash(&vfs, store);
    assert_eq!((read(&store, 1, 2).unwrap().len(), read(&store, 1, 3).unwrap().len()), (11, 9));
}

#[test]
fn a_transaction_cannot_remove_a_row_twice() {
    let (_vfs, store) = new_store();
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    stage_removal(&store, 2, 1, |row| row.number == Some(4)).unwrap();
    let found = addressed(&store, request(1, 1)).unwrap();
    let addresses = found.into_iter().map(|(_, at)| at).collect::<Vec<_>>();
    let refused = store.stage(txn(2), SubTxn::FIRST, vec![removal(1, &addresses)]);
    assert!(matches!(refused, Err(StorageError::OldAddress(_))), "{refused:?}");
}

#[test]
fn a_transaction_sees_its_own_removals_and_can_remove_its_own_rows() {
    let (_vfs, store) = new_store();
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    store.stage(txn(2), SubTxn::FIRST, vec![write(1, &[row(1, "own", 1.0, 50), row(2, "own", 1.0, 51)])]).unwrap();
    let picked = |row: &Row| [Some(4), Some(51)].contains(&row.number);
    assert_eq!(stage_removal(&store, 2, 1, picked).unwrap(), 2);
    let own = ScanRequest { txn: Some(txn(2).into()), ..request(1, 1) };
    let expected = vec![0, 1, 2, 3, 5, 6, 7, 8, 9, 50];
    assert_eq!(numbers(rows_of(store.scan(own.clone()).unwrap()).unwrap()), expected);
    assert_eq!(read(&store, 1, 1).unwrap().len(), 10, "nobody else does");
    // An update of an update.
    store.stage(txn(2), SubTxn::FIRST, vec![write(1, &[row(1, "own", 2.0, 60)])]).unwrap();
    assert_eq!(stage_removal(&store, 2, 1, |row| row.number == Some(50)).unwrap(), 1);
    store.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).unwrap();
    for _ in 0..2 {
        assert_eq!(numbers(read(&store, 1, 2).unwrap()), [0, 1, 2, 3, 5, 6, 7, 8, 9, 60]);
        store.seal(ReplicaId(1)).unwrap();
    }
}

#[test]
fn positions_are_right_when_pages_and_young_rows_are_skipped() {
    let (_vfs, store) = new_store();
    insert(&store, 1, 1, 1, &rows(90_000)).unwrap();
    insert(&store, 2, 2, 1, &rows(50_000)).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    let host = proto::PredicateKind::one_of([
        proto::Scalar::Text("host_07".to_owned()),
        proto::Scalar::Text("host_31".to_owned()),
    ]);
    let mut pruned = request(1, 1);
    pruned.predicates = vec![ColumnPredicate { column: HOST, kind: host }];
    let found = addressed(&store, pruned).unwrap();
    assert!(found.len() < 60_000, "pages are skipped");
    let all = addressed(&store, request(1, 2)).unwrap().into_iter().map(|(row, at)| (at, row));
    let all = all.collect::<std::collections::HashMap<_, _>>();
    assert_eq!(all.len(), 140_000, "no two rows have one address");
    assert!(found.iter().all(|(row, at)| all[at] == *row));
    let picked = found.iter().filter(|(row, _)| row.host.as_deref() == Some("host_31")).map(|(_, at)| *at);
    let picked = picked.collect::<Vec<_>>();
    assert_eq!(picked.len(), 1800);
    store.stage(txn(3), SubTxn::FIRST, vec![removal(1, &picked)]).unwrap();
    store.commit(txn(3), CommitSeq(3), CommitMode::OnePhase).unwrap();
    let left = read(&store, 1, 3).unwrap();
    assert_eq!(left.len(), 138_200);
    assert_eq!(left.iter().filter(|row| row.host.as_deref() == Some("host_31")).count(), 1000);
    let mut count = request(1, 3);
    count.columns.clear();
    let counted = store.scan(count).unwrap().map(|batch| batch.unwrap().num_rows()).sum::<usize>();
    assert_eq!(counted, 138_200);
}

#[test]
fn who_comes_second_is_told_so() {
    let (_vfs, store) = new_store();
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    let three = |row: &Row| row.number == Some(3);
    let at = addressed(&store, request(1, 1)).unwrap().into_iter().find(|(row, _)| three(row)).unwrap().1;
    store.stage(txn(2), SubTxn::FIRST, vec![removal(1, &[at])]).unwrap();
    assert_eq!(code(store.stage(txn(3), SubTxn::FIRST, vec![removal(1, &[at])])), SqlState::LOCK_NOT_AVAILABLE);
    assert!(store.commit(txn(3), CommitSeq(9), CommitMode::OnePhase).is_err(), "it lacks the removal");
    store.abort(txn(3)).unwrap();
    store.abort(txn(2)).unwrap();
    store.stage(txn(4), SubTxn::FIRST, vec![removal(1, &[at])]).unwrap();
    store.commit(txn(4), CommitSeq(2), CommitMode::OnePhase).unwrap();
    assert_eq!(code(store.stage(txn(5), SubTxn::FIRST, vec![removal(1, &[at])])), SqlState::SERIALIZATION_FAILURE);
    store.seal(ReplicaId(1)).unwrap();
    let moved = store.stage(txn(6), SubTxn::FIRST, vec![removal(1, &[at])]);
    assert_eq!(code(moved), SqlState::SERIALIZATION_FAILURE, "the batch is gone");
    let nowhere = [(at.0, 1000), (at.0, -1), (1, 1 << 40)];
    assert!(nowhere.iter().all(|at| store.stage(txn(7), SubTxn::FIRST, vec![removal(1, &[*at])]).is_err()));
    assert!(
        store.stage(txn(8), SubTxn::FIRST, vec![ChunkWrite { kind: WriteKind::Delete, ..write(1, &rows(1)) }]).is_err()
    );
}

#[test]
fn a_waiting_removal_goes_on_when_the_other_transaction_ends() {
    for committed in [false, true] {
        let vfs = SimVfs::new(1);
        let store = open_with(&vfs, StoreOptions { holder_wait_max: Duration::from_secs(60), ..options() });
        insert(&store, 1, 1, 1, &rows(10)).unwrap();
        let (_, at) = addressed(&store, request(1, 1)).unwrap()[0].clone();
        store.stage(txn(2), SubTxn::FIRST, vec![removal(1, &[at])]).unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| store.stage(txn(3), SubTxn::FIRST, vec![removal(1, &[at])]));
            match committed {
                true => store.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).unwrap(),
                false => store.abort(txn(2)).unwrap(),
            }
            match waiting.join().unwrap() {
                Ok(()) => assert!(!committed),
                Err(error) => assert!(committed && matches!(error, StorageError::Conflict(_)), "{error}"),
            }
        });
    }
}

#[test]
fn rows_that_an_open_transaction_removes_are_not_moved() {
    let (vfs, mut store) = new_store();
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    insert(&store, 2, 2, 1, &[row(1, "b", 1.0, 100)]).unwrap();
    insert(&store, 3, 3, 1, &[row(1, "c", 1.0, 200)]).unwrap();
    stage_removal(&store, 4, 1, |row| row.number == Some(100)).unwrap();
    store.prepare(txn(4)).unwrap();
    assert!(store.seal(ReplicaId(1)).unwrap(), "the batch before it is sealed");
    assert!(!store.seal(ReplicaId(1)).unwrap());
    let stats = store.chunk_stats(&[ReplicaId(1)]).unwrap()[0];
    assert_eq!((stats.rows, stats.segments), (12, 1));
    store = after_crash(&vfs, store);
    assert!(matches!(read(&store, 1, 3), Err(StorageError::InDoubt { .. })));
    store.commit(txn(4), CommitSeq(4), CommitMode::Prepared).unwrap();
    for _ in 0..2 {
        assert_eq!(numbers(read(&store, 1, 4).unwrap()), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 200]);
        store.seal(ReplicaId(1)).unwrap();
    }
}

#[test]
fn addresses_pin_a_chunk_until_memory_runs_short() {
    let vfs = SimVfs::new(1);
    let options = StoreOptions { delta_bytes_max: 64 << 10, seal_age: Duration::from_secs(10), ..options() };
    let (store, clock) = store_and_clock(&vfs, options);
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    let (_, at) = addressed(&store, request(1, 1)).unwrap()[0].clone();
    clock.set_elapsed_secs(59);
    assert_eq!(store.seal_due().unwrap(), 0, "somebody has addresses");
    clock.set_elapsed_secs(60);
    assert_eq!(store.seal_due().unwrap(), 1);

    insert(&store, 2, 2, 1, &rows(10)).unwrap();
    store.stage(txn(3), SubTxn::FIRST, vec![removal(1, &[(1, 0)])]).unwrap();
    stage_removal(&store, 4, 1, |row| row.number == Some(5)).unwrap();
    let mut number = 10;
    while store.core.state.lock().bytes <= 32 << 10 {
        number += 1;
        insert(&store, number, number, 1, &rows(100)).unwrap();
    }
    let before = read(&store, 1, 100).unwrap().len();
    assert_eq!(store.seal_due().unwrap(), 1);
    store.commit(txn(4), CommitSeq(99), CommitMode::OnePhase).unwrap();
    store.commit(txn(3), CommitSeq(100), CommitMode::OnePhase).unwrap();
    assert_eq!(read(&store, 1, 100).unwrap().len(), before - 3);
    assert!(matches!(store.stage(txn(5), SubTxn::FIRST, vec![removal(1, &[at])]), Err(StorageError::OldAddress(_))));
}

#[test]
fn a_dropped_chunk_takes_its_removals_along() {
    let (vfs, store) = new_store();
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    remove(&store, 2, 2, 1, |row| row.number == Some(1)).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    remove(&store, 3, 3, 1, |row| row.number == Some(2)).unwrap();
    stage_removal(&store, 4, 1, |row| row.number == Some(3)).unwrap();
    store.drop_chunks(&[ReplicaId(1)]).unwrap();
    assert!(matches!(store.prepare(txn(4)), Err(StorageError::ChunkDropped(_))));
    store.abort(txn(4)).unwrap();
    assert_eq!(store.core.state.lock().bytes, 0);
    assert!(vfs.list(&Path::new(DIR).join(SEGMENTS_DIR)).unwrap().is_empty());
}

#[test]
fn other_formats_are_refused_by_name_and_the_last_one_is_left_behind() {
    let vfs = SimVfs::new(1);
    drop(open(&vfs));
    let format = Path::new(DIR).join("FORMAT");
    for other in ["1", "8"] {
        vfs.set_contents(&format, format!("seriatim storage {other}\n").as_bytes());
        let error = try_open(&vfs).err().unwrap();
        assert!(matches!(&error, StorageError::Format { found, expected: 7, .. } if found == other), "{error}");
    }
    vfs.set_contents(&format, b"seriatim storage 3\n");
    drop(open(&vfs));
    assert_eq!(read_all(vfs.open(&format).unwrap().as_ref()).unwrap(), b"seriatim storage 6\n");
}

/// Such a chunk kept the log of the whole node: it was pinned again before each pin ended.
#[test]
fn a_chunk_that_is_changed_all_the_time_is_sealed_all_the_same() {
    let vfs = SimVfs::new(1);
    let options = StoreOptions { seal_age: Duration::from_secs(10), ..options() };
    let (store, clock) = store_and_clock(&vfs, options);
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    let sealed_at = (0..300).step_by(30).find(|seconds| {
        clock.set_elapsed_secs(*seconds);
        addressed(&store, request(1, 1)).unwrap();
        store.seal_due().unwrap() > 0
    });
    assert_eq!(sealed_at, Some(150), "ten seconds of age and twice the pin, at the next look");
}

#[test]
fn every_snapshot_sees_its_version_of_a_row_that_is_changed_often() {
    const UPDATES: u64 = 500;
    let (_vfs, store) = new_store();
    insert(&store, 1, 1, 1, &[row(1, "a", 0.0, 0), row(2, "b", 0.0, 0)]).unwrap();
    for seq in 2..=UPDATES {
        stage_removal(&store, seq, 1, |row| row.host.as_deref() == Some("a")).unwrap();
        let update = write(1, &[row(1, "a", 0.0, seq as i64)]);
        store.stage(txn(seq), SubTxn::FIRST, vec![update]).unwrap();
        store.commit(txn(seq), CommitSeq(seq), CommitMode::OnePhase).unwrap();
    }
    for snapshot in [1, 2, 100, UPDATES] {
        let numbers =
            read(&store, 1, snapshot).unwrap().into_iter().map(|row| row.number.unwrap()).collect::<BTreeSet<_>>();
        assert_eq!(numbers, BTreeSet::from([0, if snapshot == 1 { 0 } else { snapshot as i64 }]));
    }
}

#[test]
fn locked_rows_stay_where_they_are_until_their_transaction_ends() {
    let (vfs, mut store) = new_store();
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    let at = addressed(&store, request(1, 1)).unwrap()[0].1;
    let lock = |kind| ChunkWrite { kind, ..removal(1, &[at]) };
    let stage = |store: &Store, number, write| store.stage(txn(number), SubTxn::FIRST, vec![write]);
    let is_held = |result: Result<()>| matches!(result, Err(StorageError::LockTimeout { holder: Some(_), .. }));
    stage(&store, 2, lock(WriteKind::Share)).unwrap();
    stage(&store, 3, lock(WriteKind::Share)).unwrap();
    assert!(is_held(stage(&store, 4, lock(WriteKind::Lock))) && is_held(stage(&store, 4, removal(1, &[at]))));
    // Its own rows it sees, and may remove once it is alone.
    assert_eq!(
        rows_of(store.scan(ScanRequest { txn: Some(txn(2).into()), ..request(1, 1) }).unwrap()).unwrap().len(),
        10
    );
    assert!(is_held(stage(&store, 2, removal(1, &[at]))));
    assert!(!store.seal(ReplicaId(1)).unwrap(), "the batch has a locked row");
    store.discard(txn(3), SubTxn::FIRST..SubTxn(SubTxn::FIRST.0 + 1)).unwrap();
    stage(&store, 2, removal(1, &[at])).unwrap();
    store.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).unwrap();
    assert_eq!(read(&store, 1, 2).unwrap().len(), 9);
    // A lock changes nothing, and is gone with the process.
    let at = addressed(&store, request(1, 2)).unwrap()[0].1;
    stage(&store, 5, ChunkWrite { kind: WriteKind::Lock, ..removal(1, &[at]) }).unwrap();
    store.prepare(txn(5)).unwrap();
    store.commit(txn(5), CommitSeq(3), CommitMode::Prepared).unwrap();
    stage(&store, 6, ChunkWrite { kind: WriteKind::Lock, ..removal(1, &[at]) }).unwrap();
    store = after_crash(&vfs, store);
    assert_eq!(read(&store, 1, 3).unwrap().len(), 9);
    stage(&store, 7, removal(1, &[at])).unwrap();
    store.commit(txn(7), CommitSeq(4), CommitMode::OnePhase).unwrap();
    assert_eq!(read(&store, 1, 4).unwrap().len(), 8);
}

/// Changes the only row so many times; transactions and commits are counted from `first`.
fn update_again(store: &Store, first: u64, times: u64) {
    for n in first..first + times {
        let at = addressed(store, request(1, n)).unwrap().pop().unwrap().1;
        let updated = write(1, &[row(0, "hot", 0.0, n as i64)]);
        store.stage(txn(n), SubTxn::FIRST, vec![removal(1, &[at]), updated]).unwrap();
        store.commit(txn(n), CommitSeq(n), CommitMode::OnePhase).unwrap();
    }
}

#[test]
fn versions_that_nobody_reads_any_more_leave_memory_and_log() {
    let (vfs, mut store) = new_store();
    insert(&store, 1, 1, 1, &[row(0, "hot", 0.0, 1)]).unwrap();
    let bytes = |store: &Store| store.chunk_stats(&[ReplicaId(1)]).unwrap()[0].delta_bytes;
    let alone = bytes(&store);
    update_again(&store, 2, 200);
    assert!(bytes(&store) > 10 * alone, "{} {alone}", bytes(&store));
    // Somebody still reads what was there after the hundredth commit.
    store.advance_horizon(CommitSeq(100), CommitSeq(100)).unwrap();
    assert_eq!(numbers(read(&store, 1, 100).unwrap()), [100]);
    assert_eq!(numbers(read(&store, 1, 201).unwrap()), [201]);
    assert_eq!(
        code(read(&store, 1, 50)),
        code::<()>(Err(StorageError::SnapshotTooOld { chunk: ReplicaId(1), snapshot: CommitSeq(50) }))
    );
    store.advance_horizon(CommitSeq(201), CommitSeq(201)).unwrap();
    // The last version, and the removal of the one before it.
    assert!(bytes(&store) < 3 * alone, "{} {alone}", bytes(&store));
    // Another chunk is sealed, and the log cut off before what is needed.
    insert(&store, 500, 500, 2, &rows(10)).unwrap();
    let log = || vfs.list(&Path::new(DIR).join(LOG_DIR)).unwrap().len();
    let before = log();
    store.seal(ReplicaId(2)).unwrap();
    assert!(log() < before / 2, "{} files of {before}", log());
    for _ in 0..2 {
        store = after_crash(&vfs, store);
        assert_eq!(numbers(read(&store, 1, 500).unwrap()), [201]);
    }
}

#[test]
fn a_query_never_sees_two_ctids_of_one_row() {
    let (_vfs, store) = new_store();
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    let ctids = |query: u64| -> Result<BTreeSet<String>> {
        let columns =
            vec![ScanColumn { id: ColumnId::CTID, field: Field::new("ctid", DataType::Utf8, false), missing: None }];
        let mut found = BTreeSet::new();
        for batch in store.scan(ScanRequest { query: proto::QueryId(query), columns, ..request(1, 1) })? {
            found.extend(batch?.column(0).as_string::<i32>().iter().flatten().map(str::to_owned));
        }
        Ok(found)
    };
    let attempt = || ctids(8).map(|all| proto::in_place::blocking(|| all));
    assert!(proto::in_place::attempt(attempt).is_none(), "query 8 is given up, so it has seen nothing");
    let first = ctids(7).unwrap();
    assert_eq!((first.len(), ctids(7).unwrap()), (10, first));
    assert!(store.seal(ReplicaId(1)).unwrap());
    assert_eq!(code(ctids(7)), SqlState::SERIALIZATION_FAILURE);
    assert_eq!(ctids(8).unwrap().len(), 10);
}

#[test]
fn a_ctid_finds_its_row_until_that_moves() {
    let (_vfs, store) = new_store();
    (1..=3).for_each(|seq| insert(&store, seq, seq, 1, &rows(10)).unwrap());
    let ctids = |query: u64, wanted: Option<&str>| -> Result<Vec<String>> {
        let field = Field::new("ctid", DataType::Utf8, false);
        let kind = wanted.map(|text| proto::PredicateKind::one_of([proto::Scalar::Text(text.to_owned())]));
        let request = ScanRequest {
            query: proto::QueryId(query),
            columns: vec![ScanColumn { id: ColumnId::CTID, field, missing: None }],
            predicates: kind.map(|kind| proto::ColumnPredicate { column: ColumnId::CTID, kind }).into_iter().collect(),
            ..request(1, 3)
        };
        let mut found = Vec::new();
        for batch in store.scan(request)? {
            found.extend(batch?.column(0).as_string::<i32>().iter().flatten().map(str::to_owned));
        }
        Ok(found)
    };
    let unsealed = ctids(1, None).unwrap().remove(15);
    assert_eq!(ctids(2, Some(&unsealed)).unwrap(), std::slice::from_ref(&unsealed));
    assert!(store.seal(ReplicaId(1)).unwrap());
    assert_eq!(code(ctids(3, Some(&unsealed))), SqlState::SERIALIZATION_FAILURE);
    let sealed = ctids(4, None).unwrap().remove(15);
    assert_eq!(ctids(5, Some(&sealed)).unwrap(), std::slice::from_ref(&sealed));
}

#[test]
fn vacuumed_rows_that_recovery_brings_back_do_not_ask_for_log_that_is_gone() {
    let (vfs, store) = new_store();
    // The first write fills a log file.
    store.stage(txn(1), SubTxn::FIRST, vec![write(1, &[row(0, &"a".repeat(9000), 0.0, 0)])]).unwrap();
    insert(&store, 1, 1, 1, &rows(1)).unwrap();
    remove(&store, 2, 2, 1, |_| true).unwrap();
    store.advance_horizon(CommitSeq(2), CommitSeq(2)).unwrap();
    drop(store);
    for _ in 0..2 {
        let store = open(&vfs);
        assert!(store.core.log.start() > Lsn(0));
        assert_eq!(read(&store, 1, 2).unwrap(), []);
    }
}
