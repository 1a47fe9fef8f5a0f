//! Index files through their life, and predicates that are evaluated once for each series.

use super::*;
use crate::manifest::directory::index_files;
use crate::verify::verify;
use arrow::array::{ArrayRef, ListArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::SortOptions;
use proto::{
    IndexCondition, IndexKey, IndexList, KeyMaker, KeyPart, MovingBound, PredicateKind, Scalar, ScanTotals, SortKey,
    UniqueKey, ValueTest,
};
use segment::PAGE_ROWS;
use vfs::Fault;

/// The recipes of tests: the host backwards, and its bytes as terms.
pub(super) const REVERSED: &str = "reversed";
pub(super) const BYTES: &str = "bytes";

/// It fails on some batches.
struct OfHost {
    recipe: String,
    version: u32,
}

impl KeyMaker for OfHost {
    fn version(&self) -> String {
        self.version.to_string()
    }

    fn columns(&self) -> Vec<(ColumnId, DataType)> {
        vec![(HOST, DataType::Utf8)]
    }

    fn values(&self, columns: &[ArrayRef]) -> Option<ArrayRef> {
        let hosts = columns[0].as_string::<i32>().iter();
        if columns[0].len() % 7 == 5 {
            None
        } else if self.recipe == REVERSED {
            Some(Arc::new(hosts.map(|host| host.map(reversed)).collect::<StringArray>()))
        } else {
            let lists = hosts.map(|host| host.map(|host| host.bytes().map(|byte| Some(i64::from(byte)))));
            Some(Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(lists)))
        }
    }
}

pub(super) fn reversed(host: &str) -> String {
    host.chars().rev().collect()
}

pub(super) fn makers(recipe: &str) -> Option<Arc<dyn KeyMaker>> {
    Some(Arc::new(OfHost { recipe: recipe.to_owned(), version: 1 }))
}

pub(super) fn indexed(condition: IndexCondition) -> ColumnPredicate {
    ColumnPredicate { column: ColumnId::ROW, kind: PredicateKind::Indexed(Arc::new(condition)) }
}

fn list_of(part: &KeyPart) -> IndexList {
    let keys = vec![IndexKey { parts: vec![part.clone()], is_probed: false }];
    IndexList { tables: vec![(keys, vec![ReplicaId(1)])], ..IndexList::default() }
}

fn list(version: u64, columns: &[ColumnId]) -> IndexList {
    let keys = columns.iter().map(|column| IndexKey { parts: vec![KeyPart::Column(*column)], is_probed: true });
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
fn an_index_finds_single_rows_until_it_is_dropped() {
    let vfs = SimVfs::new(1);
    let (store, rows) = sealed(&vfs, 3 * PAGE_ROWS + 5, 3);
    // The segment is older than the second column.
    store.set_indexes(list(2, &[NUMBER, ColumnId(9)]), &makers);
    store.set_indexes(list(1, &[]), &makers);
    assert_eq!(store.index_due().unwrap(), 2);
    for row in rows.iter().rev().step_by(1999) {
        assert_eq!(look_up(&store, row).rows_read, 1);
    }
    let on_disk = files(&vfs).iter().map(|path| vfs.contents(path).unwrap().len() as u64).sum::<u64>();
    assert_eq!(store.index_sizes(vec![ReplicaId(1)]).iter().map(|size| size.bytes).sum::<u64>(), on_disk);

    drop(store);
    let store = open(&vfs);
    assert_eq!((store.index_due().unwrap(), files(&vfs).len()), (0, 2));
    store.set_indexes(list(1, &[NUMBER]), &makers);
    assert_eq!((store.index_due().unwrap(), files(&vfs).len()), (0, 1));
    assert!(look_up(&store, &rows[77]).rows_skipped_by_index > 0);

    let former = files(&vfs);
    store.seal_sorted(ReplicaId(1), &ChunkLayout { sort: vec![TIME], ..layout() }).unwrap();
    assert_eq!((store.index_due().unwrap(), files(&vfs).len()), (1, 1));
    assert!(files(&vfs) != former && look_up(&store, &rows[77]).rows_skipped_by_index > 0);

    store.set_indexes(IndexList { version: (2, 0), ..IndexList::default() }, &makers);
    assert_eq!((store.index_due().unwrap(), files(&vfs).len()), (0, 0));
    assert_eq!(look_up(&store, &rows[77]).rows_skipped_by_index, 0);
}

#[test]
fn a_damaged_index_loses_no_row_and_is_built_again() {
    let vfs = SimVfs::new(1);
    let (store, rows) = sealed(&vfs, 10, 3);
    store.set_indexes(list(1, &[NUMBER]), &makers);
    store.index_due().unwrap();
    drop(store);
    let path = files(&vfs).remove(0);
    let sound = vfs.contents(&path).unwrap();
    for bit in (0..8 * sound.len() as u64).step_by(31) {
        assert_eq!(verify(&vfs, Path::new(DIR)), []);
        vfs.flip_bit(&path, bit);
        assert_eq!(verify(&vfs, Path::new(DIR))[0].path, path);
        let store = open(&vfs);
        store.set_indexes(list(1, &[NUMBER]), &makers);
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
        store.set_indexes(list(1, &[NUMBER]), &makers);
        vfs.set_fault(fault);
        store.index_due().ok();
        assert_eq!(store.poisoned(), None);
        drop(store);
        vfs.heal();
        vfs.restart();
        let store = open(&vfs);
        store.set_indexes(list(1, &[NUMBER]), &makers);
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
    store.set_indexes(list(1, &[NUMBER]), &makers);
    vfs.set_fault(Fault::Full(0));
    for (seconds, built) in [(0, 0), (59, 0), (60, 1)] {
        clock.set_elapsed_secs(seconds);
        assert_eq!(store.index_due().unwrap(), built, "after {seconds} s");
        vfs.heal();
    }
}

#[test]
fn files_of_an_earlier_release_or_of_another_version_of_a_maker_are_replaced() {
    let (vfs, part) = (SimVfs::new(1), KeyPart::Value(REVERSED.into()));
    let (store, _) = sealed(&vfs, 100, 50);
    store.set_indexes(list_of(&part), &makers);
    store.index_due().unwrap();
    drop(store);
    let former = files(&vfs).remove(0);
    vfs.create(&former.with_file_name("1-1-0123456789abcdef.index")).unwrap();
    assert_eq!(verify(&vfs, Path::new(DIR)), []);
    let store = open(&vfs);
    let newer = |recipe: &str| Some(Arc::new(OfHost { recipe: recipe.to_owned(), version: 2 }) as Arc<dyn KeyMaker>);
    store.set_indexes(list_of(&part), &newer);
    assert_eq!(store.index_due().unwrap(), 1);
    assert!(matches!(&files(&vfs)[..], [only] if *only != former));
}

#[test]
fn a_purge_takes_a_removed_value_out_of_the_indexes_even_before_the_list_arrives() {
    for has_list in [true, false] {
        let (vfs, mut store) = new_store();
        let has_secret = || {
            let contents = files(&vfs).into_iter().filter_map(|path| vfs.contents(&path)).collect::<Vec<_>>();
            contents.iter().any(|bytes| bytes.windows(6).any(|text| text == b"terces"))
        };
        insert(&store, 1, 1, 1, &[row(1, "secret", 1.0, 1), row(2, "other", 1.0, 2)]).unwrap();
        store.seal(ReplicaId(1)).unwrap();
        store.set_indexes(list_of(&KeyPart::Value(REVERSED.into())), &makers);
        store.index_due().unwrap();
        vfs.sync_dir(files(&vfs)[0].parent().unwrap()).unwrap();
        merging::remove(&store, 2, |row| row.time == 1);
        if !has_list {
            store = after_crash(&vfs, store);
        }
        assert!(has_secret());
        purging::purge(&store, 2, 2).unwrap();
        drop(after_crash(&vfs, store));
        assert!(!has_secret(), "{has_list}");
    }
}

#[test]
fn the_first_rows_cost_the_same_in_segments_and_in_memory_and_only_rows_that_are_seen() {
    let (part, (_, store)) = (KeyPart::Value(REVERSED.into()), new_store());
    let all = (0..3000).map(|at| row(at, &format!("{:04}", at * 7 % 3000), 1.0, at)).collect::<Vec<_>>();
    for (seq, rows) in (1..).zip(all.chunks(1000)) {
        insert(&store, seq, seq, 1, rows).unwrap();
        if seq < 3 {
            store.seal(ReplicaId(1)).unwrap();
        }
    }
    merging::remove(&store, 4, |row| row.time % 2 == 0);
    store.set_indexes(list_of(&part), &makers);
    let key = |row: &Row| reversed(row.host.as_deref().unwrap());
    let mut expected = all.iter().filter(|row| row.time % 2 == 1).map(key).collect::<Vec<_>>();
    expected.sort();
    expected.retain(|host| host.as_str() >= "35");
    // Returns how many rows the scan has given.
    let first_ten = || {
        let mut bound = MovingBound::of_part(part.clone(), SortOptions::default(), false);
        bound.rows_count = 10;
        let start = PredicateKind::Range { min: Some(Scalar::Text("35".to_owned())), max: None };
        let predicates = vec![indexed(IndexCondition::Is(part.clone(), start))];
        let asked = ScanRequest { predicates, bound: Some(bound.clone()), ..request(1, 4) };
        let (mut hosts, mut count) = (Vec::new(), 0);
        for rows in store.scan(asked).unwrap().best_first().filter_map(|portion| portion.unwrap().rows) {
            let rows = rows_of(rows).unwrap();
            count += rows.len();
            hosts.extend(rows.iter().map(key).filter(|host| host.as_str() >= "35"));
            hosts.sort();
            if let Some(last) = hosts.get(9) {
                bound.move_to(bound.rank(Some(SortKey::Bytes(last.as_bytes().to_vec()))), None);
            }
        }
        assert_eq!(hosts[..10], expected[..10]);
        count
    };
    assert_eq!(first_ten(), 1500);
    let used_bytes = store.core.intakes.bytes();
    assert_eq!(store.index_due().unwrap(), 2);
    assert!(store.core.intakes.bytes() > used_bytes);
    assert_eq!(first_ten(), 11);
    let one = indexed(IndexCondition::Is(part.clone(), PredicateKind::one_of([Scalar::Text(key(&all[2001]))])));
    let asked = ScanRequest { predicates: vec![one], ..request(1, 4) };
    assert_eq!(rows_of(store.scan(asked).unwrap()).unwrap(), all[2001..2002]);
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
            store.set_indexes(list(1, &[key, other]), &makers);
            store.index_due().unwrap();
        }
        assert_eq!(verify(&vfs, Path::new(DIR)), []);
        // The filter may take a few of these numbers for stored ones.
        let is_ruled_out = |n: &i64| found(&store, vec![keys_of(key, *n..*n + 1)]).1.rows_read == 0;
        let absent = (-300..0).filter(is_ruled_out).collect::<Vec<i64>>();
        assert!(absent.len() > 295, "{key}");
        let absent = || absent.iter().copied();
        let [first, again] = [(); 2].map(|()| found(&store, vec![keys_of(key, absent())]).1);
        assert_eq!((first.rows_read, again.bytes_read), (0, 0), "{key}");

        let segment = Arc::clone(&store.core.state.lock().chunks[&ReplicaId(1)].segments[0]);
        let taken = store.stage(txn(2), SubTxn::FIRST, plain_write(key, -300..1));
        assert_eq!(code(taken), proto::SqlState::UNIQUE_VIOLATION);
        drop(store);
        // From now on, reading any page fails.
        (8..segment.record.tail_offset).step_by(4096).for_each(|at| vfs.flip_bit(segment.path(), 8 * at));
        let store = open(&vfs);
        store.set_indexes(list(1, &[key]), &makers);
        store.index_due().unwrap();
        store.stage(txn(3), SubTxn::FIRST, plain_write(key, absent())).unwrap();
    }
}

#[test]
fn a_long_list_of_mostly_absent_keys_costs_only_the_rows_of_the_others() {
    let (store, rows) = sealed(&SimVfs::new(1), PAGE_ROWS, 3);
    store.set_indexes(list(1, &[NUMBER]), &makers);
    store.index_due().unwrap();
    let mut stored = rows.iter().filter_map(|row| row.number).collect::<Vec<_>>();
    stored.sort_unstable();
    let absent = (0..1500).map(|at| at * 600).filter(|number| stored.binary_search(number).is_err());
    let kind = PredicateKind::one_of(absent.chain(rows[9].number).map(Scalar::Int));
    let (matching, totals) = found(&store, vec![ColumnPredicate { column: NUMBER, kind }]);
    assert_eq!((&matching[..], totals.rows_read), (&rows[9..10], 1));
}

#[test]
fn an_indexed_plain_table_is_cached_and_a_text_key_costs_a_short_page() {
    let vfs = SimVfs::new(1);
    let store = open(&vfs);
    store.stage(txn(1), SubTxn::FIRST, plain_write(HOST, 0..2 * PAGE_ROWS as i64)).unwrap();
    store.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).unwrap();
    store.seal(ReplicaId(1)).unwrap();
    store.set_indexes(list(1, &[HOST, NUMBER]), &makers);
    store.index_due().unwrap();
    for (column, rows_count) in [(HOST, PAGE_ROWS / 8), (NUMBER, 1)] {
        let (rows, totals) = found(&store, vec![keys_of(column, 77..78)]);
        assert_eq!(rows, [scattered(77)]);
        assert_eq!((totals.rows_read, totals.bytes_read), (rows_count as u64, 0));
    }
}
