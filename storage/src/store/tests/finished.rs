//! Finished chunks: which of them become one window, when they do, and what readers of one series and of one moment then meet.

use super::merging::remove;
use super::purging::purge;
use super::windows::{CHUNK, counts, host, of_host, records, small_windows, without};
use super::*;
use proto::tier::MoveStep;
use proto::{Scalar, ScanTotals};

const DAY: i64 = 6000;
const DAYS: u64 = 7;

/// Every sixth host is dense. The others have two rows a day.
#[derive(Clone, Copy)]
struct Fleet {
    hosts: i64,
    dense_rows: i64,
}

/// A day has 200 rows.
const SMALL: Fleet = Fleet { hosts: 24, dense_rows: 40 };

impl Fleet {
    fn day(self, number: u64) -> Vec<Row> {
        let of_one = |id: i64| {
            let count = if id % 6 == 0 { self.dense_rows } else { 2 };
            (0..count).map(move |at| row(number as i64 * DAY + at * (DAY / count), &host(id), 0.5, id))
        };
        (0..self.hosts).flat_map(of_one).collect()
    }
}

/// Commits and seals each day. Returns all rows, sorted.
fn seal_days(store: &Store, day: impl Fn(u64) -> Vec<Row>) -> Vec<Row> {
    let mut all = Vec::new();
    for number in 1..=DAYS {
        let rows = day(number);
        insert(store, number, number, 1, &rows).unwrap();
        store.seal(CHUNK).unwrap();
        all.extend(rows);
    }
    all.sort();
    all
}

fn finalized(vfs: &SimVfs, options: StoreOptions) -> (Store, Arc<ManualClock>) {
    let (store, clock) = store_and_clock(vfs, options);
    store.adopt_version(proto::version::protocol()).unwrap();
    (store, clock)
}

fn finish(store: &Store) {
    store.seal_sorted(CHUNK, &layout()).unwrap();
}

fn work_of(store: &Store, predicates: Vec<ColumnPredicate>) -> ScanTotals {
    let request = ScanRequest { predicates, ..request(1, DAYS) };
    let tally = Arc::clone(&request.tally);
    assert!(!rows_of(store.scan(request).unwrap()).unwrap().is_empty());
    tally.totals()
}

/// How many segments a reader of each sparse host has to open.
fn opened_counts(store: &Store) -> Vec<usize> {
    let all = records(store);
    let opened = |id: i64| all.iter().filter(|record| record.may_match(Some(TIME), &of_host(id))).count();
    let mut counts = (0..SMALL.hosts).filter(|id| id % 6 > 0).map(opened).collect::<Vec<_>>();
    counts.dedup();
    counts
}

#[test]
fn a_sparse_series_becomes_one_run_and_a_moment_of_all_series_costs_no_more() {
    let vfs = SimVfs::new(1);
    let options = StoreOptions { merge_segments_min: 1000, log_segment_bytes_max: 64 << 20, ..options() };
    let (store, _) = finalized(&vfs, options);
    let rows = seal_days(&store, |number| Fleet { hosts: 288, dense_rows: 600 }.day(number));
    let moments_rows = || {
        let moment = |time: i64| vec![range(TIME, Some(Scalar::Int(time)), Some(Scalar::Int(time)))];
        (1..=DAYS as i64).map(|day| work_of(&store, moment(day * DAY + 1230)).rows_read).sum::<u64>()
    };
    let (sparse, rows_before) = (work_of(&store, of_host(17)), moments_rows());
    assert_eq!((sparse.segments_read, sparse.row_groups_read), (DAYS, DAYS));

    finish(&store);
    let (sparse, rows_after) = (work_of(&store, of_host(17)), moments_rows());
    assert_eq!((counts(&store), sparse.segments_read, sparse.row_groups_read), ((1, 0), 1, 1));
    assert!(10 * rows_after <= 11 * rows_before, "{rows_after} rows against {rows_before}");
    assert_eq!(work_of(&store, of_host(18)).segments_read, 1);
    assert!(read(&store, 1, DAYS).unwrap() == rows);
    assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
}

#[test]
fn a_chunk_is_finished_soon_after_a_later_one_has_rows_and_otherwise_at_rest() {
    for (has_later, due_s) in [(true, 60), (false, 600)] {
        let (store, clock) = finalized(&SimVfs::new(1), small_windows());
        let rows = seal_days(&store, |number| SMALL.day(number));
        assert_eq!(store.merge_due().unwrap(), 0);
        if has_later {
            insert(&store, 8, 8, 2, &SMALL.day(8)).unwrap();
            store.seal(ReplicaId(2)).unwrap();
        }
        for (seconds, merges_count, opened) in [(due_s - 1, 0, 7), (due_s, 1, 1), (10 * due_s, 0, 1)] {
            clock.set_elapsed_secs(seconds);
            assert_eq!((store.merge_due().unwrap(), opened_counts(&store)), (merges_count, vec![opened]), "{seconds}");
        }
        assert!(records(&store).len() > 3 && store.usage().compaction_backlog_bytes == 0);
        assert_eq!(read(&store, 1, DAYS).unwrap(), rows);
    }
}

#[test]
fn even_rates_and_series_that_do_not_recur_keep_their_windows() {
    let even =
        |number: u64| SMALL.day(number).into_iter().filter(|row| row.number.unwrap() % 6 == 0).collect::<Vec<_>>();
    let renamed = |number: u64| {
        let rows = Fleet { hosts: 120, ..SMALL }.day(number).into_iter();
        rows.map(|row| Row { host: row.host.map(|host| format!("{host} of day {number}")), ..row }).collect::<Vec<_>>()
    };
    for day in [&even as &dyn Fn(u64) -> Vec<Row>, &renamed] {
        let (store, _) = finalized(&SimVfs::new(1), small_windows());
        seal_days(&store, day);
        finish(&store);
        assert_eq!(counts(&store), (0, 7));
    }
}

#[test]
fn long_keys_are_stored_once_for_many_more_rows() {
    let (store, _) = finalized(&SimVfs::new(1), StoreOptions { window_segment_bytes: 1 << 20, ..small_windows() });
    let dice = Dice::new(1);
    let key = |_: i64| (0..120).map(|_| char::from(b'a' + dice.below(26) as u8)).collect::<String>();
    let keys = (0..50).map(key).collect::<Vec<_>>();
    let rows = seal_days(&store, |number| {
        let times = (0..40).map(|at| number as i64 * DAY + at * 150);
        times.flat_map(|time| keys.iter().map(move |key| row(time, key, 0.5, 0))).collect()
    });
    let bytes = || records(&store).iter().map(|record| record.bytes).sum::<u64>();
    let before = bytes();
    finish(&store);
    assert_eq!(counts(&store), (1, 0));
    assert!(2 * bytes() < before, "{} bytes against {before}", bytes());
    assert!(read(&store, 1, DAYS).unwrap() == rows);
}

#[test]
fn late_rows_rewrite_a_finished_chunk_only_when_they_are_a_tenth_of_it() {
    let (store, _) = finalized(&SimVfs::new(1), small_windows());
    let mut rows = seal_days(&store, |number| SMALL.day(number));
    finish(&store);
    for number in 8..=14_u64 {
        assert_eq!(store.finished_count(), 1, "before commit {number}");
        let late = (0..20).map(|id| row(DAY + number as i64, &host(id), 1.5, id)).collect::<Vec<_>>();
        insert(&store, number, number, 1, &late).unwrap();
        rows.extend(late);
        finish(&store);
    }
    rows.sort();
    assert_eq!((store.finished_count(), counts(&store), opened_counts(&store)), (2, (1, 0), vec![1]));
    assert_eq!(read(&store, 1, 14).unwrap(), rows);
}

#[test]
fn the_slices_of_a_finished_window_keep_its_history_and_outlast_a_purge_and_another_merge() {
    let vfs = SimVfs::new(1);
    let options = StoreOptions { finishes_all_chunks: true, tier_dir: Some("/slow".into()), ..small_windows() };
    let (store, _) = finalized(&vfs, StoreOptions { tier_segment_bytes: 8 << 10, ..options });
    let rows = seal_days(&store, |number| SMALL.day(number));
    let is_removed = |time: i64| time % DAY == 3000;
    remove(&store, 8, |row| is_removed(row.time));
    let is_sliced = || records(&store).iter().any(|record| record.series.as_ref().unwrap().slices_count > 3);
    finish(&store);
    assert!(is_sliced());
    assert_eq!((read(&store, 1, 2).unwrap(), read(&store, 1, 7).unwrap()), (rows[..400].to_vec(), rows.clone()));

    purge(&store, 8, 8).unwrap();
    let mut left = without(&rows, is_removed);
    assert_eq!(records(&store).iter().map(|record| record.rows).sum::<u64>(), left.len() as u64);
    assert!(is_sliced() && counts(&store) == (1, 0));

    insert(&store, 9, 9, 1, &SMALL.day(9)).unwrap();
    left.extend(SMALL.day(9));
    left.sort();
    finish(&store);
    assert_eq!((counts(&store), opened_counts(&store), read(&store, 1, 9).unwrap()), ((1, 0), vec![1], left.clone()));
    assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);

    let snapshot = CommitSeq(CommitSeq::before(1).0 + 10);
    super::tiers::step(&store, 1, snapshot.0, MoveStep::ToDirectory { snapshot }).unwrap();
    assert_eq!((opened_counts(&store), read(&store, 1, snapshot.0).unwrap()), (vec![1], left));
}

#[test]
fn chunks_of_the_previous_release_are_finished_one_by_one_once_the_upgrade_is_finalized() {
    let vfs = SimVfs::new(1);
    let store = open_with(&vfs, small_windows());
    for number in 1..=2 * DAYS {
        let chunk = if number <= DAYS { 1 } else { 2 };
        insert(&store, number, number, chunk, &SMALL.day(number)).unwrap();
        store.seal(ReplicaId(chunk)).unwrap();
    }
    drop(store);
    let mut manifest = Manifest::load(&vfs, Path::new(DIR)).unwrap().unwrap();
    for record in manifest.chunks.values_mut().flat_map(|chunk| &mut chunk.segments) {
        record.series.as_mut().unwrap().census = None;
    }
    manifest.save(&vfs, Path::new(DIR)).unwrap();

    let (store, clock) = store_and_clock(&vfs, small_windows());
    clock.set_elapsed_secs(1000);
    finish(&store);
    assert_eq!((store.merge_due().unwrap(), opened_counts(&store)), (0, vec![7]));
    store.adopt_version(proto::version::protocol()).unwrap();
    // A merge takes a second for each input that it removes.
    let ticking = Arc::clone(&clock);
    vfs.before_remove(move || {
        ticking.set_elapsed_secs(ticking.elapsed().as_secs() + 1);
        Ok(())
    });
    assert_eq!((store.merge_due().unwrap(), opened_counts(&store)), (1, vec![7]));
    for (waited_s, merges_count, opened) in [(10, 0, 7), (100, 1, 1)] {
        clock.set_elapsed_secs(clock.elapsed().as_secs() + waited_s);
        assert!(store.usage().compaction_backlog_bytes > 0);
        assert_eq!((store.merge_due().unwrap(), opened_counts(&store)), (merges_count, vec![opened]));
    }
}
