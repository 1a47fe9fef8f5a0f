//! The range join: any number of equalities, and one or two inequalities that `condition` finds. One side is held in memory under an
//! `index`, and the rows of the other `search` it. That costs a bisection for each row, plus its matches. The rest of the condition is
//! computed only for these. `bounds` tells scans which values can match.
//!
//! A search can stop early: after one match in a semi, anti or mark join, and after the nearest ones if the plan says so. If it is the held
//! rows that need so few, the roles change. The other side is indexed a block at a time, and the held rows search each block.

mod bounds;
mod condition;
mod index;
mod search;
#[cfg(test)]
mod tests;

pub use bounds::{ColumnBounds, hinted_values};
pub use condition::Inequality;

use super::definition::{Expr, JoinDef, LEFT, RIGHT, values};
use crate::operators::buckets::{Batches, Block, Input, deferred, keeping, listed};
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array,
};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::{concat_batches, take};
use arrow::datatypes::SchemaRef;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::common::{JoinSide, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{conjunction_opt, split_conjunction};
use datafusion::physical_plan::joins::utils::{ColumnIndex, build_join_schema};
use datafusion::physical_plan::metrics::Time;
use futures::{StreamExt, TryStreamExt, future, stream};
use index::{Index, NONE};
use search::{Pairs, Search, Wanted};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// What a row costs in an index, beside its columns.
pub(super) const ROW_BYTES: usize = 80;
/// A block has at least so many rows, and as many as search it, if there is memory for them.
const BLOCK_ROWS_MIN: usize = 64 << 10;

/// A hash join is quicker while a row shares its key with no more rows on average.
const KEY_ROWS_MEAN_MAX: usize = 12;
/// All rows of the other side may have the most frequent key.
const KEY_ROWS_MAX: u8 = 64;

/// Whether the keys alone leave so few of the `left` rows that a search would gain nothing.
pub(super) fn keys_suffice(join: &JoinDef, left: &[RecordBatch]) -> Result<bool> {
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

/// A join with all rows of one side.
pub(super) struct RangeJoin {
    join: JoinDef,
    inequalities: Vec<Inequality>,
    /// The condition without them.
    rest: Option<Expr>,
    wanted: Wanted,
    schema: SchemaRef,
    columns: Vec<ColumnIndex>,
    held_side: usize,
    held: RecordBatch,
    /// `None` if the held rows search.
    index: Option<Arc<Index>>,
    /// Which held rows have a match. It is empty unless the result depends on that.
    matched: Arc<[AtomicBool]>,
    /// The stream that ends last gives the held rows that are in the result by themselves.
    streams_left: AtomicUsize,
}

impl RangeJoin {
    /// The other side will come in `streams_count` streams.
    pub fn new(
        join: JoinDef,
        held_side: usize,
        held: Vec<RecordBatch>,
        streams_count: usize,
    ) -> Result<Arc<RangeJoin>> {
        let (all, held) = (join.inequalities(), united(&join.inputs[held_side], held)?);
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
        let index = is_indexed.then(|| Index::new(held.clone(), held_side, &join, &inequalities).map(Arc::new));
        let (mut schema, mut columns) = build_join_schema(&join.inputs[LEFT], &join.inputs[RIGHT], &join.kind);
        if let Some(projection) = &join.projection {
            (schema, columns) =
                (schema.project(projection)?, projection.iter().map(|at| columns[*at].clone()).collect());
        }
        Ok(Arc::new(RangeJoin {
            matched: flags(if join.tracks(held_side) { held.num_rows() } else { 0 }),
            join,
            inequalities,
            rest,
            wanted,
            schema: Arc::new(schema),
            columns,
            held_side,
            held,
            index: index.transpose()?,
            streams_left: AtomicUsize::new(streams_count),
        }))
    }

    /// The result for one stream of the other side. It is in the order of `rows` where a hash join's is, unless only the nearest
    /// matches are wanted.
    pub fn joined(self: Arc<Self>, rows: SendableRecordBatchStream, context: Arc<TaskContext>, busy: Time) -> Batches {
        if self.held.num_rows() == 0 && !self.join.gives_alone(1 - self.held_side, false) {
            return listed(Vec::new());
        }
        let work = Work { of: Arc::clone(&self), context, busy };
        let last = work.clone();
        let found = match self.index.clone() {
            Some(index) => rows.map(move |batch| work.of_batch(Arc::clone(&index), batch?)).try_flatten().boxed(),
            None => stream::try_unfold(Some(Input::new(rows)), move |rest| work.clone().of_block(rest))
                .try_flatten()
                .boxed(),
        };
        let alone = deferred(async move {
            Ok(match !self.matched.is_empty() && self.streams_left.fetch_sub(1, Ordering::AcqRel) == 1 {
                true => last.alone(self.held_side, self.held.clone(), Arc::clone(&self.matched)),
                false => listed(Vec::new()),
            })
        });
        found.chain(alone).try_filter(|batch| future::ready(batch.num_rows() > 0)).boxed()
    }

    /// Which of the candidates satisfy what the index has not checked.
    fn check(&self, search: &Search, pairs: Pairs) -> Result<Option<BooleanBuffer>> {
        let Some(filter) = &self.join.filter else { return Ok(None) };
        let condition = if search.points.has_values { self.rest.as_ref() } else { Some(filter.expression()) };
        let Some(condition) = condition else { return Ok(None) };
        let batch = gathered(filter.schema(), filter.column_indices(), search.sides(), pairs)?;
        let answers = condition.evaluate(&batch)?.into_array(batch.num_rows())?;
        let answers = answers.as_boolean();
        Ok(Some(answers.nulls().map_or_else(|| answers.values().clone(), |nulls| answers.values() & nulls.inner())))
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
        let (_busy, of, side) = (self.busy.timer(), &self.of, 1 - self.of.held_side);
        let (points, rows) = (index.points(&batch, &of.join)?, (0..batch.num_rows() as u32).collect());
        let search = Search::new(index, batch.clone(), points, rows, of.wanted);
        if of.join.gives_pairs() {
            return Ok(self.matches(search, of.join.tracks(side), of.held_side, Arc::clone(&of.matched)));
        }
        let matched = flags(batch.num_rows());
        Ok(self.matches(search, false, side, Arc::clone(&matched)).chain(self.alone(side, batch, matched)).boxed())
    }

    /// The held rows search the first block of `rows`. Gives the result, and the other rows.
    async fn of_block(self, rows: Option<Input>) -> Result<Option<(Batches, Option<Input>)>> {
        let (Some(rows), of, side) = (rows, &self.of, 1 - self.of.held_side) else { return Ok(None) };
        let rows_max = of.held.num_rows().max(BLOCK_ROWS_MIN);
        let Block { batches, memory, rest } = Block::read_up_to(rows, rows_max, ROW_BYTES, &self.context).await?;
        let _busy = self.busy.timer();
        let index = Arc::new(Index::new(united(&of.join.inputs[side], batches)?, side, &of.join, &of.inequalities)?);
        let is_open = |row: &u32| of.wanted != Wanted::Any || !of.matched[*row as usize].load(Ordering::Relaxed);
        let (points, rows) =
            (index.points(&of.held, &of.join)?, (0..of.held.num_rows() as u32).filter(is_open).collect());
        let search = Search::new(index, of.held.clone(), points, rows, of.wanted);
        Ok(Some((keeping(self.matches(search, false, of.held_side, Arc::clone(&of.matched)), memory), rest)))
    }

    /// The pairs that are in the result. It notes in `matched` which rows of `side` have a match.
    fn matches(&self, search: Search, pads: bool, side: usize, matched: Arc<[AtomicBool]>) -> Batches {
        let (Work { of, busy, .. }, pairs_max) = (self.clone(), self.context.session_config().batch_size());
        let advance = move |search: &mut Search| -> Result<RecordBatch> {
            let _busy = busy.timer();
            let pairs = search.advance(pairs_max, pads, |search, tried| of.check(search, tried))?;
            let found = pairs[side].iter().filter_map(|row| matched.get(*row as usize));
            found.for_each(|flag| flag.store(true, Ordering::Relaxed));
            let pairs = if of.join.gives_pairs() { pairs } else { Pairs::default() };
            gathered(&of.schema, &of.columns, search.sides(), pairs)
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

    /// Those of `rows` that are in the result by themselves. `matched` is read only when they are asked for.
    fn alone(&self, side: usize, rows: RecordBatch, matched: Arc<[AtomicBool]>) -> Batches {
        let (of, batch_rows) = (Arc::clone(&self.of), self.context.session_config().batch_size());
        let batches = (0..rows.num_rows()).step_by(batch_rows).map(move |start| {
            let (none, mut pairs) = (RecordBatch::new_empty(Arc::clone(&of.join.inputs[1 - side])), Pairs::default());
            for row in (start..rows.num_rows()).take(batch_rows) {
                let has_match = matched[row].load(Ordering::Relaxed);
                if of.join.gives_alone(side, has_match) {
                    pairs[side].push(row as u32);
                    pairs[1 - side].push(if has_match { 0 } else { NONE });
                }
            }
            gathered(&of.schema, &of.columns, if side == LEFT { [&rows, &none] } else { [&none, &rows] }, pairs)
        });
        stream::iter(batches).boxed()
    }
}

/// The `columns` of each pair. `NONE` stands for a row of NULLs, and a mark is true if neither row is that.
fn gathered(
    schema: &SchemaRef,
    columns: &[ColumnIndex],
    sides: [&RecordBatch; 2],
    pairs: Pairs,
) -> Result<RecordBatch> {
    let rows_count = pairs[LEFT].len();
    let rows = pairs.map(|mut rows| {
        let nulls = rows.contains(&NONE).then(|| rows.iter().map(|row| *row != NONE).collect::<NullBuffer>());
        rows.iter_mut().filter(|row| **row == NONE).for_each(|row| *row = 0);
        UInt32Array::new(rows.into(), nulls)
    });
    let column = |column: &ColumnIndex| -> Result<ArrayRef> {
        if column.side == JoinSide::None {
            let marks = BooleanBuffer::collect_bool(rows_count, |at| rows.iter().all(|rows| rows.is_valid(at)));
            return Ok(Arc::new(BooleanArray::new(marks, None)));
        }
        let side = usize::from(column.side == JoinSide::Right);
        Ok(match sides[side].column(column.index) {
            values if values.is_empty() => new_null_array(values.data_type(), rows_count),
            values => take(values, &rows[side], None)?,
        })
    };
    let options = RecordBatchOptions::new().with_row_count(Some(rows_count));
    Ok(RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns.iter().map(column).collect::<Result<_>>()?,
        &options,
    )?)
}

/// For a moment there are two copies of the rows, of which one is not counted.
fn united(schema: &SchemaRef, batches: Vec<RecordBatch>) -> Result<RecordBatch> {
    Ok(concat_batches(schema, &batches)?)
}

fn flags(count: usize) -> Arc<[AtomicBool]> {
    (0..count).map(|_| AtomicBool::new(false)).collect()
}
