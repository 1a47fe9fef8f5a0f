//! Scans that want the last row of each series only: they show the same last rows as scans of everything.

use super::*;
use proto::{LastPoint, PredicateKind, Scalar};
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

fn listed(column: ColumnId, keys: impl IntoIterator<Item = Scalar>) -> ColumnPredicate {
    ColumnPredicate { column, kind: PredicateKind::one_of(keys) }
}

/// Asks twice for the nearest rows within random bounds, of all series or of random ones. The second scan uses what the store has
/// remembered. Returns whether rows were left out.
fn compare_nearest(store: &Store, request: &ScanRequest, dice: &Dice, context: &str) -> bool {
    let Ok(all) = store.scan(request.clone()) else { return false };
    let mut all = rows_of(all).unwrap();
    let Some(some) = dice.choose(all.clone()) else { return false };
    let bound = || dice.one_in(2).then(|| all[dice.below(all.len())].time);
    let (min, max) = (bound(), bound());
    let mut predicates = vec![range(TIME, min.map(Scalar::Int), max.map(Scalar::Int))];
    all.retain(|row| (min.unwrap_or(i64::MIN)..=max.unwrap_or(i64::MAX)).contains(&row.time));
    // No row has the last of these.
    let hosts = (1..=6).filter(|_| dice.one_in(2)).map(|n| format!("host_{n}")).collect::<Vec<_>>();
    let (lists_count, mut of) = (dice.pick(&[0, 1, 1, 1, 2]), vec![HOST]);
    if lists_count > 0 {
        predicates.push(listed(HOST, hosts.iter().cloned().map(Scalar::Text)));
    }
    let numbers = [0, 1, 2, 3].map(|more| some.number.unwrap() + more);
    if lists_count > 1 {
        predicates.push(listed(NUMBER, numbers.map(Scalar::Int)));
        of.push(NUMBER);
    }
    let (ties, earliest) = (dice.one_in(2), dice.one_in(2));
    let nearest = |rows: Vec<Row>| {
        let wanted = rows.into_iter().filter(|row| {
            (min.unwrap_or(i64::MIN)..=max.unwrap_or(i64::MAX)).contains(&row.time)
                && (lists_count < 1 || row.host.as_ref().is_some_and(|host| hosts.contains(host)))
                && (lists_count < 2 || numbers.contains(&row.number.unwrap()))
        });
        youngest(wanted.map(|row| Row { time: if earliest { -row.time } else { row.time }, ..row }).collect(), &of)
    };
    let (expected, mut has_left_out) = (nearest(all.clone()), false);
    let last_point = Some(LastPoint { of: of.clone(), time: TIME, ties, earliest });
    let asked = ScanRequest { last_point, predicates, ..request.clone() };
    for _ in 0..2 {
        let rows = rows_of(store.scan(ScanRequest { shared: Some(Arc::default()), ..asked.clone() }).unwrap()).unwrap();
        has_left_out |= rows.len() < all.len();
        let found = nearest(rows);
        assert!(found.keys().eq(expected.keys()), "{context}: {asked:?}");
        for (group, rows) in &found {
            assert!(rows.iter().all(|row| expected[group].contains(row)), "{context}: {asked:?}");
            assert!(!ties || *rows == expected[group], "{context}: {asked:?}");
        }
    }
    has_left_out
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
    let (mut left_out, mut nearest_count) = ([0; 2], 0);
    let mut count = |by: [usize; 2]| left_out.iter_mut().zip(by).for_each(|(sum, by)| *sum += by);
    for seed in 0..14 {
        let (vfs, dice) = (SimVfs::new(seed), Dice::new(seed));
        // A small cache evicts the numbers of the series, also in the middle of a scan.
        let cache_bytes = if seed < 12 { options().cache_bytes } else { 32 << 10 };
        let store = open_with(&vfs, StoreOptions { address_pin: Duration::ZERO, cache_bytes, ..options() });
        let (mut made, mut seq, questions) = (0, 0, Dice::for_purpose(seed, "nearest rows"));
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
                nearest_count += usize::from(compare_nearest(&store, &before, &questions, &context));
                count(compare(&store, before, &format!("{context}, before the commit")));
                store.commit(txn, CommitSeq(seq), CommitMode::OnePhase).unwrap();
            }
            if dice.below(2) == 0 {
                store.seal(ReplicaId(1)).unwrap();
            }
            for snapshot in seq.saturating_sub(3)..=seq {
                count(compare(&store, request(1, snapshot), &context));
                nearest_count += usize::from(compare_nearest(&store, &request(1, snapshot), &questions, &context));
            }
        }
    }
    assert!(left_out[0] > left_out[1] && left_out[1] > 50, "rows were left out of {left_out:?} scans only");
    assert!(nearest_count > 50, "rows were left out of {nearest_count} scans with bounds only");
}

#[test]
fn listed_series_open_only_the_segments_that_may_have_their_rows() {
    let store = open(&SimVfs::new(1));
    for seq in 1..=20 {
        let start = seq as i64 * 1000;
        let hosts = (0..400).filter(|i| i % 10 != 3 || seq <= 9).map(|i| (start + i, format!("host_{}", i % 10)));
        let rows = hosts.map(|(time, host)| row(time, &host, 1.0, 0)).collect::<Vec<_>>();
        insert(&store, seq, seq, 1, &rows).unwrap();
        store.seal(ReplicaId(1)).unwrap();
    }
    // The third host has stopped in the ninth segment.
    for (earliest, min, max, times, apart_count, opened_count) in [
        (false, None, Some(11_205), [9_393, 11_201], 9, 3),
        (false, None, None, [9_393, 20_391], 0, 12),
        (true, Some(4_392), None, [4_393, 5_001], 3, 2),
    ] {
        let hosts = listed(HOST, ["host_1", "host_3"].map(|host| Scalar::Text(host.to_owned())));
        let predicates = vec![hosts, range(TIME, min.map(Scalar::Int), max.map(Scalar::Int))];
        let last_point = Some(LastPoint { of: vec![HOST], time: TIME, ties: false, earliest });
        let asked = ScanRequest { last_point, predicates, shared: Some(Arc::default()), ..request(1, 20) };
        let rows = rows_of(store.scan(asked.clone()).unwrap()).unwrap();
        // A small segment gives its directory, which has the other hosts too.
        assert!(times.iter().all(|time| rows.iter().any(|row| row.time == *time)) && rows.len() <= 20, "{rows:?}");
        // The tally also has the segments that their times rule out.
        assert_eq!(asked.tally.totals().segments_opened, apart_count + opened_count);
    }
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
