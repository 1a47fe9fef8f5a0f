//! The search for the keys of new rows in segments, private ones too, and in blocks. It holds no lock of the store, and only
//! finds rows; `uniqueness` judges them. Rows that are in time order within their series are compared with nothing
//! (`delta::watermarks`), and others only with the blocks and segments of their time.

use super::sealed_keys::SplitKeys;
use crate::delta::{Arrival, DeltaRows, NO_ROWS};
use crate::error::{Result, StorageError};
use crate::manifest::deletes::{ChunkDeletes, emptied_by};
use crate::store::Core;
use crate::store::conflicts::Staging;
use crate::store::key_index::{Entry, KeyIndexes};
use crate::store::state::{Found, StagedWrite, State};
use arrow::array::{AsArray, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Int64Type};
use parking_lot::Mutex;
use proto::data_node::KEY_LABEL;
use proto::{ColumnId, CommitSeq, ScanTally, TxnId, UniqueKey, in_place};
use roaring::RoaringBitmap;
use segment::address::{Part, PartView};
use segment::keys::KeyRows;
use segment::projection::{Projection, ScanColumn};
use segment::{READ_ROWS, Segment, SegmentScan, Selection, selected};
use std::cell::{LazyCell, OnceCell};
use std::collections::HashMap;
use std::sync::Arc;

/// Smaller writes are compared with blocks under the state lock, unless a large block has yet to be hashed.
const UNLOCKED_ROWS_MIN: usize = if cfg!(test) { 3 } else { 64 };

/// Pairs of a new row and an existing row with its key.
pub(in crate::store) type Matches = Vec<(u32, u32)>;

/// The rows of one write under one key, and where others have the same.
pub(in crate::store) struct Probe {
    /// Index in `Staging::writes`.
    pub(in crate::store) write: usize,
    pub(in crate::store) key: UniqueKey,
    written: Arc<DeltaRows>,
    /// Made when they are first compared.
    rows: OnceCell<Arc<KeyRows>>,
    /// By segment. Some of these may have gone since.
    pub(in crate::store) hits: Vec<(Part, Matches)>,
    /// The numbers of the segments that were searched, sorted.
    searched: Vec<u64>,
    /// Blocks by their address, which stays theirs while they are held here.
    compared: HashMap<*const DeltaRows, (Arc<DeltaRows>, Matches)>,
}

/// A probe for each key of each write.
///
/// # Errors
/// `Duplicate` when two of the new rows have one key.
pub(in crate::store) fn probes(staging: &Staging) -> Result<Vec<Probe>> {
    let (mut probes, mut by_chunk) = (Vec::<Probe>::new(), HashMap::<_, Vec<usize>>::new());
    for (at, (_, write)) in staging.writes.iter().enumerate() {
        for key in &write.layout.keys {
            if key.columns.iter().any(|id| write.rows.column(*id).is_none()) {
                continue;
            }
            let (rows, hits, searched, compared) = Default::default();
            let written = Arc::clone(&write.rows);
            let probe = Probe { write: at, key: key.clone(), written, rows, hits, searched, compared };
            if probe.arrival().is_none_or(|arrival| arrival.late.is_some())
                && let Some((_, row)) = probe.rows()?.twins()?
            {
                return Err(probe.violation(row));
            }
            let before = by_chunk.entry(write.chunk).or_default();
            for other in before.iter().map(|at| &probes[*at]).filter(|other| other.write != at && other.key == *key) {
                if let Some((row, _)) = probe.matches(write, &other.written)?.first() {
                    return Err(probe.violation(*row));
                }
            }
            before.push(probes.len());
            probes.push(probe);
        }
    }
    Ok(probes)
}

impl Probe {
    pub(in crate::store) fn rows(&self) -> Result<Arc<KeyRows>> {
        if let Some(rows) = self.rows.get() {
            return Ok(Arc::clone(rows));
        }
        let rows = self.written.key_rows(&self.key.columns)?.expect("a probe's write has the columns of its key");
        Ok(Arc::clone(self.rows.get_or_init(|| rows)))
    }

    /// The error for a new row whose key is taken.
    pub(in crate::store) fn violation(&self, row: u32) -> StorageError {
        self.rows().map_or_else(|error| error, |rows| rows.violation(&self.key, &names(&self.written, &self.key), row))
    }

    pub(super) fn arrival(&self) -> Option<&Arrival> {
        self.written.arrival.as_ref().filter(|arrival| arrival.key() == self.key.columns)
    }

    /// The time range of the new rows that may have the keys of others.
    fn suspect_times(&self, are_covered: impl Fn(&Arrival) -> bool) -> Option<(i64, i64)> {
        self.arrival().filter(|arrival| are_covered(arrival)).map_or(self.written.time, |arrival| arrival.late)
    }

    /// Whether a block may have one of the keys.
    fn concerns(&self, write: &StagedWrite, rows: &DeltaRows) -> bool {
        let time = self.time_column(write);
        time.is_none()
            || rows.time_column != time
            || overlap(rows.time, self.suspect_times(|arrival| arrival.covers(rows.stamp.as_ref())))
    }

    /// The open transactions that may add one of the keys.
    pub(in crate::store) fn rivals<'a>(&self, state: &'a State, write: &StagedWrite) -> Result<Found<'a>> {
        let keys = || (write.rows.len() < UNLOCKED_ROWS_MIN).then(|| self.rows()).transpose();
        state.txns.near_keys(write.chunk, &self.key.columns, keys)
    }

    /// The segments that may have one of the keys, and have not been searched yet.
    pub(in crate::store) fn unsearched<'a>(
        &self,
        state: &'a State,
        write: &StagedWrite,
    ) -> impl Iterator<Item = &'a Arc<Segment>> {
        let (is_timed, chunk) = (self.time_column(write).is_some(), state.chunks.get(&write.chunk));
        state.all_segments(write.chunk).filter(move |segment| {
            let suspects = self.suspect_times(|arrival| arrival.covers_segment(segment.record.number));
            (!is_timed || overlap(segment.record.time, suspects))
                && self.searched.binary_search(&segment.record.number).is_err()
                && chunk.is_none_or(|chunk| emptied_by(&chunk.deletes, &segment.record).is_none())
        })
    }

    pub(in crate::store) fn matches(&self, write: &StagedWrite, rows: &Arc<DeltaRows>) -> Result<Matches> {
        self.matches_except(write, rows, &NO_ROWS)
    }

    /// Without the rows at the `skipped` positions.
    pub(super) fn matches_except(
        &self,
        write: &StagedWrite,
        rows: &Arc<DeltaRows>,
        skipped: &RoaringBitmap,
    ) -> Result<Matches> {
        if !self.concerns(write, rows) {
            return Ok(Vec::new());
        }
        if let Some((_, matches)) = self.compared.get(&Arc::as_ptr(rows)) {
            return Ok(matches.iter().copied().filter(|(_, old)| !skipped.contains(*old)).collect());
        }
        rows.key_matches(&self.key.columns, &*self.rows()?, skipped)
    }

    fn time_column(&self, write: &StagedWrite) -> Option<ColumnId> {
        write.layout.time.filter(|time| self.key.columns.contains(time))
    }

    /// The key's columns in the types of the write, and the position.
    fn projection(&self, write: &StagedWrite) -> Projection {
        let schema = &write.rows.schema;
        let columns = self.key.columns.iter().map(|id| {
            let at = write.rows.ids.iter().position(|other| other == id).expect("the key rows have the column");
            ScanColumn { id: *id, field: schema.field(at).clone().with_nullable(true), missing: None }
        });
        let position =
            ScanColumn { id: ColumnId::ROW, field: Field::new("row", DataType::Int64, false), missing: None };
        Projection::new(columns.chain([position]).collect())
    }
}

impl Core {
    /// Searches what the chunk has now, and the probe has not seen yet.
    pub(in crate::store) fn search(&self, txn: TxnId, write: &StagedWrite, probe: &mut Probe) -> Result<()> {
        let state = self.state.lock();
        let chunk = state.chunks.get(&write.chunk);
        chunk.map_or(Ok(()), |chunk| chunk.check())?;
        let segments = probe.unsearched(&state, write).cloned().collect::<Vec<_>>();
        let deletes = chunk.map(|chunk| Arc::clone(&chunk.deletes)).unwrap_or_default();
        let indexes = state.txns.get(&txn).map(|entry| Arc::clone(&entry.key_indexes));
        let staged = probe.rivals(&state, write)?.into_values().filter_map(|entry| entry.staged.get(&write.chunk));
        let committed = chunk.into_iter().flat_map(|chunk| chunk.delta.blocks_to_search(probe.arrival()));
        let blocks = staged.flat_map(|staged| staged.in_memory()).chain(committed.map(|block| &block.rows));
        let blocks = blocks.filter(|rows| probe.concerns(write, rows));
        let is_unhashed =
            |rows: &DeltaRows| rows.len() >= UNLOCKED_ROWS_MIN && rows.key_hashes(&probe.key.columns).is_none();
        let blocks = blocks.filter(|rows| write.rows.len() >= UNLOCKED_ROWS_MIN || is_unhashed(rows));
        let blocks = blocks.cloned().collect::<Vec<_>>();
        drop(state);
        for rows in blocks {
            let matches = probe.matches(write, &rows)?;
            probe.compared.insert(Arc::as_ptr(&rows), (rows, matches));
        }
        if !segments.is_empty() {
            let searched = in_place::blocking_if(write.rows.len() > 1, || {
                self.search_segments(write, &segments, &deletes, &indexes.unwrap_or_default(), probe)
            });
            searched.inspect_err(|error| self.note_damage(write.chunk, error))?;
            probe.searched.extend(segments.iter().map(|segment| segment.record.number));
            probe.searched.sort_unstable();
        }
        Ok(())
    }

    fn search_segments(
        &self,
        write: &StagedWrite,
        segments: &[Arc<Segment>],
        deletes: &ChunkDeletes,
        indexes: &Mutex<KeyIndexes>,
        probe: &mut Probe,
    ) -> Result<()> {
        let mut indexes = in_place::lock(indexes);
        let index = indexes.entry((write.chunk, probe.key.columns.clone(), probe.rows()?.types())).or_default();
        let candidates = match segments.iter().any(|segment| index.covered.contains(&segment.record.number)) {
            true => index.find(self, probe.rows()?.hashes())?,
            false => HashMap::new(),
        };
        let (written, projection) = (probe.rows()?, probe.projection(write));
        let predicates = LazyCell::new(|| written.predicates(&probe.key.columns));
        let tally = Arc::<ScanTally>::default();
        let split = SplitKeys::of(write, &probe.key.columns);
        for segment in segments {
            let (number, part) = (segment.record.number, Part::segment(segment.record.number));
            let is_covered = index.covered.contains(&number);
            let is_lacking = is_covered && !candidates.contains_key(&number);
            if is_lacking || !segment.record.may_match(write.layout.time, &predicates) {
                continue;
            }
            let Some(open) = self.open_segment(write.chunk, segment, &tally)? else { continue };
            if let Some(keys) = split.as_ref().filter(|_| !is_covered)
                && let Some(matches) = self.search_indexed(&open, keys, || selected(&open, &predicates, &tally))?
            {
                probe.hits.extend((!matches.is_empty()).then_some((part, matches)));
                continue;
            }
            let skipped_before = tally.totals().rows_skipped_by_index;
            let (rows, predicates) = match is_covered {
                true => (Selection::at(candidates[&number].iter()), &[][..]),
                false => (selected(&open, &predicates, &tally)?, &predicates[..]),
            };
            // A key that an index was asked for costs about as much as a row.
            let asked = (tally.totals().rows_skipped_by_index - skipped_before).min(write.rows.len() as u64);
            let cost = rows.rows_count() as u64 + asked;
            // What is removed stays removed.
            let hidden = deletes.get(&part).map(|deletes| deletes.hidden(CommitSeq::MAX));
            let view = PartView { chunk: write.chunk, part, hidden };
            if !is_covered && cost > 0 && index.note_read(self, &segment.record, cost) {
                let all = SegmentScan::new(
                    Arc::clone(&open),
                    view.clone(),
                    projection.clone(),
                    &[],
                    CommitSeq::MAX,
                    READ_ROWS,
                )?;
                index.cover(self, number, all.map(|batch| entries_of(number, &batch?)))?;
            }
            if rows.rows.is_empty() {
                continue;
            }
            let (projection, tally, mut matches) = (projection.clone(), Arc::clone(&tally), Vec::new());
            for batch in SegmentScan::of(open, view, projection, predicates, rows, CommitSeq::MAX, READ_ROWS, tally)? {
                let (keys, positions) = keys_and_positions(&batch?)?;
                let same = probe.rows()?.matches(&keys)?.into_iter();
                matches.extend(same.map(|(new, old)| (new, positions.value(old as usize) as u32)));
            }
            if !matches.is_empty() {
                probe.hits.push((part, matches));
            }
        }
        Ok(())
    }
}

fn entries_of(segment: u64, batch: &RecordBatch) -> Result<Vec<Entry>> {
    let (keys, positions) = keys_and_positions(batch)?;
    Ok(keys.hashes().iter().map(|(hash, row)| (*hash, segment, positions.value(*row as usize) as u32)).collect())
}

/// Of a batch with the columns of `Probe::projection`.
fn keys_and_positions(batch: &RecordBatch) -> Result<(KeyRows, Int64Array)> {
    let (positions, keys) = batch.columns().split_last().expect("the position is the last column");
    Ok((KeyRows::new(keys.to_vec())?, positions.as_primitive::<Int64Type>().clone()))
}

fn overlap(a: Option<(i64, i64)>, b: Option<(i64, i64)>) -> bool {
    a.zip(b).is_some_and(|((a_low, a_high), (b_low, b_high))| a_low <= b_high && b_low <= a_high)
}

fn names(rows: &DeltaRows, key: &UniqueKey) -> Vec<String> {
    let schema = &rows.schema;
    let at = |id: &ColumnId| rows.ids.iter().position(|other| other == id);
    let label = |field: &Field| field.metadata().get(KEY_LABEL).unwrap_or(field.name()).clone();
    key.columns.iter().filter_map(at).map(|at| label(schema.field(at))).collect()
}
