//! Windows: compaction brings the rows of a series together, beside writers and readers, and through the faults of a disk.

use super::merging::{remove, stage_removal};
use super::reordering::name_order;
use super::*;
use proto::Scalar;
use segment::SegmentRecord;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use vfs::Fault;

pub(super) const CHUNK: ReplicaId = ReplicaId(1);
const HOSTS: i64 = 40;

/// Sixteen seals make a window, which has several segments. Small segments are not combined first.
pub(super) fn small_windows() -> StoreOptions {
    StoreOptions { window_length: 32, window_segment_bytes: 8 << 10, merge_segments_min: 1000, ..options() }
}

pub(super) fn host(number: i64) -> String {
    format!("host_{number:02}")
}

/// Two rows of each host. The number of a row is its time.
fn round(number: u64) -> Vec<Row> {
    let times = 2 * HOSTS * number as i64..2 * HOSTS * (number as i64 + 1);
    times.map(|time| row(time, &host(time % HOSTS), 0.5, time)).collect()
}

fn seal_rounds(store: &Store, numbers: RangeInclusive<u64>) -> Vec<Row> {
    for number in numbers.clone() {
        insert(store, number, number, 1, &round(number)).unwrap();
        store.seal(CHUNK).unwrap();
    }
    numbers.flat_map(round).collect()
}

pub(super) fn records(store: &Store) -> Vec<SegmentRecord> {
    store.core.durable.lock().chunks[&CHUNK].segments.clone()
}

/// The windows, and the segments that belong to none.
pub(super) fn counts(store: &Store) -> (usize, usize) {
    let places = records(store).into_iter().map(|record| record.window).collect::<Vec<_>>();
    let windows = places.iter().flatten().map(|place| place.number).collect::<BTreeSet<_>>();
    (windows.len(), places.iter().filter(|place| place.is_none()).count())
}

pub(super) fn of_host(number: i64) -> Vec<ColumnPredicate> {
    let text = Some(Scalar::Text(host(number)));
    vec![range(HOST, text.clone(), text)]
}

pub(super) fn without(rows: &[Row], is_removed: impl Fn(i64) -> bool) -> Vec<Row> {
    rows.iter().filter(|row| !is_removed(row.time)).cloned().collect()
}

#[test]
fn one_series_opens_one_segment_of_each_window() {
    let vfs = SimVfs::new(1);
    let store = open_with(&vfs, StoreOptions { open_files_max: 0, ..small_windows() });
    let rows = seal_rounds(&store, 1..=32);
    let long_read = store.scan(request(1, 32)).unwrap();
    assert_eq!((store.merge_due().unwrap(), counts(&store)), (2, (2, 0)));
    assert_eq!(rows_of(long_read).unwrap().len(), rows.len());
    assert_eq!(store.usage().compaction_backlog_bytes, 0);
    assert_eq!((read(&store, 1, 32).unwrap(), read(&store, 1, 7).unwrap()), (rows.clone(), rows[..7 * 80].to_vec()));
    assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
    let all = records(&store);
    assert!(all.len() > 8, "{}", all.len());
    assert!(
        (0..HOSTS)
            .all(|number| all.iter().filter(|record| record.may_match(Some(TIME), &of_host(number))).count() == 2)
    );

    for other in all.iter().filter(|record| !record.may_match(Some(TIME), &of_host(17))) {
        vfs.remove(&store.core.segments_dir().join(other.file_name(CHUNK))).unwrap();
    }
    let mut found = rows_of(store.scan(ScanRequest { predicates: of_host(17), ..request(1, 32) }).unwrap()).unwrap();
    found.retain(|row| row.time % HOSTS == 17);
    found.sort();
    assert_eq!(found, without(&rows, |time| time % HOSTS != 17));
}

#[test]
fn segments_of_an_earlier_order_become_windows_in_the_background() {
    let store = open_with(&SimVfs::new(1), small_windows());
    let rows = seal_rounds(&store, 1..=32);
    store.seal_sorted(CHUNK, &ChunkLayout { sort: vec![TIME], ..layout() }).unwrap();
    let opened_count = || records(&store).iter().filter(|record| record.may_match(Some(TIME), &of_host(17))).count();
    assert_eq!((store.merge_due().unwrap(), opened_count()), (0, 32));
    name_order(&store, &[HOST, TIME]);
    assert_eq!((store.merge_due().unwrap(), counts(&store), opened_count()), (32 + 2, (2, 0), 2));
    assert_eq!(read(&store, 1, 32).unwrap(), rows);
}

#[test]
fn steady_writes_leave_a_bounded_backlog_and_rewrite_a_row_a_few_times() {
    let options = StoreOptions { merge_segments_min: 4, segment_bytes_max: 16 << 10, ..small_windows() };
    let (store, mut written) = (open_with(&SimVfs::new(1), options), BTreeMap::new());
    let watch = store.core.watch(&store.core.state.lock());
    for number in 1..=160 {
        seal_rounds(&store, number..=number);
        loop {
            written.extend(records(&store).into_iter().map(|record| (record.number, record.rows)));
            if !store.core.compact(CHUNK, CommitSeq::ZERO, &watch).unwrap() {
                break;
            }
        }
        let short = records(&store).into_iter().filter(|record| record.series.as_ref().unwrap().run_length < 32);
        assert!(short.map(|record| record.rows).sum::<u64>() <= 48 * 80, "round {number}");
    }
    let rows_count = written.values().sum::<u64>();
    assert!(rows_count <= 5 * 160 * 80, "{rows_count}");
    assert_eq!(read(&store, 1, 160).unwrap(), (1..=160).flat_map(round).collect::<Vec<_>>());
}

/// Power goes at each step of the installation in turn, and after it.
#[test]
fn removals_during_a_compaction_are_carried_and_survive_a_crash() {
    for at in 0.. {
        let vfs = SimVfs::new(at);
        let store = open_with(&vfs, small_windows());
        let rows = seal_rounds(&store, 1..=16);
        remove(&store, 17, |row| row.time % 10 == 0);
        let (core, watch) = (&store.core, store.core.watch(&store.core.state.lock()));
        let compaction = core.next_compaction(CHUNK, &watch, true).unwrap().unwrap();
        let output = core.write_compacted(&compaction).unwrap();
        remove(&store, 18, |row| row.time % 10 == 1);
        store.seal(CHUNK).unwrap();
        remove(&store, 19, |row| row.time % 10 == 2);
        stage_removal(&store, 20, |row| row.time % 10 == 3);
        let held = addressed(&store, request(1, 19)).unwrap().into_iter().filter(|(row, _)| row.time % 10 == 4);
        let held = held.map(|(_, address)| address).collect::<Vec<_>>();

        vfs.set_fault(Fault::Crash(at));
        let done = core.install(&compaction, output).is_ok_and(|is_listed| is_listed) && !vfs.crashed();
        if done {
            vfs.heal();
            store.commit(txn(20), CommitSeq(20), CommitMode::OnePhase).unwrap();
            store.stage(txn(21), SubTxn::FIRST, vec![removal(1, &held)]).unwrap();
            store.commit(txn(21), CommitSeq(21), CommitMode::OnePhase).unwrap();
        }
        assert!(done || vfs.crashed(), "step {at}");
        vfs.restart();
        drop(store);
        let store = try_open_with(&vfs, small_windows()).unwrap();
        for snapshot in 16..=21_u64 {
            let removed_count = snapshot.min(if done { 21 } else { 19 }) as i64 - 16;
            let expected = without(&rows, |time| time % 10 < removed_count);
            assert_eq!(read(&store, 1, snapshot).unwrap(), expected, "step {at}, snapshot {snapshot}");
        }
        assert!(counts(&store) == (1, 0) || !done && counts(&store) == (0, 16), "step {at}");
        store.close().unwrap();
        assert_eq!(crate::verify(&vfs, Path::new(DIR)), [], "step {at}");
        if done {
            break;
        }
    }
}

/// Sixteen segments with some removed rows, which are due to become a window. Also returns the rows that are left.
fn due_window(vfs: &SimVfs) -> (Store, Vec<Row>) {
    let store = open_with(vfs, small_windows());
    let rows = seal_rounds(&store, 1..=16);
    remove(&store, 17, |row| row.time % 10 == 0);
    store.seal(CHUNK).unwrap();
    // Nobody holds an address after a restart.
    drop(store);
    (try_open_with(vfs, small_windows()).unwrap(), without(&rows, |time| time % 10 == 0))
}

fn files(store: &Store) -> BTreeSet<String> {
    store.core.vfs.list(&store.core.segments_dir()).unwrap().into_iter().collect()
}

#[test]
fn a_full_disk_or_a_power_cut_at_any_write_leaves_the_old_segments_or_the_window() {
    let prepared = SimVfs::new(1);
    let (store, rows) = due_window(&prepared);
    let before = files(&store);
    drop(store);
    for is_full in [true, false] {
        for at in 0.. {
            let (vfs, context) = (prepared.fork(), format!("step {at}, full {is_full}"));
            let mut store = try_open_with(&vfs, small_windows()).unwrap();
            vfs.set_fault(if is_full { Fault::Full(at) } else { Fault::Crash(at) });
            let outcome = store.merge_due();
            if vfs.struck().is_empty() {
                assert!(outcome.unwrap() == 1 && at > 8, "{context}");
                break;
            }
            if is_full {
                vfs.heal();
                assert!(outcome.is_ok() || files(&store) == before, "{context}");
            } else {
                vfs.restart();
                drop(store);
                store = try_open_with(&vfs, small_windows()).unwrap();
            }
            assert!([(0, 16), (1, 0)].contains(&counts(&store)), "{context}");
            assert_eq!(read(&store, 1, 17).unwrap(), rows, "{context}");
            store.merge_due().unwrap();
            assert_eq!((counts(&store), read(&store, 1, 17).unwrap()), ((1, 0), rows.clone()), "{context}");
            assert_eq!(files(&store).len(), records(&store).len() + 1, "{context}: segments and a deletes file");
            store.close().unwrap();
            assert_eq!(crate::verify(&vfs, Path::new(DIR)), [], "{context}");
        }
    }
}

#[test]
fn a_window_waits_until_it_leaves_room_for_new_rows() {
    let vfs = SimVfs::new(1);
    let (store, rows) = due_window(&vfs);
    let (before, bytes) = (files(&store), records(&store).iter().map(|record| record.bytes).sum::<u64>());
    let total_bytes = 1 << 30;
    let needed_bytes = bytes + 2 * wal::DiskSpace { total_bytes, free_bytes: 0 }.headroom_bytes();
    vfs.set_space(total_bytes, needed_bytes - 1);
    store.seal_sorted(CHUNK, &layout()).unwrap();
    assert_eq!((store.merge_due().unwrap(), store.usage().compaction_backlog_bytes, files(&store)), (0, bytes, before));
    vfs.set_space(total_bytes, needed_bytes);
    assert_eq!((store.merge_due().unwrap(), counts(&store), read(&store, 1, 17).unwrap()), (1, (1, 0), rows));
}

#[test]
fn a_damaged_segment_is_never_copied_into_a_window() {
    let vfs = SimVfs::new(1);
    let (store, _) = due_window(&vfs);
    let (before, damaged) = (files(&store), records(&store).swap_remove(9));
    vfs.flip_bit(&store.core.segments_dir().join(damaged.file_name(CHUNK)), 8 * (damaged.tail_offset / 2));
    assert_eq!(code(store.merge_due()), proto::SqlState::DATA_CORRUPTED);
    assert_eq!((store.merge_due().unwrap(), counts(&store), files(&store)), (0, (0, 16), before));
}

/// `CHANGES SINCE` and slots read changes. Incremental backups and replicas that catch up read exports.
#[test]
fn changes_and_exports_open_only_the_window_that_has_their_commits() {
    let vfs = SimVfs::new(1);
    let store = open_with(&vfs, StoreOptions { open_files_max: 0, ..small_windows() });
    seal_rounds(&store, 1..=48);
    assert_eq!((store.merge_due().unwrap(), counts(&store)), (3, (3, 0)));
    for apart in records(&store).iter().filter(|record| record.seq_max <= 16 || record.seq_min > 32) {
        vfs.remove(&store.core.segments_dir().join(apart.file_name(CHUNK))).unwrap();
    }
    let expected = round(20).into_iter().map(|row| (20, true, row)).collect::<Vec<Change>>();
    assert_eq!(changes(&store, request(1, 20), &window_after(19)).unwrap(), expected);

    let (_, other) = new_store();
    let mut frames = store.export(CHUNK, CommitSeq(19), CommitSeq(20)).unwrap();
    let mut import = other.import(CHUNK, &frames.next().unwrap().unwrap()).unwrap();
    frames.for_each(|frame| import.push(&frame.unwrap()).unwrap());
    import.finish().unwrap();
    assert_eq!(read(&other, 1, 20).unwrap(), round(20));
}

#[test]
fn removals_that_keep_coming_do_not_starve_a_compaction() {
    let (store, clock) = store_and_clock(&SimVfs::new(1), small_windows());
    let rows = seal_rounds(&store, 1..=16);
    for minute in 0..=5_u64 {
        clock.set_elapsed_secs(60 * minute);
        stage_removal(&store, 17 + minute, |row| row.time % HOSTS == minute as i64);
        assert_eq!(store.merge_due().unwrap(), usize::from(minute == 5), "minute {minute}");
        assert_eq!(store.usage().compaction_backlog_bytes > 0, minute < 5);
        store.commit(txn(17 + minute), CommitSeq(17 + minute), CommitMode::OnePhase).unwrap();
    }
    assert_eq!((read(&store, 1, 22).unwrap(), counts(&store)), (without(&rows, |time| time % HOSTS <= 5), (1, 0)));
}

#[test]
fn rows_stay_where_they_are_while_a_vote_names_them() {
    let vfs = SimVfs::new(1);
    let store = open_with(&vfs, small_windows());
    let rows = seal_rounds(&store, 1..=16);
    stage_removal(&store, 17, |row| row.time == 500);
    store.prepare(txn(17)).unwrap();
    store.seal_sorted(CHUNK, &layout()).unwrap();
    assert_eq!((counts(&store), vfs.list(&store.core.segments_dir()).unwrap().len()), ((0, 16), 16));
    store.commit(txn(17), CommitSeq(17), CommitMode::Prepared).unwrap();
    store.seal_sorted(CHUNK, &layout()).unwrap();
    assert_eq!((read(&store, 1, 17).unwrap(), counts(&store)), (without(&rows, |time| time == 500), (1, 0)));
}

/// A replica is told twice to remove one of two equal rows, and a compaction ends during the second search.
#[test]
fn equal_rows_that_move_during_a_search_are_not_taken_twice() {
    let store = open_with(&SimVfs::new(1), small_windows());
    let (rows, twin) = (seal_rounds(&store, 1..=15), row(9000, &host(0), 0.5, 0));
    insert(&store, 16, 16, 1, &[round(16), vec![twin.clone(); 2]].concat()).unwrap();
    store.seal(CHUNK).unwrap();
    let (_, address) = addressed(&store, request(1, 16)).unwrap().into_iter().find(|(row, _)| *row == twin).unwrap();
    let claim = removal(1, &[address]);
    let claim = ChunkWrite { body: store.identify(txn(17), &claim).unwrap(), ..claim };
    store.stage(txn(17), SubTxn::FIRST, vec![claim.clone()]).unwrap();

    let found = store.core.equal_rows(txn(17), &claim).unwrap();
    store.seal_sorted(CHUNK, &layout()).unwrap();
    assert_eq!(counts(&store), (1, 0));
    assert!(matches!(store.core.choose_rows(txn(17), claim.clone(), found), Err(StorageError::OldAddress(_))));
    store.stage(txn(17), SubTxn::FIRST, vec![claim]).unwrap();
    store.commit(txn(17), CommitSeq(17), CommitMode::OnePhase).unwrap();
    assert_eq!(read(&store, 1, 17).unwrap(), [rows, round(16)].concat());
}

#[test]
fn the_last_window_is_finished_when_asked_for_or_at_rest() {
    for is_asked in [true, false] {
        let (store, clock) = store_and_clock(&SimVfs::new(1), small_windows());
        let rows = seal_rounds(&store, 1..=21);
        assert_eq!((store.merge_due().unwrap(), counts(&store)), (1, (1, 5)));
        if is_asked {
            store.seal_sorted(CHUNK, &layout()).unwrap();
        } else {
            clock.set_elapsed_secs(600);
        }
        assert_eq!((store.merge_due().unwrap(), counts(&store)), (usize::from(!is_asked), (2, 0)));
        assert_eq!(read(&store, 1, 21).unwrap(), rows);
    }
}

#[test]
fn late_rows_enter_a_window_when_they_are_a_tenth_of_it() {
    let store = open_with(&SimVfs::new(1), small_windows());
    seal_rounds(&store, 1..=16);
    store.merge_due().unwrap();
    for (number, count, expected) in [(17, 20, (1, 1)), (18, 120, (1, 0))] {
        let late = (0..count).map(|at| row(200 + at, &host(at % HOSTS), 1.5, 0)).collect::<Vec<_>>();
        insert(&store, number, number, 1, &late).unwrap();
        store.seal_sorted(CHUNK, &layout()).unwrap();
        assert_eq!(counts(&store), expected);
    }
    assert_eq!(read(&store, 1, 18).unwrap().len(), 16 * 80 + 140);
}

#[test]
fn series_that_never_come_again_are_not_merged() {
    let store = open_with(&SimVfs::new(1), small_windows());
    for number in 1..=20_u64 {
        let spans = (400 * number as i64..400 * (number as i64 + 1)).map(|time| row(time, &host(time / 4), 0.5, time));
        insert(&store, number, number, 1, &spans.collect::<Vec<_>>()).unwrap();
        store.seal_sorted(CHUNK, &layout()).unwrap();
    }
    assert_eq!((store.merge_due().unwrap(), counts(&store)), (0, (0, 20)));
}

#[test]
fn series_of_middling_length_lose_their_slices_at_rest() {
    let (store, clock) = store_and_clock(&SimVfs::new(1), StoreOptions { window_length: 600, ..options() });
    let rows = (0..40_000).map(|time| row(time, &host(time % 200), 0.5, time)).collect::<Vec<_>>();
    insert(&store, 1, 1, 1, &rows).unwrap();
    store.seal(CHUNK).unwrap();
    let slices_count = || records(&store)[0].series.as_ref().unwrap().slices_count;
    assert_eq!((store.merge_due().unwrap(), slices_count()), (0, 2));
    clock.set_elapsed_secs(600);
    assert_eq!((store.merge_due().unwrap(), slices_count()), (1, 1));
    assert_eq!(store.merge_due().unwrap(), 0);
    assert!(read(&store, 1, 1).unwrap() == rows);
}

#[test]
fn a_segment_of_an_earlier_release_gets_its_profile_and_loses_its_slices() {
    let vfs = SimVfs::new(1);
    let store = open(&vfs);
    let rows = (0..40_000).map(|time| row(time, &host(time % 200), 0.5, time)).collect::<Vec<_>>();
    insert(&store, 1, 1, 1, &rows).unwrap();
    store.seal(CHUNK).unwrap();
    let written = records(&store);
    let series = written[0].series.as_ref().unwrap();
    assert_eq!((series.length, series.slices_count), (200, 2));
    drop(store);
    let mut manifest = Manifest::load(&vfs, Path::new(DIR)).unwrap().unwrap();
    let record = &mut manifest.chunks.get_mut(&CHUNK).unwrap().segments[0];
    (record.keys, record.ranges, record.series) = (None, None, None);
    manifest.save(&vfs, Path::new(DIR)).unwrap();

    let store = try_open(&vfs).unwrap();
    assert_eq!((store.merge_due().unwrap(), records(&store)), (0, written));
    let more = (40_000..80_000).map(|time| row(time, &host(time % 200), 0.5, time)).collect::<Vec<_>>();
    insert(&store, 2, 2, 1, &more).unwrap();
    store.seal(CHUNK).unwrap();
    assert_eq!((store.merge_due().unwrap(), counts(&store)), (1, (1, 0)));
    assert!(records(&store).iter().all(|record| record.series.as_ref().unwrap().run_length == 400));
    assert!(read(&store, 1, 2).unwrap() == [rows, more].concat());
}

#[test]
fn a_copy_keeps_the_windows_and_the_ranges_of_keys() {
    let (store, other) = (open_with(&SimVfs::new(1), small_windows()), open_with(&SimVfs::new(2), small_windows()));
    seal_rounds(&store, 1..=32);
    store.merge_due().unwrap();
    // An import checks the epoch of its last commit.
    let until = CommitSeq(CommitSeq::before(1).0 + 1);
    let mut frames = store.export_for_replica(CHUNK, CommitSeq::ZERO, until).unwrap();
    let mut import = other.import(CHUNK, &frames.next().unwrap().unwrap()).unwrap();
    frames.for_each(|frame| import.push(&frame.unwrap()).unwrap());
    import.finish().unwrap();
    assert_eq!((other.merge_due().unwrap(), counts(&other)), (0, (2, 0)));
    assert_eq!(records(&other).iter().filter(|record| record.may_match(Some(TIME), &of_host(3))).count(), 2);
}
