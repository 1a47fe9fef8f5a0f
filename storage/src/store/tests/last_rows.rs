//! Scans that want the last row of each series only: they show the same last rows as scans of everything.

use super::*;
use proto::LastPoint;
use std::cmp::Ordering;
use std::collections::BTreeMap;

type Group = (Option<String>, Option<i64>);

/// The rows with the largest time of each group, by the columns that `of` names.
fn youngest(rows: Vec<Row>, of: &[ColumnId]) -> BTreeMap<Group, Vec<Row>> {
    let mut youngest: BTreeMap<_, Vec<Row>> = BTreeMap::new();
    for row in rows {
        let host = if of.contains(&HOST) { row.host.clone() } else { None };
        let number = if of.contains(&NUMBER) { row.number } else { None };
        let last = youngest.entry((host, number)).or_default();
        match last.first().map_or(Ordering::Greater, |other| row.time.cmp(&other.time)) {
            Ordering::Greater => *last = vec![row],
            Ordering::Equal => last.push(row),
            Ordering::Less => (),
        }
    }
    youngest.values_mut().for_each(|rows| rows.sort_by_key(|row| row.number));
    youngest
}

/// How often the scan left rows out: when it was asked for one row of each series, and for all with the last time.
fn compare(store: &Store, request: ScanRequest, context: &str) -> [usize; 2] {
    let Ok(all) = store.scan(request.clone()) else { return [0; 2] };
    let all = rows_of(all).unwrap();
    [false, true].map(|ties| {
        let mut left_out = 0;
        for of in [vec![HOST], vec![], vec![HOST, NUMBER]] {
            let last_point = Some(LastPoint { of: of.clone(), time: TIME, ties, earliest: false });
            let shared = (!request.snapshot.0.is_multiple_of(3)).then(Arc::default);
            let scan = store.scan(ScanRequest { last_point, shared, ..request.clone() }).unwrap();
            let pieces = scan.cut(if all.len().is_multiple_of(2) { 1 } else { 3 }, 10).unwrap();
            let last = pieces.into_iter().flat_map(|piece| rows_of(piece).unwrap()).collect::<Vec<_>>();
            left_out += usize::from(last.len() < all.len());
            let (mut found, mut expected) = (youngest(last, &of), youngest(all.clone(), &of));
            if !ties {
                for (group, rows) in &found {
                    assert!(rows.iter().all(|row| expected[group].contains(row)), "{context}, of {of:?}");
                }
                found.values_mut().chain(expected.values_mut()).for_each(|rows| rows.clear());
            }
            assert_eq!(found, expected, "{context}, of {of:?}, ties {ties}");
        }
        let last_point = Some(LastPoint { of: vec![HOST], time: NUMBER, ties, earliest: false });
        let other = rows_of(store.scan(ScanRequest { last_point, ..request.clone() }).unwrap()).unwrap();
        assert_eq!(other.len(), all.len(), "{context}: rows are not sorted by the number");
        left_out
    })
}

#[test]
fn last_rows_are_those_of_all_rows_whatever_happened_to_them() {
    let mut left_out = [0; 2];
    let mut count = |by: [usize; 2]| left_out.iter_mut().zip(by).for_each(|(sum, by)| *sum += by);
    for seed in 0..12 {
        let (vfs, dice) = (SimVfs::new(seed), Dice::new(seed));
        let store = open_with(&vfs, StoreOptions { address_pin: Duration::ZERO, ..options() });
        let (mut made, mut seq) = (0, 0);
        for step in 0..14 {
            let context = format!("seed {seed}, step {step}");
            seq += 1;
            let mut own = None;
            match dice.below(4) {
                0 | 1 => {
                    // Times come in no order. Some series have several rows with the same one.
                    let apart = [1, 1000, 10_000][seed as usize % 3];
                    let rows = (0..1 + dice.below(400)).map(|_| {
                        made += 1;
                        Row { time: made * 7919 % 100_003 / apart, ..random_row(&dice, made) }
                    });
                    insert(&store, seq, seq, 1, &rows.collect::<Vec<_>>()).unwrap();
                }
                2 => {
                    let found = addressed(&store, request(1, seq)).unwrap();
                    let last = youngest(found.iter().map(|(row, _)| row.clone()).collect(), &[HOST]);
                    let picked = found.into_iter().filter(|(row, _)| last.values().any(|last| last.contains(row)));
                    let picked = picked.filter(|_| dice.below(2) == 0).map(|(_, at)| at).collect::<Vec<_>>();
                    if !picked.is_empty() {
                        store.stage(txn(seq), SubTxn::FIRST, vec![removal(1, &picked)]).unwrap();
                        own = Some(txn(seq));
                    }
                }
                _ => drop(store.merge_due().unwrap()),
            }
            if let Some(txn) = own {
                let before = ScanRequest { txn: own.map(Into::into), ..request(1, seq) };
                count(compare(&store, before, &format!("{context}, before the commit")));
                store.commit(txn, CommitSeq(seq), CommitMode::OnePhase).unwrap();
            }
            if dice.below(2) == 0 {
                store.seal(ReplicaId(1)).unwrap();
            }
            for snapshot in seq.saturating_sub(3)..=seq {
                count(compare(&store, request(1, snapshot), &context));
            }
        }
    }
    assert!(left_out[0] > left_out[1] && left_out[1] > 50, "rows were left out of {left_out:?} scans only");
}

#[test]
fn history_is_read_only_for_series_that_have_no_better_row() {
    let store = open(&SimVfs::new(1));
    for chunk in 1..=6 {
        let start = i64::from(chunk) * 1000;
        let mut rows = (0..40).map(|i| row(start + i, &format!("host_{}", i % 10), 1.0, i)).collect::<Vec<_>>();
        rows.extend((chunk == 3).then(|| row(start + 500, "once", 1.0, 0)));
        insert(&store, chunk.into(), chunk.into(), chunk, &rows).unwrap();
        store.seal(ReplicaId(chunk)).unwrap();
    }
    for (earliest, chunks, times) in [(false, [6, 5, 4, 3, 2, 1], 6030..6040), (true, [1, 2, 3, 4, 5, 6], 1000..1010)] {
        let last_point = Some(LastPoint { of: vec![HOST], time: TIME, ties: false, earliest });
        let all = ScanRequest { last_point, shared: Some(Arc::default()), ..request(0, 6) };
        let scan = |chunk| store.scan(ScanRequest { chunk: ReplicaId(chunk), ..all.clone() }).unwrap();
        let found = chunks.into_iter().flat_map(|chunk| rows_of(scan(chunk)).unwrap()).map(|row| row.time);
        assert_eq!(found.collect::<Vec<_>>(), times.chain([3500]).collect::<Vec<i64>>());
        assert_eq!(all.tally.totals().segments_read, 2);

        let hosts = ScanRequest { columns: vec![wanted(HOST)], shared: Some(Arc::default()), ..all };
        let scan = |chunk| store.scan(ScanRequest { chunk: ReplicaId(chunk), ..hosts.clone() }).unwrap();
        assert_eq!(chunks.into_iter().flat_map(scan).map(|batch| batch.unwrap().num_rows()).sum::<usize>(), 11);
    }
}

#[test]
fn listed_series_keep_their_last_rows_among_late_and_missing_ones() {
    for seed in 0..8 {
        let (store, dice) = (open(&SimVfs::new(seed)), Dice::new(seed));
        let (hosts, mut all) = (["host_0", "host_1", "host_2"], Vec::new());
        for seq in 1..=6 {
            let (start, hosts_count) = (dice.below(4) as i64 * 300, 2 + dice.below(2) as usize);
            let rows = (0..400).map(|i| row(start + i, hosts[i as usize % hosts_count], 1.0, seq as i64));
            let rows = rows.collect::<Vec<_>>();
            insert(&store, seq, seq, 1, &rows).unwrap();
            all.extend(rows);
            let kind = proto::PredicateKind::one_of(hosts.map(|host| proto::Scalar::Text(host.to_owned())));
            let predicates = vec![proto::ColumnPredicate { column: HOST, kind }];
            let last_point = Some(LastPoint { of: vec![HOST], time: TIME, ties: true, earliest: false });
            let last = rows_of(store.scan(ScanRequest { last_point, predicates, ..request(1, seq) }).unwrap()).unwrap();
            assert_eq!(youngest(last, &[HOST]), youngest(all.clone(), &[HOST]), "seed {seed}, commit {seq}");
        }
    }
}

#[test]
fn last_rows_come_in_batches_as_wide_as_the_reader_wants() {
    let (_vfs, store) = new_store();
    let rows = (0..24_000).map(|i| row(i, &format!("host_{:04}", i % 1200), 1.0, i)).collect::<Vec<_>>();
    insert(&store, 1, 1, 1, &rows).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    let last_point = Some(LastPoint { of: vec![HOST], time: TIME, ties: true, earliest: false });
    let last = rows_of(store.scan(ScanRequest { last_point, ..request(1, 1) }).unwrap()).unwrap();
    assert_eq!(last.len(), 1200);
    assert!(last.iter().all(|row| row.time >= 22_800));
}
