//! How the engine reads chunks without knowing what a segment is. The node implements it over its store.

use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::datatypes::Field;
use proto::bucket::Fetch;
use proto::{
    ColumnId, ColumnPredicate, CommitSeq, Error, IndexKey, LastPoint, MovingBound, OwnChanges, Portion, QueryId,
    ReplicaId, Result, ScanTally, ScanWindow, SharedScan, TxnId,
};
use std::sync::Arc;

/// Columns of which a scan waits for a chunk that is being sealed.
pub(crate) const ADDRESSES: [ColumnId; 4] = [ColumnId::CTID, ColumnId::CHUNK, ColumnId::PART, ColumnId::ROW];

/// One column to read.
#[derive(Debug, Clone)]
pub struct ScanColumn {
    pub id: ColumnId,
    /// The field the batches are to carry at this place. With the type `Dictionary(UInt32, Utf8)` it asks for texts as places in
    /// a dictionary; a column that has none is its own.
    pub field: Field,
    /// The value (one row) of rows written before the column existed; `None` is NULL.
    pub missing: Option<ArrayRef>,
}

/// What one chunk is read for.
#[derive(Debug, Clone)]
pub struct ChunkRequest {
    pub chunk: ReplicaId,
    pub query: QueryId,
    pub snapshot: CommitSeq,
    /// Asks for the changes that have led to the snapshot instead of its rows.
    pub window: Option<Arc<ScanWindow>>,
    pub txn: Option<OwnChanges>,
    pub columns: Vec<ScanColumn>,
    /// As the scan's. A store need not look at it: the chunk's own is the missing value of its column.
    pub table_oids: Arc<[(ReplicaId, u32)]>,
    /// See `FragmentRequest::node_number`.
    pub node_number: u32,
    /// Hints, see `proto::predicate`.
    pub predicates: Vec<ColumnPredicate>,
    /// A hint too.
    pub last_point: Option<LastPoint>,
    /// And this one.
    pub bound: Option<MovingBound>,
    pub shared: Option<Arc<SharedScan>>,
    pub batch_rows: usize,
    /// Where to count what it takes.
    pub tally: Arc<ScanTally>,
}

impl ScanColumn {
    /// Whether it could be the time column of its chunks.
    pub(crate) fn may_be_time(&self) -> bool {
        let ty = self.field.data_type();
        !self.field.is_nullable() && (ty.is_temporal() || ty.is_signed_integer())
    }
}

impl ChunkRequest {
    /// The same request for another chunk of the scan.
    pub(crate) fn of_chunk(&self, chunk: ReplicaId) -> Result<ChunkRequest> {
        let mut request = ChunkRequest { chunk, ..self.clone() };
        if let Some(column) = request.columns.iter_mut().find(|column| column.id == ColumnId::TABLE_OID) {
            let at = self.table_oids.binary_search_by_key(&chunk, |(replica, _)| *replica);
            let at = at.map_err(|_| Error::internal("a chunk is read without its tableoid"))?;
            column.missing = Some(Arc::new(UInt32Array::from(vec![self.table_oids[at].1])));
        }
        Ok(request)
    }
}

pub type ChunkPortions = Box<dyn Iterator<Item = Result<Portion<ChunkRows>>> + Send>;
pub type ChunkRows = Box<dyn Batches>;

pub trait Batches: Iterator<Item = Result<RecordBatch>> + Send {
    /// Begins to fetch what the next batches need from the bucket. Until this returns `None`, `next` would block.
    fn awaited(&mut self) -> Option<Fetch> {
        None
    }
}

impl<I: Iterator<Item = Result<RecordBatch>> + Send> Batches for std::iter::Fuse<I> {}

/// Rows that need nothing from the bucket.
pub fn ready_rows(batches: impl Iterator<Item = Result<RecordBatch>> + Send + 'static) -> ChunkRows {
    Box::new(batches.fuse())
}

/// Synchronous: the engine calls it on threads that may block, one batch at a time, and drops the iterator when it has
/// enough.
pub trait ChunkStore: Send + Sync + 'static {
    /// The chunk's rows visible at the snapshot, in any order, `columns` in their order. A chunk the store does not
    /// have is empty. They come in at least one and at most `pieces` parts, which may be read side by side.
    ///
    /// # Errors
    /// When the chunk cannot be read.
    fn scan(&self, request: ChunkRequest, pieces: usize) -> Result<Vec<ChunkRows>>;

    /// The same rows for a request with a bound, in portions that may be read side by side. Those with the best statistics come first.
    ///
    /// # Errors
    /// When the chunk cannot be read.
    fn best_first(&self, request: ChunkRequest) -> Result<ChunkPortions> {
        self.in_one_portion(request)
    }

    /// # Errors
    /// When the chunk cannot be read.
    fn in_one_portion(&self, request: ChunkRequest) -> Result<ChunkPortions> {
        let whole = Portion { rows: self.scan(request, 1)?.pop(), rest: None };
        Ok(Box::new(std::iter::once(Ok(whole))))
    }

    /// About how many rows the chunk has, or 0 if that is not known. Does not wait for the disk.
    fn stored_rows(&self, _chunk: ReplicaId) -> usize {
        0
    }

    /// Those of the indexes that any of the chunks has, or is about to get. Does not wait for the disk.
    fn index_keys(&self, _chunks: &[ReplicaId]) -> Vec<IndexKey> {
        Vec::new()
    }

    /// Whether reading the chunk may need the bucket, so that it pays to open it early.
    fn reads_bucket(&self, _chunk: ReplicaId) -> bool {
        false
    }

    /// Whether a scan with these predicates is known to find no row, which costs far less than the scan. The chunk is then counted
    /// as skipped. It is not asked for addresses or for a window. Does not wait for the disk.
    fn rules_out(
        &self,
        _chunk: ReplicaId,
        _predicates: &[ColumnPredicate],
        _snapshot: CommitSeq,
        _txn: Option<TxnId>,
        _tally: &ScanTally,
    ) -> bool {
        false
    }

    /// Whether a scan for addresses may have to wait for rows that are being moved.
    fn moves_rows(&self) -> bool;

    /// Between which times the rows lie that such a scan may return, both ends included; when there are none, the first is
    /// above the second. `None`: not known without reading. Cheap; does not wait for the disk. The bounds also hold for
    /// a window that begins at the snapshot.
    fn time_bounds(
        &self,
        chunk: ReplicaId,
        time: ColumnId,
        snapshot: CommitSeq,
        txn: Option<TxnId>,
    ) -> Option<(i64, i64)>;
}
