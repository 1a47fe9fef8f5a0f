//! Memory that runs short: what is sealed for it, and what is not.

use super::*;

fn store(vfs: &SimVfs) -> Store {
    open_with(vfs, StoreOptions { delta_bytes_max: 256 << 10, ..options() })
}

fn rows(count: i64) -> Vec<Row> {
    (0..count).map(|i| row(i, "a", 1.0, i)).collect()
}

/// Prepares transactions, which cannot spill, until the store has more than `bytes`.
fn fill(store: &Store, bytes: usize) {
    for number in (1000..).take_while(|_| store.core.state.lock().bytes <= bytes) {
        store.stage(txn(number), SubTxn::FIRST, vec![write(9, &rows(100))]).unwrap();
        store.prepare(txn(number)).unwrap();
    }
}

#[test]
fn open_transactions_do_not_get_a_few_rows_of_others_sealed() {
    let vfs = SimVfs::new(1);
    let store = store(&vfs);
    insert(&store, 1, 1, 1, &rows(10)).unwrap();
    let (_, at) = addressed(&store, request(1, 1)).unwrap()[0].clone();
    store.stage(txn(2), SubTxn::FIRST, vec![removal(1, &[at])]).unwrap();
    fill(&store, 200 << 10);
    insert(&store, 4, 2, 5, &rows(10)).unwrap();
    assert_eq!(store.seal_due().unwrap(), 0, "sealing a few rows frees nothing worth it");
    store.commit(txn(2), CommitSeq(3), CommitMode::OnePhase).unwrap();
    assert_eq!(read(&store, 1, 3).unwrap().len(), 9);
}

#[test]
fn rows_are_sealed_when_they_and_open_transactions_fill_the_memory_together() {
    let vfs = SimVfs::new(1);
    let store = store(&vfs);
    let mut number = 10;
    while store.core.state.lock().bytes <= 60 << 10 {
        number += 1;
        insert(&store, number, number, 1, &rows(100)).unwrap();
    }
    assert_eq!(store.seal_due().unwrap(), 0);
    fill(&store, 200 << 10);
    assert_eq!(store.seal_due().unwrap(), 1, "there is less room than they take");
    assert_eq!(store.seal_due().unwrap(), 0);
    for prepared in store.status().in_doubt {
        store.commit(prepared, CommitSeq(prepared.number), CommitMode::Prepared).unwrap();
    }
    while store.core.state.lock().bytes <= 200 << 10 {
        number += 1;
        insert(&store, number, number + 100, 9, &rows(100)).unwrap();
    }
    assert_eq!(store.seal_due().unwrap(), 1, "now they can be sealed");
}

#[test]
fn small_writers_keep_room_and_a_refusal_names_who_holds_the_memory() {
    let store = store(&SimVfs::new(1));
    store.stage(txn(1), SubTxn::FIRST, vec![write(9, &rows(20_000))]).unwrap();
    store.prepare(txn(1)).unwrap();
    insert(&store, 2, 2, 1, &rows(1)).unwrap();
    let error = proto::Error::from(insert(&store, 3, 3, 1, &rows(1000)).unwrap_err());
    assert_eq!(error.code, proto::SqlState::OUT_OF_MEMORY);
    let text = format!("{error:?}");
    assert!(text.contains("transaction 1-1") && text.contains("--write-memory-mib"), "{text}");
}

#[test]
fn an_idle_transaction_gives_up_its_memory() {
    let store = store(&SimVfs::new(1));
    store.stage(txn(1), SubTxn::FIRST, vec![write(9, &rows(10_000))]).unwrap();
    insert(&store, 2, 2, 1, &rows(1000)).unwrap();
    store.commit(txn(1), CommitSeq(3), CommitMode::OnePhase).unwrap();
    assert_eq!(read(&store, 9, 3).unwrap(), rows(10_000));
}

/// Fills the memory with one transaction, and lets a write wait for so many times `stage_wait_max` before rows are sealed.
fn write_that_waits(is_holder_committed: bool, times: u64) -> Result<(), StorageError> {
    let options = StoreOptions { delta_bytes_max: 256 << 10, stage_wait_max: Duration::from_secs(3600), ..options() };
    let (store, clock) = store_and_clock(&SimVfs::new(1), options);
    store.stage(txn(1), SubTxn::FIRST, vec![write(1, &rows(10_000))]).unwrap();
    store.prepare(txn(1)).unwrap();
    if is_holder_committed {
        store.commit(txn(1), CommitSeq(1), CommitMode::Prepared).unwrap();
    }
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| insert(&store, 2, 9, 1, &rows(1000)));
        let wake = || {
            while !waiter.is_finished() && store.core.changed.notify_all() == 0 {
                std::thread::yield_now();
            }
        };
        wake();
        clock.set_elapsed_secs(3600 * times + 1);
        insert(&store, 3, 3, 1, &rows(1)).unwrap();
        // If it can be woken twice, it has read the clock and waited again.
        wake();
        wake();
        store.seal_due().unwrap();
        waiter.join().unwrap()
    })
}

#[test]
fn commits_of_others_do_not_prolong_a_wait_for_memory() {
    assert!(matches!(write_that_waits(false, 1), Err(StorageError::DeltaFull { .. })));
}

#[test]
fn a_write_waits_longer_for_a_seal_but_not_for_ever() {
    write_that_waits(true, 1).unwrap();
    assert!(matches!(write_that_waits(true, 12), Err(StorageError::DeltaFull { .. })));
}
