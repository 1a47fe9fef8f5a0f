//! Scans through the index of series, against a filter over all rows.

use super::*;
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use arrow::compute::cast;
use proto::{LastPoint, PredicateKind, Scalar, SeriesSelector, ValueTest};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// A key is the letter of a metric and a number. Numbers that end in 7 are rejected, and the last digit is the class.
#[derive(Debug, Clone, Copy)]
struct Wanted {
    has_one_metric: bool,
    is_listing: bool,
}

const SAMPLES: Wanted = Wanted { has_one_metric: true, is_listing: false };
const LISTINGS: [Wanted; 2] =
    [Wanted { has_one_metric: true, is_listing: true }, Wanted { has_one_metric: false, is_listing: true }];

impl ValueTest for Wanted {
    fn matches(&self, keys: &ArrayRef) -> Option<BooleanBuffer> {
        Some(keys.as_string::<i32>().iter().map(|key| key.is_some_and(|key| !key.ends_with('7'))).collect())
    }

    fn selector(&self) -> Option<SeriesSelector<'_>> {
        Some(SeriesSelector { text: "not 7", has_one_metric: self.has_one_metric, is_listing: self.is_listing })
    }

    fn class_of(&self, key: &str) -> Option<u128> {
        key.bytes().next_back().filter(|digit| *digit != b'7').map(u128::from)
    }
}

impl Wanted {
    fn scan(self, store: &Store, mut request: ScanRequest, times: &RangeInclusive<i64>) -> Vec<Row> {
        let text = |text: &str| Some(Scalar::Text(text.to_owned()));
        request.columns = request.columns.into_iter().map(ScanColumn::encoded).collect();
        request.predicates.push(range(TIME, Some(Scalar::Int(*times.start())), Some(Scalar::Int(*times.end()))));
        request.predicates.extend(self.has_one_metric.then(|| range(HOST, text("b"), text("c"))));
        request.predicates.push(ColumnPredicate { column: HOST, kind: PredicateKind::Test(Arc::new(self)) });
        request.last_point =
            self.is_listing.then(|| LastPoint { of: vec![HOST], time: TIME, ties: false, earliest: false });
        let plain = |batch: RecordBatch| {
            let mut columns = batch.columns().to_vec();
            columns[2] = cast(&columns[2], &DataType::Utf8).unwrap();
            RecordBatch::try_new(Arc::new(Schema::new([NUMBER, TIME, HOST, VALUE].map(field).to_vec())), columns)
                .unwrap()
        };
        store.scan(request).unwrap().flat_map(|batch| rows_in(&plain(batch.unwrap()))).collect()
    }

    fn class(self, row: &Row) -> Option<u128> {
        self.class_of(row.host.as_deref().filter(|key| !self.has_one_metric || key.starts_with('b'))?)
    }
}

fn compare(store: &Store, request: &ScanRequest, times: RangeInclusive<i64>, context: &str) {
    let all = rows_of(store.scan(request.clone()).unwrap()).unwrap();
    for wanted in LISTINGS.into_iter().chain([SAMPLES]) {
        let [found, expected] = [wanted.scan(store, request.clone(), &times), all.clone()].map(|mut rows| {
            rows.retain(|row| times.contains(&row.time) && wanted.class(row).is_some());
            rows.sort();
            rows
        });
        let classes = |rows: &[Row]| rows.iter().map(|row| wanted.class(row)).collect::<BTreeSet<_>>();
        assert_eq!(classes(&found), classes(&expected), "{context}, {wanted:?}");
        assert!(found.iter().all(|row| expected.contains(row)), "{context}, {wanted:?}");
        assert!(wanted.is_listing || found == expected, "{context}");
    }
}

#[test]
fn the_index_of_series_follows_snapshots_removals_and_times() {
    for (seed, cache_bytes) in (0..9).zip([2 << 20, 16 << 10, 2 << 10].into_iter().cycle()) {
        let (vfs, dice) = (SimVfs::new(seed), Dice::new(seed));
        let store = open_with(&vfs, StoreOptions { address_pin: Duration::ZERO, cache_bytes, ..options() });
        for seq in 1..=12 {
            let context = format!("seed {seed}, commit {seq}");
            let rows = (0..1 + dice.below(60)).map(|number| {
                let key = format!("{}{}", dice.pick(&["a", "b", "c"]), dice.below(3 * seq));
                Row { host: (dice.below(100) > 0).then_some(key), ..random_row(&dice, number as i64) }
            });
            let added = write(1, &rows.collect::<Vec<_>>());
            let found = addressed(&store, request(1, seq - 1)).unwrap().into_iter().map(|(_, address)| address);
            let removed = found.filter(|_| seq % 3 == 0 && dice.below(3) > 0).collect::<Vec<_>>();
            store
                .stage(txn(seq), SubTxn::FIRST, vec![if removed.is_empty() { added } else { removal(1, &removed) }])
                .unwrap();
            compare(&store, &ScanRequest { txn: Some(txn(seq).into()), ..request(1, seq - 1) }, -500..=500, &context);
            store.commit(txn(seq), CommitSeq(seq), CommitMode::OnePhase).unwrap();
            if dice.below(2) == 0 {
                store.seal(ReplicaId(1)).unwrap();
                store.merge_due().unwrap();
            }
            let cut = dice.below(1000) as i64 - 500;
            for times in [-500..=500, -500..=cut, cut..=500, cut..=cut + 100] {
                compare(&store, &request(1, seq - dice.below(2)), times, &context);
            }
        }
    }
}

#[test]
fn a_listing_reads_one_row_for_each_class_however_many_segments_there_are() {
    let store = open(&SimVfs::new(1));
    for seq in 1..=4 {
        let rows = (0..200).map(|at| row(seq as i64, &format!("b{at}"), 1.0, at)).collect::<Vec<_>>();
        insert(&store, seq, seq, 1, &rows).unwrap();
        for sealed_rows in [0, 9] {
            for wanted in LISTINGS {
                wanted.scan(&store, request(1, seq), &(0..=9));
                let again = request(1, seq);
                assert_eq!(wanted.scan(&store, again.clone(), &(0..=9)).len(), 9);
                assert_eq!(again.tally.totals().rows_read, sealed_rows);
            }
            store.seal(ReplicaId(1)).unwrap();
        }
    }
}

#[test]
fn long_series_follow_snapshots_removals_and_times() {
    for seed in 0..4 {
        let (vfs, dice) = (SimVfs::new(seed), Dice::new(seed));
        let windows = StoreOptions { window_segment_bytes: 8 << 10, ..options() };
        let store = open_with(&vfs, StoreOptions { address_pin: Duration::ZERO, ..windows });
        for seq in 1..=7 {
            let mut rows = Vec::new();
            for metric in ["a", "b", "b"] {
                let (key, start) = (format!("{metric}{}", dice.below(20)), dice.below(900) as i64 - 500);
                rows.extend((start..start + 64 + dice.below(32) as i64).map(|time| row(time, &key, 1.0, time)));
            }
            let found = addressed(&store, request(1, seq - 1)).unwrap().into_iter().map(|(_, address)| address);
            let removed = found.filter(|_| seq % 3 == 0 && dice.below(8) == 0).collect::<Vec<_>>();
            let change = if removed.is_empty() { write(1, &rows) } else { removal(1, &removed) };
            store.stage(txn(seq), SubTxn::FIRST, vec![change]).unwrap();
            store.commit(txn(seq), CommitSeq(seq), CommitMode::OnePhase).unwrap();
            store.seal(ReplicaId(1)).unwrap();
            store.merge_due().unwrap();
            let cut = dice.below(1000) as i64 - 500;
            for times in [-500..=500, -500..=cut, cut..=500, cut..=cut + 20] {
                compare(&store, &request(1, seq - dice.below(2)), times, &format!("seed {seed}, commit {seq}"));
            }
        }
    }
}

/// Four segments, as in a window. The nth has the 30 series from `b{n}00` on, at the times from 0 to 63.
fn long_series() -> Store {
    let store = open(&SimVfs::new(1));
    for seq in 1..=4 {
        let rows = (0..30 * 64).map(|at| row(at / 30, &format!("b{seq}{:02}", at % 30), 1.0, at));
        insert(&store, seq, seq, 1, &rows.collect::<Vec<_>>()).unwrap();
        store.seal(ReplicaId(1)).unwrap();
    }
    store
}

#[test]
fn the_first_scan_of_long_series_decodes_no_other_series() {
    let decoded_count = |wanted: Wanted, times: RangeInclusive<i64>| {
        let asked = request(1, 4);
        wanted.scan(&long_series(), asked.clone(), &times);
        asked.tally.totals().rows_read
    };
    assert_eq!(decoded_count(SAMPLES, 0..=99), 4 * 27 * 64);
    for wanted in LISTINGS {
        assert_eq!(decoded_count(wanted, 10..=99), 9);
        // No series ends within these times, but the first segment has all classes.
        assert_eq!(decoded_count(wanted, 10..=20), 27 * 64);
    }
}

#[derive(Debug)]
struct OneKey(&'static str);

impl ValueTest for OneKey {
    fn matches(&self, keys: &ArrayRef) -> Option<BooleanBuffer> {
        Some(keys.as_string::<i32>().iter().map(|key| key == Some(self.0)).collect())
    }

    fn skip_to(&self, key: &str) -> Option<String> {
        (key != self.0).then(|| String::from(if key < self.0 { self.0 } else { "c" }))
    }
}

#[test]
fn a_selector_skips_the_segments_of_its_metric_that_have_other_series() {
    let store = long_series();
    let segments = Arc::clone(&store.core.state.lock().chunks[&ReplicaId(1)].segments);
    for (key, count) in [("b200", 1), ("b215", 1), ("b229", 1), ("b230", 0)] {
        let predicates = vec![ColumnPredicate { column: HOST, kind: PredicateKind::Test(Arc::new(OneKey(key))) }];
        assert_eq!(segments.iter().filter(|it| it.record.may_match(Some(TIME), &predicates)).count(), count, "{key}");
        let batches = store.scan(ScanRequest { predicates, ..request(1, 4) }).unwrap();
        assert_eq!(batches.map(|rows| rows.unwrap().num_rows()).sum::<usize>(), 64 * count, "{key}");
    }
}
