//! A scan for the first rows in the order of one column, or of a value that an index has computed.
//! Its streams share a queue, which hands out the parts with the best
//! statistics first and ends when none can beat the bound. Rows still leave in any order.
//!
//! A sort with a limit moves the bound (`sort::top_rows`), or an aggregate does (`aggregate::bounds`).

use super::sort::top_rows::{NumericBound, SortBound};
use crate::indexes::Recipe;
use crate::store::{ChunkPortions, ChunkRequest, ChunkRows, ChunkStore, ready_rows};
use arrow::array::RecordBatch;
use datafusion::common::{Result, ScalarValue};
use functions::error::raise;
use parking_lot::{Mutex, MutexGuard};
use proto::{ColumnPredicate, MovingBound, Portion, PredicateKind, Rank, RankedParts, ReplicaId, Scalar, SortKey};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// An open chunk holds its files. With so many, the best of them is read before another is opened.
const OPEN_CHUNKS_MAX: usize = 16;
/// One stream reads so many portions by itself. Most scans end within them.
const PORTIONS_ALONE_MIN: usize = 4;
/// The others join it after so many even if there is no bound yet.
const PORTIONS_ALONE_MAX: usize = 16;
/// A batch is split for a sort if it has so many times the rows that the sort wants.
const SPLIT_FACTOR: usize = 8;

/// The side of a [`MovingBound`] that operators move.
#[derive(Debug, Clone)]
pub(crate) struct Bound {
    pub rows: MovingBound,
    /// Where the scan's predicates begin in this order, so that the store can test both ends at once.
    start: Option<Scalar>,
    /// It has computed the values, unless they are those of a column.
    recipe: Option<Arc<Recipe>>,
}

impl Bound {
    pub fn new(rows: MovingBound, predicates: &[ColumnPredicate]) -> Bound {
        let start = predicates.iter().filter(|it| it.column == rows.column).find_map(|it| match &it.kind {
            PredicateKind::Range { max, .. } if rows.order.descending => max.clone(),
            PredicateKind::Range { min, .. } => min.clone(),
            _ => None,
        });
        Bound { rows, start, recipe: None }
    }

    pub fn computed(rows: MovingBound, recipe: Arc<Recipe>) -> Bound {
        Bound { rows, start: None, recipe: Some(recipe) }
    }

    /// No value after `last` is wanted. It has the column's type, and NULL moves nothing.
    pub fn move_to(&self, last: &ScalarValue) -> Result<()> {
        if let Some(recipe) = &self.recipe {
            let key = recipe.kept(&last.to_array()?).and_then(|kept| SortKey::of(&kept, 0));
            self.rows.move_to(self.rows.rank(key), None);
            return Ok(());
        }
        let descending = self.rows.order.descending;
        let kind = match (last, crate::parameter::scalar(last)) {
            (ScalarValue::BinaryView(_) | ScalarValue::Decimal128(..), _) => {
                Some(PredicateKind::Test(Arc::new(NumericBound { last: last.clone(), is_upper: !descending })))
            }
            (_, None) => None,
            (_, Some(Scalar::Float(value))) if value.is_nan() => None,
            (_, min) if descending => Some(PredicateKind::Range { min, max: self.start.clone() }),
            (_, max) => Some(PredicateKind::Range { min: self.start.clone(), max }),
        };
        self.rows.move_to(self.rows.rank(SortKey::of(&last.to_array()?, 0)), kind);
        Ok(())
    }
}

pub(crate) struct BestFirstQueue {
    pub bound: Bound,
    sort: Option<SortBound>,
    chunks: Mutex<Chunks>,
    portions_count: AtomicUsize,
    /// Held by the stream that reads alone.
    pub alone: Arc<tokio::sync::Mutex<()>>,
}

struct Chunks {
    closed: RankedParts<ReplicaId>,
    open: RankedParts<ChunkPortions>,
}

impl BestFirstQueue {
    pub fn new(bound: Bound, sort: Option<SortBound>, chunks: Vec<(Rank, ReplicaId)>) -> BestFirstQueue {
        let chunks = Chunks { closed: RankedParts::new(&bound.rows, chunks), open: RankedParts::new(&bound.rows, []) };
        let (portions_count, alone) = Default::default();
        BestFirstQueue { bound, sort, chunks: Mutex::new(chunks), portions_count, alone }
    }

    /// Learns what the sort has found since the last call.
    pub fn renew(&self) -> Result<()> {
        self.sort.as_ref().map_or(Ok(()), |sort| sort.renew(&self.bound))
    }

    /// Whether all streams may read now.
    pub fn is_shared(&self) -> bool {
        let alone_count = if self.bound.rows.is_set() { PORTIONS_ALONE_MIN } else { PORTIONS_ALONE_MAX };
        self.portions_count.load(Ordering::Relaxed) > alone_count
    }

    /// The next rows to be read. There are none after a step that has only opened a part.
    pub fn take(&self, store: &dyn ChunkStore, template: &ChunkRequest, streams: usize) -> Result<Option<ChunkRows>> {
        let mut chunks = self.chunks.lock();
        let is_full = chunks.open.wanted_count() >= OPEN_CHUNKS_MAX;
        let goes_on = is_full || chunks.open.best().zip(chunks.closed.best()).is_some_and(|(open, new)| open <= new);
        let closed = if goes_on { None } else { chunks.closed.pop() };
        let open = if closed.is_none() { chunks.open.pop() } else { None };
        let step = || -> Result<_> {
            let mut portions = match (open, closed) {
                (Some(portions), _) => portions,
                (None, Some(chunk)) => store.best_first(template.of_chunk(chunk).map_err(raise)?).map_err(raise)?,
                (None, None) => return Ok(None),
            };
            let portion = portions.next().transpose().map_err(raise)?;
            Ok(Some((portion.unwrap_or(Portion { rows: None, rest: None }), portions)))
        };
        // A step may wait for the disk. But a stream that found the queue empty meanwhile would end.
        let is_plenty = chunks.open.wanted_count() + chunks.closed.wanted_count() >= streams;
        let stepped = if is_plenty { MutexGuard::unlocked(&mut chunks, step) } else { step() };
        let Some((Portion { rows, rest }, portions)) = stepped? else {
            // Another stream may have moved the bound past all open chunks.
            return Ok(chunks.closed.best().map(|_| no_rows()));
        };
        if let Some(rest) = rest {
            chunks.open.push(rest, portions);
        }
        self.portions_count.fetch_add(usize::from(rows.is_some()), Ordering::Relaxed);
        Ok(Some(rows.unwrap_or_else(no_rows)))
    }

    /// Stored rows mostly ascend. A sort that first gets the better end of a batch rejects the rest with one comparison.
    pub fn split(&self, batch: &RecordBatch) -> Option<[RecordBatch; 2]> {
        let count = self.sort.as_ref()?.rows_count.saturating_add(1);
        let rest = (count <= batch.num_rows() / SPLIT_FACTOR).then(|| batch.num_rows() - count)?;
        Some(match self.bound.rows.order.descending {
            true => [batch.slice(rest, count), batch.slice(0, rest)],
            false => [batch.slice(0, count), batch.slice(count, rest)],
        })
    }
}

/// Ranks chunks by the `times` that they have in the bound's column, where that is known.
pub(crate) fn ranked_chunks(
    chunks: &[ReplicaId],
    bound: &MovingBound,
    times: impl Fn(ReplicaId) -> Option<(i64, i64)>,
) -> Vec<(Rank, ReplicaId)> {
    let first = |(min, max)| SortKey::integer(if bound.order.descending { max } else { min });
    let mut ranked = chunks.iter().map(|chunk| (bound.rank(times(*chunk).map(first)), *chunk)).collect::<Vec<_>>();
    // Only the time is known of a closed chunk. Other columns often grow with it.
    if bound.order.descending {
        ranked.reverse();
    }
    ranked
}

fn no_rows() -> ChunkRows {
    ready_rows(std::iter::empty())
}
