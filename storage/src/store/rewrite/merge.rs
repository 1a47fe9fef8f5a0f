//! Merges sorted runs into the rows of segments whose ranges of keys follow each other.
//!
//! The run whose last key is the smallest is read on. Every row below that key is then in memory. Once there are enough, all runs are
//! cut there by bisection, between two series if possible.

use super::source::{Batch, Batches};
use super::{Positions, Rewrite, SortedRun, Source};
use crate::delta::bounds;
use crate::error::Result;
use arrow::array::Array;
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::DataType;
use arrow::row::{RowConverter, SortField};
use segment::address::PartDeletes;
use segment::{Destination, SegmentRecord, SegmentRows, Seqs, Shape, WindowPlace, comparable};
use std::ops::Range;
use std::path::Path;

/// One batch of each run is together this part of a segment, which is about what a cut leaves behind.
const BATCHES_PART: usize = 4;

/// The sort columns of a row, each as bytes that compare as `segment::write` sorts.
type Key = Vec<Vec<u8>>;

pub(in crate::store) struct Merge<'a> {
    rewrite: &'a Rewrite<'a>,
    shape: Shape,
    /// The position and the type of each sort column. There are none if the rows come in no order.
    keys: Vec<(usize, DataType, RowConverter)>,
    streams: Vec<Stream>,
    /// Of the rows that the streams have loaded.
    bytes: usize,
}

struct Stream {
    unread: std::vec::IntoIter<(Source, Range<u32>)>,
    reader: Option<Batches>,
    /// None of them is empty.
    loaded: Vec<Batch>,
    /// Of the last row that was read. It is empty at first, and `None` at the end.
    last: Option<Key>,
}

/// The rows of one new segment.
pub(in crate::store) struct Cut {
    rows: SegmentRows,
    batches: Vec<Batch>,
}

/// A new segment, which nobody lists yet.
pub(in crate::store) struct Written {
    pub(in crate::store) record: SegmentRecord,
    pub(in crate::store) deletes: PartDeletes,
    pub(in crate::store) positions: Positions,
}

impl<'a> Merge<'a> {
    /// All sources have the same columns. Unless `is_sorted`, there is only one run.
    pub(in crate::store) fn new(rewrite: &'a Rewrite<'a>, runs: Vec<SortedRun>, is_sorted: bool) -> Result<Merge<'a>> {
        assert!(is_sorted || runs.len() == 1, "rows in no order are read one source after the other");
        let first = runs.iter().flat_map(|run| &run.0).next();
        let shape = first.map(|(source, _)| rewrite.shape(source)).transpose()?.unwrap_or_default();
        let mut keys = Vec::new();
        for id in rewrite.layout.sort.iter().filter(|_| is_sorted) {
            let Some(at) = shape.iter().position(|(other, _)| other == id) else { break };
            let order = SortOptions { descending: false, nulls_first: false };
            let ty = shape[at].1.clone();
            keys.push((at, ty.clone(), RowConverter::new(vec![SortField::new_with_options(ty, order)])?));
        }
        let stream = |run: SortedRun| Stream {
            unread: run.0.into_iter(),
            reader: None,
            loaded: Vec::new(),
            last: Some(Key::new()),
        };
        Ok(Merge { rewrite, shape, keys, streams: runs.into_iter().map(stream).collect(), bytes: 0 })
    }

    /// `None` when all rows have been returned. It only reads.
    pub(in crate::store) fn next_cut(&mut self) -> Result<Option<Cut>> {
        let counts: Vec<usize> = loop {
            let lasts = self.streams.iter().enumerate().filter_map(|(at, stream)| Some((stream.last.as_ref()?, at)));
            let Some((bound, at)) = lasts.min() else { break self.streams.iter().map(Stream::rows_count).collect() };
            if self.bytes >= self.rewrite.segment_bytes && !self.streams[at].loaded.is_empty() {
                break self.counts_up_to(bound, at)?;
            }
            self.load(at)?;
        };
        let batches = self.streams.iter_mut().zip(counts).flat_map(|(stream, count)| stream.take(count));
        let batches = batches.collect::<Vec<_>>();
        self.bytes -= batches.iter().map(Batch::bytes).sum::<usize>();
        let ids = self.shape.iter().map(|(id, _)| *id).collect();
        let time = self.shape.iter().position(|(id, ty)| Some(*id) == self.rewrite.layout.time && comparable(ty));
        let mut rows = SegmentRows { batches: Vec::new(), ids, time: None };
        for batch in &batches {
            rows.include_times(time.map(|at| bounds(batch.rows.column(at))).transpose()?.flatten());
            rows.batches.push((Seqs::Each(batch.seqs.clone()), batch.rows.clone()));
        }
        Ok((!batches.is_empty()).then_some(Cut { rows, batches }))
    }

    /// As `segment::write_in`.
    pub(in crate::store) fn write(
        &self,
        cut: Cut,
        dir: &Path,
        number: u64,
        window: Option<WindowPlace>,
    ) -> Result<Written> {
        let (Rewrite { core, chunk, layout, deletes, until, .. }, Cut { rows, batches }) = (self.rewrite, cut);
        let former = batches.into_iter().map(|batch| (batch.part, batch.positions)).collect::<Vec<_>>();
        let destination = Destination { window, ..self.rewrite.destination };
        let (record, order) = segment::write_in(destination, core.vfs.as_ref(), dir, *chunk, number, layout, rows)?;
        let mut new = (0..record.rows as u32).collect::<Vec<_>>();
        order.iter().flat_map(|order| order.values().iter().zip(0u32..)).for_each(|(at, to)| new[*at as usize] = to);
        let former = former.iter().flat_map(|(part, rows)| rows.values().iter().map(move |row| (*part, *row)));
        let (positions, mut carried) = (Positions::new(former.zip(new)), PartDeletes::default());
        positions.carry(deletes, *until, &mut carried);
        Ok(Written { record, deletes: carried, positions })
    }

    /// Reads one more batch of the stream, or finds its end.
    fn load(&mut self, at: usize) -> Result<()> {
        let batch_bytes = self.rewrite.segment_bytes / (BATCHES_PART * self.streams.len());
        let batch = loop {
            self.rewrite.core.check()?;
            let stream = &mut self.streams[at];
            match stream.reader.as_mut().and_then(Iterator::next).transpose()? {
                Some(batch) if batch.rows_count() > 0 => break batch,
                Some(_) => continue,
                None => stream.reader = None,
            }
            let Some((source, rows)) = stream.unread.next() else {
                stream.last = None;
                return Ok(());
            };
            stream.reader = Some(self.rewrite.read(&source, rows, &self.shape, batch_bytes)?);
        };
        self.streams[at].last = Some(self.key(&batch, batch.rows_count() - 1)?);
        self.bytes += batch.bytes();
        self.streams[at].loaded.push(batch);
        Ok(())
    }

    /// How many rows of each stream make the next segment. `bound` is the last key of the stream `lowest`. The cut is made where the
    /// first sort column changes, or else the second, and so on, unless that would leave more than half of the rows behind.
    fn counts_up_to(&self, bound: &Key, lowest: usize) -> Result<Vec<usize>> {
        let loaded_count = self.streams.iter().map(Stream::rows_count).sum::<usize>();
        for columns in 1..=bound.len() {
            let counts = self.counts_while(&|key| key[..columns] < bound[..columns])?;
            if 2 * counts.iter().sum::<usize>() >= loaded_count {
                return Ok(counts);
            }
        }
        let mut counts = self.counts_while(&|key| key <= bound)?;
        // So the merge advances even if the run is not sorted.
        counts[lowest] = self.streams[lowest].rows_count();
        Ok(counts)
    }

    /// For each stream, how many of its first rows have such a key.
    fn counts_while(&self, is_before: &dyn Fn(&Key) -> bool) -> Result<Vec<usize>> {
        let count_of = |stream: &Stream| -> Result<usize> {
            let mut count = 0;
            for batch in &stream.loaded {
                let (mut low, mut high) = (0, batch.rows_count() - 1);
                if is_before(&self.key(batch, high)?) {
                    count += batch.rows_count();
                    continue;
                }
                while low < high {
                    let middle = usize::midpoint(low, high);
                    (low, high) = if is_before(&self.key(batch, middle)?) { (middle + 1, high) } else { (low, middle) };
                }
                return Ok(count + low);
            }
            Ok(count)
        };
        self.streams.iter().map(count_of).collect()
    }

    fn key(&self, batch: &Batch, row: usize) -> Result<Key> {
        let mut key = Key::with_capacity(self.keys.len());
        for (at, ty, converter) in &self.keys {
            let value = cast(&batch.rows.column(*at).slice(row, 1), ty)?;
            key.push(converter.convert_columns(&[value])?.row(0).as_ref().to_vec());
        }
        Ok(key)
    }
}

impl Stream {
    fn rows_count(&self) -> usize {
        self.loaded.iter().map(Batch::rows_count).sum()
    }

    /// Takes the first rows away.
    fn take(&mut self, mut count: usize) -> Vec<Batch> {
        let mut taken = Vec::new();
        for batch in std::mem::take(&mut self.loaded) {
            let (all, first) = (batch.rows_count(), count.min(batch.rows_count()));
            taken.extend((first > 0).then(|| batch.slice(0, first)));
            self.loaded.extend((first < all).then(|| batch.slice(first, all - first)));
            count -= first;
        }
        taken
    }
}
