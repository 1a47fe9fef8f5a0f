//! Rows in memory: their forms and their size, what scans skip of them, their keys, and when they are sealed.

use super::*;
use crate::delta::DeltaRows;
use arrow::datatypes::UInt32Type;
use proto::{PredicateKind, Scalar, UniqueKey};
use std::collections::BTreeSet;

fn uuid(n: u64) -> String {
    format!("{:08x}-00ff-4a0b-8c0d-{n:012x}", n * 7919)
}

fn keyed(rows: &[Row]) -> ChunkWrite {
    let keys = vec![UniqueKey { name: "key".to_owned(), columns: vec![HOST, TIME] }];
    ChunkWrite { layout: ChunkLayout { keys, ..layout() }, ..write(1, rows) }
}

fn commit(store: &Store, seq: u64, write: ChunkWrite) -> Result<()> {
    store.stage(txn(seq), SubTxn::FIRST, vec![write]).inspect_err(|_| store.abort(txn(seq)).unwrap())?;
    store.commit(txn(seq), CommitSeq(seq), CommitMode::OnePhase)
}

#[test]
fn predicates_find_what_a_look_at_each_row_finds_in_any_form() {
    for seed in 0..12 {
        let (store, dice, mut all) = (open(&SimVfs::new(seed)), Dice::new(seed), Vec::new());
        let text = |n: u64| match seed % 3 {
            0 => format!("hôte {}", n % 20),
            1 => uuid(n),
            _ if n.is_multiple_of(50) => uuid(n).to_uppercase(),
            _ => uuid(n),
        };
        for seq in 1..=12 {
            let rows = (0..1 + dice.below(120)).map(|n| {
                let host = Some(text(dice.below(3000))).filter(|_| dice.below(9) > 0);
                Row { host, ..random_row(&dice, (seq + n % 5) as i64) }
            });
            let rows = rows.collect::<Vec<_>>();
            let mut write = write(1, &rows);
            write.layout.sort[0] = if seed < 6 { HOST } else { NUMBER };
            commit(&store, seq, write).unwrap();
            all.extend(rows);
            all.sort();
            assert_eq!(read(&store, 1, seq).unwrap(), all, "seed {seed}");
            let check = |predicate: ColumnPredicate, passes: &dyn Fn(&Row) -> bool| {
                let scan = store.scan(ScanRequest { predicates: vec![predicate.clone()], ..request(1, seq) }).unwrap();
                let mut found = rows_of(scan).unwrap();
                found.sort();
                assert!(found.iter().eq(all.iter().filter(|row| passes(row))), "seed {seed}: {predicate:?}");
            };
            let [a, b] = [(); 2].map(|()| all[dice.below(all.len())].host.clone().unwrap_or_default());
            let [low, high] = [&a, &b].map(|text| Scalar::Text(text.clone()));
            for _ in 0..2 {
                let kind = PredicateKind::one_of([low.clone(), high.clone()]);
                check(ColumnPredicate { column: HOST, kind }, &|row| {
                    row.host.iter().any(|host| *host == a || *host == b)
                });
                let between = range(HOST, Some(low.clone()), Some(high.clone()));
                check(between, &|row| row.host.iter().any(|host| a <= *host && *host <= b));
            }
            check(range(NUMBER, Some(Scalar::Int(7)), Some(Scalar::Int(7))), &|row| row.number == Some(7));
            let is_large = |bits: u64| f64::from_bits(bits).is_nan() || f64::from_bits(bits) >= 2.75;
            check(range(VALUE, Some(Scalar::Float(2.75)), None), &|row| row.value.is_some_and(is_large));
        }
        store.seal(ReplicaId(1)).unwrap();
        assert_eq!(read(&store, 1, 12).unwrap(), all, "seed {seed}");
        assert_eq!(store.core.intakes.bytes(), 0, "a dictionary ends with its last block");
    }
}

#[test]
fn a_series_is_kept_once_and_rows_in_time_order_are_not_hashed() {
    let store = open(&SimVfs::new(1));
    // No write has a series twice, and the times of all writes of a round overlap.
    for seq in 1..=12 {
        let rows =
            (0..500).map(|n| row(seq as i64 / 3 * 500 + n, &format!("{:0100}", seq as i64 % 3 * 500 + n), 1.0, n));
        commit(&store, seq, keyed(&rows.collect::<Vec<_>>())).unwrap();
    }
    let blocks = store.core.state.lock().chunks[&ReplicaId(1)].delta.blocks().to_vec();
    assert!(blocks.iter().all(|block| block.rows.key_hashes(&[HOST, TIME]).is_none()));
    assert!(store.core.state.lock().bytes < 6000 * 36);
    assert!(store.core.intakes.bytes() < 1500 * 160);
    let scan = store.scan(ScanRequest { columns: vec![wanted(HOST).encoded()], ..request(1, 12) }).unwrap();
    let entries = scan.map(|batch| Arc::clone(batch.unwrap().column(0).as_dictionary::<UInt32Type>().values()));
    let entries = entries.collect::<Vec<_>>();
    assert!(entries.len() > 1 && entries.iter().all(|each| each.len() == 1500 && Arc::ptr_eq(each, &entries[0])));
}

#[test]
fn watermarks_let_no_duplicate_in() {
    for seed in 0..8 {
        let (vfs, dice, mut keys) = (SimVfs::new(seed), Dice::new(seed), BTreeSet::new());
        let mut store = open(&vfs);
        for seq in 1..=80 {
            let rows =
                (0..1 + dice.below(4)).map(|_| row((seq + dice.below(6)) as i64, &dice.below(5).to_string(), 1.0, 0));
            let (rows, mut with_new) = (rows.collect::<Vec<_>>(), keys.clone());
            let is_new = rows.iter().all(|row| with_new.insert(row.clone()));
            // The watermarks do not see rows that are written without the key.
            let write = if is_new && dice.below(12) == 0 { write(1, &rows) } else { keyed(&rows) };
            assert_eq!(commit(&store, seq, write).is_ok(), is_new, "seed {seed}, commit {seq}");
            if is_new {
                keys = with_new;
            }
            match dice.below(24) {
                0..=3 => _ = store.seal(ReplicaId(1)).unwrap(),
                4..=6 => _ = store.merge_due().unwrap(),
                7 => {
                    drop(store);
                    store = open(&vfs);
                }
                _ => {}
            }
        }
    }
}

#[test]
fn a_write_is_compared_with_late_rows_that_overtake_it() {
    let store = open(&SimVfs::new(1));
    let arrive = |time| DeltaRows::decode(&keyed(&[row(time, "a", 1.0, 0)]), &store.core.intakes).unwrap();
    let [earlier, first, same, newer] = [1, 2, 2, 3].map(arrive);
    let arrival = first.arrival.unwrap();
    assert_eq!([earlier, same, newer].map(|other| arrival.covers(other.stamp.as_ref())), [true, false, true]);
}

#[test]
fn an_idle_chunk_is_sealed_soon_unless_it_is_tiny() {
    let (vfs, clock) = (SimVfs::new(1), Arc::new(ManualClock::default()));
    let store = open_at(&vfs, StoreOptions { seal_bytes: 1 << 20, ..options() }, &clock).unwrap();
    store.attach(identity()).unwrap();
    for (chunk, times) in [(1, 0..2), (2, 1000..2000), (3, 2000..3000)] {
        let rows = times.map(|time| row(time, "a", 1.0, 0)).collect::<Vec<_>>();
        insert(&store, chunk.into(), chunk.into(), chunk, &rows).unwrap();
    }
    for (seconds, expected) in [(1, [0, 0, 0]), (5, [0, 1, 0]), (60, [0, 1, 0]), (100, [0, 1, 1]), (300, [1, 1, 1])] {
        clock.set_elapsed_secs(seconds);
        store.seal_due().unwrap();
        assert_eq!([1, 2, 3].map(|chunk| orders(&vfs, ReplicaId(chunk)).len()), expected, "after {seconds} s");
    }
}
