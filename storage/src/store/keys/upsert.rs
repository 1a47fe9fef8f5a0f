//! Turns a `WriteKind::Upsert` into an ordinary removal and an ordinary insert, with the one key search that any insert needs.
//!
//! Only committed rows that the write's snapshot shows are replaced, so all replicas replace the same ones. Nothing is judged here:
//! a row that is missed makes `uniqueness` refuse the write, and one that has changed or moved since makes `conflicts` do so.
//! Addresses never leave the store, so no seal has to wait for them.

use super::key_search::{Matches, Probe, probes};
use crate::delta::{DeltaBlock, DeltaRows};
use crate::error::{Result, StorageError};
use crate::redo::Removal;
use crate::store::conflicts::Staging;
use crate::store::state::StagedWrite;
use crate::store::write::decode;
use crate::store::{Core, Store};
use arrow::array::{Array, RecordBatch};
use arrow::compute::interleave;
use bytes::Bytes;
use proto::failpoint::Bug;
use proto::upsert::{ColumnRule, Overwrite};
use proto::{ChunkWrite, CommitSeq, ReplicaId, SubTxn, TxnId, WriteKind};
use segment::address::{Part, PartView};
use segment::projection::{Projection, ScanColumn};
use segment::{READ_ROWS, Segment, SegmentScan, Selection};
use std::sync::Arc;

/// How often the rows are looked for, if seals and compactions move them meanwhile.
const SEARCHES_MAX: usize = 8;
/// Stored values that one call may keep. Beyond it rows are not replaced, and the caller falls back on a query, which can spill.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// Rows of a block whose values are decoded at once.
const DECODED_ROWS_MAX: usize = 256;

/// Stored rows that new ones replace.
struct Replaced {
    source: StoredPart,
    matches: Matches,
}

enum StoredPart {
    Block(DeltaBlock),
    Segment(Arc<Segment>),
}

impl Replaced {
    fn address(&self, position: u32) -> (Part, u32) {
        match &self.source {
            StoredPart::Block(block) => block.address(position),
            StoredPart::Segment(segment) => (Part::segment(segment.record.number), position),
        }
    }

    fn addresses(&self) -> impl Iterator<Item = (Part, u32)> {
        self.matches.iter().map(|(_, old)| self.address(*old))
    }
}

impl Store {
    /// As `add`, for upserts and inserts.
    pub(in crate::store) fn add_upserts(
        &self,
        txn: TxnId,
        sub: SubTxn,
        seq: Option<CommitSeq>,
        mut inserts: Vec<ChunkWrite>,
    ) -> Result<()> {
        let overwrites = inserts.iter_mut().map(into_insert).collect::<Result<Vec<_>>>()?;
        let mut refused: Option<(Vec<ChunkWrite>, StorageError)> = None;
        for _ in 0..SEARCHES_MAX {
            let mut writes = inserts.clone();
            let mut staging = decode(sub, seq, &writes, &self.core.intakes)?;
            let probes = self.core.resolve_upserts(txn, &overwrites, &mut writes, &mut staging)?;
            let removals = writes[inserts.len()..].to_vec();
            if refused.as_ref().is_some_and(|(former, _)| *former == removals) {
                break;
            }
            match self.add_decoded(txn, writes, staging, probes) {
                Err(
                    error @ (StorageError::Conflict(_) | StorageError::OldAddress(_) | StorageError::Duplicate { .. }),
                ) => refused = Some((removals, error)),
                added => return added,
            }
        }
        Err(refused.expect("only a refusal ends the loop").1)
    }
}

/// `None` if it is an insert already.
fn into_insert(write: &mut ChunkWrite) -> Result<Option<Overwrite>> {
    if write.kind == WriteKind::Insert {
        return Ok(None);
    }
    let is_valid = write.kind == WriteKind::Upsert && write.layout.keys.len() == 1;
    let Some((overwrite, body)) = Overwrite::decode(&write.body).filter(|_| is_valid) else {
        return Err(StorageError::BadWrite(
            "upserts come only with inserts, and each has its rules and one key".to_owned(),
        ));
    };
    (write.kind, write.body) = (WriteKind::Insert, body);
    Ok(Some(overwrite))
}

impl Core {
    /// Adds the removals to the writes and to their decoded form, and gives new rows the stored values that they keep.
    fn resolve_upserts(
        &self,
        txn: TxnId,
        overwrites: &[Option<Overwrite>],
        writes: &mut Vec<ChunkWrite>,
        staging: &mut Staging,
    ) -> Result<Vec<Probe>> {
        let (mut probes, mut room_bytes) = (probes(staging)?, KEPT_BYTES_MAX);
        for probe in &mut probes {
            let at = probe.write;
            let Some(Overwrite { snapshot, rules }) = &overwrites[at] else { continue };
            let write = &mut staging.writes[at].1;
            self.search(txn, write, probe)?;
            let mut replaced = self.replaced(txn, write, probe, *snapshot)?;
            if replaced.is_empty() {
                continue;
            }
            let kept = kept_columns(&write.rows, rules);
            if !kept.is_empty() && !Bug::UpsertForgetsStoredValues.is_on() {
                let stored = self.stored_values(write, &kept, &mut replaced, &mut room_bytes);
                let Some(stored) = stored.inspect_err(|error| self.note_damage(write.chunk, error))? else { continue };
                if let Some(body) = merged(&writes[at].body, &kept, &replaced, &stored)? {
                    writes[at].body = body;
                    // The keys and their order stay, and so the probe stays valid.
                    let rows = Arc::new(DeltaRows::decode(&writes[at], &self.intakes)?);
                    staging.bytes = staging.bytes + rows.bytes - write.rows.bytes;
                    write.rows = rows;
                }
            }
            let addresses = replaced.iter().flat_map(|rows| rows.addresses()).collect::<Vec<_>>();
            let (chunk, layout, body) = (write.chunk, write.layout.clone(), Removal::encode(&addresses)?);
            writes.push(ChunkWrite::new(chunk, layout, WriteKind::Delete, body));
            let removal = Arc::new(Removal::of_addresses(addresses));
            staging.bytes += removal.bytes;
            staging.removals.push((chunk, removal));
        }
        Ok(probes)
    }

    /// The rows with the probe's keys that the snapshot shows, unless a commit or this transaction has removed them.
    fn replaced(&self, txn: TxnId, write: &StagedWrite, probe: &Probe, snapshot: CommitSeq) -> Result<Vec<Replaced>> {
        let (state, mut all) = (self.state.lock(), Vec::new());
        let Some(chunk) = state.chunks.get(&write.chunk) else { return Ok(all) };
        for block in chunk.delta.blocks_to_search(probe.arrival()) {
            let mut matches = probe.matches(write, &block.rows)?;
            matches.retain(|(_, old)| !block.deletes().all().contains(*old) && block.write_at(*old).1.seq <= snapshot);
            if !matches.is_empty() {
                all.push(Replaced { source: StoredPart::Block(block.clone()), matches });
            }
        }
        for (part, matches) in &probe.hits {
            let segment = chunk.segments.iter().find(|segment| Part::segment(segment.record.number) == *part);
            let Some(segment) = segment.filter(|segment| segment.record.seq_max <= snapshot.0) else { continue };
            let mut matches = matches.clone();
            if let Some(removed) = chunk.deletes.get(part) {
                matches.retain(|(_, old)| !removed.all().contains(*old));
            }
            all.push(Replaced { source: StoredPart::Segment(Arc::clone(segment)), matches });
        }
        if let Some(own) = state.staged(txn, write.chunk) {
            for rows in &mut all {
                let left =
                    rows.matches.iter().zip(rows.addresses()).filter(|(_, (part, row))| !own.removes(*part, *row));
                let left = left.map(|(pair, _)| *pair).collect();
                rows.matches = left;
            }
        }
        all.retain(|rows| !rows.matches.is_empty());
        Ok(all)
    }

    /// The `kept` columns of the replaced rows, in the order in which it leaves those. `None` if there is no room for them, or if
    /// their segment has gone.
    fn stored_values(
        &self,
        write: &StagedWrite,
        kept: &[(usize, ColumnRule)],
        replaced: &mut [Replaced],
        room_bytes: &mut usize,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let columns = kept.iter().map(|(at, _)| {
            let field = write.rows.schema.field(*at).clone().with_nullable(true);
            ScanColumn { id: write.rows.ids[*at], field, missing: None }
        });
        let (projection, mut stored) = (Projection::new(columns.collect()), Vec::new());
        for Replaced { source, matches } in replaced {
            matches.sort_unstable_by_key(|(_, old)| *old);
            let positions = matches.iter().map(|(_, old)| *old).collect::<Vec<_>>();
            let Some(batches) = self.read_at(write.chunk, source, &positions, &projection)? else { return Ok(None) };
            for batch in batches {
                let batch = batch?;
                let Some(left) = room_bytes.checked_sub(proto::footprint::bytes_of(&batch)) else { return Ok(None) };
                *room_bytes = left;
                stored.push(batch);
            }
        }
        Ok(Some(stored))
    }

    fn read_at<'a>(
        &self,
        chunk: ReplicaId,
        source: &'a StoredPart,
        positions: &'a [u32],
        projection: &'a Projection,
    ) -> Result<Option<Batches<'a>>> {
        match source {
            StoredPart::Block(block) => Ok(Some(Box::new(positions.chunks(DECODED_ROWS_MAX).map(move |positions| {
                projection.batch(positions.len(), |at| block.rows.values_at(projection.columns[at].id, positions))
            })))),
            StoredPart::Segment(segment) => {
                let tally = Arc::<proto::ScanTally>::default();
                let Some(open) = self.open_segment(chunk, segment, &tally)? else { return Ok(None) };
                let view = PartView::whole(chunk, Part::segment(segment.record.number));
                let rows = Selection::at(positions.iter().copied());
                Ok(Some(Box::new(SegmentScan::of(
                    open,
                    view,
                    projection.clone(),
                    &[],
                    rows,
                    CommitSeq::MAX,
                    READ_ROWS,
                    tally,
                )?)))
            }
        }
    }
}

type Batches<'a> = Box<dyn Iterator<Item = Result<RecordBatch>> + 'a>;

/// The positions and rules of the columns in which a row may keep its stored value.
fn kept_columns(rows: &DeltaRows, rules: &[ColumnRule]) -> Vec<(usize, ColumnRule)> {
    let may_keep = |(at, rule): &(usize, ColumnRule)| match rule {
        ColumnRule::New => false,
        ColumnRule::NewUnlessNull => rows.column(rows.ids[*at]).is_some_and(|column| column.nulls_count() > 0),
        ColumnRule::Stored => true,
    };
    rules.iter().copied().enumerate().take(rows.ids.len()).filter(may_keep).collect()
}

/// The body with the stored values that its rows keep. `None` if it stays as it is.
fn merged(
    body: &Bytes,
    kept: &[(usize, ColumnRule)],
    replaced: &[Replaced],
    stored: &[RecordBatch],
) -> Result<Option<Bytes>> {
    let bad = |error: proto::Error| StorageError::BadWrite(error.message);
    let new = proto::ipc::decode_body(body.clone()).map_err(bad)?;
    let rows = replaced.iter().flat_map(|rows| &rows.matches).map(|(row, _)| *row as usize).collect::<Vec<_>>();
    let places = stored.iter().enumerate().flat_map(|(at, batch)| (0..batch.num_rows()).map(move |row| (at, row)));
    let places = places.collect::<Vec<_>>();
    assert_eq!(rows.len(), places.len(), "each replaced row was read");
    let (mut columns, mut is_changed) = (new.columns().to_vec(), false);
    for (number, (at, rule)) in kept.iter().enumerate() {
        let own: &dyn Array = new.column(*at).as_ref();
        let sources =
            stored.iter().map(|batch| batch.column(number).as_ref()).chain([own]).collect::<Vec<&dyn Array>>();
        let mut choices = (0..own.len()).map(|row| (stored.len(), row)).collect::<Vec<_>>();
        for (&row, &(batch, old)) in rows.iter().zip(&places) {
            let keeps = if own.is_null(row) { sources[batch].is_valid(old) } else { *rule == ColumnRule::Stored };
            if keeps {
                choices[row] = (batch, old);
                is_changed = true;
            }
        }
        columns[*at] = interleave(&sources, &choices)?;
    }
    if !is_changed {
        return Ok(None);
    }
    proto::ipc::encode_body(&RecordBatch::try_new(new.schema(), columns)?).map(Some).map_err(bad)
}
