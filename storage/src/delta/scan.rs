//! Reading the blocks of a delta. The rows that are left of small or filtered blocks are gathered into larger batches.

use super::column::{Column, Form, Positions};
use super::dictionary::SharedEntries;
use super::filter::Filter;
use super::lookup::KeyLookup;
use super::selected::SelectedKeys;
use super::view::DeltaView;
use super::{last_rows, metadata};
use crate::delta::ScanRequest;
use crate::delta::series_index::{Listed, Selector};
use crate::redo::RowSet;
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::datatypes::DataType;
use proto::{ColumnId, ColumnPredicate, LastPoint, MovingBound, PredicateKind, RankedParts, ReplicaId, ScanTally};
use segment::address::is_address;
use segment::projection::{Projection, ScanColumn, is_coded};
use segment::{PAGE_ROWS, SegmentScan};
use std::collections::VecDeque;
use std::sync::Arc;
use wal::error::Result;

/// The engine does some work for each entry of a dictionary. It gets plain texts if there are more entries for each row.
const ENTRIES_PER_ROW_MAX: usize = 4;
/// Rows wait for more until they fill this part of a batch.
const GATHERED_PART: usize = 4;
/// A batch ends, empty or not, once so many rows have been filtered for it. The reader can then be interrupted.
pub(super) const FILTERED_ROWS_MAX: usize = 128 << 10;
/// The parts with which a best-first scan begins a block. Together they are a page.
const FIRST_PARTS_ROWS: [usize; 2] = [PAGE_ROWS / 8, PAGE_ROWS / 8 * 7];

pub struct DeltaScan {
    reader: Arc<Reader>,
    views: VecDeque<DeltaView>,
    /// It has yet to be applied.
    last_point: Option<LastPoint>,
}

/// What the pieces of a scan share.
struct Reader {
    chunk: ReplicaId,
    projection: Projection,
    filter: Filter,
    keys: Option<SelectedKeys>,
    bound: Option<MovingBound>,
    /// Some predicate names its values. The indexes that find them serve only whole blocks.
    has_keys: bool,
    entries: SharedEntries,
    batch_rows: usize,
    tally: Arc<ScanTally>,
}

impl DeltaScan {
    /// `own` has the rows that the reader's transaction hides. `None`: no row is left to read.
    ///
    /// # Errors
    /// When the rows cannot be put in order by their keys.
    pub fn new(
        mut views: Vec<DeltaView>,
        request: &ScanRequest,
        projection: &Projection,
        key: Option<KeyLookup>,
        own: Option<&RowSet>,
        selector: Option<&Selector>,
        listed: &mut Listed,
    ) -> Result<Option<DeltaScan>> {
        if views.is_empty() {
            return Ok(None);
        }
        let (tally, all_count) = (Arc::clone(&request.tally), views.iter().map(DeltaView::len).sum::<usize>());
        views.retain(|view| view.block.rows.may_match(&request.predicates));
        if let Some(mut key) = key {
            for view in &mut views {
                if key.pays(&view.block.rows)
                    && let Some(found) = key.positions(&view.block.rows, view.block.withdrawn())?
                {
                    view.positions = Positions::of(found);
                }
            }
        }
        if let Some(own) = own {
            views.iter_mut().for_each(|view| view.hide(own));
        }
        views.retain(|view| !view.positions.is_empty());
        if let Some(sink) = request.shared.as_ref().and_then(|shared| shared.sink.as_deref()) {
            tally.rows_from_metadata.add(metadata::offer(&mut views, request.chunk, projection, sink)?);
        }
        let keys = selector.map(|selector| SelectedKeys::new(selector, &views));
        let mut filter = Filter::new(&request.predicates, &views, keys.as_ref());
        views.retain(|view| filter.may_match(view));
        if let Some((keys, selector)) = keys.as_ref().zip(selector.filter(|selector| selector.is_listing)) {
            keys.list(selector, &mut views, &filter, listed);
            filter.rows_count = views.iter().map(DeltaView::len).sum();
        }
        tally.memory_rows.add(all_count);
        tally.memory_rows_skipped.add(all_count - views.iter().map(DeltaView::len).sum::<usize>());
        let reader = Reader {
            chunk: request.chunk,
            projection: projection.clone(),
            filter,
            keys,
            bound: request.bound.clone(),
            has_keys: selector.is_some()
                || request.predicates.iter().any(|it| matches!(it.kind, PredicateKind::OneOf(_))),
            entries: SharedEntries::default(),
            batch_rows: request.batch_rows,
            tally,
        };
        let last_point = request.last_point.clone().filter(|_| selector.is_none());
        Ok((!views.is_empty()).then(|| DeltaScan { reader: Arc::new(reader), views: views.into(), last_point }))
    }

    pub fn rows_count(&self) -> usize {
        self.views.iter().map(DeltaView::len).sum()
    }

    /// Takes about the first `rows` away.
    pub fn split_off(&mut self, mut rows: usize) -> DeltaScan {
        let mut views = Vec::new();
        while rows > 0
            && let Some(view) = self.views.pop_front()
        {
            rows = rows.saturating_sub(view.len());
            views.push(view);
        }
        self.with_views(views)
    }

    /// Takes the views away for which `of_view` gives something. Their rows count as skipped until they are in a `portion`.
    pub fn take_with<T>(&mut self, of_view: impl Fn(&DeltaView) -> Option<T>) -> Vec<(DeltaView, T)> {
        let mut taken = Vec::new();
        for view in std::mem::take(&mut self.views) {
            match of_view(&view) {
                Some(found) => taken.push((view, found)),
                None => self.views.push_back(view),
            }
        }
        self.reader.tally.memory_rows_skipped.add(taken.iter().map(|(view, _)| view.len()).sum());
        taken
    }

    /// A scan of some views from `take_ranked` or `take_with`.
    pub fn portion(&self, views: Vec<DeltaView>) -> DeltaScan {
        self.reader.tally.memory_rows_skipped.subtract(views.iter().map(DeltaView::len).sum());
        self.with_views(views)
    }

    fn with_views(&self, views: Vec<DeltaView>) -> DeltaScan {
        DeltaScan { reader: Arc::clone(&self.reader), views: views.into(), last_point: self.last_point.clone() }
    }

    /// Takes all rows away for a best-first scan. Rows mostly ascend, so the first large block of each rank
    /// begins with small parts at its better end.
    pub fn take_ranked(
        &mut self,
        bound: &MovingBound,
        ty: &DataType,
        predicates: &[ColumnPredicate],
    ) -> RankedParts<DeltaView> {
        // The rows count as skipped until they are in a `portion`.
        self.reader.tally.memory_rows_skipped.add(self.rows_count());
        let mut ranked = Vec::with_capacity(self.views.len());
        let (mut views, mut split_rank) = (Vec::from(std::mem::take(&mut self.views)), None);
        // Among blocks of one rank, further sort keys mostly grow with the time too.
        if bound.order.descending && self.last_point.is_none() && self.reader.filter.rows_count > PAGE_ROWS {
            views.reverse();
        }
        for mut view in views {
            let Some(rank) = view.rank(bound, ty, predicates) else { continue };
            let stays_whole = self.reader.has_keys || split_rank.as_ref() == Some(&rank);
            for count in FIRST_PARTS_ROWS {
                if view.len() <= count || stays_whole {
                    break;
                }
                split_rank = Some(rank.clone());
                let (all, rest) = (view.len(), view.len() - count);
                let (first, rest) = if bound.order.descending { (rest..all, 0..rest) } else { (0..count, count..all) };
                ranked.push((rank.clone(), DeltaView { positions: view.positions.slice(first), ..view.clone() }));
                view.positions = view.positions.slice(rest);
            }
            ranked.push((rank, view));
        }
        RankedParts::new(bound, ranked)
    }

    /// The rows of the next batch.
    fn gather(&mut self) -> Vec<DeltaView> {
        let (reader, mut parts, mut rows, mut bytes) = (&self.reader, Vec::<DeltaView>::new(), 0, 0);
        let mut filtered = 0;
        while filtered < FILTERED_ROWS_MAX
            && rows <= reader.batch_rows / GATHERED_PART
            && bytes < SegmentScan::BATCH_BYTES
            && let Some(mut view) = self.views.pop_front()
        {
            filtered += if view.is_selected { 0 } else { view.len() };
            reader.select(&mut view);
            if view.positions.is_empty() {
                continue;
            }
            if parts.first().is_some_and(|first| !reader.are_alike(first, &view)) {
                self.views.push_front(view);
                break;
            }
            let count = view.len().min(reader.batch_rows - rows);
            if count < view.len() {
                self.views.push_front(DeltaView { positions: view.positions.slice(count..view.len()), ..view.clone() });
                view.positions = view.positions.slice(0..count);
            }
            rows += count;
            bytes += view.block.rows.plain_bytes * count / view.block.rows.len();
            parts.push(view);
        }
        parts
    }
}

impl Iterator for DeltaScan {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Result<RecordBatch>> {
        if let Some(last_point) = self.last_point.take() {
            let reader = &self.reader;
            let select = |view: &mut DeltaView| reader.select(view);
            let skipped = last_rows::skip_older(self.views.make_contiguous(), &last_point, &reader.filter, select);
            reader.tally.memory_rows_skipped.add(skipped);
            self.views.retain(|view| !view.positions.is_empty());
            self.views.iter_mut().for_each(select);
            self.views.retain(|view| !view.positions.is_empty());
            let before = self.rows_count();
            last_rows::keep(self.views.make_contiguous(), &last_point);
            self.reader.tally.memory_rows_skipped.add(before - self.rows_count());
        }
        let parts = self.gather();
        match parts.is_empty() {
            true => {
                (!self.views.is_empty()).then(|| Ok(RecordBatch::new_empty(Arc::clone(&self.reader.projection.schema))))
            }
            false => Some(self.reader.read(&parts)),
        }
    }
}

impl Reader {
    fn select(&self, view: &mut DeltaView) {
        if !view.is_selected {
            let before = view.len();
            self.bound.iter().filter(|_| !self.has_keys).for_each(|bound| view.keep_within(bound));
            (view.positions, view.is_selected) = (self.filter.select(view), true);
            self.bound.iter().filter(|_| self.has_keys).for_each(|bound| view.keep_within(bound));
            self.tally.memory_rows_skipped.add(before - view.len());
        }
    }

    fn are_alike(&self, a: &DeltaView, b: &DeltaView) -> bool {
        self.projection
            .columns
            .iter()
            .all(|column| a.block.rows.data_type(column.id) == b.block.rows.data_type(column.id))
    }

    fn read(&self, parts: &[DeltaView]) -> Result<RecordBatch> {
        let rows = parts.iter().map(DeltaView::len).sum();
        self.projection.batch(rows, |at| self.array(parts, &self.projection.columns[at]))
    }

    /// `None` if the rows are older than the column.
    fn array(&self, parts: &[DeltaView], wanted: &ScanColumn) -> Option<ArrayRef> {
        let column = match parts {
            [only] => self.column(only, wanted.id)?,
            _ => {
                let columns = parts.iter().map(|part| self.column(part, wanted.id)).collect::<Option<Vec<_>>>()?;
                Column::concatenated(&columns.iter().collect::<Vec<_>>())
            }
        };
        let keys = self.keys.as_ref().filter(|keys| keys.column == wanted.id);
        if let Some(encoded) = keys.and_then(|keys| keys.encoded(&column)) {
            return Some(encoded);
        }
        let pays = column.dictionary().is_some_and(|all| all.len() <= self.filter.rows_count * ENTRIES_PER_ROW_MAX);
        Some(if pays && is_coded(wanted.field.data_type()) { column.encoded(&self.entries) } else { column.plain() })
    }

    fn column(&self, view: &DeltaView, id: ColumnId) -> Option<Column> {
        if !is_address(id) {
            return Some(view.block.rows.column(id)?.at(&view.positions));
        }
        let positions = Int64Array::from_iter_values(view.positions.iter().map(i64::from));
        Some(Column::new(view.block.address_column(self.chunk, id, &positions, &self.projection.ctids)?, Form::Plain))
    }
}
