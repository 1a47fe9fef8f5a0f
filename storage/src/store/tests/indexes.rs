//! Index files through their life, and predicates that are evaluated once for each series.

use super::*;
use crate::manifest::directory::index_files;
use crate::verify::verify;
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use proto::{IndexKey, IndexList, IndexTerms, PredicateKind, Scalar, ScanTotals, UniqueKey, ValueTest};
use segment::PAGE_ROWS;
use vfs::Fault;

fn list(version: u64, columns: &[ColumnId]) -> IndexList {
    let keys = columns.iter().map(|column| IndexKey { column: *column, terms: IndexTerms::Value });
    IndexList { version: (1, version), tables: vec![(keys.collect(), vec![ReplicaId(1)])], ..IndexList::default() }
}

/// One segment, in which the numbers are distinct and in no order.
fn sealed(vfs: &SimVfs, rows_count: usize, hosts_count: i64) -> (Store, Vec<Row>) {
    let one = |at: i64| row(at, &format!("{:05}", at % hosts_count), 1.0, at * 7919 % 1_000_003);
    let (store, mut rows) = (open(vfs), (0..rows_count as i64).map(one).collect::<Vec<_>>());
    (rows[0].host, rows[1].number) = (None, None);
    insert(&store, 1, 1, 1, &rows).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    (store, rows)
}

fn found(store: &Store, predicates: Vec<ColumnPredicate>) -> (Vec<Row>, ScanTotals) {
    let request = ScanRequest { predicates, ..request(1, 1) };
    let mut rows = store.scan(request.clone()).unwrap().flat_map(|batch| rows_in(&batch.unwrap())).collect::<Vec<_>>();
    rows.sort();
    (rows, request.tally.totals())
}

fn look_up(store: &Store, row: &Row) -> ScanTotals {
    let kind = PredicateKind::one_of([Scalar::Int(row.number.unwrap()), Scalar::Int(-1)]);
    let (rows, totals) = found(store, vec![ColumnPredicate { column: NUMBER, kind }]);
    assert_eq!(rows, std::slice::from_ref(row));
    totals
}

fn files(vfs: &SimVfs) -> Vec<PathBuf> {
    index_files(vfs, Path::new(DIR)).unwrap()
}

#[test]
fn an_index_skips_pages_until_it_is_dropped() {
    let vfs = SimVfs::new(1);
    let (store, rows) = sealed(&vfs, 3 * PAGE_ROWS + 5, 3);
    // The segment is older than the second column.
    store.set_indexes(list(2, &[NUMBER, ColumnId(9)]));
    store.set_indexes(list(1, &[]));
    assert_eq!(store.index_due().unwrap(), 2);
    for row in rows.iter().rev().step_by(1999) {
        assert!(look_up(&store, row).rows_read <= PAGE_ROWS as u64);
    }
    let on_disk = files(&vfs).iter().map(|path| vfs.contents(path).unwrap().len() as u64).sum::<u64>();
    assert_eq!(store.index_sizes(vec![ReplicaId(1)]).iter().map(|size| size.bytes).sum::<u64>(), on_disk);

    drop(store);
    let store = open(&vfs);
    assert_eq!((store.index_due().unwrap(), files(&vfs).len()), (0, 2));
    store.set_indexes(list(1, &[NUMBER]));
    assert_eq!((store.index_due().unwrap(), files(&vfs).len()), (0, 1));
    assert!(look_up(&store, &rows[77]).rows_skipped_by_index > 0);

    let former = files(&vfs);
    store.seal_sorted(ReplicaId(1), &ChunkLayout { sort: vec![TIME], ..layout() }).unwrap();
    assert_eq!((store.index_due().unwrap(), files(&vfs).len()), (1, 1));
    assert!(files(&vfs) != former && look_up(&store, &rows[77]).rows_skipped_by_index > 0);

    store.set_indexes(IndexList { version: (2, 0), ..IndexList::default() });
    assert_eq!((store.index_due().unwrap(), files(&vfs).len()), (0, 0));
    assert_eq!(look_up(&store, &rows[77]).rows_skipped_by_index, 0);
}

#[test]
fn a_damaged_index_loses_no_row_and_is_built_again() {
    let vfs = SimVfs::new(1);
    let (store, rows) = sealed(&vfs, 10, 3);
    store.set_indexes(list(1, &[NUMBER]));
    store.index_due().unwrap();
    drop(store);
    let path = files(&vfs).remove(0);
    let sound = vfs.contents(&path).unwrap();
    for bit in (0..8 * sound.len() as u64).step_by(31) {
        assert_eq!(verify(&vfs, Path::new(DIR)), []);
        vfs.flip_bit(&path, bit);
        assert_eq!(verify(&vfs, Path::new(DIR))[0].path, path);
        let store = open(&vfs);
        store.set_indexes(list(1, &[NUMBER]));
        store.index_due().unwrap();
        look_up(&store, &rows[5]);
        store.index_due().unwrap();
        assert_eq!(vfs.contents(&path).unwrap(), sound, "bit {bit}");
    }
}

#[test]
fn a_build_that_is_cut_short_is_done_again() {
    for fault in (0..7).map(Fault::Crash).chain((0..3).map(Fault::Full)).chain([Fault::SyncFails(0)]) {
        let vfs = SimVfs::new(1);
        let (store, rows) = sealed(&vfs, 500, 3);
        store.set_indexes(list(1, &[NUMBER]));
        vfs.set_fault(fault);
        store.index_due().ok();
        assert_eq!(store.poisoned(), None);
        drop(store);
        vfs.heal();
        vfs.restart();
        let store = open(&vfs);
        store.set_indexes(list(1, &[NUMBER]));
        store.index_due().unwrap();
        look_up(&store, &rows[5]);
        assert_eq!((store.index_sizes(Vec::new()).len(), files(&vfs).len()), (1, 1), "{fault:?}");
        drop(store);
        assert_eq!(verify(&vfs, Path::new(DIR)), [], "{fault:?}");
    }
}

#[test]
fn a_build_that_has_failed_is_tried_again_a_minute_later() {
    let vfs = SimVfs::new(1);
    let (store, clock) = merging::open_with_clock(&vfs);
    merging::seal_many(&store, 1..=1);
    store.set_indexes(list(1, &[NUMBER]));
    vfs.set_fault(Fault::Full(0));
    for (seconds, built) in [(0, 0), (59, 0), (60, 1)] {
        clock.set_elapsed_secs(seconds);
        assert_eq!(store.index_due().unwrap(), built, "after {seconds} s");
        vfs.heal();
    }
}

/// Counts the values that it is asked about.
#[derive(Debug, Default)]
struct EndsWithSeven(AtomicU64);

impl ValueTest for EndsWithSeven {
    fn matches(&self, values: &ArrayRef) -> Option<BooleanBuffer> {
        self.0.fetch_add(values.len() as u64, Ordering::SeqCst);
        Some(values.as_string::<i32>().iter().map(|text| text.is_some_and(|text| text.ends_with('7'))).collect())
    }
}

#[test]
fn a_test_sees_only_the_series_of_its_range_and_each_once_in_a_slice() {
    // With a directory, with one in two slices of time, with a dictionary only, and with neither.
    for (rows_count, hosts_count, slices_count) in
        [(9000, 400, 1), (4 * PAGE_ROWS, 400, 2), (12_000, 3000, 1), (3000, 2500, 1)]
    {
        let (store, mut rows) = sealed(&SimVfs::new(1), rows_count, hosts_count);
        let (test, text) = (Arc::new(EndsWithSeven::default()), |text: &str| Some(Scalar::Text(text.to_owned())));
        let tested = ColumnPredicate { column: HOST, kind: PredicateKind::Test(Arc::clone(&test) as _) };
        let (matching, _) = found(&store, vec![tested, range(HOST, text("00107"), text("00197"))]);
        rows.retain(|row| row.host.as_ref().is_some_and(|host| host.starts_with("001") && host.ends_with('7')));
        assert_eq!(matching, rows);
        assert_eq!(test.0.load(Ordering::SeqCst), 91 * slices_count, "{rows_count} rows");
    }
}

/// Its text and its number are both unique and in no order.
fn scattered(n: i64) -> Row {
    let number = n.wrapping_mul(0x2545_f491_4f6c_dd1d);
    row(n, &format!("{:08x}-0000-4000-8000-{n:012x}", number as u32), 1.0, number)
}

/// A write to a plain table with this primary key.
fn plain_write(key: ColumnId, numbers: impl Iterator<Item = i64>) -> Vec<ChunkWrite> {
    let keys = vec![UniqueKey { name: "key".to_owned(), columns: vec![key] }];
    let layout = ChunkLayout { sort: vec![key], time: None, keys, ..layout() };
    vec![ChunkWrite { layout, ..write(1, &numbers.map(scattered).collect::<Vec<_>>()) }]
}

fn keys_of(column: ColumnId, numbers: impl Iterator<Item = i64>) -> ColumnPredicate {
    let key = |row: Row| if column == HOST { row.host.map(Scalar::Text) } else { row.number.map(Scalar::Int) };
    ColumnPredicate { column, kind: PredicateKind::one_of(numbers.map(scattered).filter_map(key)) }
}

#[test]
fn key_lists_of_any_length_find_their_rows_and_absent_keys_cost_no_page() {
    const ROWS: i64 = 2 * PAGE_ROWS as i64 + 100;
    for (key, other) in [(HOST, NUMBER), (NUMBER, HOST)] {
        let vfs = SimVfs::new(1);
        let store = open(&vfs);
        store.stage(txn(1), SubTxn::FIRST, plain_write(key, 0..ROWS)).unwrap();
        store.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).unwrap();
        for _in_memory_and_sealed in 0..2 {
            for step in [3, 101, 7001] {
                let numbers = (0..2 * ROWS).step_by(step);
                let expected = (0..ROWS).step_by(step).map(scattered).collect::<Vec<_>>();
                let halves =
                    vec![keys_of(key, numbers.clone().step_by(2)), keys_of(other, numbers.clone().skip(1).step_by(2))];
                let either = ColumnPredicate { column: ColumnId::ROW, kind: PredicateKind::AnyOf(halves) };
                for predicate in [keys_of(key, numbers.clone()), keys_of(other, numbers), either] {
                    assert!(found(&store, vec![predicate]).0 == expected, "{key}, {step}");
                }
            }
            store.seal(ReplicaId(1)).unwrap();
            store.set_indexes(list(1, &[key, other]));
            store.index_due().unwrap();
        }
        assert_eq!(verify(&vfs, Path::new(DIR)), []);
        // The filters take one of these numbers for a stored one.
        let absent = || (-300..0).filter(|n| *n != -192);
        let [first, again] = [(); 2].map(|()| found(&store, vec![keys_of(key, absent())]).1);
        assert_eq!((first.rows_read, again.bytes_read), (0, 0), "{key}");

        let segment = Arc::clone(&store.core.state.lock().chunks[&ReplicaId(1)].segments[0]);
        let taken = store.stage(txn(2), SubTxn::FIRST, plain_write(key, -300..1));
        assert_eq!(code(taken), proto::SqlState::UNIQUE_VIOLATION);
        drop(store);
        // From now on, reading any page fails.
        (8..segment.record.tail_offset).step_by(4096).for_each(|at| vfs.flip_bit(segment.path(), 8 * at));
        let store = open(&vfs);
        store.set_indexes(list(1, &[key]));
        store.index_due().unwrap();
        store.stage(txn(3), SubTxn::FIRST, plain_write(key, absent())).unwrap();
    }
}

#[test]
fn an_indexed_plain_table_is_cached_and_a_text_key_costs_a_short_page() {
    let vfs = SimVfs::new(1);
    let store = open(&vfs);
    store.stage(txn(1), SubTxn::FIRST, plain_write(HOST, 0..2 * PAGE_ROWS as i64)).unwrap();
    store.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    store.set_indexes(list(1, &[HOST, NUMBER]));
    store.index_due().unwrap();
    for (column, rows_count) in [(HOST, PAGE_ROWS / 8), (NUMBER, PAGE_ROWS)] {
        let (rows, totals) = found(&store, vec![keys_of(column, 77..78)]);
        assert_eq!(rows, [scattered(77)]);
        assert_eq!((totals.rows_read, totals.bytes_read), (rows_count as u64, 0));
    }
}
