//! A join that runs many times while one of its sides stays the same. That side is indexed once, as for a range join.

use crate::joins::definition::JoinDef;
use crate::joins::range::{ROW_BYTES, RangeJoin};
use crate::operators::buckets::with_columns;
use crate::operators::feed::Feed;
use crate::operators::filter::in_turn::of_join;
use crate::operators::substitute::{Operator, Run, SubstituteExec};
use arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use resources::bytes_of;
use semantics::plans::Plan;
use std::sync::Arc;

struct KeptJoin {
    join: Arc<RangeJoin>,
    _memory: MemoryReservation,
}

/// An operator in the place of `planned`, which joins the one stream of `input` with the `rows` of `side`.
///
/// # Errors
/// If there is no memory for the rows, or their keys cannot be computed.
pub fn with_kept_side(
    mut join: JoinDef,
    planned: &Plan,
    side: usize,
    rows: RecordBatch,
    input: Plan,
    context: &TaskContext,
) -> Result<Plan> {
    let memory = MemoryConsumer::new("HashJoin").register(context.memory_pool());
    memory.try_grow(bytes_of(&rows) + rows.num_rows() * ROW_BYTES)?;
    join.filter = of_join(join.filter.as_ref())?.or(join.filter);
    let join = KeptJoin { join: RangeJoin::new(join, side, vec![rows], 1)?, _memory: memory };
    Ok(SubstituteExec::plan(&Feed::in_one_stream(planned), input, join))
}

impl Operator for KeptJoin {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let busy = run.metrics.elapsed_compute().clone();
        Ok(with_columns(run.schema, Arc::clone(&self.join).joined(input, run.context, busy)))
    }
}
