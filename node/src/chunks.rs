//! The store's chunks as the engine reads them.

use crate::waiting::{BlockingRows, Opening};
use arrow::array::RecordBatch;
use exec::{Batches, ChunkPortions, ChunkRequest, ChunkRows, ChunkStore, ready_rows};
use proto::bucket::Fetch;
use proto::{ColumnId, ColumnPredicate, CommitSeq, Error, Portion, ReplicaId, Result, ScanTally, TxnId};
use std::sync::Arc;
use storage::{ChunkScan, ScanColumn, ScanRequest, StorageError, Store};

pub(crate) struct Chunks(pub Arc<Store>);

impl Chunks {
    /// Converts the errors of reading a chunk, and notes damage.
    fn failure(&self, chunk: ReplicaId) -> impl Fn(StorageError) -> Error + Clone + Send + use<> {
        let store = Arc::clone(&self.0);
        move |error| {
            store.note_damage(chunk, &error);
            Error::from(error)
        }
    }

    fn pieces(&self, request: ScanRequest, count: usize) -> Result<Vec<ChunkRows>> {
        let failed = self.failure(request.chunk);
        let pieces = self.0.scan(request).and_then(|scan| scan.pieces(count)).map_err(&failed)?;
        Ok(pieces.into_iter().map(|piece| rows(piece, failed.clone())).collect())
    }

    fn portions(&self, request: ScanRequest) -> Result<ChunkPortions> {
        let failed = self.failure(request.chunk);
        let portions = self.0.scan(request).map_err(&failed)?.best_first();
        Ok(Box::new(portions.map(move |portion| {
            let portion = portion.map_err(&failed)?;
            Ok(Portion { rows: portion.rows.map(|scan| rows(scan, failed.clone())), rest: portion.rest })
        })))
    }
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
        let (store, reads_bucket) = (Arc::clone(&self.0), self.reads_bucket(request.chunk));
        if let Some(window) = request.window.clone() {
            let failed = self.failure(request.chunk);
            let open = move || -> Result<ChunkRows> {
                let changes = store.changes(&for_store(request), &window).map_err(&failed)?;
                Ok(ready_rows(changes.map(move |batch| batch.map_err(&failed))))
            };
            return Ok(vec![if reads_bucket { Box::new(BlockingRows::new(open)) as ChunkRows } else { open()? }]);
        }
        let mut opening = Opening::new(store, for_store(request));
        if reads_bucket && opening.awaited().is_some() {
            return Ok(vec![opening.into_rows(|it| Ok(Chunks(it.store).pieces(it.request, 1)?.remove(0)))]);
        }
        self.pieces(opening.request, pieces)
    }

    fn best_first(&self, request: ChunkRequest) -> Result<ChunkPortions> {
        if request.window.is_some() {
            return self.in_one_portion(request);
        }
        if self.reads_bucket(request.chunk) {
            let opening = Opening::new(Arc::clone(&self.0), for_store(request));
            return Ok(opening.into_portions(|it| Chunks(it.store).portions(it.request)));
        }
        self.portions(for_store(request))
    }

    fn reads_bucket(&self, chunk: ReplicaId) -> bool {
        self.0.reads_bucket(chunk)
    }

    fn stored_rows(&self, chunk: ReplicaId) -> usize {
        self.0.stored_rows(chunk)
    }

    fn rules_out(
        &self,
        chunk: ReplicaId,
        predicates: &[ColumnPredicate],
        snapshot: CommitSeq,
        txn: Option<TxnId>,
        tally: &ScanTally,
    ) -> bool {
        self.0.rules_out(chunk, predicates, snapshot, txn, tally)
    }

    fn moves_rows(&self) -> bool {
        self.0.moves_rows()
    }

    fn time_bounds(
        &self,
        chunk: ReplicaId,
        time: ColumnId,
        snapshot: CommitSeq,
        txn: Option<TxnId>,
    ) -> Option<(i64, i64)> {
        self.0.time_bounds(chunk, time, snapshot, txn)
    }
}
