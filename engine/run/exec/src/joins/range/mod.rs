//! The range join: any number of equalities, and one or two inequalities that `condition` finds. One side is held in memory under an
//! `index`, and the rows of the other `search` it. That costs a bisection for each row, plus its matches. The rest of the condition is
//! computed only for these. `boxes` brings joins of shapes into this form.
//!
//! A search can stop early: after one match in a semi, anti or mark join, and after the nearest ones if the plan says so. If it is the held
//! rows that need so few, the roles change. The other side is indexed a block at a time, and the held rows search each block.

mod boxes;
mod condition;
mod index;
mod operand;
mod search;

pub use boxes::NearShapes;
pub use condition::Inequality;

use crate::joins::definition::{Expr, JoinDef, LEFT, values};
use crate::joins::held::{Held, Pairs, flags, passing, united};
use arrow::array::RecordBatch;
use arrow::buffer::BooleanBuffer;
use datafusion::common::Result;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{conjunction_opt, split_conjunction};
use datafusion::physical_plan::metrics::Time;
use functions::scalar::copies::{STEP_BYTES, longest_bytes, may_be_long};
use futures::{StreamExt, TryStreamExt, future, stream};
use index::Index;
use resources::blocks::{Batches, Block, Input, keeping, listed};
use search::{Search, Wanted};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// What a row costs in an index, beside its columns.
pub const ROW_BYTES: usize = 80;
/// A block has at least so many rows, and as many as search it, if there is memory for them.
const BLOCK_ROWS_MIN: usize = 64 << 10;

/// A hash join is quicker while a row shares its key with no more rows on average.
const KEY_ROWS_MEAN_MAX: usize = 12;
/// All rows of the other side may have the most frequent key.
const KEY_ROWS_MAX: u8 = 64;

/// Whether the keys alone leave so few of the `left` rows that a search would gain nothing.
pub fn keys_suffice(join: &JoinDef, left: &[RecordBatch]) -> Result<bool> {
    if join.keys[LEFT].is_empty() || join.nearest(&join.inequalities()).is_some() {
        return Ok(false);
    }
    // Keys that share a counter only seem more frequent.
    let rows_count = left.iter().map(RecordBatch::num_rows).sum::<usize>();
    let mask = (2 * rows_count).next_power_of_two() - 1;
    let (mut counts, mut pairs_count) = (vec![0_u8; mask + 1], 0);
    for batch in left {
        let mut hashes = vec![0_u64; batch.num_rows()];
        create_hashes(&values(&join.keys[LEFT], batch)?[..], &RandomState::with_seed(0), &mut hashes)?;
        for hash in hashes {
            let count = &mut counts[hash as usize & mask];
            if *count == KEY_ROWS_MAX {
                return Ok(false);
            }
            pairs_count += 2 * usize::from(*count) + 1;
            *count += 1;
        }
    }
    Ok(pairs_count <= KEY_ROWS_MEAN_MAX * rows_count)
}

/// No row has more in values of varying length.
fn row_bytes(rows: &RecordBatch) -> usize {
    rows.columns()
        .iter()
        .filter(|column| may_be_long(column.data_type()))
        .map(|column| longest_bytes(column.as_ref()))
        .sum()
}

/// A join with all rows of one side.
pub struct RangeJoin {
    held: Arc<Held>,
    held_row_bytes: usize,
    inequalities: Vec<Inequality>,
    /// The condition without them.
    rest: Option<Expr>,
    wanted: Wanted,
    /// `None` if the held rows search.
    index: Option<Arc<Index>>,
}

impl RangeJoin {
    /// The other side will come in `streams_count` streams.
    pub fn new(
        join: JoinDef,
        held_side: usize,
        held: Vec<RecordBatch>,
        streams_count: usize,
    ) -> Result<Arc<RangeJoin>> {
        let held = Arc::new(Held::new(join, held_side, held, streams_count)?);
        let (join, all) = (&held.join, held.join.inequalities());
        let nearest = join.nearest(&all);
        let inequalities = condition::chosen(&all, nearest.as_ref().map(|nearest| nearest.inequality));
        let used = inequalities.iter().filter_map(|it| it.conjunct).chain(nearest.as_ref().map(|it| it.conjunct));
        let used = used.collect::<Vec<_>>();
        let parts = join.filter.iter().flat_map(|filter| split_conjunction(filter.expression())).enumerate();
        let rest = conjunction_opt(parts.filter(|(at, _)| !used.contains(at)).map(|(_, part)| Arc::clone(part)));
        let (wanted, is_indexed) = match nearest {
            Some(nearest) => (Wanted::Nearest(nearest.rows_count), nearest.side == held_side),
            None if join.gives_pairs() => (Wanted::All, true),
            None => (Wanted::Any, !join.tracks(held_side)),
        };
        let index = is_indexed.then(|| Index::new(held.rows.clone(), held_side, join, &inequalities).map(Arc::new));
        Ok(Arc::new(RangeJoin {
            held_row_bytes: row_bytes(&held.rows),
            held,
            inequalities,
            rest,
            wanted,
            index: index.transpose()?,
        }))
    }

    /// The result for one stream of the other side. It is in the order of `rows` where a hash join's is, unless only the nearest
    /// matches are wanted.
    pub fn joined(self: Arc<Self>, rows: SendableRecordBatchStream, context: Arc<TaskContext>, busy: Time) -> Batches {
        if self.held.gives_nothing() {
            return listed(Vec::new());
        }
        let alone = Arc::clone(&self.held).ending(context.session_config().batch_size());
        let work = Work { of: Arc::clone(&self), context, busy };
        let found = match self.index.clone() {
            Some(index) => rows.map(move |batch| work.of_batch(Arc::clone(&index), batch?)).try_flatten().boxed(),
            None => stream::try_unfold(Some(Input::new(rows)), move |rest| work.clone().of_block(rest))
                .try_flatten()
                .boxed(),
        };
        found.chain(alone).try_filter(|batch| future::ready(batch.num_rows() > 0)).boxed()
    }

    /// Which of the candidates satisfy what the index has not checked.
    fn check(&self, search: &Search, pairs: Pairs) -> Result<Option<BooleanBuffer>> {
        let Some(filter) = &self.held.join.filter else { return Ok(None) };
        let condition = if search.points.has_values { self.rest.as_ref() } else { Some(filter.expression()) };
        condition.map(|condition| passing(filter, condition, search.sides(), pairs)).transpose()
    }
}

/// One stream of a join.
#[derive(Clone)]
struct Work {
    of: Arc<RangeJoin>,
    context: Arc<TaskContext>,
    busy: Time,
}

impl Work {
    /// The rows of `batch` search the held ones.
    fn of_batch(&self, index: Arc<Index>, batch: RecordBatch) -> Result<Batches> {
        let (_busy, of, side) = (self.busy.timer(), &self.of, 1 - self.of.held.side);
        let (points, rows) = (index.points(&batch, &of.held.join)?, (0..batch.num_rows() as u32).collect());
        let search = Search::new(index, batch.clone(), points, rows, of.wanted);
        if of.held.join.gives_pairs() {
            return Ok(self.matches(search, of.held.join.tracks(side), of.held.side, Arc::clone(&of.held.matched)));
        }
        let matched = flags(batch.num_rows());
        let alone = of.held.alone(side, batch, Arc::clone(&matched), self.context.session_config().batch_size());
        Ok(self.matches(search, false, side, matched).chain(alone).boxed())
    }

    /// The held rows search the first block of `rows`. Gives the result, and the other rows.
    async fn of_block(self, rows: Option<Input>) -> Result<Option<(Batches, Option<Input>)>> {
        let (Some(rows), of, side) = (rows, &self.of, 1 - self.of.held.side) else { return Ok(None) };
        let rows_max = of.held.rows.num_rows().max(BLOCK_ROWS_MIN);
        let Block { batches, memory, rest } = Block::read_up_to(rows, rows_max, ROW_BYTES, &self.context).await?;
        let _busy = self.busy.timer();
        let index =
            Arc::new(Index::new(united(&of.held.join.inputs[side], batches)?, side, &of.held.join, &of.inequalities)?);
        let is_open = |row: &u32| of.wanted != Wanted::Any || !of.held.matched[*row as usize].load(Ordering::Relaxed);
        let (points, rows) = (
            index.points(&of.held.rows, &of.held.join)?,
            (0..of.held.rows.num_rows() as u32).filter(is_open).collect(),
        );
        let search = Search::new(index, of.held.rows.clone(), points, rows, of.wanted);
        Ok(Some((keeping(self.matches(search, false, of.held.side, Arc::clone(&of.held.matched)), memory), rest)))
    }

    /// The pairs that are in the result. It notes in `matched` which rows of `side` have a match.
    fn matches(&self, search: Search, pads: bool, side: usize, matched: Arc<[AtomicBool]>) -> Batches {
        let (Work { of, busy, .. }, pairs_max) = (self.clone(), self.context.session_config().batch_size());
        // Each pair gets a copy of its values, and a polygon may have megabytes.
        let row_bytes = of.held_row_bytes + row_bytes(search.sides()[1 - of.held.side]);
        let pairs_max = (STEP_BYTES / row_bytes.max(1)).clamp(1, pairs_max);
        let advance = move |search: &mut Search| -> Result<RecordBatch> {
            let _busy = busy.timer();
            let pairs = search.advance(pairs_max, pads, |search, tried| of.check(search, tried))?;
            let found = pairs[side].iter().filter_map(|row| matched.get(*row as usize));
            found.for_each(|flag| flag.store(true, Ordering::Relaxed));
            let pairs = if of.held.join.gives_pairs() { pairs } else { Pairs::default() };
            of.held.result(search.sides(), pairs)
        };
        let next = stream::unfold((search, advance), |(mut search, advance)| async move {
            let batch = (!search.is_done()).then(|| advance(&mut search))?;
            // The condition may refuse candidates for a long time.
            if !search.is_done() {
                tokio::task::yield_now().await;
            }
            Some((batch, (search, advance)))
        });
        next.boxed()
    }
}
