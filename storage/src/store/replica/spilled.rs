//! Copies a private segment without the rows that its transaction has rolled back. After the commit, nothing could tell those from
//! rows that the transaction has added and removed again.

use super::gather::Gathered;
use super::history::Run;
use crate::error::{Result, StorageError};
use crate::store::Core;
use crate::store::private_segment::PrivateSegment;
use arrow::array::Int64Array;
use proto::metrics::METRICS;
use proto::{ReplicaId, ScanTally, TxnId};
use roaring::RoaringBitmap;
use segment::{Segment, SegmentRecord, Shape};
use std::sync::Arc;

impl Core {
    /// Returns the copy, and the positions that the `removed` rows have in it. `None` if no row is left. The file is durable but
    /// for its name.
    ///
    /// # Errors
    /// A full disk leaves everything as it was; any other failure to write stops the store.
    pub(in crate::store) fn copy_spilled(
        &self,
        txn: TxnId,
        id: ReplicaId,
        private: &PrivateSegment,
        discarded: &RoaringBitmap,
        removed: &RoaringBitmap,
    ) -> Result<Option<(PrivateSegment, RoaringBitmap)>> {
        let open = self.open_segment(id, &private.segment, &ScanTally::default())?.ok_or(StorageError::TxnLost(txn))?;
        let kept = (0..open.record.rows as u32).filter(|row| !discarded.contains(*row)).collect();
        let mut gathered = None::<Gathered>;
        for versions in Run::Segment(id, open, Arc::default()).at(&kept)? {
            let versions = versions?;
            let types = versions.batch.columns().iter().map(|values| values.data_type().clone());
            let shape = versions.ids.iter().copied().zip(types).collect::<Shape>();
            // Savepoints no longer matter, and any commit other than 0 marks a row as removed.
            let subs = Int64Array::from(vec![i64::from(private.sub_min.0); versions.positions.len()]);
            let removed_by = versions.positions.iter().map(|row| i64::from(removed.contains(*row))).collect::<Vec<_>>();
            let gathered = gathered.get_or_insert_with(|| Gathered::new(shape, private.layout.time));
            gathered.add(versions.batch, subs, &removed_by)?;
        }
        let Some(gathered) = gathered else { return Ok(None) };
        let (dir, number) = (self.segments_dir(), self.next_number());
        let written = gathered.write(self.vfs.as_ref(), &dir, id, number, &private.layout);
        let (record, deletes) = written.inspect_err(|error| {
            drop(self.vfs.remove(&dir.join(segment::file_name(id, number))));
            if matches!(error, StorageError::Io { .. }) && !error.is_disk_full() {
                self.poison(error.to_string());
            }
        })?;
        METRICS.segment_bytes.add(record.bytes);
        let segment = Segment::new(SegmentRecord { is_spilled: true, seq_min: 0, seq_max: 0, ..record }, &dir, id);
        Ok(Some((PrivateSegment { segment, ..private.clone() }, deletes.all().clone())))
    }
}
