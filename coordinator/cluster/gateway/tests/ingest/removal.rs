//! Addresses of rows on their way to the nodes.

use arrow::array::{AsArray, Int64Array, RecordBatch};
use arrow::datatypes::Int64Type;
use gateway::ingest::{Addresses, Met};
use proto::TableId;
use proto::ipc::decode_body;
use proto::{ChunkLayout, ChunkWrite, WriteKind};
use std::sync::Arc;

fn addresses(of: &[(i64, i64, i64)]) -> Addresses {
    let column = |name, pick: fn(&(i64, i64, i64)) -> i64| {
        (name, Arc::new(Int64Array::from_iter_values(of.iter().map(pick))) as _)
    };
    let columns = [column("chunk", |it| it.0), column("part", |it| it.1), column("row", |it| it.2)];
    Addresses::of(&RecordBatch::try_from_iter(columns).unwrap()).unwrap()
}

#[test]
fn each_chunk_gets_its_own_rows() {
    let layout = ChunkLayout { table: TableId(1), sort: Vec::new(), time: None, keys: Vec::new() };
    let writes = addresses(&[(7, 1, 10), (8, 1, 11), (7, 2, 12)]).writes(&layout, WriteKind::Delete).unwrap();
    let rows = |write: &ChunkWrite| {
        let body = decode_body(write.body.clone()).unwrap();
        let column = |index| body.column(index).as_primitive::<Int64Type>().values().to_vec();
        (write.chunk.0, write.kind, column(0), column(1))
    };
    let expected = [(7, WriteKind::Delete, vec![1, 2], vec![10, 12]), (8, WriteKind::Delete, vec![1], vec![11])];
    assert_eq!(writes.iter().map(rows).collect::<Vec<_>>(), expected);
}

#[test]
fn a_row_met_twice_counts_once() {
    let mut met = Met::default();
    let found = met.first(&addresses(&[(1, 1, 0), (1, 1, 0), (1, 1, 1000), (1, 2, 0), (2, 1, 0)]));
    assert_eq!(found.values(), &[0, 2, 3, 4]);
    assert!(met.first(&addresses(&[(2, 1, 0), (1, 1, 1000)])).is_empty());
}
