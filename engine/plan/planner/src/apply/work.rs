//! One execution of an `Apply`. It takes outer rows until enough of their values are new, has the inner plan run for those, and hands
//! the rows on in their order.

use crate::apply::exec::Shape;
use crate::apply::found::{Found, outcome};
use crate::apply::inner::Inner;
use crate::apply::runs::Run;
use arrow::array::{Array, RecordBatch};
use arrow::compute::interleave;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{DataFusionError, HashMap, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::metrics::Count;
use functions::options::shortcuts;
use futures::StreamExt;
use futures::stream::Fuse;
use optimizer::rewrites::subqueries::node::Kind;
use proto::Shortcut;
use resources::memo::{Key, Memo, Part};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

/// Outer rows of a volatile LATERAL join whose inner rows are in memory together.
const LATERAL_ROWS: usize = 64;
/// No more outer rows are read ahead. It is below the bytes that a join sends to the nodes.
const OUTER_BYTES_MAX: usize = 4 << 20;
/// While it fills a batch, it waits at least so often for outer rows that may never come.
const WAITS_MIN: usize = 4;

pub struct Work {
    shape: Arc<Shape>,
    inner: Arc<Inner>,
    context: Arc<TaskContext>,
    outer: Fuse<SendableRecordBatchStream>,
    /// How often the outer plan had no rows ready. That measures its work, because a busy plan yields at intervals.
    waits_count: usize,
    /// Outer rows that have been read, and the error that came after them.
    waiting: VecDeque<Waiting>,
    error: Option<DataFusionError>,
    found: Found,
    converter: RowConverter,
    reuses: bool,
    memo: Memo,
    /// Accounts for the rows that were taken in and are not yet passed on.
    memory: MemoryReservation,
    /// As [`crate::apply::ApplyExec::counts`].
    counts: [Count; 3],
}

struct Waiting {
    rows: RecordBatch,
    /// `None` if there are no keys.
    keys: Option<Rows>,
    /// The rows before this one have been handed on.
    start: usize,
}

/// The first of the waiting rows, and what they need.
#[derive(Default)]
struct Piece {
    /// The place in `parts` of each row, or `None` if the row needs no inner rows.
    of: Vec<Option<usize>>,
    /// `None` for those that need a run.
    parts: Vec<Option<Part>>,
    places: HashMap<Key, usize>,
    /// The values that need a run, with their batch and row.
    new: Vec<(Key, (usize, usize))>,
}

impl Work {
    pub fn new(
        shape: Arc<Shape>,
        inner: Arc<Inner>,
        outer: SendableRecordBatchStream,
        context: Arc<TaskContext>,
        counts: [Count; 3],
    ) -> Result<Work> {
        let types = shape.row.fields().iter().map(|field| SortField::new(field.data_type().clone()));
        let shortcuts = shortcuts(context.session_config().options());
        Ok(Work {
            outer: outer.fuse(),
            waits_count: 0,
            waiting: VecDeque::new(),
            error: None,
            found: Found::default(),
            converter: RowConverter::new(types.collect())?,
            reuses: shape.keys.is_empty() || shortcuts.takes(Shortcut::SubqueryCache, shape.repeatable),
            memo: Memo::new(&context),
            memory: MemoryConsumer::new("rows of a sub-query").register(context.memory_pool()),
            shape,
            inner,
            context,
            counts,
        })
    }

    pub async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(rows) = self.found.next(self.shape.kind, &self.shape.schema)? {
                return Ok(Some(rows));
            }
            self.found = Found::default();
            self.memory.free();
            let piece = self.piece().await?;
            if piece.of.is_empty() {
                return self.error.take().map_or(Ok(None), Err);
            }
            if let Some(made) = self.made(&piece).await? {
                self.hand_on(piece, made);
            }
        }
    }

    async fn piece(&mut self) -> Result<Piece> {
        let new_max = match (self.shape.repeatable, self.shape.kind) {
            (true, _) => self.inner.rows_wanted(),
            (false, Kind::Rows { .. }) if self.shape.has_effects => 1,
            (false, Kind::Rows { .. }) => LATERAL_ROWS,
            (false, _) => usize::MAX,
        };
        let (mut piece, mut batch) = (Piece::default(), 0);
        // The rows at hand may be all that a LIMIT needs. Batches still grow, and what is read in vain is in proportion to the rest.
        let waits_max = if self.shape.may_be_endless { 2 * self.waits_count + WAITS_MIN } else { usize::MAX };
        while batch < self.waiting.len() || self.read(if batch == 0 { usize::MAX } else { waits_max }).await? {
            self.look_up(batch, new_max, &mut piece)?;
            let bytes = proto::footprint::bytes_of(&self.waiting[batch].rows);
            let wants_more = self.shape.reads_ahead && !piece.new.is_empty() && piece.of.len() < new_max;
            if !wants_more || self.memory.size() + bytes > OUTER_BYTES_MAX || self.memory.try_grow(bytes).is_err() {
                break;
            }
            batch += 1;
        }
        Ok(piece)
    }

    /// Whether further outer rows came before `waits_count` reached `waits_max`.
    async fn read(&mut self, waits_max: usize) -> Result<bool> {
        while self.error.is_none() {
            let next = poll_fn(|context| match self.outer.poll_next_unpin(context) {
                Poll::Pending if self.waits_count >= waits_max => Poll::Ready(None),
                Poll::Pending => {
                    self.waits_count += 1;
                    Poll::Pending
                }
                ready => ready,
            })
            .await;
            match next {
                Some(Ok(rows)) if rows.num_rows() == 0 => {}
                Some(Ok(rows)) => {
                    let keys = self.shape.keys.iter().map(|key| Arc::clone(rows.column(*key))).collect::<Vec<_>>();
                    let keys = (!keys.is_empty()).then(|| self.converter.convert_columns(&keys)).transpose()?;
                    self.waiting.push_back(Waiting { rows, keys, start: 0 });
                    return Ok(true);
                }
                Some(Err(error)) => self.error = Some(error),
                None => break,
            }
        }
        Ok(false)
    }

    /// Adds the rows of a waiting batch to `piece`, up to the first whose values would be too many.
    fn look_up(&self, batch: usize, new_max: usize, piece: &mut Piece) -> Result<()> {
        let Waiting { rows, keys, start } = &self.waiting[batch];
        let guard = self.shape.guard.map(|guard| as_boolean_array(rows.column(guard))).transpose()?;
        for row in *start..rows.num_rows() {
            if guard.is_some_and(|guard| guard.is_null(row) || !guard.value(row)) {
                piece.of.push(None);
                continue;
            }
            let key = keys.as_ref().map_or(&[][..], |keys| keys.row(row).data());
            if let Some(place) = piece.places.get(key) {
                piece.of.push(Some(*place));
                continue;
            }
            let key = Key::from(key);
            let known = self.shape.only.get().cloned().or_else(|| self.memo.get(&key));
            if known.is_none() {
                // The rows before a single run are handed on first, because it may fail.
                if piece.new.len() == new_max || (new_max == 1 && !piece.of.is_empty()) {
                    break;
                }
                piece.new.push((Arc::clone(&key), (batch, row)));
            }
            if self.reuses {
                piece.places.insert(key, piece.parts.len());
            }
            piece.of.push(Some(piece.parts.len()));
            piece.parts.push(known);
        }
        Ok(())
    }

    /// The inner rows for the new values. `None`: fewer have to be asked for.
    async fn made(&mut self, piece: &Piece) -> Result<Option<Vec<Part>>> {
        let (values, [runs_count, _, given_up_count]) = (self.new_values(piece)?, &self.counts);
        let run = Run { inner: &self.inner, context: &self.context, memory: &self.memory, runs_count, given_up_count };
        let shape = &self.shape;
        let finished = |ran| if shape.kind == Kind::Outcome { outcome(ran, &shape.schema) } else { ran };
        if shape.repeatable && values.num_rows() > 1 {
            let parts = Box::pin(run.batch(&values)).await?;
            return parts.map(|parts| parts.into_iter().map(Ok).map(finished).collect()).transpose();
        }
        let mut parts = Vec::with_capacity(values.num_rows());
        for row in 0..values.num_rows() {
            parts.push(match run.single(values.slice(row, 1)).await {
                Err(DataFusionError::ResourcesExhausted(_)) if self.memo.clear() => return Ok(None),
                ran => finished(ran)?,
            });
        }
        Ok(Some(parts))
    }

    /// What the inner plan sees of the outer rows that need a run.
    fn new_values(&self, piece: &Piece) -> Result<RecordBatch> {
        let places = piece.new.iter().map(|(_, place)| *place).collect::<Vec<_>>();
        let batches = self.waiting.range(..=places.last().map_or(0, |(batch, _)| *batch));
        let columns = self.shape.keys.iter().map(|key| {
            interleave(&batches.clone().map(|batch| batch.rows.column(*key).as_ref()).collect::<Vec<_>>(), &places)
        });
        let columns = columns.collect::<Result<_, _>>()?;
        Ok(proto::batch_of(Arc::clone(&self.shape.row), columns, places.len())?)
    }

    fn hand_on(&mut self, piece: Piece, made: Vec<Part>) {
        let [_, known_count, _] = &self.counts;
        known_count.add(piece.of.iter().flatten().count() - made.len());
        for ((key, _), part) in piece.new.into_iter().zip(&made).filter(|_| self.reuses) {
            match self.shape.keys.is_empty() {
                true => _ = self.shape.only.set(part.clone()),
                false => self.memo.keep(key, part.clone()),
            }
        }
        let (mut outer, mut left) = (VecDeque::new(), piece.of.len());
        while let Some(Waiting { rows, start, .. }) = self.waiting.front_mut().filter(|_| left > 0) {
            let count = left.min(rows.num_rows() - *start);
            outer.push_back(rows.slice(*start, count));
            (*start, left) = (*start + count, left - count);
            if *start == rows.num_rows() {
                self.waiting.pop_front();
            }
        }
        let mut made = made.into_iter();
        let parts = piece.parts.into_iter().map(|part| part.or_else(|| made.next()).expect("what was new has run"));
        self.found = Found::new(outer, piece.of, parts);
    }
}
