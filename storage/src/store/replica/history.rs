//! All versions of a replica's rows at one moment, removed ones too, with all the columns that they were written with.

use crate::delta::{DeltaBlock, KeyLookup, compact};
use crate::error::{Result, StorageError};
use crate::redo::Removal;
use crate::store::Core;
use arrow::array::{AsArray, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Int64Type};
use proto::purge::DroppedColumns;
use proto::{
    ChunkLayout, ColumnId, ColumnPredicate, CommitSeq, PredicateKind, ReplicaId, Scalar, ScanTally, TxnId, UniqueKey,
};
use roaring::RoaringBitmap;
use segment::address::{Part, PartDeletes, PartView};
use segment::projection::{Projection, ScanColumn};
use segment::{OpenSegment, PAGE_ROWS, SEQ, SegmentRecord, SegmentScan, Selection, selected, selected_pages};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Holds what it reads: seals and compactions do not disturb it.
pub(super) struct History {
    replica: ReplicaId,
    /// `None`: nothing committed is here.
    pub(super) layout: Option<ChunkLayout>,
    /// The unique keys of the committed rows, or else of the staged ones.
    pub(super) keys: Vec<UniqueKey>,
    /// Rows removed up to here may be gone for good.
    pub(super) horizon: CommitSeq,
    pub(super) dropped: DroppedColumns,
    pub(super) runs: Vec<Run>,
    /// The segments that `ObjectAccess::Unopened` has left out of the runs.
    pub(super) unopened: Vec<(SegmentRecord, Arc<PartDeletes>)>,
    pub(super) tier_version: Option<CommitSeq>,
}

/// How a history reads the segments that are in the bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectAccess {
    Cached,
    /// For those who read everything once, and would push out what queries need.
    Uncached,
    Unopened,
}

/// Rows that lie together.
pub(super) enum Run {
    Segment(ReplicaId, Arc<OpenSegment>, Arc<PartDeletes>),
    Block(DeltaBlock),
}

/// Some rows of a run.
pub(super) struct Versions {
    pub(super) batch: RecordBatch,
    /// One for each column.
    pub(super) ids: Vec<ColumnId>,
    /// The commit of each row; 0 for those of an open transaction.
    pub(super) seqs: Vec<CommitSeq>,
    /// Where each is in the run.
    pub(super) positions: Vec<u32>,
}

pub(super) type Batches = Box<dyn Iterator<Item = Result<Versions>> + Send>;

impl Core {
    /// With the rows that `txn` has staged, and without segments that are not `wanted`.
    pub(super) fn history(
        &self,
        replica: ReplicaId,
        txn: Option<TxnId>,
        wanted: impl Fn(&SegmentRecord, &PartDeletes) -> bool,
    ) -> Result<History> {
        self.history_with(ObjectAccess::Cached, replica, txn, wanted)
    }

    pub(super) fn history_with(
        &self,
        access: ObjectAccess,
        replica: ReplicaId,
        txn: Option<TxnId>,
        wanted: impl Fn(&SegmentRecord, &PartDeletes) -> bool,
    ) -> Result<History> {
        self.check()?;
        loop {
            let state = self.state.lock();
            state.check_readable(replica, txn)?;
            let own = txn.and_then(|txn| state.staged(txn, replica));
            let mut runs = own.into_iter().flat_map(|own| own.blocks()).cloned().map(Run::Block).collect::<Vec<_>>();
            let private = own.map(|own| own.segments().to_vec()).unwrap_or_default();
            let chunk = state.chunks.get(&replica);
            runs.extend(chunk.into_iter().flat_map(|chunk| chunk.delta.blocks()).cloned().map(Run::Block));
            // A transaction looks only for rows that it can claim.
            let retired = chunk.filter(|_| txn.is_none()).map(|chunk| chunk.retired.removed_after(CommitSeq::ZERO));
            runs.extend(retired.into_iter().flatten().cloned().map(Run::Block));
            let layout = chunk.map(|chunk| chunk.layout.clone());
            let keys = layout.as_ref().or_else(|| own?.layout()).map(|layout| layout.keys.clone()).unwrap_or_default();
            let (horizon, tier_version) = (state.horizon_of(replica), state.tiers.versions.get(&replica).copied());
            let dropped = chunk.map(|chunk| chunk.dropped.clone()).unwrap_or_default();
            let (segments, deletes) =
                chunk.map(|chunk| (Arc::clone(&chunk.segments), Arc::clone(&chunk.deletes))).unwrap_or_default();
            drop(state);
            let deletes_of =
                |record: &SegmentRecord| deletes.get(&Part::segment(record.number)).cloned().unwrap_or_default();
            let all = segments.iter().chain(private.iter().map(|private| &private.segment));
            let chosen = all.filter(|segment| wanted(&segment.record, &deletes_of(&segment.record)));
            let (unopened, chosen): (Vec<_>, Vec<_>) =
                chosen.partition(|segment| access == ObjectAccess::Unopened && segment.is_in_bucket());
            let tally = ScanTally::default();
            let opened =
                chosen.into_iter().map(|segment| match access == ObjectAccess::Uncached && segment.is_in_bucket() {
                    true => segment.open_uncached(self.vfs.as_ref()).map(|open| Some(Arc::new(open))),
                    false => self.open_segment(replica, segment, &tally),
                });
            let opened = opened.collect::<Result<Option<Vec<_>>>>();
            if let Some(opened) = opened.inspect_err(|error| self.note_damage(replica, error))? {
                runs.extend(
                    opened.iter().map(|open| Run::Segment(replica, Arc::clone(open), deletes_of(&open.record))),
                );
                let unopened = unopened.iter().map(|it| (it.record.clone(), deletes_of(&it.record))).collect();
                return Ok(History { replica, layout, keys, horizon, dropped, runs, unopened, tier_version });
            }
            proto::mark!("retry: a segment was replaced while its history was read");
        }
    }
}

impl History {
    /// # Errors
    /// `SnapshotTooOld` when rows that it shows may be gone.
    pub(super) fn check_snapshot(&self, snapshot: CommitSeq) -> Result<()> {
        match snapshot < self.horizon {
            true => Err(StorageError::SnapshotTooOld { chunk: self.replica, snapshot }),
            false => Ok(()),
        }
    }
}

impl Run {
    pub(super) fn rows_count(&self) -> u32 {
        match self {
            Run::Segment(_, segment, _) => segment.record.rows as u32,
            Run::Block(block) => block.len(),
        }
    }

    pub(super) fn has_column(&self, id: ColumnId) -> bool {
        match self {
            Run::Segment(_, segment, _) => segment.field(id).is_some(),
            Run::Block(block) => block.rows.ids.contains(&id),
        }
    }

    /// By position in the run.
    pub(super) fn deletes(&self) -> &PartDeletes {
        match self {
            Run::Segment(_, _, deletes) => deletes,
            Run::Block(block) => block.deletes(),
        }
    }

    pub(super) fn address(&self, position: u32) -> (Part, u32) {
        match self {
            Run::Segment(_, segment, _) => (Part::segment(segment.record.number), position),
            Run::Block(block) => block.address(position),
        }
    }

    /// Of the rows that lie here, among those at these addresses.
    pub(super) fn positions(&self, rows: &Removal) -> RoaringBitmap {
        let mut positions = match self {
            Run::Segment(_, segment, _) => rows.of(Part::segment(segment.record.number)).cloned().unwrap_or_default(),
            Run::Block(block) => block.positions(rows),
        };
        positions.remove_range(self.rows_count()..);
        positions
    }

    /// Whether rows of one of these commits may be here.
    pub(super) fn may_have(&self, seqs: &RangeInclusive<CommitSeq>) -> bool {
        match self {
            Run::Segment(_, segment, _) => overlaps(&segment.record, seqs),
            Run::Block(block) => block.writes().any(|write| seqs.contains(&write.seq)),
        }
    }

    /// The positions of the rows that these commits have added. It reads only the sequences of the pages that may have one.
    pub(super) fn added_by(&self, seqs: &RangeInclusive<CommitSeq>, tally: &Arc<ScanTally>) -> Result<RoaringBitmap> {
        let (replica, segment) = match self {
            Run::Block(block) => return Ok(block.added_by(seqs)),
            Run::Segment(replica, segment, _) => (*replica, segment),
        };
        let (record, mut added) = (&segment.record, RoaringBitmap::new());
        // A spilled segment has one commit, which its file does not name. So it is never searched.
        if [record.seq_min, record.seq_max].iter().all(|seq| seqs.contains(&CommitSeq(*seq))) {
            added.insert_range(0..self.rows_count());
        } else if overlaps(record, seqs) {
            let bounds = [seqs.start().0, seqs.end().0.min(record.seq_max)];
            let [min, max] = bounds.map(|seq| Some(Scalar::Int(seq as i64)));
            let within = [ColumnPredicate { column: SEQ, kind: PredicateKind::Range { min, max } }];
            let pages = selected_pages(segment, &within)?;
            for versions in versions_of(replica, segment, Vec::new(), &within, pages, Arc::clone(tally))? {
                let versions = versions?;
                let rows = versions.positions.into_iter().zip(versions.seqs);
                added.extend(rows.filter(|(_, seq)| seqs.contains(seq)).map(|(at, _)| at));
            }
        }
        Ok(added)
    }

    pub(super) fn at(&self, positions: &RoaringBitmap) -> Result<Batches> {
        match self {
            _ if positions.is_empty() => Ok(Box::new(std::iter::empty())),
            Run::Segment(replica, segment, _) => of_segment(*replica, segment, &[], Selection::at(positions.iter())),
            Run::Block(block) => Ok(of_block(block, positions.iter().collect())),
        }
    }

    /// The rows that have the key; `None` if only a search can find them.
    pub(super) fn with_key(&self, key: Option<&mut KeyLookup>) -> Result<Option<Batches>> {
        let (Run::Block(block), Some(key)) = (self, key) else { return Ok(None) };
        Ok(key.positions(&block.rows, block.withdrawn())?.map(|positions| of_block(block, positions)))
    }

    /// At least the rows that satisfy the predicates.
    pub(super) fn matching(&self, predicates: &[ColumnPredicate]) -> Result<Batches> {
        match self {
            Run::Segment(replica, segment, _) => {
                of_segment(*replica, segment, predicates, selected(segment, predicates, &Arc::default())?)
            }
            Run::Block(block) => Ok(of_block(block, block.matching(predicates))),
        }
    }
}

pub(super) fn overlaps(segment: &SegmentRecord, seqs: &RangeInclusive<CommitSeq>) -> bool {
    segment.seq_min <= seqs.end().0 && seqs.start().0 <= segment.seq_max
}

fn of_block(block: &DeltaBlock, positions: Vec<u32>) -> Batches {
    let block = block.clone();
    Box::new((0..positions.len()).step_by(PAGE_ROWS).map(move |start| {
        let positions = positions[start..positions.len().min(start + PAGE_ROWS)].to_vec();
        let seqs = positions.iter().map(|position| block.write_at(*position).1.seq).collect();
        Ok(Versions { batch: block.rows.taken(&positions), ids: block.rows.ids.clone(), seqs, positions })
    }))
}

fn of_segment(
    replica: ReplicaId,
    segment: &Arc<OpenSegment>,
    predicates: &[ColumnPredicate],
    rows: Selection,
) -> Result<Batches> {
    let ids = segment.shape().into_iter().map(|(id, _)| id).collect::<Vec<_>>();
    let stored =
        |id: &ColumnId| ScanColumn { id: *id, field: segment.field(*id).expect("it is in its shape"), missing: None };
    versions_of(replica, segment, ids.iter().map(stored).collect(), predicates, rows, Arc::default())
}

/// Some columns of the rows that were selected by these predicates.
pub(super) fn versions_of(
    replica: ReplicaId,
    segment: &Arc<OpenSegment>,
    mut columns: Vec<ScanColumn>,
    predicates: &[ColumnPredicate],
    rows: Selection,
    tally: Arc<ScanTally>,
) -> Result<Batches> {
    let ids = columns.iter().map(|column| column.id).collect::<Vec<_>>();
    let number = |id| ScanColumn { id, field: Field::new("", DataType::Int64, false), missing: None };
    columns.extend([SEQ, ColumnId::ROW].map(number));
    let projection = Projection::new(columns);
    let (view, segment) = (PartView::whole(replica, Part::segment(segment.record.number)), Arc::clone(segment));
    let scan = SegmentScan::of(segment, view, projection, predicates, rows, CommitSeq::MAX, PAGE_ROWS, tally)?;
    Ok(Box::new(scan.map(move |batch| {
        let mut batch = batch?;
        let mut numbers = || batch.remove_column(ids.len()).as_primitive::<Int64Type>().values().clone();
        let seqs = numbers().iter().map(|seq| CommitSeq(*seq as u64)).collect();
        let positions = numbers().iter().map(|position| *position as u32).collect();
        Ok(Versions { batch, ids: ids.clone(), seqs, positions })
    })))
}

/// Some rows, in memory of their own.
pub(super) fn taken(batch: &RecordBatch, rows: &[u32]) -> Result<RecordBatch> {
    let indices = UInt32Array::from(rows.to_vec());
    let columns = batch.columns().iter().map(|column| take(column, &indices, None).map(compact));
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    Ok(RecordBatch::try_new_with_options(batch.schema(), columns.collect::<Result<_, _>>()?, &options)?)
}

impl Versions {
    /// The rows that are wanted, by their commit and their position.
    pub(super) fn filtered(&self, wanted: impl Fn(CommitSeq, u32) -> bool) -> Result<Versions> {
        let rows = (0..self.seqs.len()).filter(|row| wanted(self.seqs[*row], self.positions[*row]));
        let rows = rows.map(|row| row as u32).collect::<Vec<_>>();
        Ok(Versions {
            batch: if rows.len() == self.seqs.len() { self.batch.clone() } else { taken(&self.batch, &rows)? },
            ids: self.ids.clone(),
            seqs: rows.iter().map(|row| self.seqs[*row as usize]).collect(),
            positions: rows.iter().map(|row| self.positions[*row as usize]).collect(),
        })
    }
}
