//! Upserts against a map, wherever the stored rows are.

use super::*;
use proto::UniqueKey;
use proto::upsert::{ColumnRule, Overwrite};

/// A new value replaces the stored one unless it is NULL, and the stored number stays.
pub(super) fn upsert(store: &Store, number: u64, snapshot: u64, rows: &[Row]) -> Result<()> {
    let rules = vec![ColumnRule::New, ColumnRule::New, ColumnRule::NewUnlessNull, ColumnRule::Stored];
    let mut write = ChunkWrite { kind: WriteKind::Upsert, ..write(1, rows) };
    write.layout.keys = vec![UniqueKey { name: "readings_pkey".to_owned(), columns: vec![HOST, TIME] }];
    write.body = Overwrite { snapshot: CommitSeq(snapshot), rules }.encode(write.body);
    store.stage(txn(number), SubTxn::FIRST, vec![write])
}

#[test]
fn upserts_agree_with_a_map_across_seals_and_restarts() {
    // Long series are sorted by series, and short ones by time.
    for hosts in [4, 200] {
        let vfs = SimVfs::new(1);
        let (mut store, mut model) = (open(&vfs), BTreeMap::<(i64, Option<String>), Row>::new());
        for seq in 1..=14_u64 {
            let keys = (0..400 + 10 * seq).rev().filter(|key| (key + seq) % (2 + seq % 3) == 0);
            let rows = keys.map(|key| Row {
                time: (key / hosts) as i64,
                host: Some(format!("h{}", key % hosts)),
                value: (key % 5 != seq % 5).then_some((seq as f64).to_bits()),
                number: (key % 7 != seq % 7).then_some(seq as i64),
            });
            let (rows, before) = (rows.collect::<Vec<_>>(), model.values().cloned().collect::<Vec<_>>());
            upsert(&store, seq, seq - 1, &rows).unwrap();
            store.commit(txn(seq), CommitSeq(seq), CommitMode::OnePhase).unwrap();
            assert_eq!(read(&store, 1, seq - 1).unwrap(), before);
            for row in rows {
                let stored = model.entry((row.time, row.host.clone())).or_insert(row.clone());
                stored.value = row.value.or(stored.value);
            }
            if seq % 4 == 0 {
                store.seal(ReplicaId(1)).unwrap();
            } else if seq % 5 == 0 {
                drop(store);
                store = try_open(&vfs).unwrap();
            }
            assert_eq!(read(&store, 1, seq).unwrap(), model.values().cloned().collect::<Vec<_>>());
        }
    }
}

#[test]
fn rows_that_the_snapshot_does_not_show_are_not_replaced() {
    let (store, rows) = (open(&SimVfs::new(1)), [row(1, "a", 1.0, 1)]);
    upsert(&store, 1, 0, &rows).unwrap();
    assert!(matches!(upsert(&store, 2, 0, &rows), Err(StorageError::LockTimeout { .. })));
    store.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).unwrap();
    assert!(matches!(upsert(&store, 2, 0, &rows), Err(StorageError::Duplicate { .. })));
    store.seal(ReplicaId(1)).unwrap();
    assert!(matches!(upsert(&store, 3, 0, &rows), Err(StorageError::Duplicate { .. })));
    upsert(&store, 4, 1, &rows).unwrap();
    assert!(matches!(upsert(&store, 5, 1, &rows), Err(StorageError::LockTimeout { .. })));
    assert!(matches!(upsert(&store, 4, 1, &rows), Err(StorageError::Duplicate { .. })));
}

#[test]
fn a_call_that_also_adds_a_key_names_the_commit_that_may_have_freed_it() {
    let (store, [a, b, c]) = (open(&SimVfs::new(1)), ["a", "b", "c"].map(|host| row(1, host, 1.0, 1)));
    for seq in [1, 2] {
        upsert(&store, seq, seq - 1, &[a.clone(), b.clone()]).unwrap();
        store.commit(txn(seq), CommitSeq(seq), CommitMode::OnePhase).unwrap();
    }
    upsert(&store, 3, 2, &[a]).unwrap();
    assert_eq!(store.predecessor(txn(3)), CommitSeq::ZERO);
    upsert(&store, 4, 2, &[b, c]).unwrap();
    assert_eq!(store.predecessor(txn(4)), CommitSeq(2));
}
