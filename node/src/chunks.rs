//! The store's chunks as the engine reads them.

use crate::index_scans::IndexScans;
use crate::waiting::{BlockingRows, Opening};
use arrow::array::RecordBatch;
use exec::{Batches, ChunkPortions, ChunkRequest, ChunkRows, ChunkStore, ready_rows};
use proto::bucket::Fetch;
use proto::{ColumnId, ColumnPredicate, CommitSeq, Error, IndexKey, Portion, ReplicaId, Result, ScanTally, TxnId};
use std::sync::Arc;
use storage::{ChunkScan, ScanColumn, ScanRequest, StorageError, Store};

#[derive(Clone)]
pub(crate) struct Chunks {
    pub store: Arc<Store>,
    pub index_scans: Arc<IndexScans>,
}

/// Converts the errors of reading a chunk, and notes damage.
fn failure(store: &Arc<Store>, chunk: ReplicaId) -> impl Fn(StorageError) -> Error + Clone + Send + use<> {
    let store = Arc::clone(store);
    move |error| {
        store.note_damage(chunk, &error);
        Error::from(error)
    }
}

fn in_pieces(store: &Arc<Store>, request: ScanRequest, count: usize) -> Result<Vec<ChunkRows>> {
    let failed = failure(store, request.chunk);
    let pieces = store.scan(request).and_then(|scan| scan.pieces(count)).map_err(&failed)?;
    Ok(pieces.into_iter().map(|piece| rows(piece, failed.clone())).collect())
}

fn in_portions(store: &Arc<Store>, request: ScanRequest) -> Result<ChunkPortions> {
    let failed = failure(store, request.chunk);
    let portions = store.scan(request).map_err(&failed)?.best_first();
    Ok(Box::new(portions.map(move |portion| {
        let portion = portion.map_err(&failed)?;
        Ok(Portion { rows: portion.rows.map(|scan| rows(scan, failed.clone())), rest: portion.rest })
    })))
}

fn for_store(request: ChunkRequest) -> ScanRequest {
    let ChunkRequest {
        chunk,
        query,
        snapshot,
        txn,
        columns,
        node_number,
        predicates,
        last_point,
        bound,
        shared,
        batch_rows,
        tally,
        ..
    } = request;
    let columns = columns.into_iter().map(|c| ScanColumn { id: c.id, field: c.field, missing: c.missing }).collect();
    ScanRequest {
        chunk,
        query,
        snapshot,
        txn,
        columns,
        node_number,
        predicates,
        last_point,
        bound,
        shared,
        batch_rows,
        tally,
    }
}

fn rows(scan: ChunkScan, failed: impl Fn(StorageError) -> Error + Send + 'static) -> ChunkRows {
    Box::new(Rows { scan, failed })
}

struct Rows<F> {
    scan: ChunkScan,
    failed: F,
}

impl<F: Fn(StorageError) -> Error> Iterator for Rows<F> {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.scan.next()?.map_err(&self.failed))
    }
}

impl<F: Fn(StorageError) -> Error + Send> Batches for Rows<F> {
    fn awaited(&mut self) -> Option<Fetch> {
        self.scan.awaited()
    }
}

impl ChunkStore for Chunks {
    fn scan(&self, request: ChunkRequest, pieces: usize) -> Result<Vec<ChunkRows>> {
        let (store, reads_bucket) = (Arc::clone(&self.store), self.reads_bucket(request.chunk));
        if let Some(window) = request.window.clone() {
            let failed = failure(&store, request.chunk);
            let open = move || -> Result<ChunkRows> {
                let changes = store.changes(&for_store(request), &window).map_err(&failed)?;
                Ok(ready_rows(changes.map(move |batch| batch.map_err(&failed))))
            };
            return Ok(vec![if reads_bucket { Box::new(BlockingRows::new(open)) as ChunkRows } else { open()? }]);
        }
        self.index_scans.note(&store, &request);
        let mut opening = Opening::new(store, for_store(request));
        if reads_bucket && opening.awaited().is_some() {
            return Ok(vec![opening.into_rows(|it| Ok(in_pieces(&it.store, it.request, 1)?.remove(0)))]);
        }
        in_pieces(&self.store, opening.request, pieces)
    }

    fn best_first(&self, request: ChunkRequest) -> Result<ChunkPortions> {
        if request.window.is_some() {
            return self.in_one_portion(request);
        }
        self.index_scans.note(&self.store, &request);
        if self.reads_bucket(request.chunk) {
            let opening = Opening::new(Arc::clone(&self.store), for_store(request));
            return Ok(opening.into_portions(|it| in_portions(&it.store, it.request)));
        }
        in_portions(&self.store, for_store(request))
    }

    fn index_keys(&self, chunks: &[ReplicaId]) -> Vec<IndexKey> {
        let mut each = chunks.iter().map(|chunk| self.store.index_keys(*chunk));
        let mut all = each.next().unwrap_or_default();
        for key in each.flatten() {
            if !all.contains(&key) {
                all.push(key);
            }
        }
        all
    }

    fn reads_bucket(&self, chunk: ReplicaId) -> bool {
        self.store.reads_bucket(chunk)
    }

    fn stored_rows(&self, chunk: ReplicaId) -> usize {
        self.store.stored_rows(chunk)
    }

    fn rules_out(
        &self,
        chunk: ReplicaId,
        predicates: &[ColumnPredicate],
        snapshot: CommitSeq,
        txn: Option<TxnId>,
        tally: &ScanTally,
    ) -> bool {
        self.store.rules_out(chunk, predicates, snapshot, txn, tally)
    }

    fn moves_rows(&self) -> bool {
        self.store.moves_rows()
    }

    fn time_bounds(
        &self,
        chunk: ReplicaId,
        time: ColumnId,
        snapshot: CommitSeq,
        txn: Option<TxnId>,
    ) -> Option<(i64, i64)> {
        self.store.time_bounds(chunk, time, snapshot, txn)
    }
}
