//! The store's chunks as the engine reads them.

use exec::{ChunkRequest, ChunkRows, ChunkStore};
use proto::{ColumnId, CommitSeq, Error, ReplicaId, Result, TxnId};
use std::sync::Arc;
use storage::{ChunkScan, ScanColumn, ScanRequest, Store};

pub(crate) struct Chunks(pub Arc<Store>);

impl ChunkStore for Chunks {
    fn scan(&self, request: ChunkRequest, pieces: usize) -> Result<Vec<ChunkRows>> {
        let ChunkRequest {
            chunk,
            query,
            snapshot,
            txn,
            columns,
            predicates,
            last_point,
            bound,
            shared,
            batch_rows,
            tally,
            ..
        } = request;
        let columns =
            columns.into_iter().map(|c| ScanColumn { id: c.id, field: c.field, missing: c.missing }).collect();
        let request = ScanRequest {
            chunk,
            query,
            snapshot,
            txn,
            columns,
            predicates,
            last_point,
            bound,
            shared,
            batch_rows,
            tally,
        };
        let store = Arc::clone(&self.0);
        let failed = move |error| {
            store.note_damage(chunk, &error);
            Error::from(error)
        };
        let pieces = self.0.scan(request).and_then(|rows| rows.pieces(pieces)).map_err(&failed)?;
        let piece = |rows: ChunkScan| {
            let failed = failed.clone();
            Box::new(rows.map(move |batch| batch.map_err(&failed))) as ChunkRows
        };
        Ok(pieces.into_iter().map(piece).collect())
    }

    fn page_reach(&self, chunk: ReplicaId, time: ColumnId, edge: i64, descending: bool) -> i64 {
        self.0.page_reach(chunk, time, edge, descending)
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
