//! What a scan finds out before it reads, as an operator or in a pipeline: its columns, its chunks and their indexes.

use crate::cursor::addresses;
use crate::fragment::scan::ChunkScan;
use crate::indexes::Indexes;
use crate::store::{ChunkStore, ScanColumn};
use datafusion::common::Result;
use proto::{FragmentRequest, LastPoint, ReplicaId, ScanChunks, ScanTally};

pub(crate) fn scan_columns(scan: &ChunkScan) -> Result<Vec<ScanColumn>> {
    let columns = scan.columns.iter().zip(scan.fields()).map(|(column, field)| {
        let missing = (!column.missing.is_null()).then(|| column.missing.to_array()).transpose()?;
        Ok(ScanColumn { id: column.id, field, missing })
    });
    columns.collect()
}

/// The chunks of a scan that are worth opening, for last points from the nearest on. `tally` learns of all.
pub(crate) fn candidate_chunks(
    scan: &ScanChunks,
    columns: &[ScanColumn],
    last_point: Option<&LastPoint>,
    request: &FragmentRequest,
    store: &dyn ChunkStore,
    tally: &ScanTally,
) -> Vec<ReplicaId> {
    tally.chunks_wanted.add(scan.chunks.len());
    let (mut chunks, snapshot) = (scan.chunks.clone(), scan.as_of.unwrap_or(request.snapshot));
    if chunks.len() > 1 && !scan.predicates.is_empty() && scan.window.is_none() && !addresses(columns) {
        let txn = request.txn.filter(|_| scan.as_of.is_none()).map(|own| own.txn);
        chunks.retain(|chunk| !store.rules_out(*chunk, &scan.predicates, snapshot, txn, tally));
    }
    if let Some(wanted) = last_point {
        chunks.sort_by_cached_key(|chunk| {
            let bounds = store.time_bounds(*chunk, wanted.time, snapshot, None);
            bounds.map(|(min, max)| if wanted.earliest { min } else { !max })
        });
    }
    chunks
}

/// A scan for the last rows of series uses none. It finds its series by the order of the rows.
pub(crate) fn indexes_of(scan: &ChunkScan, chunks: &[ReplicaId], store: &dyn ChunkStore) -> Indexes {
    if scan.last_point.is_some() { Indexes::default() } else { Indexes::new(store.index_keys(chunks)) }
}
