//! The ranges in the manifest: which segments readers leave unopened, and which they must not.

use super::*;
use arrow::array::ArrayRef;
use proto::{PredicateKind, Scalar, ScanTally, SqlState, TimeRange, TxnId, UniqueKey};
use segment::{KeyRange, SegmentRecord};

const CHUNK: ReplicaId = ReplicaId(1);

fn between(column: ColumnId, min: i64, max: i64) -> ColumnPredicate {
    range(column, Some(Scalar::Int(min)), Some(Scalar::Int(max)))
}

/// Segment n has times from 1000·n on, and numbers from 100·n on.
fn batch(n: i64) -> Vec<Row> {
    (0..100).map(|i| row(1000 * n + i, &format!("host_{}", i % 5), 0.5, 100 * n + i)).collect()
}

/// A closed store with a segment for each write.
fn sealed(writes: impl IntoIterator<Item = ChunkWrite>) -> SimVfs {
    let (vfs, store) = new_store();
    for (write, number) in writes.into_iter().zip(1..) {
        store.stage(txn(number), SubTxn::FIRST, vec![write]).unwrap();
        store.commit(txn(number), CommitSeq(number), CommitMode::OnePhase).unwrap();
        store.seal(CHUNK).unwrap();
    }
    store.close().unwrap();
    vfs
}

fn three_segments() -> SimVfs {
    sealed((0..3).map(|n| write(1, &batch(n))))
}

/// The positions of the segments that the work opens after a start.
fn opened_by(vfs: &SimVfs, work: impl FnOnce(&Store)) -> Vec<usize> {
    let store = open(vfs);
    work(&store);
    let segments = Arc::clone(&store.core.state.lock().chunks[&CHUNK].segments);
    let was_open = |at: &usize| {
        let tally = ScanTally::default();
        store.core.open_segment(CHUNK, &segments[*at], &tally).unwrap();
        tally.totals().bytes_remembered > 0
    };
    (0..segments.len()).filter(was_open).collect()
}

/// The segments that a scan opens, and how many rows it returns.
fn scanned(vfs: &SimVfs, predicate: ColumnPredicate) -> (Vec<usize>, usize) {
    let (mut asked, mut count) = (ScanRequest { predicates: vec![predicate], ..request(1, 9) }, 0);
    asked.columns[0].missing = Some(Arc::new(Int64Array::from(vec![7])));
    let opened = opened_by(vfs, |store| count = rows_of(store.scan(asked).unwrap()).unwrap().len());
    (opened, count)
}

fn listed(vfs: &SimVfs) -> Vec<SegmentRecord> {
    Manifest::load(vfs, Path::new(DIR)).unwrap().unwrap().chunks[&CHUNK].segments.clone()
}

/// Changes all records of a closed store.
pub(super) fn change_records(vfs: &SimVfs, change: impl FnMut(&mut SegmentRecord)) {
    let mut manifest = Manifest::load(vfs, Path::new(DIR)).unwrap().unwrap();
    manifest.chunks.values_mut().flat_map(|chunk| &mut chunk.segments).for_each(change);
    manifest.save(vfs, Path::new(DIR)).unwrap();
}

#[test]
fn a_scan_opens_only_the_segments_whose_ranges_may_match() {
    let vfs = three_segments();
    let of = |column, kind| ColumnPredicate { column, kind };
    let either = PredicateKind::AnyOf(vec![between(NUMBER, 5, 5), between(TIME, 2000, 2000)]);
    for (predicate, opened, count) in [
        (between(TIME, 1099, 2000), vec![1, 2], 2),
        (between(TIME, 100, 999), vec![], 0),
        (of(TIME, PredicateKind::Within(TimeRange::new(1000, 2000).unwrap().into())), vec![1], 100),
        (between(NUMBER, 150, 150), vec![1], 1),
        (of(NUMBER, PredicateKind::one_of([99, 200, 300].map(Scalar::Int))), vec![0, 2], 2),
        (of(ColumnId::ROW, either), vec![0, 2], 2),
        // Values of another kind have no order with the range.
        (range(NUMBER, Some(Scalar::Float(1e9)), None), vec![0, 1, 2], 300),
    ] {
        assert_eq!(scanned(&vfs, predicate.clone()), (opened, count), "{predicate:?}");
    }
    let with_unlisted = PredicateKind::AnyOf(vec![between(NUMBER, 5, 5), range(VALUE, Some(Scalar::Float(0.0)), None)]);
    assert_eq!(scanned(&vfs, of(ColumnId::ROW, with_unlisted)), (vec![0, 1, 2], 300));
}

#[test]
fn a_chunk_is_ruled_out_only_if_its_segments_are_all_that_the_reader_sees() {
    let (store, tally) = (open(&three_segments()), ScanTally::default());
    let rules_out = |number: i64, snapshot: u64, own: Option<TxnId>| {
        store.rules_out(CHUNK, &[between(NUMBER, number, number)], CommitSeq(snapshot), own, &tally)
    };
    assert!(!rules_out(299, 3, None) && rules_out(300, 3, None));
    let totals = tally.totals();
    assert_eq!((totals.chunks_opened, totals.segments_opened, totals.rows_skipped_by_statistics), (1, 3, 300));
    store.stage(txn(4), SubTxn::FIRST, vec![write(1, &batch(3))]).unwrap();
    assert!(!rules_out(300, 3, Some(txn(4))));
    store.commit(txn(4), CommitSeq(4), CommitMode::OnePhase).unwrap();
    assert!(!rules_out(300, 4, None));
}

#[test]
fn a_column_of_nulls_is_skipped_but_a_missing_one_is_not() {
    let nulls = batch(1).into_iter().map(|row| Row { number: None, ..row }).collect::<Vec<_>>();
    let narrow = proto::ipc::decode_body(write(1, &batch(2)).body).unwrap().project(&[0, 1, 2]).unwrap();
    let narrow = ChunkWrite { body: proto::ipc::encode_body(&narrow).unwrap(), ..write(1, &batch(2)) };
    let vfs = sealed([write(1, &batch(0)), write(1, &nulls), narrow]);
    assert_eq!(scanned(&vfs, between(NUMBER, 7, 7)), (vec![0, 2], 101));
    assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
}

#[test]
fn a_new_key_is_searched_only_where_it_may_be() {
    let keyed = |rows: &[Row]| {
        let keys = vec![UniqueKey { name: "key".to_owned(), columns: vec![NUMBER] }];
        ChunkWrite { layout: ChunkLayout { sort: vec![NUMBER], time: None, keys, ..layout() }, ..write(1, rows) }
    };
    let vfs = sealed((0..3).map(|n| keyed(&batch(n))));
    let stage = |store: &Store, number: i64| {
        store.stage(txn(number as u64), SubTxn::FIRST, vec![keyed(&[row(0, "a", 0.5, number)])])
    };
    assert_eq!(opened_by(&vfs, |store| assert_eq!(code(stage(store, 199)), SqlState::UNIQUE_VIOLATION)), [1]);
    assert!(opened_by(&vfs, |store| stage(store, 300).unwrap()).is_empty());
}

#[test]
fn a_search_for_addresses_pins_only_a_chunk_that_may_have_its_rows() {
    let vfs = three_segments();
    for (number, count) in [(300, 0), (299, 1)] {
        let opened = opened_by(&vfs, |store| {
            let asked = ScanRequest { predicates: vec![between(NUMBER, number, number)], ..request(1, 9) };
            assert_eq!(addressed(store, asked).unwrap().len(), count);
            assert_eq!(store.core.state.lock().chunks[&CHUNK].pinned_until > Duration::ZERO, count > 0);
        });
        assert_eq!(opened.len(), count);
    }
}

#[test]
fn a_transaction_skips_its_own_segments_too() {
    let (_vfs, store) = new_store();
    for n in 0..2 {
        store.stage(txn(1), SubTxn::FIRST, vec![write(1, &batch(n))]).unwrap();
        assert!(spill(&store, 1).unwrap());
    }
    for (number, count) in [(200, 0), (150, 1), (50, 1)] {
        let predicates = vec![between(NUMBER, number, number)];
        let asked = ScanRequest { predicates, txn: Some(txn(1).into()), ..request(1, 0) };
        assert_eq!(rows_of(store.scan(asked.clone()).unwrap()).unwrap().len(), count);
        let totals = asked.tally.totals();
        assert_eq!(totals.row_groups_read + totals.row_groups_skipped, count as u64);
    }
}

fn integers(ends: [i64; 2]) -> ArrayRef {
    Arc::new(Int64Array::from(ends.to_vec()))
}

fn texts(ends: [&str; 2]) -> ArrayRef {
    Arc::new(StringArray::from(ends.to_vec()))
}

/// Two rows for segment n, with a time, a host and these columns, whose ids begin at 5.
fn wide(n: i64, others: impl IntoIterator<Item = ArrayRef>) -> ChunkWrite {
    let time: ArrayRef = Arc::new(TimestampMicrosecondArray::from(vec![1000 * n, 1000 * n + 1]).with_timezone("UTC"));
    let mut columns = vec![(TIME, time), (HOST, texts(["a", "a"]))];
    columns.extend(others.into_iter().zip(5..).map(|(values, id)| (ColumnId(id), values)));
    let fields = columns
        .iter()
        .map(|(id, values)| field(*id).with_name(id.to_string()).with_data_type(values.data_type().clone()));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let rows = RecordBatch::try_new(schema, columns.into_iter().map(|(_, values)| values).collect()).unwrap();
    ChunkWrite::new(CHUNK, layout(), WriteKind::Insert, proto::ipc::encode_body(&rows).unwrap())
}

/// For each segment, whether a search for the value has to open it.
fn may_have(vfs: &SimVfs, column: ColumnId, value: i64) -> Vec<bool> {
    listed(vfs).iter().map(|record| record.may_match(Some(TIME), &[between(column, value, value)])).collect()
}

#[test]
fn the_last_columns_of_a_wide_table_have_ranges_in_new_and_old_segments() {
    let timestamp = |zone: Option<&str>| DataType::Timestamp(TimeUnit::Microsecond, zone.map(Into::into));
    let types =
        [DataType::Int16, DataType::Int32, DataType::Int64, DataType::Date32, timestamp(None), timestamp(Some("UTC"))];
    let vfs = sealed((0..3).map(|n| {
        let last = types.iter().map(|ty| arrow::compute::cast(&integers([100 * n, 100 * n + 99]), ty).unwrap());
        wide(n, (5..63).map(|_| integers([7, 7])).chain(last))
    }));
    let written = listed(&vfs);
    change_records(&vfs, |record| record.ranges = None);
    assert_eq!(open(&vfs).merge_due().unwrap(), 0);
    assert_eq!(listed(&vfs), written);
    for id in 63..69 {
        assert_eq!(may_have(&vfs, ColumnId(id), 150), [false, true, false], "{id}");
    }
    assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
}

#[test]
fn of_too_many_columns_the_sort_columns_and_the_narrowest_are_listed() {
    let uuids = ["018f3c2e-7b1a-7000-8000-0123456789ff", "018f3c2e-9c2b-7000-8000-012345678900"];
    let random = ["11111111-7b1a-4000-8000-0123456789ab", "eeeeeeee-7b1a-4000-8000-0123456789ab"];
    let useless = [[0, 0], [1, 100], [i64::MIN, i64::MAX]].into_iter().cycle().take(295).map(integers);
    let last = [texts(["a note", "a note"]), texts(random), integers([-299, -200]), integers([500, 599]), texts(uuids)];
    let sorted = ChunkLayout { sort: vec![ColumnId(5), HOST, TIME], ..layout() };
    let vfs = sealed([ChunkWrite { layout: sorted, ..wide(0, useless.chain(last)) }]);
    let record = listed(&vfs).remove(0);
    assert!(serde_json::to_vec(&record.ranges).unwrap().len() < 4096);
    let ranges = record.ranges.unwrap();
    let ids = ranges.iter().map(|(id, _)| id.0).collect::<Vec<_>>();
    assert_eq!(ids, [2, 304, 303, 302].into_iter().chain(6..66).collect::<Vec<_>>());
    assert_eq!(serde_json::to_value(&ranges[1].1).unwrap(), serde_json::json!({ "Text": uuids }));
    assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
}

#[test]
fn segments_of_an_earlier_release_get_their_ranges_from_their_footers() {
    let vfs = three_segments();
    let written = listed(&vfs);
    change_records(&vfs, |record| record.ranges = None);
    assert_eq!(scanned(&vfs, between(TIME, 1050, 1050)), (vec![1], 1));
    assert_eq!(scanned(&vfs, between(NUMBER, 150, 150)), (vec![0, 1, 2], 1));
    assert_eq!(open(&vfs).merge_due().unwrap(), 0);
    assert_eq!(listed(&vfs), written);
    assert_eq!(scanned(&vfs, between(NUMBER, 150, 150)), (vec![1], 1));
}

#[test]
fn a_range_spans_all_row_groups_and_a_wrong_one_is_found() {
    // The rows are cut into two slices of time.
    let rows = (0..40_000).map(|time| row(time, &format!("host_{:02}", time % 200), 0.5, -time));
    let vfs = sealed([write(1, &rows.collect::<Vec<_>>())]);
    assert_eq!(listed(&vfs)[0].ranges, Some([(NUMBER, Some(KeyRange::Int(-39_999, 0)))].into()));
    assert_eq!(crate::verify(&vfs, Path::new(DIR)), []);
    for wrong in [
        (NUMBER, Some(KeyRange::Int(-39_998, 0))),
        (NUMBER, None),
        (HOST, Some(KeyRange::Text(Box::new(("a".to_owned(), "b".to_owned()))))),
        (ColumnId(9), None),
    ] {
        change_records(&vfs, |record| record.ranges = Some([wrong.clone()].into()));
        let problems = crate::verify(&vfs, Path::new(DIR));
        assert!(problems.len() == 1 && problems[0].message.contains("listed range"), "{wrong:?}: {problems:?}");
    }
}
