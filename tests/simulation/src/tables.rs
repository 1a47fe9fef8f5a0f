//! The two tables, and how their rows are written and read. Each row names the attempt that wrote it.

use arrow::array::{ArrayRef, AsArray, Int32Array, Int64Array, RecordBatch, TimestampMicrosecondArray};
use arrow::datatypes::{DataType, Field, Int64Type};
use catalog::{CatalogChange, CatalogState, CommentTarget};
use cluster::txn::{Cluster, NewNode};
use definitions::continuous::{Bucket, ContinuousDef, Coverage};
use definitions::{ChunkDef, KeyDef, KeyKind, TableDef};
use futures::TryStreamExt;
use proto::data_node::FIELD_ID;
use proto::{
    ColumnId, CommitSeq, FragmentMessage, FragmentRequest, QueryId, ReplicaId, Result, ScanChunks, SlotSet, TableId,
};
use std::sync::Arc;
use storage::{ScanColumn, ScanRequest, StorageError, Store};
use types::PgType;
use types::bucket::Width;

pub const NODES: [&str; 3] = ["a", "b", "c"];
/// It has two replicas. Its lock and its comment stand for the definitions of both tables.
pub const REPLICATED: TableId = TableId(30_000);
/// It has one replica, so a commit to one chunk takes one round.
pub const SINGLE: TableId = TableId(30_010);
const VALUE: ColumnId = ColumnId(3);

/// The number of an attempt, and the row's position among its rows.
pub type RowId = (usize, usize);
const ROWS_MAX: usize = 10;

/// The unique key of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub table: TableId,
    pub time_us: i64,
    pub partition: usize,
}

pub async fn create(cluster: &Arc<Cluster>) -> Result<()> {
    for name in NODES {
        let (database, owner) = ("postgres".to_owned(), "postgres".to_owned());
        cluster.add_node(NewNode { name: name.into(), host: name.to_owned(), port: None, database, owner }).await?;
    }
    cluster
        .change(vec![CatalogChange::CreateTable(table(SINGLE, 1)), CatalogChange::CreateTable(table(REPLICATED, 2))])
        .await
}

fn table(id: TableId, factor: u16) -> TableDef {
    let mut table = catalog::testing::conditions(id.0, &NODES);
    table.name = format!("t{factor}");
    table.columns[2].ty = PgType::Int8;
    let (name, columns) = (format!("key{factor}"), vec![ColumnId(1), ColumnId(2)]);
    table.keys.push(KeyDef { computed: None, oid: id.0 + 1, name, kind: KeyKind::Unique, columns });
    let hypertable = table.hypertable.as_mut().unwrap();
    hypertable.id = factor.into();
    hypertable.replication_factor = factor;
    hypertable.chunk_prefix = format!("_dist_hyper_{factor}");
    table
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
        reading: None,
        coverage: Coverage { refreshed, ..Coverage::default() },
        layout: Default::default(),
    }
}

pub fn row(table: &TableDef, key: Key, (attempt, position): RowId) -> RecordBatch {
    let slots = SlotSet::partition(key.partition, NODES.len());
    let device = (0..1000_i32).find(|device| slots.contains(proto::slots::slot_of_i64((*device).into())));
    let columns: Vec<ArrayRef> = vec![
        Arc::new(TimestampMicrosecondArray::from(vec![key.time_us]).with_timezone("UTC")),
        Arc::new(Int32Array::from(vec![device])),
        Arc::new(Int64Array::from(vec![(attempt * ROWS_MAX + position) as i64])),
    ];
    RecordBatch::try_new(table.schema(), columns).unwrap()
}

/// Runs `scan` on the chunk's preferred replica.
pub async fn fetch(cluster: &Cluster, chunk: &ChunkDef, snapshot: CommitSeq) -> Result<Vec<RecordBatch>> {
    let request = FragmentRequest {
        query: cluster.next_query(),
        plan: Default::default(),
        values: Default::default(),
        scans: vec![ScanChunks { scan: 0, chunks: vec![chunk.preferred().id], predicates: Vec::new(), as_of: None }],
        snapshot,
        txn: None,
        time_zone: String::new(),
        styles: 0,
        time_zones: 0,
        partitions: 1,
        now_us: 0,
        shuffle: Default::default(),
        is_brief: true,
        takes_dictionaries: false,
        quota: None,
    };
    let (mut messages, mut batches) =
        (cluster.nodes().get(&chunk.preferred().node)?.execute(request).await?, Vec::new());
    while let Some(FragmentMessage::Batch(batch)) = messages.try_next().await? {
        batches.push(batch);
    }
    Ok(batches)
}

/// The address and the value of each row.
pub fn scan(store: &Store, chunk: ReplicaId, snapshot: CommitSeq) -> Result<Vec<RecordBatch>, StorageError> {
    let column = |id: ColumnId| {
        let field = Field::new(id.to_string(), DataType::Int64, true).with_metadata([(FIELD_ID, id.to_string())]);
        ScanColumn { id, field, missing: None }
    };
    let request = ScanRequest {
        chunk,
        query: QueryId(0),
        snapshot,
        txn: None,
        columns: [ColumnId::CHUNK, ColumnId::PART, ColumnId::ROW, VALUE].map(column).into(),
        predicates: Vec::new(),
        last_point: None,
        shared: None,
        bound: None,
        batch_rows: 8192,
        tally: Default::default(),
    };
    store.scan(request)?.collect()
}

pub fn ids(scanned: &RecordBatch) -> Vec<RowId> {
    let values = scanned.column(3).as_primitive::<Int64Type>().values();
    values.iter().map(|value| (*value as usize / ROWS_MAX, *value as usize % ROWS_MAX)).collect()
}
