//! What a scan asks of a chunk.

use proto::{
    ColumnId, ColumnPredicate, CommitSeq, LastPoint, MovingBound, OwnChanges, QueryId, ReplicaId, ScanTally, SharedScan,
};
use segment::projection::ScanColumn;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct ScanRequest {
    pub chunk: ReplicaId,
    pub query: QueryId,
    /// Rows of commits up to and with this one are visible.
    pub snapshot: CommitSeq,
    pub txn: Option<OwnChanges>,
    /// May be empty: the batches then have rows and no columns. `ColumnId::CHUNK`, `PART` and `ROW` give the rows'
    /// addresses, for a removal in the near future (`StoreOptions::address_pin`).
    pub columns: Vec<ScanColumn>,
    /// See `FragmentRequest::node_number`.
    pub node_number: u32,
    /// Rows that fail one may be left out, or not. One that lists the `ctid` of a row that has moved is an error.
    pub predicates: Vec<ColumnPredicate>,
    /// Rows that are not the last of their series may be left out, or not.
    pub last_point: Option<LastPoint>,
    /// Rows that it excludes by then may be left out, or not.
    pub bound: Option<MovingBound>,
    pub shared: Option<Arc<SharedScan>>,
    /// Largest batch returned.
    pub batch_rows: usize,
    /// Where to count what it takes.
    pub tally: Arc<ScanTally>,
}

impl ScanRequest {
    /// Asks for all rows that the snapshot shows, outside of any query or transaction.
    pub fn new(chunk: ReplicaId, snapshot: CommitSeq, columns: Vec<ScanColumn>, batch_rows: usize) -> ScanRequest {
        ScanRequest {
            chunk,
            snapshot,
            columns,
            batch_rows,
            query: QueryId(0),
            txn: None,
            node_number: 0,
            predicates: Vec::new(),
            last_point: None,
            bound: None,
            shared: None,
            tally: Arc::default(),
        }
    }

    pub fn reads_ctids(&self) -> bool {
        self.columns.iter().any(|column| column.id == ColumnId::CTID)
    }
}
