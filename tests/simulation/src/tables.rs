//! The tables, and how their rows are written and read. All are hypertables with a unique key of time and device.

use arrow::array::{ArrayRef, AsArray, Int32Array, Int64Array, RecordBatch, TimestampMicrosecondArray};
use arrow::datatypes::{Field, Int32Type, Int64Type, TimestampMicrosecondType};
use bytes::Bytes;
use catalog::{CatalogChange, CatalogState, CommentTarget};
use definitions::continuous::{Bucket, ContinuousDef, Coverage};
use definitions::{ColumnDef, KeyDef, KeyKind, SpaceDimension, TableDef};
use futures::TryStreamExt;
use gateway::Cluster;
use proto::data_node::FIELD_ID;
use proto::slots::slot_of_i64;
use proto::{
    ColumnId, CommitSeq, FragmentMessage, FragmentRequest, NodeQueries, OwnChanges, QueryId, ReplicaId, Result,
    ScanChunks, ScanWindow, Slot, SlotSet, TableId, TimeRange,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use storage::{Import, ScanColumn, ScanRequest, StorageError, Store};
use types::PgType;
use types::bucket::Width;

/// A table for appends, with two replicas. Its lock and its comment stand for the definitions of both such tables.
pub const REPLICATED: TableId = TableId(30_000);
/// The other one has one replica, so a commit to one chunk takes one round.
pub const SINGLE: TableId = TableId(30_010);
/// The first tables for updates, with two replicas and with one.
pub const UPDATED: [TableId; 2] = [TableId(30_020), TableId(30_030)];
/// Of a new table: time, device, value and origin.
pub const COLUMNS_COUNT: usize = 4;
pub const ORIGIN: ColumnId = ColumnId(4);
const DEVICES_COUNT: usize = 3;

/// Of an appended row: the number of its attempt, and its position among the rows of that.
pub type RowId = (usize, usize);
pub type Rows = Vec<(Key, Row)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    pub table: TableId,
    pub time_us: i64,
    pub device: i32,
}

impl Key {
    pub fn slot(self) -> Slot {
        slot_of_i64(self.device.into())
    }

    pub fn is_in(self, time: TimeRange, slots: &SlotSet) -> bool {
        time.contains(self.time_us) && slots.contains(self.slot())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Row {
    pub value: i64,
    /// It names the write that inserted the row, and never changes.
    pub origin: i64,
}

impl Row {
    pub fn new(value: i64) -> Row {
        Row { value, origin: value }
    }

    pub fn appended((attempt, position): RowId) -> Row {
        Row { value: position as i64, origin: attempt as i64 }
    }

    pub fn id(self) -> RowId {
        (self.origin as usize, self.value as usize)
    }
}

pub fn is_updated(table: TableId) -> bool {
    table != REPLICATED && table != SINGLE
}

/// With three nodes, each device has its own chunks.
pub fn device(number: usize) -> i32 {
    let slots = SlotSet::hash_slice(number, DEVICES_COUNT);
    (0..1000).find(|device| slots.contains(slot_of_i64(i64::from(*device)))).unwrap()
}

pub async fn create(cluster: &Arc<Cluster>, has_late_space: bool) -> Result<()> {
    let tables = [(REPLICATED, 2), (SINGLE, 1), (UPDATED[0], 2), (UPDATED[1], 1)].map(|(TableId(oid), factor)| {
        let mut table = define(&cluster.catalog(), [oid, oid + 1], cluster.new_hypertable_id(), factor);
        if has_late_space && is_updated(table.id) {
            table.hypertable.as_mut().unwrap().space = None;
        }
        CatalogChange::CreateTable(table)
    });
    cluster.change(tables.into()).await
}

/// A hypertable on all nodes. The oids are its own and that of its key.
pub fn define(catalog: &CatalogState, [oid, key]: [u32; 2], number: u32, factor: u16) -> TableDef {
    let nodes = catalog.nodes().map(|node| node.name.as_str()).collect::<Vec<_>>();
    let mut table = catalog::testing::conditions(oid, &nodes);
    table.name = format!("t{oid}");
    table.columns[2].ty = PgType::Int8;
    table.columns.push(next_column(&table));
    table.next_column.0 += 1;
    let (name, columns) = (format!("key{key}"), vec![ColumnId(1), ColumnId(2)]);
    table.keys.push(KeyDef {
        computed: None,
        has_equal_nulls: false,
        oid: key,
        name,
        kind: KeyKind::Unique,
        columns,
        orders: Vec::new(),
        sorting: Vec::new(),
    });
    let hypertable = table.hypertable.as_mut().unwrap();
    hypertable.id = number;
    hypertable.had_all_nodes = Some(true);
    hypertable.replication_factor = factor.min(nodes.len() as u16);
    hypertable.chunk_prefix = format!("_dist_hyper_{number}");
    table
}

/// Makes the device the space column, as `add_dimension` does.
pub fn add_space(table: &TableDef) -> CatalogChange {
    let mut hypertable = table.hypertable.clone().unwrap();
    hypertable.space = Some(SpaceDimension { is_late: true, ..SpaceDimension::new(ColumnId(2), DEVICES_COUNT as u16) });
    CatalogChange::MakeHypertable { table: table.id, hypertable }
}

pub fn next_column(table: &TableDef) -> ColumnDef {
    ColumnDef { id: table.next_column, name: format!("c{}", table.next_column), ..table.columns[2].clone() }
}

/// The attempts that have altered the tables.
pub fn alterations(catalog: &CatalogState) -> Vec<usize> {
    let comment = catalog.table_by_id(REPLICATED).expect("a catalog is older than the tables").comment.as_deref();
    comment.unwrap_or_default().split_whitespace().map(|number| number.parse().unwrap()).collect()
}

pub fn alter(catalog: &CatalogState, attempt: usize) -> CatalogChange {
    let all = alterations(catalog).into_iter().chain([attempt]).map(|number| number.to_string()).collect::<Vec<_>>();
    CatalogChange::SetComment { target: CommentTarget::Relation(REPLICATED), text: Some(all.join(" ")) }
}

/// A continuous aggregate that was last refreshed at this snapshot.
pub fn aggregate(table: TableId, refreshed: CommitSeq) -> ContinuousDef {
    ContinuousDef {
        view: TableId(0),
        source: table,
        hypertable: table,
        partials: TableId(0),
        bucket: Bucket::plain(Width::Us(1)),
        lower_buckets: Vec::new(),
        bucket_column: None,
        materialized_only: false,
        finished: None,
        reading: None,
        time_zone: None,
        coverage: Coverage { refreshed, ..Coverage::default() },
        layout: Default::default(),
    }
}

/// Columns that were added later are NULL, unless they hold the marks of `purges`.
pub fn batch(table: &TableDef, rows: &[(Key, Row)]) -> RecordBatch {
    let times = TimestampMicrosecondArray::from_iter_values(rows.iter().map(|(key, _)| key.time_us));
    let mut columns: Vec<ArrayRef> = vec![
        Arc::new(times.with_timezone("UTC")),
        Arc::new(Int32Array::from_iter_values(rows.iter().map(|(key, _)| key.device))),
        Arc::new(Int64Array::from_iter_values(rows.iter().map(|(_, row)| row.value))),
        Arc::new(Int64Array::from_iter_values(rows.iter().map(|(_, row)| row.origin))),
    ];
    for added in &table.columns[COLUMNS_COUNT..] {
        columns.push(Arc::new(rows.iter().map(|(_, row)| crate::purges::mark(added, *row)).collect::<Int64Array>()));
    }
    RecordBatch::try_new(table.schema(), columns).unwrap()
}

/// Runs `scan` on the replica's node, or `scan_window` with `after`.
pub async fn fetch(
    node: &impl NodeQueries,
    query: QueryId,
    replica: ReplicaId,
    after: Option<CommitSeq>,
    snapshot: CommitSeq,
    txn: Option<OwnChanges>,
) -> Result<Vec<RecordBatch>> {
    let request = FragmentRequest {
        scans: vec![ScanChunks {
            scan: 0,
            chunks: vec![replica],
            predicates: Vec::new(),
            as_of: None,
            window: after.map(ScanWindow::after),
        }],
        txn,
        time_zone: String::new(),
        is_brief: true,
        ..FragmentRequest::new(query, Default::default(), snapshot)
    };
    let (mut messages, mut batches) = (node.execute(request).await?, Vec::new());
    while let Some(FragmentMessage::Batch(batch)) = messages.try_next().await? {
        batches.push(batch);
    }
    Ok(batches)
}

/// The address and the first four columns of each row.
pub fn scan(
    store: &Store,
    chunk: ReplicaId,
    snapshot: CommitSeq,
    txn: Option<OwnChanges>,
) -> Result<Vec<RecordBatch>, StorageError> {
    let ids = [ColumnId::CHUNK, ColumnId::PART, ColumnId::ROW, ColumnId(1), ColumnId(2), ColumnId(3), ORIGIN];
    let request = ScanRequest { txn, ..ScanRequest::new(chunk, snapshot, ids.map(column).into(), 256) };
    let batches = store.scan(request.clone())?.collect::<Result<Vec<_>, StorageError>>()?;
    if snapshot.0.is_multiple_of(4) {
        crate::indexes::check(store, request, &batches);
    }
    Ok(batches)
}

/// The commit, the sign and the first four columns of each change. They must lead from the one snapshot to the other.
pub fn scan_window(
    store: &Store,
    chunk: ReplicaId,
    after: CommitSeq,
    until: CommitSeq,
) -> Result<Vec<RecordBatch>, StorageError> {
    let ids = [ColumnId::CHANGED_BY, ColumnId::IS_ADDED, ColumnId(1), ColumnId(2), ColumnId(3), ORIGIN];
    let request = ScanRequest::new(chunk, until, ids.map(column).into(), 256);
    let batches = store.changes(&request, &ScanWindow::after(after))?.collect::<Result<Vec<_>, StorageError>>()?;
    // A scan fails if the disk does.
    if let [Ok(earlier), Ok(later)] = [after, until].map(|snapshot| scan(store, chunk, snapshot, None)) {
        let [mut earlier, mut later] =
            [earlier, later].map(|all| all.iter().flat_map(|batch| rows(SINGLE, batch)).collect::<Rows>());
        for (_, is_added, row) in versions(SINGLE, &batches) {
            if is_added { earlier.push(row) } else { later.push(row) }
        }
        earlier.sort_unstable();
        later.sort_unstable();
        assert_eq!(earlier, later, "the changes of replica {chunk} do not lead from {after} to {until}");
    }
    Ok(batches)
}

fn column(id: ColumnId) -> ScanColumn {
    let ty = match id {
        ColumnId(1) => PgType::Timestamptz,
        ColumnId(2) => PgType::Int4,
        ColumnId::IS_ADDED => PgType::Bool,
        _ => PgType::Int8,
    };
    let field = Field::new(id.to_string(), ty.arrow(), true).with_metadata([(FIELD_ID, id.to_string())]);
    ScanColumn { id, field, missing: None }
}

/// What `scan_window` has found, sorted: the commit, whether it has added the row, and the row.
pub fn versions(table: TableId, scanned: &[RecordBatch]) -> Vec<(CommitSeq, bool, (Key, Row))> {
    let mut all = Vec::new();
    for batch in scanned {
        let (seqs, are_added) = (batch.column(0).as_primitive::<Int64Type>(), batch.column(1).as_boolean());
        let numbered = rows(table, batch).into_iter().enumerate();
        all.extend(numbered.map(|(at, row)| (CommitSeq(seqs.value(at) as u64), are_added.value(at), row)));
    }
    all.sort_unstable();
    all
}

pub fn rows(table: TableId, scanned: &RecordBatch) -> Rows {
    let columns = &scanned.columns()[scanned.num_columns() - COLUMNS_COUNT..];
    let times = columns[0].as_primitive::<TimestampMicrosecondType>();
    let devices = columns[1].as_primitive::<Int32Type>();
    let [values, origins] = [2, 3].map(|at| columns[at].as_primitive::<Int64Type>());
    let key = |at| Key { table, time_us: times.value(at), device: devices.value(at) };
    (0..scanned.num_rows()).map(|at| (key(at), Row { value: values.value(at), origin: origins.value(at) })).collect()
}

pub fn ids(table: TableId, scanned: &RecordBatch) -> Vec<RowId> {
    rows(table, scanned).into_iter().map(|(_, row)| row.id()).collect()
}

/// The rows with this key, each with its part of the scan, which begins with its address.
pub fn find<'a>(scanned: impl IntoIterator<Item = &'a RecordBatch>, key: Key) -> Vec<(Row, RecordBatch)> {
    let mut found = Vec::new();
    for batch in scanned {
        let matches = rows(key.table, batch).into_iter().enumerate().filter(|(_, (other, _))| *other == key);
        found.extend(matches.map(|(at, (_, row))| (row, batch.slice(at, 1))));
    }
    found
}

/// Sorted.
pub fn stored_rows(store: &Store, table: TableId, replica: ReplicaId, snapshot: CommitSeq) -> Rows {
    let batches = scan(store, replica, snapshot, None).expect("a listed replica can be read");
    let mut all = batches.iter().flat_map(|batch| rows(table, batch)).collect::<Rows>();
    all.sort_unstable();
    all
}

pub fn received(store: &Store, replica: ReplicaId, frames: &[Bytes]) -> Result<Import, StorageError> {
    let mut import = store.import(replica, &frames[0])?;
    frames[1..].iter().try_for_each(|frame| import.push(frame))?;
    Ok(import)
}
