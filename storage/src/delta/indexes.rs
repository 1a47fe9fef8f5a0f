//! The indexes of unsealed rows. Each block has its own, in memory, which goes when the block does.
//!
//! Most blocks are sealed before anybody searches them. So a block gets an index only after a scan has missed it, and from the store's
//! thread for indexes, because computing its keys can take far longer than that scan. It counts against the budget of the dictionaries.

use super::budget::{Budget, Charge};
use super::column::Positions;
use super::rows::{DeltaRows, IndexSlot};
use super::view::DeltaView;
use crate::delta::{Intakes, ScanRequest, threshold};
use arrow::datatypes::DataType;
use crossbeam::channel::Sender;
use parking_lot::Mutex;
use proto::{ColumnId, KeyPart, MovingBound, ScanTally, SortKey};
use segment::{Indexer, Lookups, OrderedRows, SortedIndex, index_in_memory};
use std::ops::Range;
use std::sync::{Arc, Weak};

/// Smaller blocks are quicker to test than to search: by plain columns, and by other conditions.
const PLAIN_ROWS_MIN: usize = threshold(1024, 4);
const COMPUTED_ROWS_MIN: usize = threshold(32, 4);
/// No index is added while more than one part in so many of the budget is used.
const BUDGET_PART: usize = 2;

/// The indexes that scans have missed.
pub struct IndexQueue {
    missed: Mutex<Vec<(Weak<DeltaRows>, Arc<Indexer>)>>,
    wake: Sender<()>,
}

impl IndexQueue {
    pub fn new(wake: Sender<()>) -> IndexQueue {
        IndexQueue { missed: Mutex::default(), wake }
    }

    /// Builds them, as long as `goes_on`.
    pub fn build(&self, intakes: &Intakes, goes_on: impl Fn() -> bool) {
        let missed = std::mem::take(&mut *self.missed.lock());
        for (rows, indexer) in missed.into_iter().take_while(|_| goes_on()) {
            if let Some(rows) = rows.upgrade() {
                rows.add_index(&indexer, &intakes.budget);
            }
        }
    }
}

impl DeltaRows {
    fn add_index(&self, indexer: &Indexer, budget: &Arc<Budget>) {
        if budget.used() > budget.max / BUDGET_PART {
            return;
        }
        let column = |id: ColumnId, rows: Range<u32>| Some(self.column(id)?.at(&Positions::Range(rows)).plain());
        let Ok(index) = index_in_memory(indexer, self.len() as u32, &column) else { return };
        let mut charge = Charge::new(budget);
        charge.resize(index.bytes() as usize);
        if let Some(slot) = self.indexes.lock().iter_mut().find(|slot| slot.key == indexer.key) {
            slot.index = Some((Arc::new(index), charge));
        }
    }
}

/// What the indexes of a chunk can do for the blocks of one scan.
pub struct BlockLookups {
    indexers: Vec<Arc<Indexer>>,
    lookups: Lookups,
    queue: Arc<IndexQueue>,
    tally: Arc<ScanTally>,
}

impl BlockLookups {
    /// `None` if that is nothing. Rows mostly arrive in the order of the `sorted` column, or have other means to be found by it.
    pub fn new(
        indexers: &[Arc<Indexer>],
        sorted: Option<ColumnId>,
        request: &ScanRequest,
        views: &[DeltaView],
        queue: &Arc<IndexQueue>,
    ) -> Option<BlockLookups> {
        let is_useful = |indexer: &&Arc<Indexer>| match indexer.key.parts[..] {
            [KeyPart::Column(column)] => Some(column) != sorted,
            // The dictionary of the series answers a selector for all blocks at once.
            [KeyPart::Labels(_)] => false,
            _ => true,
        };
        let indexers = indexers.iter().filter(is_useful).cloned().collect::<Vec<_>>();
        let rows_count = views.iter().map(DeltaView::len).max().filter(|_| !indexers.is_empty())?;
        let keys = indexers.iter().map(|indexer| &indexer.key).collect::<Vec<_>>();
        let lookups = Lookups::new(&keys, &request.predicates, request.bound.as_ref(), rows_count);
        let (queue, tally) = (Arc::clone(queue), Arc::clone(&request.tally));
        (!lookups.is_empty()).then_some(BlockLookups { indexers, lookups, queue, tally })
    }

    /// Leaves each view with the rows that its indexes select.
    pub fn narrow(&self, views: &mut [DeltaView], request: &ScanRequest) {
        for view in views.iter_mut().filter(|view| view.is_whole() && view.block.rows.may_match(&request.predicates)) {
            let before = view.len();
            if let Some(found) = self.lookups.select(&|at| self.index(&view.block.rows, at), before, &self.tally) {
                view.positions = Positions::of(found.into_iter().flatten().collect());
                self.tally.memory_rows.add(before - view.len());
                self.tally.memory_rows_skipped.add(before - view.len());
            }
        }
    }

    /// The rows of the view's block in the order of the bound. If that is of a column, it is read as `ty`.
    pub fn ordered(&self, view: &DeltaView, bound: &MovingBound, ty: &DataType) -> Option<OrderedRows> {
        let rows = &view.block.rows;
        rows.data_type(bound.column).is_none_or(|stored| SortKey::is_kept(stored, ty)).then_some(())?;
        self.lookups.ordered(&|at| self.index(rows, at), bound, view.len(), &self.tally)
    }

    fn index(&self, rows: &Arc<DeltaRows>, at: usize) -> Option<Arc<SortedIndex>> {
        let indexer = &self.indexers[at];
        let rows_min = if indexer.is_plain() { PLAIN_ROWS_MIN } else { COMPUTED_ROWS_MIN };
        (rows.len() >= rows_min).then_some(())?;
        let mut slots = rows.indexes.lock();
        if let Some(slot) = slots.iter().find(|slot| slot.key == indexer.key) {
            return slot.index.as_ref().map(|(index, _)| Arc::clone(index));
        }
        slots.push(IndexSlot { key: indexer.key.clone(), index: None });
        self.queue.missed.lock().push((Arc::downgrade(rows), Arc::clone(indexer)));
        self.queue.wake.try_send(()).ok();
        None
    }
}

impl DeltaView {
    /// Whether the row at this position of the block is still to be read, and not hidden.
    pub fn has_row(&self, row: u32) -> bool {
        let is_left = match &self.positions {
            Positions::Range(range) => range.contains(&row),
            Positions::List(list) => list.values().binary_search(&row).is_ok(),
        };
        is_left && !self.hidden.contains(row)
    }

    /// The same with only these of its rows, which ascend.
    pub fn with_rows(&self, rows: Vec<u32>) -> DeltaView {
        DeltaView { positions: Positions::of(rows), ..self.clone() }
    }

    /// The same without these rows, which ascend.
    pub fn without_rows(&self, rows: &[u32]) -> DeltaView {
        self.with_rows(self.positions.iter().filter(|row| rows.binary_search(row).is_err()).collect())
    }
}
