//! Reading a chunk at a snapshot: its segments and its delta, each followed by the reader's own staged rows.

use super::visible::Visible;
use crate::delta::series_index::{IndexScan, Listed, Selector};
use crate::delta::{BlockLookups, DeltaScan, DeltaView, ScanRequest};
use crate::error::{Result, StorageError};
use crate::store::Store;
use crate::store::private_segment::PrivateSegment;
use crate::store::spill::rows_under;
use arrow::array::RecordBatch;
use proto::bucket::Fetch;
use proto::{ColumnPredicate, CommitSeq, MovingBound, ReplicaId, ScanTally, SharedScan, SubTxn};
use segment::address::{Part, PartView};
use segment::projection::Projection;
use segment::{
    OpenSegment, OrderedRows, PAGE_ROWS, ReadAhead, SegmentScan, Selection, last_rows, selected, selected_in_order,
};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Smaller pieces of a chunk are not worth a reader each.
const PIECE_ROWS_MIN: usize = 8 * PAGE_ROWS;
/// A statement that reads so many addresses may take long to use them.
const MANY_ADDRESSES: usize = 2 * PAGE_ROWS;

/// The rows of one chunk, in no order across batches. Holds what it reads: dropping the chunk does not disturb it.
pub struct ChunkScan {
    chunk: ReplicaId,
    pub(super) projection: Projection,
    pub(super) predicates: Vec<ColumnPredicate>,
    pub(super) bound: Option<MovingBound>,
    shared: Option<Arc<SharedScan>>,
    snapshot: CommitSeq,
    batch_rows: usize,
    pub(super) tally: Arc<ScanTally>,
    pub(super) segments: VecDeque<SegmentPart>,
    current: Option<SegmentScan>,
    /// Some of the chunk's segments are in the bucket.
    reads_bucket: bool,
    ahead: ReadAhead,
    /// It has the segments instead, if the index of series serves the scan.
    pub(super) indexed: Option<Box<IndexScan>>,
    /// Last rows of series that are still to be returned.
    last: Option<RecordBatch>,
    pub(super) delta: Option<DeltaScan>,
    /// What indexes can do for its blocks.
    pub(super) lookups: Option<Box<BlockLookups>>,
    /// `Chunk::address_scans`, if it gives addresses.
    pin: Option<Arc<AtomicU64>>,
    rows_returned: usize,
}

/// A segment to be read.
#[derive(Clone)]
pub(in crate::store) struct SegmentPart {
    pub(in crate::store) segment: Arc<OpenSegment>,
    pub(in crate::store) view: PartView,
    /// Some rows of it; `None`: nobody has looked yet which may match.
    pub(in crate::store) selection: Option<Selection>,
    /// The last row of each series is all that is wanted of it.
    pub(in crate::store) last_only: bool,
}

impl SegmentPart {
    /// Which rows may match.
    pub(super) fn select(&self, predicates: &[ColumnPredicate], tally: &Arc<ScanTally>) -> Result<Selection> {
        Ok(self.shown(selected(&self.segment, predicates, tally)?, tally))
    }

    /// The same, and the rows of an index in the order of the bound, if one serves it.
    pub(super) fn select_in_order(
        &self,
        predicates: &[ColumnPredicate],
        bound: &MovingBound,
        tally: &Arc<ScanTally>,
    ) -> Result<(Selection, Option<OrderedRows>)> {
        let (selection, ordered) = selected_in_order(&self.segment, predicates, bound, tally)?;
        Ok((self.shown(selection, tally), ordered))
    }

    fn shown(&self, mut selection: Selection, tally: &ScanTally) -> Selection {
        selection.skip_hidden(&self.segment, &self.view);
        tally.segment(self.view.chunk, self.segment.record.number, !selection.rows.is_empty());
        selection
    }

    /// Leaves out the row groups whose metadata serves the reader. `false`: none is left.
    pub(super) fn offer(&mut self, request: &ScanRequest, projection: &Projection) -> Result<bool> {
        let (segment, tally) = (&self.segment, &request.tally);
        let sink = request.shared.as_ref().and_then(|shared| shared.sink.as_deref());
        let Some(sink) = sink.filter(|_| segment.record.seq_max <= request.snapshot.0) else { return Ok(true) };
        let declined = segment.offer(sink, &self.view, projection, tally);
        if declined.is_empty() {
            tally.segment(self.view.chunk, segment.record.number, false);
            tally.row_groups_skipped.add(segment.group_starts().len());
        } else if declined.len() < segment.group_starts().len() {
            let mut selection = self.select(&request.predicates, tally)?;
            selection.restrict(&declined);
            self.selection = Some(selection);
        }
        Ok(!declined.is_empty())
    }
}

impl Store {
    /// A chunk that got no rows yet has an empty scan.
    ///
    /// # Errors
    /// `ChunkDropped`; `SnapshotTooOld` when a merge left out rows it would see; `InDoubt` while a transaction that was prepared before a restart touches the chunk; `Damaged`
    /// with the segment's name, here or from the scan.
    pub fn scan(&self, request: ScanRequest) -> Result<ChunkScan, StorageError> {
        assert!(request.batch_rows > 0, "a batch has rows");
        let core = &self.core;
        core.check()?;
        let (mut parts, segments, selector, named, Visible { private, delta, mut hidden, key, sorted, pin, .. }) = loop {
            let mut visible = self.visible(&request)?;
            let named = core.named_rows(&request, &visible)?;
            let is_named = |number| named.as_ref().is_none_or(|rows| rows.contains_key(&Part::segment(number)));
            // The numbers of private segments may be given again.
            let time = visible.time.filter(|_| visible.private.is_empty());
            let selector = time.and_then(|time| Selector::of(&request, time, &core.series));
            let is_apart = |it: &mut PrivateSegment| !it.segment.record.may_match(it.layout.time, &request.predicates);
            let own_skipped = visible.private.extract_if(.., is_apart).collect::<Vec<_>>();
            let shown = visible.segments.iter().filter(|it| !visible.hidden.covers(it) && is_named(it.record.number));
            let (mut in_range, skipped) =
                shown.partition::<Vec<_>, _>(|it| it.record.may_match(visible.time, &request.predicates));
            let nearest = match selector {
                Some(_) => Some(Vec::new()),
                None => core.nearest_parts(&mut in_range, &request, &visible)?,
            };
            let Some(nearest) = nearest else { continue };
            let wanted = in_range.into_iter().chain(visible.private.iter().map(|private| &private.segment));
            let opened = core.open_segments(request.chunk, wanted, &request.tally)?;
            if let Some(opened) = opened {
                for segment in skipped.into_iter().chain(own_skipped.iter().map(|private| &private.segment)) {
                    request.tally.segment(request.chunk, segment.record.number, false);
                    request.tally.rows_skipped_by_statistics.add(segment.record.rows as usize);
                }
                break (nearest, opened, selector, named, visible);
            }
        };
        if parts.is_empty() && segments.is_empty() && delta.is_empty() {
            request.tally.chunk(request.chunk, false);
            // It makes no batch, and only `best_first` asks for a column.
            let bound =
                request.columns.iter().filter(|it| request.bound.as_ref().is_some_and(|bound| bound.column == it.id));
            let projection = Projection::new(bound.cloned().collect());
            return Ok(ChunkScan::new(request, projection, pin));
        }
        let mut projection = Projection::new(request.columns.clone());
        for (private, open) in private.iter().zip(&segments[segments.len() - private.len()..]) {
            if let Some(own) = request.txn.filter(|own| private.sub_max >= own.until) {
                let later = rows_under(request.chunk, open, &(own.until..SubTxn(u32::MAX)))?;
                *Arc::make_mut(hidden.own.get_or_insert_default()).entry(private.part()).or_default() |= later;
            }
        }
        for segment in segments {
            let view = hidden.view(Part::segment(segment.record.number));
            let selection = named.as_ref().map(|rows| Selection::at(rows.get(&view.part).into_iter().flatten()));
            let mut part = SegmentPart { segment, view, selection, last_only: false };
            if part.offer(&request, &projection)? {
                parts.push(part);
            }
        }
        parts.retain(|part| {
            part.last_only || part.selection.as_ref().is_none_or(|selection| !selection.rows.is_empty())
        });
        let mut views = delta.iter().filter_map(|block| DeltaView::at(block, request.snapshot)).collect::<Vec<_>>();
        if let Some(named) = &named {
            views.retain_mut(|view| view.keep(named));
        }
        if request.reads_ctids() {
            projection.ctids = core.ctids_of(&request, &parts, &views)?;
        }
        let has_conditions = !request.predicates.is_empty() || request.bound.is_some();
        let indexers = (has_conditions && !views.is_empty() && key.is_none() && selector.is_none())
            .then(|| core.indexing.indexers_of(request.chunk));
        let queue = &core.indexing.queue;
        let lookups = indexers.flatten().and_then(|all| BlockLookups::new(&all, sorted, &request, &views, queue));
        if let Some(lookups) = &lookups {
            lookups.narrow(&mut views, &request);
        }
        let (own, mut listed) = (hidden.own.as_deref(), Listed::default());
        let delta = DeltaScan::new(views, &request, &projection, key, own, selector.as_ref(), &mut listed)?;
        let reads_bucket = parts.iter().any(|part| part.segment.is_in_bucket());
        let indexed = selector.map(|selector| {
            let segments = std::mem::take(&mut parts).into_iter().map(|part| (part.segment, part.view)).collect();
            Box::new(IndexScan::new(selector, segments, &request, &projection, listed))
        });
        request.tally.chunk(request.chunk, delta.is_some());
        Ok(ChunkScan {
            segments: parts.into(),
            reads_bucket,
            indexed,
            delta,
            lookups: lookups.map(Box::new),
            ..ChunkScan::new(request, projection, pin)
        })
    }
}

impl ChunkScan {
    /// It has no rows yet.
    fn new(request: ScanRequest, projection: Projection, pin: Option<Arc<AtomicU64>>) -> ChunkScan {
        ChunkScan {
            chunk: request.chunk,
            segments: VecDeque::new(),
            projection,
            predicates: request.predicates,
            bound: request.bound,
            shared: request.shared,
            snapshot: request.snapshot,
            batch_rows: request.batch_rows,
            tally: request.tally,
            current: None,
            reads_bucket: false,
            ahead: ReadAhead::default(),
            last: None,
            indexed: None,
            delta: None,
            lookups: None,
            pin,
            rows_returned: 0,
        }
    }

    /// What the next batch needs from the bucket. A reader that asks gets an empty batch between segments, so that it can ask again.
    pub fn awaited(&mut self) -> Option<Fetch> {
        self.reads_bucket.then_some(())?;
        if let Some(indexed) = &mut self.indexed {
            return indexed.awaited();
        }
        self.ahead.awaited(self.segments.iter_mut(), |part| {
            (part.segment.is_in_bucket() && !part.last_only).then_some(())?;
            // An error comes again when the segment is read.
            let rows = part.selection.take().or_else(|| part.select(&self.predicates, &self.tally).ok())?;
            part.segment.fetch_rows(part.selection.insert(rows), &self.projection, self.snapshot, &self.tally)
        })
    }

    /// The same rows in at most so many pieces of about the same size, for as many readers; in fewer when there are few rows.
    ///
    /// # Errors
    /// When directories or bloom filters of segments cannot be read.
    pub fn pieces(self, most: usize) -> Result<Vec<ChunkScan>> {
        self.cut(most, PIECE_ROWS_MIN)
    }

    pub(in crate::store) fn cut(mut self, most: usize, rows_min: usize) -> Result<Vec<ChunkScan>> {
        assert!(self.current.is_none() && self.last.is_none(), "it was not read from");
        // Each reader of a selector would have to put the same series together.
        if most < 2 || self.indexed.is_some() {
            return Ok(vec![self]);
        }
        let (mut quick, segments) = self.segments.into_iter().partition::<VecDeque<_>, _>(|part| part.last_only);
        self.segments = segments;
        let mut rows = self.delta.as_ref().map_or(0, DeltaScan::rows_count);
        for part in &mut self.segments {
            let selection = part.selection.take().map_or_else(|| part.select(&self.predicates, &self.tally), Ok)?;
            rows += selection.rows_count();
            part.selection = Some(selection);
        }
        let count = (rows / rows_min).clamp(1, most);
        let mut pieces = Vec::with_capacity(count);
        for number in 1..count {
            pieces.push(self.split_off(rows * number / count - rows * (number - 1) / count));
        }
        self.segments.append(&mut quick);
        pieces.push(self);
        Ok(pieces)
    }

    pub(super) fn is_cached(&self) -> bool {
        !self.shared.as_ref().is_some_and(|shared| shared.bypasses_page_cache)
    }

    pub(super) fn without_rows(&self) -> ChunkScan {
        ChunkScan {
            chunk: self.chunk,
            projection: self.projection.clone(),
            predicates: self.predicates.clone(),
            bound: self.bound.clone(),
            shared: self.shared.clone(),
            snapshot: self.snapshot,
            batch_rows: self.batch_rows,
            tally: Arc::clone(&self.tally),
            segments: VecDeque::new(),
            current: None,
            reads_bucket: self.reads_bucket,
            ahead: ReadAhead::default(),
            last: None,
            indexed: None,
            delta: None,
            lookups: None,
            pin: self.pin.clone(),
            rows_returned: 0,
        }
    }

    /// About the first `rows` that were selected.
    fn split_off(&mut self, rows: usize) -> ChunkScan {
        let (mut first, mut left) = (self.without_rows(), rows);
        while left > 0 {
            if let Some(part) = self.segments.front_mut() {
                let all = part.selection.as_mut().expect("rows were selected");
                let selection = all.take(left);
                left = left.saturating_sub(selection.rows_count());
                let (segment, view) = (Arc::clone(&part.segment), part.view.clone());
                if all.rows.is_empty() {
                    self.segments.pop_front();
                }
                if !selection.rows.is_empty() {
                    let selection = Some(selection);
                    first.segments.push_back(SegmentPart { segment, view, selection, last_only: false });
                }
            } else {
                first.delta = self.delta.as_mut().map(|delta| delta.split_off(left));
                break;
            }
        }
        first
    }

    fn next_segment_batch(&mut self) -> Option<Result<RecordBatch>> {
        if let Some(indexed) = &mut self.indexed {
            return indexed.next();
        }
        loop {
            if let Some(rows) = self.last.take() {
                let count = rows.num_rows().min(self.batch_rows);
                self.last = (count < rows.num_rows()).then(|| rows.slice(count, rows.num_rows() - count));
                return Some(Ok(rows.slice(0, count)));
            }
            if let Some(batch) = self.current.as_mut().and_then(|scan| scan.next()) {
                return Some(batch);
            }
            self.current = None;
            if !self.segments.is_empty() && !self.ahead.may_begin() {
                return Some(Ok(RecordBatch::new_empty(Arc::clone(&self.projection.schema))));
            }
            let mut part = self.segments.pop_front()?;
            let (projection, batch_rows) = (self.projection.clone(), self.batch_rows);
            if part.last_only {
                match last_rows(&part.segment, &projection, &self.tally) {
                    Ok(None) => {}
                    Ok(Some(rows)) => {
                        self.tally.segment(part.view.chunk, part.segment.record.number, true);
                        self.last = Some(rows);
                        continue;
                    }
                    Err(error) => return Some(Err(error)),
                }
            }
            let selection = part.selection.take().map_or_else(|| part.select(&self.predicates, &self.tally), Ok);
            let scan = selection.and_then(|mut rows| {
                let SegmentPart { segment, mut view, .. } = part;
                rows.bridge_gaps(&mut view);
                let (predicates, tally) = (&self.predicates, Arc::clone(&self.tally));
                let scan =
                    SegmentScan::of(segment, view, projection, predicates, rows, self.snapshot, batch_rows, tally)?;
                let scan = if self.is_cached() { scan } else { scan.uncached() };
                let ranges = self.shared.as_ref().and_then(|shared| shared.ranges.get());
                Ok(scan.within(self.bound.as_ref()).filtered(ranges.map_or(&[], Vec::as_slice)))
            });
            match scan {
                Ok(scan) => self.current = Some(scan),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

impl Iterator for ChunkScan {
    type Item = Result<RecordBatch, StorageError>;

    /// Batches are empty only under a `PredicateKind::Test`, or for a caller of `awaited`. After an error the scan is over.
    fn next(&mut self) -> Option<Self::Item> {
        let has_test = self.predicates.iter().any(|predicate| matches!(predicate.kind, proto::PredicateKind::Test(_)));
        loop {
            let batch = self.next_segment_batch().or_else(|| self.delta.as_mut()?.next())?;
            match &batch {
                Ok(rows) if rows.num_rows() == 0 && !has_test && !self.ahead.is_paused() => continue,
                Ok(rows) => {
                    self.rows_returned += rows.num_rows();
                    if let Some(pin) = self.pin.as_ref().filter(|_| self.rows_returned >= MANY_ADDRESSES) {
                        pin.fetch_max(self.snapshot.0.saturating_add(1), Ordering::Relaxed);
                    }
                }
                Err(_) => {
                    self.segments.clear();
                    self.current = None;
                    self.indexed = None;
                    self.last = None;
                    self.delta = None;
                }
            }
            return Some(batch);
        }
    }
}
