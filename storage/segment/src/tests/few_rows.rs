//! What a read of one series costs, and that every byte of it is checked.

use super::*;
use arrow::array::{AsArray, BinaryArray};

const SERIES_ROWS: usize = 288;

/// Columns: 1 sensor, 2 time, 3 and 4 short decimals, 5 a counter, 6 and 7 texts that repeat. Each sensor has times of its own,
/// so that slices of time leave its rows together.
fn readings(sensors_count: usize, series_rows: usize) -> RecordBatch {
    let dice = Dice::new(1);
    let all = || 0..sensors_count * series_rows;
    let sensor = |row: usize| row / series_rows;
    let counter = |row: usize| (row * 200 + dice.below(200_usize)) as i64;
    let attributes = |row: usize| format!("{{\"model\": \"m{}\", \"floor\": {}}}", sensor(row) % 40, sensor(row) % 7);
    let arrays: Vec<ArrayRef> = vec![
        Arc::new(Int32Array::from_iter_values(all().map(|row| sensor(row) as i32))),
        Arc::new(TimestampMicrosecondArray::from_iter_values(all().map(|row| row as i64 * 300_000_000))),
        Arc::new(Float64Array::from_iter_values(all().map(|_| dice.below(400_usize) as f64 / 10.0))),
        Arc::new(Float64Array::from_iter_values(all().map(|_| dice.below(100_000_usize) as f64 / 100.0))),
        Arc::new(Int64Array::from_iter_values(all().map(counter))),
        Arc::new(StringArray::from_iter_values(all().map(|_| if dice.one_in(50) { "fault" } else { "ok" }))),
        Arc::new(StringArray::from_iter_values(all().map(attributes))),
    ];
    with_ids(arrays)
}

/// Writes the rows, and has read nothing of them.
fn closed(vfs: &SimVfs, rows: &RecordBatch) -> Arc<Segment> {
    let record = segment_of(vfs, vec![rows.clone()]).unwrap().record.clone();
    Segment::new(record, Path::new("d"), CHUNK)
}

fn roomy() -> SegmentCache {
    SegmentCache::new(10, 64 << 20, 0)
}

fn projection_of(rows: &RecordBatch) -> Projection {
    let fields = rows.schema_ref().fields().iter().zip(1..);
    let columns = fields.map(|(field, id)| ScanColumn { id: ColumnId(id), field: Field::clone(field), missing: None });
    Projection::new(columns.collect())
}

/// The rows of one sensor or of all, with the columns of `like`, and the bytes that were read for them.
fn scan(
    vfs: &SimVfs,
    files: &SegmentCache,
    segment: &Arc<Segment>,
    like: &RecordBatch,
    sensor: Option<usize>,
) -> Result<(RecordBatch, u64)> {
    scan_key(vfs, files, segment, like, sensor.map(|sensor| Scalar::Int(sensor as i64)))
}

fn scan_key(
    vfs: &SimVfs,
    files: &SegmentCache,
    segment: &Arc<Segment>,
    like: &RecordBatch,
    key: Option<Scalar>,
) -> Result<(RecordBatch, u64)> {
    let (tally, projection) = (Arc::new(ScanTally::default()), projection_of(like));
    let kind = key.map(|key| PredicateKind::one_of([key]));
    let predicates = Vec::from_iter(kind.map(|kind| ColumnPredicate { column: ColumnId(1), kind }));
    let open = segment.open(vfs, files, &tally)?;
    let (rows, view) = (selected(&open, &predicates, &tally)?, PartView::whole(CHUNK, Part::segment(1)));
    let schema = Arc::clone(&projection.schema);
    let scan = SegmentScan::of(open, view, projection, &predicates, rows, CommitSeq::MAX, PAGE_ROWS, tally.clone())?;
    let batches = scan.collect::<Result<Vec<_>>>()?;
    Ok((concat_batches(&schema, &batches)?, tally.totals().bytes_read))
}

#[test]
fn a_series_costs_its_pages_and_a_whole_scan_reads_the_file_once() {
    let (vfs, rows) = (SimVfs::new(1), readings(1400, SERIES_ROWS));
    let record = closed(&vfs, &rows).record.clone();
    let cold = |sensor| scan(&vfs, &roomy(), &Segment::new(record.clone(), Path::new("d"), CHUNK), &rows, sensor);
    let mut costs = Vec::new();
    for sensor in (0..1400).step_by(57).chain([28, 199, 200, 1399]) {
        let (found, bytes) = cold(Some(sensor)).unwrap();
        assert_eq!(found.columns(), rows.slice(sensor * SERIES_ROWS, SERIES_ROWS).columns(), "sensor {sensor}");
        costs.push(bytes >> 10);
    }
    costs.sort_unstable();
    // A few series lie in two pages.
    assert!(costs[costs.len() / 2] <= 160 && costs[costs.len() - 1] <= 256, "KiB: {costs:?}");
    let (found, bytes) = cold(None).unwrap();
    assert!(found.columns() == rows.columns());
    assert!(bytes <= record.bytes + record.bytes / 3, "{bytes} of {} bytes", record.bytes);
}

#[test]
fn the_first_read_of_a_series_passes_over_the_values_and_nulls_before_it() {
    let (vfs, dice, dense) = (SimVfs::new(1), Dice::new(2), readings(1400, SERIES_ROWS));
    let mut columns = dense.columns().to_vec();
    for (column, nulls_in_1000) in [(2, 2_usize), (3, 500), (4, 995)] {
        let is_null = (0..dense.num_rows()).map(|_| Some(dice.below(1000_usize) < nulls_in_1000));
        columns[column] = arrow::compute::nullif(&columns[column], &is_null.collect()).unwrap();
    }
    let rows = RecordBatch::try_new(dense.schema(), columns).unwrap();
    let record = closed(&vfs, &rows).record.clone();
    for sensor in (0..1400).step_by(23) {
        let segment = Segment::new(record.clone(), Path::new("d"), CHUNK);
        let (found, _) = scan(&vfs, &roomy(), &segment, &rows, Some(sensor)).unwrap();
        assert_eq!(found.columns(), rows.slice(sensor * SERIES_ROWS, SERIES_ROWS).columns(), "sensor {sensor}");
    }
}

#[test]
fn the_first_read_of_a_series_takes_a_fraction_of_many_long_keys() {
    let (vfs, dice, dir) = (SimVfs::new(1), Dice::new(1), Path::new("d"));
    let mut keys = Vec::from_iter((0..8000).map(|_| format!("{:016x}{:016x}", dice.roll(), dice.roll())));
    keys.sort();
    let arrays: Vec<ArrayRef> = vec![
        Arc::new(StringArray::from_iter_values(keys.iter().flat_map(|key| [key; 32]))),
        Arc::new(TimestampMicrosecondArray::from_iter_values((0..256_000).map(|row| row % 32))),
    ];
    let rows = with_ids(arrays);
    let ids = vec![ColumnId(1), ColumnId(2)];
    let layout = ChunkLayout { table: TableId(1), sort: ids.clone(), time: Some(ColumnId(2)), keys: Vec::new() };
    let sealed =
        SegmentRows { batches: vec![(same_seq(CommitSeq(5), rows.num_rows()), rows.clone())], ids, time: None };
    vfs.create_dir(dir).unwrap();
    let (record, _) = write_in(
        Destination { window: Some(WindowPlace { number: 1, position: 0 }), ..Destination::default() },
        &vfs,
        dir,
        CHUNK,
        1,
        &layout,
        sealed,
    )
    .unwrap();
    let (files, segment) = (roomy(), Segment::new(record, dir, CHUNK));
    let read = |at: usize| {
        let (found, bytes) = scan_key(&vfs, &files, &segment, &rows, Some(Scalar::Text(keys[at].clone()))).unwrap();
        assert_eq!(found.columns(), rows.slice(32 * at, 32).columns());
        bytes
    };
    // The keys cannot be stored in less than 16 bytes each.
    let first_bytes = read(3000);
    assert!(first_bytes < 8000 * 16 * 3 / 4, "{first_bytes}");
    assert!((1..directory::SEARCHES_PER_LOAD).all(|_| read(3001) == 0), "the pages are cached");
    assert!(read(3001) > 8000 * 12, "many readers are worth the directory");
}

#[test]
fn a_flip_in_any_byte_is_found_by_the_read_that_meets_it() {
    let (vfs, rows) = (SimVfs::new(1), readings(4, 600));
    let listed = closed(&vfs, &rows);
    let (record, path) = (&listed.record, listed.path());
    assert!(record.tail_offset > 2 * blocks::BLOCK_BYTES, "the body has several blocks");
    let sound = Arc::new(OpenSegment::open(&vfs, path, record).unwrap());
    for at in 0..record.bytes {
        vfs.flip_bit(path, 8 * at + at % 8);
        let error = match at < record.tail_offset {
            true => blocks::BlockReader::new(Arc::clone(&sound), Arc::default()).read(at..at + 1).err(),
            false => OpenSegment::open(&vfs, path, record).err(),
        };
        assert!(matches!(error, Some(StorageError::Damaged { .. })), "byte {at}: {error:?}");
        if at.is_multiple_of(37) {
            match scan(&vfs, &roomy(), &Segment::new(record.clone(), Path::new("d"), CHUNK), &rows, Some(2)) {
                Ok((found, _)) => assert_eq!(found.columns(), rows.slice(1200, 600).columns(), "byte {at}"),
                Err(error) => assert!(matches!(error, StorageError::Damaged { .. }), "byte {at}: {error}"),
            }
        }
        vfs.flip_bit(path, 8 * at + at % 8);
    }
}

#[test]
fn a_reader_that_knows_only_large_blocks_reads_and_checks_a_new_segment() {
    let (vfs, rows) = (SimVfs::new(1), readings(100, SERIES_ROWS));
    let listed = closed(&vfs, &rows);
    let (mut bytes, key) = (vfs.contents(listed.path()).unwrap(), blocks::BLOCK_BYTES_KEY.as_bytes());
    let at = bytes.windows(key.len()).rposition(|window| window == key).unwrap();
    bytes[at] = b'x';
    vfs.set_contents(listed.path(), &bytes);
    let tail_crc = crc32c::crc32c(&bytes[listed.record.tail_offset as usize..]);
    let record = SegmentRecord { tail_crc, ..listed.record.clone() };
    let cold = || scan(&vfs, &roomy(), &Segment::new(record.clone(), Path::new("d"), CHUNK), &rows, None);
    assert!(cold().unwrap().0.columns() == rows.columns());
    vfs.flip_bit(listed.path(), 8 * 70_000);
    assert!(matches!(cold(), Err(StorageError::Damaged { offset: 65_536, .. })));
}

#[test]
fn a_page_is_repacked_when_it_is_read_again_and_each_form_gives_the_same_rows() {
    let (vfs, files, rows) = (SimVfs::new(1), roomy(), readings(100, SERIES_ROWS));
    let segment = closed(&vfs, &rows);
    // All of these lie in the first page of each column.
    for (round, sensor) in [5, 20, 9].into_iter().enumerate() {
        let (found, bytes) = scan(&vfs, &files, &segment, &rows, Some(sensor)).unwrap();
        assert_eq!(found.columns(), rows.slice(sensor * SERIES_ROWS, SERIES_ROWS).columns(), "sensor {sensor}");
        assert_eq!(bytes > 0, round == 0);
        let open = segment.open(&vfs, &files, &ScanTally::default()).unwrap();
        for leaf in 0..rows.num_columns() {
            let offset = open.parquet().row_group(0).column(leaf).data_page_offset();
            let page = open.pages.as_ref().unwrap().get(offset).unwrap();
            assert_eq!(matches!(page, page_cache::CachedPage::ReadOnce(..)), round == 0, "column {leaf}");
        }
    }
}

#[test]
fn only_the_wanted_columns_of_a_directory_are_read_and_only_once() {
    let (vfs, files, rows) = (SimVfs::new(1), roomy(), readings(10_000, 16));
    let open = closed(&vfs, &rows).open(&vfs, &files, &ScanTally::default()).unwrap();
    let place = series::place(open.parquet()).unwrap();
    let last = take_record_batch(&rows, &UInt32Array::from_iter_values((15..160_000).step_by(16))).unwrap();
    let cost = |columns: &[usize]| {
        let (tally, all) = (ScanTally::default(), projection_of(&rows));
        let projection = Projection::new(columns.iter().map(|at| all.columns[*at].clone()).collect());
        let found = last_rows(&open, &projection, &tally).unwrap().unwrap();
        assert!(found.columns() == last.project(columns).unwrap().columns(), "{columns:?}");
        tally.totals().bytes_read
    };
    assert!(cost(&[0]) < (place.end - place.start) / 2);
    assert!(cost(&[6, 0, 3, 3]) > 0);
    assert!(cost(&[0, 1, 2, 3, 4, 5, 6]) > 0);
    assert_eq!(cost(&[4, 1]), 0);
}

#[test]
fn a_segment_that_is_in_use_stays_open_while_others_come_and_go() {
    let (vfs, files, rows) = (SimVfs::new(1), SegmentCache::new(1000, 256 << 10, 0), readings(4, SERIES_ROWS));
    let used = closed(&vfs, &rows);
    let others = Vec::from_iter((0..100).map(|_| Segment::new(used.record.clone(), Path::new("d"), CHUNK)));
    let first = Arc::downgrade(&used.open(&vfs, &files, &ScanTally::default()).unwrap());
    for other in &others {
        for segment in [&used, other] {
            scan(&vfs, &files, segment, &rows, Some(1)).unwrap();
        }
    }
    assert_eq!(first.strong_count(), 1, "its footer was decoded once");
    assert!(others.iter().filter(|other| other.opened.lock().is_some()).count() < 50);
}

#[test]
fn a_span_of_time_is_found_in_each_long_series() {
    const LENGTH: i64 = 3000;
    let (vfs, dice, all) = (SimVfs::new(1), Dice::new(1), 0..40 * LENGTH);
    // The series begin at different times, and have each time twice.
    let time = |row: i64| row % LENGTH / 2 + row / LENGTH;
    let table = |rows: &[i64]| {
        let arrays: Vec<ArrayRef> = vec![
            Arc::new(Int32Array::from_iter_values(rows.iter().map(|row| (row / LENGTH) as i32))),
            Arc::new(TimestampMicrosecondArray::from_iter_values(rows.iter().map(|row| time(*row)))),
        ];
        with_ids(arrays)
    };
    let (whole, files) = (table(&all.clone().collect::<Vec<_>>()), roomy());
    let segment = closed(&vfs, &whole);
    for length in [0, 9, 9, 500, 2000] {
        let (tally, first) = (Arc::new(ScanTally::default()), i64::from(dice.below(1500_u32)));
        let kind = PredicateKind::Range { min: Some(Scalar::Int(first)), max: Some(Scalar::Int(first + length)) };
        let (predicates, open) =
            ([ColumnPredicate { column: ColumnId(2), kind }], segment.open(&vfs, &files, &tally).unwrap());
        let (rows, view) = (selected(&open, &predicates, &tally).unwrap(), PartView::whole(CHUNK, Part::segment(1)));
        let scan =
            SegmentScan::of(open, view, projection_of(&whole), &predicates, rows, CommitSeq::MAX, PAGE_ROWS, tally);
        let batches = scan.unwrap().collect::<Result<Vec<_>>>().unwrap();
        let expected =
            table(&all.clone().filter(|row| (first..=first + length).contains(&time(*row))).collect::<Vec<_>>());
        assert_eq!(concat_batches(&batches[0].schema(), &batches).unwrap().columns(), expected.columns());
        // A filter would give a batch for each page.
        assert!(length > 9 || batches.len() <= all.end as usize / ROW_GROUP_ROWS + 1, "{} batches", batches.len());
    }
}

/// Columns: 1 the name of a short series, 2 time, and one of each kind of value, of which a row has at most one.
fn narrow_rows(dice: &Dice, count: usize) -> RecordBatch {
    let kinds = Vec::from_iter((0..count).map(|_| (dice.below(12_usize), dice.below(1 << 30) as i64)));
    let cells = |kind: usize| kinds.iter().map(move |(own, value)| (*own == kind).then_some(*value));
    let arrays: Vec<ArrayRef> = vec![
        Arc::new(StringArray::from_iter_values((0..count).map(|row| format!("device {:05}", row / 10)))),
        Arc::new(TimestampMicrosecondArray::from_iter_values((0..count).map(|row| row as i64))),
        Arc::new(BooleanArray::from_iter(cells(0).map(|cell| Some(cell? % 2 == 0)))),
        Arc::new(Int64Array::from_iter(cells(1))),
        Arc::new(Float64Array::from_iter(cells(2).map(|cell| Some((cell? as f64).sqrt())))),
        Arc::new(StringArray::from_iter(cells(3).map(|cell| Some(format!("state {}", cell? % 20))))),
        Arc::new(StringArray::from_iter(cells(4).map(|cell| Some(format!("{:x}", cell?))))),
        Arc::new(BinaryArray::from_iter(cells(5).map(|cell| Some((cell? % 50).to_le_bytes())))),
    ];
    with_ids(arrays)
}

fn with_ids(arrays: Vec<ArrayRef>) -> RecordBatch {
    let fields = arrays.iter().zip(1..).map(|(array, id)| field(id, array.data_type())).collect::<Vec<_>>();
    RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays).unwrap()
}

#[test]
fn a_short_series_of_a_narrow_table_decodes_no_page_once_that_was_read_twice() {
    let (vfs, files, rows) = (SimVfs::new(1), roomy(), narrow_rows(&Dice::new(3), 2 * PAGE_ROWS));
    let segment = closed(&vfs, &rows);
    // All of these lie in the first page of each column.
    for device in [700, 3, 0, 411, 818] {
        let key = Scalar::Text(format!("device {device:05}"));
        let (found, _) = scan_key(&vfs, &files, &segment, &rows, Some(key)).unwrap();
        assert_eq!(found.columns(), rows.slice(device * 10, 10).columns(), "device {device}");
    }
    let open = segment.open(&vfs, &files, &ScanTally::default()).unwrap();
    for leaf in 0..rows.num_columns() {
        use page_cache::CachedPage::{Encoded, ReadOnce};
        let offset = open.parquet().row_group(0).column(leaf).data_page_offset();
        assert!(!matches!(open.pages.as_ref().unwrap().get(offset).unwrap(), ReadOnce(..) | Encoded(..)), "{leaf}");
    }
    for _ in 0..3 {
        assert!(scan(&vfs, &files, &segment, &rows, None).unwrap().0.columns() == rows.columns());
    }
}

#[test]
fn scattered_rows_come_back_from_each_form_of_their_pages() {
    let (vfs, dice) = (SimVfs::new(1), Dice::new(7));
    let rows = narrow_rows(&dice, 2 * PAGE_ROWS + 100);
    let record = closed(&vfs, &rows).record.clone();
    for one_in in [2, 30, 2000] {
        let (files, segment) = (roomy(), Segment::new(record.clone(), Path::new("d"), CHUNK));
        let open = segment.open(&vfs, &files, &ScanTally::default()).unwrap();
        for round in 0..3 {
            let positions = Vec::from_iter((0..rows.num_rows() as u32).filter(|_| dice.one_in(one_in)));
            let found = batches_at(&open, &rows, Selection::at(positions.iter().copied()));
            let expected = take_record_batch(&rows, &UInt32Array::from(positions)).unwrap();
            let is_same = concat_batches(rows.schema_ref(), &found).unwrap().columns() == expected.columns();
            assert!(is_same, "one in {one_in}, round {round}");
        }
    }
}

/// The batches of these rows, with all columns of `like`.
fn batches_at(open: &Arc<OpenSegment>, like: &RecordBatch, rows: Selection) -> Vec<RecordBatch> {
    let (view, projection) = (PartView::whole(CHUNK, Part::segment(1)), projection_of(like));
    let scan =
        SegmentScan::of(Arc::clone(open), view, projection, &[], rows, CommitSeq::MAX, PAGE_ROWS, Arc::default());
    scan.unwrap().collect::<Result<_>>().unwrap()
}

/// Columns: 1 and 2 ascending numbers, 3 the values.
fn numbered(values: ArrayRef) -> RecordBatch {
    let numbers = || 0..values.len() as i64;
    let ids = Arc::new(Int64Array::from_iter_values(numbers()));
    let times = Arc::new(TimestampMicrosecondArray::from_iter_values(numbers()));
    with_ids(vec![ids, times, values])
}

#[test]
fn the_first_read_of_a_few_rows_decodes_only_those() {
    let (dice, all) = (Dice::new(5), || 0..PAGE_ROWS);
    let columns: [ArrayRef; 2] = [
        Arc::new(Float64Array::from_iter_values(all().map(|_| (dice.roll() as f64).sqrt()))),
        Arc::new(StringArray::from_iter_values(all().map(|_| format!("{:x}", dice.roll())))),
    ];
    for values in columns {
        let (vfs, files, rows) = (SimVfs::new(1), roomy(), numbered(values));
        let open = closed(&vfs, &rows).open(&vfs, &files, &ScanTally::default()).unwrap();
        let found = batches_at(&open, &rows, Selection::at(6000..6010));
        assert_eq!(found[0].columns(), rows.slice(6000, 10).columns());
        assert!(found[0].column(2).get_buffer_memory_size() < 512, "{}", found[0].column(2).get_buffer_memory_size());
    }
}

#[test]
fn each_scan_of_vectors_gets_the_bytes_that_the_cache_has() {
    let dice = Dice::new(6);
    let vectors = (0..2500).map(|_| Vec::from_iter((0..192).flat_map(|_| dice.roll().to_le_bytes())));
    let (vfs, files, rows) = (SimVfs::new(1), roomy(), numbered(Arc::new(BinaryArray::from_iter_values(vectors))));
    let open = closed(&vfs, &rows).open(&vfs, &files, &ScanTally::default()).unwrap();
    // The scans are alive together, so copies would lie in different places.
    let scans = [(); 2].map(|()| batches_at(&open, &rows, Selection::at(0..2500)));
    assert!(concat_batches(rows.schema_ref(), &scans[1]).unwrap().columns() == rows.columns());
    let [first, second] = scans.each_ref().map(|batches| {
        Vec::from_iter(batches.iter().map(|batch| batch.column(2).as_binary::<i32>().value(0).as_ptr()))
    });
    assert!(first.len() > 2 && first == second, "{first:?} and {second:?}");
}

#[test]
fn byte_strings_come_back_from_any_row_in_each_form_of_their_pages() {
    // The length of the shared prefix, the number of distinct values, and the NULLs among a hundred rows. The last kind of page
    // is too large to be decoded at once.
    let kinds =
        [(0, u64::MAX, 0), (200, u64::MAX, 30), (900, u64::MAX, 80), (5, 7, 10), (5, 7, 100), (2500, u64::MAX, 0)];
    for (seed, (prefix_bytes, distinct_count, nulls_percent)) in (0..).zip(kinds) {
        let (dice, count) = (Dice::new(seed), 12_000_u32);
        let value =
            |number: u64| [vec![b'p'; prefix_bytes], number.to_le_bytes().repeat(number as usize % 40)].concat();
        let values =
            (0..count).map(|_| (dice.below(100_u32) >= nulls_percent).then(|| value(dice.roll() % distinct_count)));
        let (vfs, files, rows) = (SimVfs::new(1), roomy(), numbered(Arc::new(BinaryArray::from_iter(values))));
        let record = closed(&vfs, &rows).record.clone();
        for length in [1, 50, count] {
            let open = Segment::new(record.clone(), Path::new("d"), CHUNK);
            let open = open.open(&vfs, &files, &ScanTally::default()).unwrap();
            let start = dice.below(count - length + 1);
            for round in 0..3 {
                let found = batches_at(&open, &rows, Selection::at(start..start + length));
                let expected = rows.slice(start as usize, length as usize);
                let is_same = concat_batches(rows.schema_ref(), &found).unwrap().columns() == expected.columns();
                assert!(is_same, "seed {seed}, {length} rows from {start}, round {round}");
            }
        }
    }
}
