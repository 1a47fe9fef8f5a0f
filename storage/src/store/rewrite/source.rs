//! What a rewrite reads: segments and blocks of the delta, in runs, a batch at a time.

use super::{Rewrite, Width};
use crate::delta::DeltaBlock;
use crate::error::{Result, StorageError};
use arrow::array::{Array, AsArray, DictionaryArray, Int64Array, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::compute::{cast, partition, take};
use arrow::datatypes::{DataType, Field, Int64Type, Schema, UInt32Type};
use proto::footprint::array_bytes;
use proto::{ColumnId, CommitSeq, ScanTally};
use roaring::RoaringBitmap;
use segment::address::{Part, PartView};
use segment::projection::{Projection, ScanColumn};
use segment::{OpenSegment, PAGE_ROWS, SEQ, Segment, SegmentRecord, SegmentScan, Shape, selected};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Dictionary-encoded rows count for at least this part of their decoded size, as in a seal.
const DECODED_PART: usize = 4;

#[derive(Clone)]
pub(in crate::store) enum Source {
    /// It is opened when its turn comes. If it has gone by then, the rewrite ends with a `Conflict`.
    Listed(Arc<Segment>),
    Open(Arc<OpenSegment>),
    /// The part stands for the whole block, in `Rewrite::deletes` too.
    Block(Part, Box<DeltaBlock>),
}

/// Ranges of rows that are read one after the other.
pub(in crate::store) struct SortedRun(pub(super) Vec<(Source, Range<u32>)>);

/// Some rows of one source, in their order. Texts may be dictionary-encoded.
pub(super) struct Batch {
    pub(super) part: Part,
    pub(super) rows: RecordBatch,
    pub(super) seqs: Int64Array,
    pub(super) positions: UInt32Array,
    row_bytes: usize,
}

pub(super) type Batches = Box<dyn Iterator<Item = Result<Batch>>>;

impl Source {
    /// `None` for a block.
    pub(in crate::store) fn record(&self) -> Option<&SegmentRecord> {
        match self {
            Source::Listed(segment) => Some(&segment.record),
            Source::Open(segment) => Some(&segment.record),
            Source::Block(..) => None,
        }
    }

    /// Its rows, and their bytes once they are decoded.
    fn size(&self) -> (u64, u64) {
        match self {
            Source::Listed(segment) => (segment.record.rows, segment.record.raw_bytes),
            Source::Open(segment) => (segment.record.rows, segment.record.raw_bytes),
            Source::Block(_, block) => (block.len().into(), block.rows.plain_bytes as u64),
        }
    }

    fn whole(self) -> (Source, Range<u32>) {
        let (rows, _) = self.size();
        (self, 0..rows as u32)
    }
}

impl SortedRun {
    /// All rows, in no order. As the only run of a merge, it makes segments that are cut by size alone.
    pub(in crate::store) fn unsorted(sources: Vec<Source>) -> SortedRun {
        SortedRun(sources.into_iter().map(Source::whole).collect())
    }

    pub(in crate::store) fn width(&self) -> Width {
        let (rows, raw_bytes) = self.0.first().map_or((0, 0), |(source, _)| source.size());
        Width::of(1, rows, raw_bytes)
    }
}

impl Rewrite<'_> {
    /// The windows and the slices of segments that are in the layout's order. Rows sort quickest if the sources are in order of time.
    pub(in crate::store) fn sorted_runs(&self, sources: Vec<Source>) -> Result<Vec<SortedRun>> {
        let (mut runs, mut windows) = (Vec::<SortedRun>::new(), BTreeMap::new());
        for source in sources {
            let window = source.record().and_then(|record| record.window);
            let profile = source.record().and_then(|record| record.series.as_deref());
            let slices = match window.is_some() && profile.is_none_or(|profile| profile.slices_count == 1) {
                true => vec![source.clone().whole().1],
                false => self.open(&source)?.slices(),
            };
            for (slice, rows) in slices.into_iter().enumerate() {
                let next = runs.len();
                let at = window.map_or(next, |place| *windows.entry((place.number, slice)).or_insert(next));
                runs.extend((at == next).then(|| SortedRun(Vec::new())));
                runs[at].0.push((source.clone(), rows));
            }
        }
        let position = |source: &Source| Some(source.record()?.window?.position);
        runs.iter_mut().for_each(|run| run.0.sort_by_key(|(source, _)| position(source)));
        Ok(runs)
    }

    /// The source's columns that are not left out.
    pub(in crate::store) fn shape(&self, source: &Source) -> Result<Shape> {
        let Source::Block(_, block) = source else { return Ok(self.kept(self.open(source)?.shape())) };
        let types = block.rows.schema.fields().iter().map(|field| field.data_type().clone());
        Ok(self.kept(block.rows.ids.iter().copied().zip(types).collect()))
    }

    fn kept(&self, mut shape: Shape) -> Shape {
        shape.retain(|(id, _)| !self.erased.contains(id));
        shape
    }

    fn open(&self, source: &Source) -> Result<Arc<OpenSegment>> {
        match source {
            Source::Listed(segment) => {
                let open = self.core.open_segment(self.chunk, segment, &ScanTally::default())?;
                open.ok_or(StorageError::Conflict(self.chunk))
            }
            Source::Open(segment) => Ok(Arc::clone(segment)),
            Source::Block(..) => unreachable!("a block has no file"),
        }
    }

    /// The rows that are not left out, in batches of about so many bytes.
    pub(super) fn read(&self, source: &Source, rows: Range<u32>, shape: &Shape, bytes: usize) -> Result<Batches> {
        let (rows_count, raw_bytes) = source.size();
        let row_bytes = (raw_bytes / rows_count.max(1)).max(1) as usize;
        let batch_rows = (bytes / row_bytes).clamp(1, PAGE_ROWS);
        // What a segment's first commit has removed, it has also added, as a restore does. No snapshot shows such rows.
        let horizon = source.record().map_or(self.horizon, |record| self.horizon.max(CommitSeq(record.seq_min)));
        let gone = |part: Part| self.deletes.get(&part).map(|deletes| deletes.hidden(horizon));
        if let Source::Block(part, block) = source {
            let mut kept = block.added_by(&(CommitSeq::ZERO..=self.until));
            gone(*part).iter().for_each(|gone| kept -= gone.as_ref());
            let columns = (0..block.rows.ids.len()).filter(|at| !self.erased.contains(&block.rows.ids[*at])).collect();
            return Ok(of_block(*part, DeltaBlock::clone(block), &kept, columns, batch_rows, row_bytes));
        }
        let (segment, tally) = (self.open(source)?, Arc::<ScanTally>::default());
        assert!(self.kept(segment.shape()) == *shape, "only rows with the same columns share a segment");
        let mut selection = selected(&segment, &[], &tally)?;
        if selection.rows_count() as u64 != rows_count {
            return Err(StorageError::damaged(segment.path(), 0, "its number of rows differs from the manifest's"));
        }
        selection.restrict(std::slice::from_ref(&rows));
        let stored = shape.iter().map(|(id, _)| {
            ScanColumn { id: *id, field: segment.field(*id).expect("it is in its shape"), missing: None }.encoded()
        });
        let number = |id| ScanColumn { id, field: Field::new("", DataType::Int64, false), missing: None };
        let projection = Projection::new(stored.chain([SEQ, ColumnId::ROW].map(number)).collect());
        let (part, columns_count) = (Part::segment(segment.record.number), shape.len());
        let view = PartView { chunk: self.chunk, part, hidden: gone(part).filter(|gone| !gone.is_empty()) };
        let scan = SegmentScan::of(segment, view, projection, &[], selection, self.until, batch_rows, tally)?;
        Ok(Box::new(scan.uncached().map(move |batch| -> Result<Batch> {
            let mut batch = batch?;
            let mut numbers = || batch.remove_column(columns_count).as_primitive::<Int64Type>().clone();
            let (seqs, positions) = (numbers(), numbers().unary::<_, UInt32Type>(|position| position as u32));
            Ok(Batch::new(part, without_repeats(&batch)?, seqs, positions, row_bytes))
        })))
    }
}

impl Batch {
    fn new(part: Part, rows: RecordBatch, seqs: Int64Array, positions: UInt32Array, decoded_row_bytes: usize) -> Batch {
        let bytes = rows.columns().iter().map(|column| match column.as_dictionary_opt::<UInt32Type>() {
            Some(coded) => array_bytes(coded.keys()),
            None => array_bytes(column.as_ref()),
        });
        let own_bytes = bytes.sum::<usize>().div_ceil(seqs.len().max(1)).max(decoded_row_bytes / DECODED_PART);
        Batch { part, rows, seqs, positions, row_bytes: own_bytes + size_of::<i64>() + size_of::<u32>() }
    }

    pub(super) fn rows_count(&self) -> usize {
        self.seqs.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.rows_count() * self.row_bytes
    }

    pub(super) fn slice(&self, start: usize, count: usize) -> Batch {
        let (seqs, positions) = (self.seqs.slice(start, count), self.positions.slice(start, count));
        Batch { part: self.part, rows: self.rows.slice(start, count), seqs, positions, row_bytes: self.row_bytes }
    }
}

fn of_block(
    part: Part,
    block: DeltaBlock,
    kept: &RoaringBitmap,
    columns: Vec<usize>,
    batch_rows: usize,
    row_bytes: usize,
) -> Batches {
    let kept = kept.iter().collect::<Vec<_>>();
    Box::new((0..kept.len()).step_by(batch_rows).map(move |start| {
        let positions = &kept[start..kept.len().min(start + batch_rows)];
        let seqs = Int64Array::from_iter_values(positions.iter().map(|row| block.write_at(*row).1.seq.0 as i64));
        let rows = block.rows.taken(positions).project(&columns)?;
        Ok(Batch::new(part, rows, seqs, UInt32Array::from(positions.to_vec()), row_bytes))
    }))
}

/// Texts of plain pages come as a dictionary with an entry for each row. Runs of them, such as the labels of a series, get one
/// entry; others become plain.
fn without_repeats(batch: &RecordBatch) -> Result<RecordBatch> {
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    for (field, column) in batch.schema_ref().fields().iter().zip(batch.columns()) {
        let mut column = Arc::clone(column);
        if column.as_dictionary_opt::<UInt32Type>().is_some_and(|codes| codes.values().len() == codes.len()) {
            column = cast(&column, &DataType::Utf8)?;
            let runs = partition(std::slice::from_ref(&column))?.ranges();
            if 2 * runs.len() <= column.len() {
                let entries =
                    take(&column, &UInt32Array::from_iter_values(runs.iter().map(|run| run.start as u32)), None)?;
                let codes = runs.iter().zip(0u32..).flat_map(|(run, code)| std::iter::repeat_n(code, run.len()));
                let codes = UInt32Array::new(codes.collect(), column.nulls().cloned());
                column = Arc::new(DictionaryArray::try_new(codes, entries)?);
            }
        }
        fields.push(field.as_ref().clone().with_data_type(column.data_type().clone()));
        columns.push(column);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?)
}
