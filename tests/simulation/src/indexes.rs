//! Every replica has indexes, which the tables do not declare. They are built amid all faults, and some scans are repeated through them.

use crate::executor::percent;
use crate::tables::{ORIGIN, SINGLE, rows};
use arrow::array::RecordBatch;
use proto::{ColumnId, ColumnPredicate, IndexKey, IndexList, KeyPart, PredicateKind, Scalar};
use storage::{ScanRequest, Store};

const VALUE: ColumnId = ColumnId(3);

/// Returns how many files it has built. It mostly does nothing, so that scans also meet segments without an index.
pub fn build(store: &Store) -> usize {
    if percent(75) {
        return 0;
    }
    let keys = vec![IndexKey { parts: [ORIGIN, VALUE].map(KeyPart::Column).to_vec(), is_probed: false }];
    store.set_indexes(IndexList { tables: vec![(keys, store.chunks())], ..IndexList::default() }, &|_| None);
    store.index_due().unwrap_or(0)
}

/// `scanned` is what the request has found. A search for the origin of one of those rows must find all that have it.
pub fn check(store: &Store, request: ScanRequest, scanned: &[RecordBatch]) {
    let Some(origin) = scanned.last().and_then(|batch| rows(SINGLE, batch).pop()).map(|(_, row)| row.origin) else {
        return;
    };
    let with_origin = |batches: &[RecordBatch]| {
        let all = batches.iter().flat_map(|batch| rows(SINGLE, batch));
        let mut found = all.filter(|(_, row)| row.origin == origin).collect::<Vec<_>>();
        found.sort_unstable();
        found
    };
    let (chunk, kind) = (request.chunk, PredicateKind::one_of([Scalar::Int(origin)]));
    let request = ScanRequest { predicates: vec![ColumnPredicate { column: ORIGIN, kind }], ..request };
    // A scan fails if the disk does.
    if let Ok(found) = store.scan(request).and_then(|scan| scan.collect::<Result<Vec<_>, _>>()) {
        assert_eq!(with_origin(&found), with_origin(scanned), "an index of replica {chunk} has lost rows");
    }
}
