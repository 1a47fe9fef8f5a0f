//! Spilling: staged rows that outgrow their share of memory become a private segment, which only their transaction reads.
//!
//! 1. The segment is written without the state lock, and replaces the rows if the transaction still has them all and has not
//!    voted. Its `__seq` column holds each row's subtransaction, because the commit sequence is not known yet.
//! 2. Nothing on disk names the file, so a restart removes it. The transaction is unlogged from now on (`relog`).
//! 3. The vote names the file in the log.
//! 4. The commit adds the segment to its chunk, in memory (`Adopted`). Recovery does the same from the log.
//! 5. The chunk's next seal lists it in the manifest. Until then it is not compacted, and the log is kept.

use super::Core;
use super::private_segment::PrivateSegment;
use super::relocation::Relocation;
use super::relog::Logging;
use super::seal::{rows_of, segments_of};
use super::state::{Phase, State, Txn};
use crate::delta::DeltaBlock;
use crate::error::{Result, StorageError};
use arrow::array::AsArray;
use arrow::datatypes::{DataType, Field, Int64Type};
use proto::metrics::METRICS;
use proto::{ChunkLayout, CommitSeq, ReplicaId, ScanTally, SubTxn, TxnId};
use roaring::RoaringBitmap;
use segment::address::{Part, PartView};
use segment::projection::{Projection, ScanColumn};
use segment::{OpenSegment, READ_ROWS, STORED_SEQ, Segment, SegmentRecord, SegmentScan};
use std::collections::HashMap;
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

/// The rows that a transaction had in memory for one chunk.
struct Spilling {
    txn: TxnId,
    chunk: ReplicaId,
    layout: Arc<ChunkLayout>,
    blocks: Vec<DeltaBlock>,
    /// The subtransaction and the number of rows of each write.
    writes: HashMap<Part, (SubTxn, u32)>,
}

impl Core {
    /// Writes one segment for the chunk in which the chosen transaction has most rows. `false`: there was nothing to write.
    ///
    /// # Errors
    /// A full disk leaves everything as it was; any other failure of the disk stops the store.
    pub(super) fn spill(&self, choose: impl Fn(&State) -> Option<TxnId>) -> Result<bool> {
        let _one_at_a_time = self.spilling.lock();
        self.check()?;
        let spilling = {
            let state = self.state.lock();
            choose(&state).and_then(|txn| state.spillable(txn))
        };
        let Some(spilling) = spilling else { return Ok(false) };
        let Some((private, relocation)) = self.write_private(&spilling)? else { return Ok(false) };
        let mut state = self.state.lock();
        let State { txns, bytes, garbage, relocations, .. } = &mut *state;
        let has_rows = |entry: &Txn| {
            let staged = entry.staged.get(&spilling.chunk);
            staged.is_some_and(|staged| relocation.parts().all(|part| staged.rows_of(part).is_some()))
        };
        let Some(entry) = txns.get_mut(&spilling.txn).filter(|entry| entry.may_spill() && has_rows(entry)) else {
            garbage.add(private.segment.path());
            return Ok(true);
        };
        *bytes -= entry.bytes;
        entry.unlog();
        let staged = entry.staged.get_mut(&spilling.chunk).expect("it has the rows");
        let were_addressed = staged.forget_spilled(&relocation);
        staged.add_segment(private);
        entry.relocate(&relocation);
        entry.recount();
        *bytes += entry.bytes;
        relocations.count += 1;
        if were_addressed {
            relocations.keep(relocation, &self.options);
        }
        drop(state);
        self.changed.notify_all();
        Ok(true)
    }

    /// The file is durable but for its name. `None`: there is no row.
    fn write_private(&self, spilling: &Spilling) -> Result<Option<(PrivateSegment, Relocation)>> {
        let oldest = segments_of(&spilling.blocks, self.options.segment_bytes_max).into_iter().next();
        let Some(blocks) = oldest else { return Ok(None) };
        let (id, dir, number) = (spilling.chunk, self.segments_dir(), self.next_number());
        let mut rows = rows_of(&blocks, number);
        for ((seqs, _), block) in rows.batches.iter_mut().zip(&blocks) {
            let writes = block.writes().map(|write| spilling.writes[&write.part]);
            *seqs = segment::Seqs::Runs(writes.map(|(sub, count)| (i64::from(sub.0), count as usize)).collect());
        }
        let written = segment::write(self.vfs.as_ref(), &dir, id, number, &spilling.layout, rows);
        let (record, order) = written.inspect_err(|error| {
            drop(self.vfs.remove(&dir.join(segment::file_name(id, number))));
            if matches!(error, StorageError::Io { .. }) && !error.is_disk_full() {
                self.poison(error.to_string());
            }
        })?;
        self.intakes.review(id, &spilling.blocks);
        METRICS.segment_bytes.add(record.bytes);
        let (sub_min, sub_max) = (SubTxn(record.seq_min as u32), SubTxn(record.seq_max as u32));
        let segment = Segment::new(SegmentRecord { is_spilled: true, seq_min: 0, seq_max: 0, ..record }, &dir, id);
        let private = PrivateSegment { segment, layout: Arc::clone(&spilling.layout), sub_min, sub_max };
        Ok(Some((private, Relocation::new(id, number, &blocks, order.as_ref()))))
    }

    /// Opens a segment, private or not, that the chunk had a moment ago. `None`: it has gone since.
    pub(super) fn open_segment(
        &self,
        id: ReplicaId,
        segment: &Arc<Segment>,
        tally: &ScanTally,
    ) -> Result<Option<Arc<OpenSegment>>> {
        match segment.open(self.vfs.as_ref(), &self.cache, tally) {
            Err(StorageError::Io { path, source, .. }) if source.kind() == ErrorKind::NotFound => {
                let number = segment.record.number;
                let listed = self.state.lock().all_segments(id).find(|other| other.record.number == number).cloned();
                match listed {
                    None => Ok(None),
                    // A download keeps the number.
                    Some(moved) if moved.path() != path => self.open_segment(id, &moved, tally),
                    Some(_) => Err(StorageError::damaged(&path, 0, "the file is missing")),
                }
            }
            opened => opened.map(Some),
        }
    }

    pub(super) fn remove_garbage(&self) {
        let paths = self.state.lock().garbage.take();
        paths.iter().for_each(|path| self.remove_later(path));
    }
}

/// The positions of the rows of a private segment that were staged under these numbers.
pub(super) fn rows_under(chunk: ReplicaId, segment: &Arc<OpenSegment>, subs: &Range<SubTxn>) -> Result<RoaringBitmap> {
    let column = ScanColumn { id: STORED_SEQ, field: Field::new("sub", DataType::Int64, false), missing: None };
    let (view, projection) =
        (PartView::whole(chunk, Part::segment(segment.record.number)), Projection::new(vec![column]));
    let (mut rows, mut start) = (RoaringBitmap::new(), 0u32);
    for batch in SegmentScan::new(Arc::clone(segment), view, projection, &[], CommitSeq::MAX, READ_ROWS)? {
        let batch = batch?;
        let stored = batch.column(0).as_primitive::<Int64Type>().values().iter().zip(start..);
        rows.extend(stored.filter(|(sub, _)| subs.contains(&SubTxn(**sub as u32))).map(|(_, row)| row));
        start += batch.num_rows() as u32;
    }
    Ok(rows)
}

impl State {
    /// The chunk's segments, and the private ones of all transactions.
    pub(super) fn all_segments(&self, id: ReplicaId) -> impl Iterator<Item = &Arc<Segment>> {
        let committed = self.chunks.get(&id).into_iter().flat_map(|chunk| chunk.segments.iter());
        let private = self.txns.unindexed().into_values().filter_map(move |txn| txn.staged.get(&id));
        committed.chain(private.flat_map(|staged| staged.segments()).map(|private| &private.segment))
    }

    fn spillable(&self, txn: TxnId) -> Option<Spilling> {
        let entry = self.txns.get(&txn).filter(|entry| entry.may_spill())?;
        let (chunk, staged) = entry.staged.iter().max_by_key(|(_, staged)| staged.spillable_bytes())?;
        let (layout, blocks) = (staged.common_layout()?, staged.blocks().to_vec());
        Some(Spilling { txn, chunk: *chunk, layout, blocks, writes: staged.writes().collect() })
    }
}

impl Txn {
    pub(super) fn may_spill(&self) -> bool {
        self.phase == Phase::Staged && self.logging != Logging::Relogging
    }

    pub(super) fn spillable_bytes(&self) -> usize {
        if self.may_spill() { self.staged.values().map(|staged| staged.spillable_bytes()).sum() } else { 0 }
    }

    pub(super) fn segments(&self) -> impl Iterator<Item = &PrivateSegment> {
        self.staged.values().flat_map(|staged| staged.segments())
    }
}
