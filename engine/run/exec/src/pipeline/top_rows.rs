//! A sort with a limit right above the scan of a pipeline, as in `ORDER BY time DESC LIMIT 1`. The scan reads best first, and only the
//! first rows so far are kept.

use super::ROWS_MAX;
use super::step::{Kind, Progress};
use crate::fragment::shards::{column, outputs};
use crate::indexes::Indexes;
use crate::operators::best_first::{BestFirstQueue, Bound, ranked_chunks};
use crate::store::{ChunkRequest, ChunkStore};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::sorts::sort::sort_batch;
use proto::{MovingBound, ReplicaId};

pub(super) struct TopRows<'a> {
    pub queue: BestFirstQueue,
    order: &'a LexOrdering,
    /// The position of the first key among the sorted columns.
    key_at: usize,
    rows_count: usize,
}

impl<'a> TopRows<'a> {
    /// `None` unless the first key of `sort` is a scanned column, and the steps `below` have no limit. The column must be in an index, or
    /// be a time or an integer without NULLs.
    pub fn of(
        below: &[Progress<'_>],
        sort: &Progress<'a>,
        chunks: &[ReplicaId],
        request: &ChunkRequest,
        indexes: &Indexes,
        store: &dyn ChunkStore,
    ) -> Option<TopRows<'a>> {
        let Kind::Sort(order) = &sort.step.kind else { return None };
        let rows_count = sort.step.fetch.filter(|count| (1..=ROWS_MAX).contains(count))?;
        let key_at = column(&order.first().expr)?;
        let scanned_at = below.iter().rev().try_fold(key_at, |at, Progress { step, .. }| match step.kind {
            _ if step.has_limit() => None,
            Kind::Unchanged => Some(at),
            _ => outputs(step.plan.as_ref()).get(at).copied()?,
        })?;
        let key = &request.columns[scanned_at];
        let is_unchanged = key.field.data_type() == sort.step.schema.field(key_at).data_type();
        let is_ranked = key.may_be_time() || indexes.has_column(key.id);
        (is_unchanged && is_ranked && request.last_point.is_none() && request.window.is_none()).then_some(())?;

        let mut bound = MovingBound::new(key.id, order.first().options, order.len() > 1);
        bound.rows_count = rows_count;
        let txn = request.txn.map(|own| own.txn);
        let times = |chunk| key.may_be_time().then(|| store.time_bounds(chunk, key.id, request.snapshot, txn))?;
        let chunks = ranked_chunks(chunks, &bound, times);
        let queue = BestFirstQueue::new(Bound::new(bound, &request.predicates), None, chunks);
        Some(TopRows { queue, order, key_at, rows_count })
    }

    /// The first rows of both. Once they are enough, the scan looks only for better ones.
    pub fn merged(&self, earlier: Option<RecordBatch>, new: &RecordBatch) -> Result<RecordBatch> {
        let first_of = |rows: &RecordBatch| sort_batch(rows, self.order, Some(self.rows_count));
        let mut first = first_of(new)?;
        if let Some(earlier) = earlier {
            first = first_of(&concat_batches(new.schema_ref(), [&earlier, &first])?)?;
        }
        if first.num_rows() == self.rows_count {
            self.queue.bound.move_to(&ScalarValue::try_from_array(first.column(self.key_at), self.rows_count - 1)?)?;
        }
        Ok(first)
    }
}
