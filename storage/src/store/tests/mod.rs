//! What every test of the store needs: a clock, chance, a table of readings, and a naive reader.

mod asynchronous;
mod blocks;
mod discarding;
mod faults;
mod finished;
mod growth;
mod indexes;
mod keys;
mod last_rows;
mod merging;
mod model;
mod pressure;
mod purging;
mod reading;
mod recent;
mod removing;
mod reordering;
mod replicas;
mod retired;
mod selectors;
mod short_series;
mod skipping;
mod spilling;
mod tiers;
mod transactions;
mod upserts;
mod windows;

use super::*;
use crate::manifest::Manifest;
use arrow::array::{Array, AsArray, Float64Array, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use arrow::datatypes::{DataType, Field, Float64Type, Int64Type, Schema, TimeUnit, TimestampMicrosecondType};
use dice::{Dice, rounds};
use proto::data_node::FIELD_ID;
use proto::env::ManualClock;
use proto::{ChunkLayout, ChunkWrite, ClusterId, ColumnId, ColumnPredicate, CommitMode, SubTxn, TableId, WriteKind};
use segment::projection::ScanColumn;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use vfs::SimVfs;

pub(super) const DIR: &str = "/node";
pub(super) const CLUSTER: ClusterId = ClusterId([9; 16]);
const TIME: ColumnId = ColumnId(1);
const HOST: ColumnId = ColumnId(2);
const VALUE: ColumnId = ColumnId(3);
const NUMBER: ColumnId = ColumnId(4);

pub(super) struct TestRng(pub(super) AtomicU64);

impl Rng for TestRng {
    fn next_u64(&self) -> u64 {
        self.0.fetch_add(1, Ordering::SeqCst)
    }
}

/// One row: time, host, value as bits, number.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) time: i64,
    pub(super) host: Option<String>,
    pub(super) value: Option<u64>,
    pub(super) number: Option<i64>,
}

pub(super) fn row(time: i64, host: &str, value: f64, number: i64) -> Row {
    Row { time, host: Some(host.to_owned()), value: Some(value.to_bits()), number: Some(number) }
}

pub(super) fn options() -> StoreOptions {
    StoreOptions {
        background: false,
        reserve_bytes: 0,
        log_segment_bytes_max: 8 << 10,
        // A fault strikes the call that a test has set it for.
        log_buffer_bytes: 0,
        stage_wait_max: Duration::ZERO,
        lock_wait_max: Duration::ZERO,
        ..Default::default()
    }
}

pub(super) fn try_open(vfs: &SimVfs) -> Result<Store> {
    try_open_with(vfs, options())
}

pub(super) fn try_open_with(vfs: &SimVfs, options: StoreOptions) -> Result<Store> {
    open_at(vfs, options, &Arc::new(ManualClock::default()))
}

pub(super) fn open_at(vfs: &SimVfs, options: StoreOptions, clock: &Arc<ManualClock>) -> Result<Store> {
    let rng = Arc::new(TestRng(AtomicU64::new(77)));
    Store::open(Arc::new(vfs.clone()), Arc::clone(clock) as Arc<dyn Clock>, rng, Path::new(DIR), options)
}

/// An attached store.
pub(super) fn open(vfs: &SimVfs) -> Store {
    open_with(vfs, options())
}

fn open_with(vfs: &SimVfs, options: StoreOptions) -> Store {
    store_and_clock(vfs, options).0
}

fn store_and_clock(vfs: &SimVfs, options: StoreOptions) -> (Store, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::default());
    let store = open_at(vfs, options, &clock).unwrap();
    store.attach(identity()).unwrap();
    (store, clock)
}

/// An attached store on a disk of its own.
fn new_store() -> (SimVfs, Store) {
    let vfs = SimVfs::new(1);
    let store = open(&vfs);
    (vfs, store)
}

/// Abandons the store without closing it, restarts the disk, and opens what is left.
#[track_caller]
fn after_crash(vfs: &SimVfs, store: Store) -> Store {
    std::mem::forget(store);
    vfs.restart();
    try_open(vfs).unwrap()
}

fn code<T>(result: Result<T>) -> proto::SqlState {
    proto::Error::from(result.err().expect("refused")).code
}

pub(super) fn identity() -> NodeIdentity {
    NodeIdentity { cluster: CLUSTER, name: "dn1".into() }
}

pub(super) fn txn(number: u64) -> TxnId {
    TxnId { cluster: CLUSTER, epoch: 1, number }
}

pub(super) fn layout() -> ChunkLayout {
    ChunkLayout { table: TableId(16384), sort: vec![HOST, TIME], time: Some(TIME), keys: Vec::new() }
}

pub(super) fn field(id: ColumnId) -> Field {
    let (name, data_type) = match id {
        TIME => ("time", DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))),
        HOST => ("host", DataType::Utf8),
        VALUE => ("value", DataType::Float64),
        _ => ("number", DataType::Int64),
    };
    Field::new(name, data_type, true).with_metadata([(FIELD_ID, id.to_string())])
}

pub(super) fn write(chunk: u32, rows: &[Row]) -> ChunkWrite {
    let schema = Schema::new([TIME, HOST, VALUE, NUMBER].map(field).to_vec());
    let times = TimestampMicrosecondArray::from_iter_values(rows.iter().map(|row| row.time)).with_timezone("UTC");
    let hosts = rows.iter().map(|row| row.host.clone()).collect::<StringArray>();
    let values = rows.iter().map(|row| row.value.map(f64::from_bits)).collect::<Float64Array>();
    let numbers = rows.iter().map(|row| row.number).collect::<Int64Array>();
    let columns: Vec<arrow::array::ArrayRef> =
        vec![Arc::new(times), Arc::new(hosts), Arc::new(values), Arc::new(numbers)];
    let batch = RecordBatch::try_new(Arc::new(schema), columns).unwrap();
    ChunkWrite::new(ReplicaId(chunk), layout(), WriteKind::Insert, proto::ipc::encode_body(&batch).unwrap())
}

pub(super) fn wanted(id: ColumnId) -> ScanColumn {
    ScanColumn { id, field: field(id), missing: None }
}

pub(super) fn request(chunk: u32, snapshot: u64) -> ScanRequest {
    ScanRequest::new(ReplicaId(chunk), CommitSeq(snapshot), [NUMBER, TIME, HOST, VALUE].map(wanted).to_vec(), 1000)
}

pub(super) fn rows_of(scan: ChunkScan) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for batch in scan {
        let batch = batch?;
        assert!(batch.num_rows() > 0 && batch.num_rows() <= 1000);
        rows.extend(rows_in(&batch));
    }
    Ok(rows)
}

fn rows_in(batch: &RecordBatch) -> Vec<Row> {
    let (numbers, times) = (batch.column(0).as_primitive::<Int64Type>(), batch.column(1));
    let times = times.as_primitive::<TimestampMicrosecondType>();
    let (hosts, values) = (batch.column(2).as_string::<i32>(), batch.column(3).as_primitive::<Float64Type>());
    let rows = (0..batch.num_rows()).map(|at| Row {
        time: times.value(at),
        host: hosts.is_valid(at).then(|| hosts.value(at).to_owned()),
        value: values.is_valid(at).then(|| values.value(at).to_bits()),
        number: numbers.is_valid(at).then(|| numbers.value(at)),
    });
    rows.collect()
}

/// The chunk's rows at a snapshot, sorted.
pub(super) fn read(store: &Store, chunk: u32, snapshot: u64) -> Result<Vec<Row>> {
    let mut rows = rows_of(store.scan(request(chunk, snapshot))?)?;
    rows.sort();
    Ok(rows)
}

/// The commit, whether it has added the row, and the row.
pub(super) type Change = (u64, bool, Row);

/// The changes up to the request's snapshot, sorted.
pub(super) fn changes(store: &Store, mut request: ScanRequest, window: &proto::ScanWindow) -> Result<Vec<Change>> {
    let further = [(ColumnId::CHANGED_BY, DataType::Int64), (ColumnId::IS_ADDED, DataType::Boolean)];
    request.columns.extend(further.map(|(id, ty)| ScanColumn { id, field: Field::new("", ty, false), missing: None }));
    let mut found = Vec::new();
    for batch in store.changes(&request, window)? {
        let batch = batch?;
        assert!(batch.num_rows() > 0 && batch.num_rows() <= request.batch_rows);
        let (seqs, are_added) = (batch.column(4).as_primitive::<Int64Type>(), batch.column(5).as_boolean());
        let rows = rows_in(&batch).into_iter().enumerate();
        found.extend(rows.map(|(at, row)| (seqs.value(at) as u64, are_added.value(at), row)));
    }
    found.sort();
    Ok(found)
}

pub(super) fn window_after(seq: u64) -> proto::ScanWindow {
    proto::ScanWindow::after(CommitSeq(seq))
}

/// The rows after these changes, sorted. A commit can only remove rows that were there before it.
pub(super) fn applied(mut rows: Vec<Row>, changes: &[Change]) -> Vec<Row> {
    for (_, is_added, row) in changes {
        match is_added {
            true => rows.push(row.clone()),
            false => drop(rows.swap_remove(rows.iter().position(|other| other == row).unwrap())),
        }
    }
    rows.sort();
    rows
}

/// Where a row is: part and position.
pub(super) type Address = (i64, i64);

/// The rows a scan shows, with their addresses.
pub(super) fn addressed(store: &Store, request: ScanRequest) -> Result<Vec<(Row, Address)>> {
    let column = |id| ScanColumn { id, field: Field::new("address", DataType::Int64, false), missing: None };
    let mut wide = request.clone();
    wide.columns.extend([ColumnId::CHUNK, ColumnId::PART, ColumnId::ROW].map(column));
    let (mut rows, mut addresses) = (Vec::new(), Vec::new());
    for batch in store.scan(wide)? {
        let batch = batch?;
        let [chunk, part, row] = [4, 5, 6].map(|at| batch.column(at).as_primitive::<Int64Type>());
        assert!(chunk.values().iter().all(|id| *id == i64::from(request.chunk.0)));
        addresses.extend(part.values().iter().copied().zip(row.values().iter().copied()));
        rows.extend(rows_in(&batch));
    }
    Ok(rows.into_iter().zip(addresses).collect())
}

pub(super) fn removal(chunk: u32, addresses: &[Address]) -> ChunkWrite {
    let field =
        |id: ColumnId| Field::new("address", DataType::Int64, false).with_metadata([(FIELD_ID, id.to_string())]);
    let schema = Schema::new(vec![field(ColumnId::PART), field(ColumnId::ROW)]);
    let parts = addresses.iter().map(|(part, _)| *part).collect::<Int64Array>();
    let rows = addresses.iter().map(|(_, row)| *row).collect::<Int64Array>();
    let batch = RecordBatch::try_new(Arc::new(schema), vec![Arc::new(parts), Arc::new(rows)]).unwrap();
    let body = proto::ipc::encode_body(&batch).unwrap();
    ChunkWrite::new(ReplicaId(chunk), layout(), WriteKind::Delete, body)
}

/// Stages and commits in one round.
pub(super) fn insert(store: &Store, number: u64, seq: u64, chunk: u32, rows: &[Row]) -> Result<()> {
    store.stage(txn(number), SubTxn::FIRST, vec![write(chunk, rows)])?;
    store.commit(txn(number), CommitSeq(seq), CommitMode::OnePhase)
}

/// Spills all that the transaction has in memory; whether there was anything.
pub(super) fn spill(store: &Store, number: u64) -> Result<bool> {
    let mut any = false;
    while store.core.spill(|_| Some(txn(number)))? {
        any = true;
    }
    Ok(any)
}

/// The chunk's segments on the disk, and the columns each is sorted by.
pub(super) fn orders(vfs: &SimVfs, chunk: ReplicaId) -> BTreeMap<u64, Vec<ColumnId>> {
    let manifest = Manifest::load(vfs, Path::new(DIR)).unwrap().unwrap();
    let segments = manifest.chunks.get(&chunk).into_iter().flat_map(|chunk| &chunk.segments);
    segments.map(|segment| (segment.number, segment.sort.clone())).collect()
}

pub(super) fn range(column: ColumnId, min: Option<proto::Scalar>, max: Option<proto::Scalar>) -> ColumnPredicate {
    ColumnPredicate { column, kind: proto::PredicateKind::Range { min, max } }
}

fn random_row(dice: &Dice, number: i64) -> Row {
    let host = Some(dice.below(6)).filter(|n| *n > 0).map(|n| format!("host_{n}"));
    let value = match dice.below(12) {
        0 => None,
        1 => Some(f64::NAN),
        2 => Some(-0.0),
        3 => Some(0.1 + 0.2),
        n => Some(n as f64 / 4.0),
    };
    let time = dice.below(1000) as i64 - 500;
    Row { time, host, value: value.map(f64::to_bits), number: Some(number) }
}

/// How often what happened in a test. Printed at its end: a fault that never struck proves nothing.
pub(super) struct Counts {
    title: &'static str,
    counts: std::collections::BTreeMap<String, u64>,
}

impl Counts {
    pub(super) fn new(title: &'static str) -> Counts {
        Counts { title, counts: Default::default() }
    }

    pub(super) fn add(&mut self, what: impl Into<String>) {
        *self.counts.entry(what.into()).or_default() += 1;
    }

    pub(super) fn absorb(&mut self, other: Counts) {
        for (what, count) in other.counts {
            *self.counts.entry(what).or_default() += count;
        }
    }

    /// Of everything whose name contains the words.
    pub(super) fn of(&self, words: &str) -> u64 {
        self.counts.iter().filter(|(what, _)| what.contains(words)).map(|(_, count)| count).sum()
    }

    pub(super) fn kinds(&self) -> usize {
        self.counts.len()
    }

    /// In all, for each round.
    pub(super) fn at_least(&self, least: u64) {
        self.print();
        let total = self.counts.values().sum::<u64>();
        assert!(total >= least * rounds(), "{}: {total} in {} rounds", self.title, rounds());
    }

    /// Of each kind, for each round.
    pub(super) fn each_at_least(&self, least: u64) {
        self.print();
        let rare = self.counts.iter().find(|(_, count)| **count < least * rounds());
        assert!(rare.is_none(), "{}: {rare:?} in {} rounds", self.title, rounds());
    }

    fn print(&self) {
        println!("{}: {}", self.title, self.counts.values().sum::<u64>());
        self.counts.iter().for_each(|(what, count)| println!("  {count:7} {what}"));
    }
}
