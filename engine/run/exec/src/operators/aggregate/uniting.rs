//! Unites the states that the streams of a node have of the same groups, before they travel.
//!
//! That is a third hash table between those of the streams and of the coordinator. For many groups it pays only if it halves the
//! states, so they are held until a sample of their keys has shown that. Otherwise they leave as they came.

use super::hashed::Aggregation;
use crate::operators::buckets::{Batches, deferred, with_columns};
use crate::operators::feed::Feed;
use crate::operators::substitute::{Operator, Run, SubstituteExec};
use datafusion::common::Result;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{Partitioning, execute_stream, replace_children_if_necessary};
use futures::{StreamExt, TryStreamExt, stream};
use resources::bytes_of;
use semantics::plans::Plan;
use std::collections::HashSet;
use std::sync::Arc;

/// States up to this size are always united, in one stream.
const FEW_BYTES_MAX: usize = 256 << 10;
const HELD_BYTES_MAX: usize = 256 << 20;
/// The sample has at most so many keys.
const SAMPLE_KEYS_MAX: usize = 2048;

#[derive(Clone)]
pub(crate) struct Uniting {
    aggregate: Arc<AggregateExec>,
    aggregation: Aggregation,
}

impl Uniting {
    pub fn of(aggregate: &AggregateExec) -> Option<Uniting> {
        let aggregation = (*aggregate.mode() == AggregateMode::PartialReduce).then(|| Aggregation::of(aggregate))??;
        Some(Uniting { aggregate: Arc::new(aggregate.clone()), aggregation })
    }

    async fn states(self, input: SendableRecordBatchStream, run: Run) -> Result<Batches> {
        let memory = MemoryConsumer::new("Aggregate").with_can_spill(true).register(run.context.memory_pool());
        let (schema, mut input, mut held, mut sample) = (input.schema(), input.fuse(), Vec::new(), Sample::default());
        let (keys_count, mut bytes) = (self.aggregate.group_expr().num_group_exprs(), 0);
        while let Some(batch) = input.try_next().await? {
            let mut hashes = vec![0; batch.num_rows()];
            create_hashes(&batch.columns()[..keys_count], &RandomState::default(), &mut hashes)?;
            sample.add(&hashes);
            bytes += bytes_of(&batch);
            held.push(batch);
            if bytes > FEW_BYTES_MAX && (bytes > HELD_BYTES_MAX || memory.try_resize(bytes).is_err() || sample.halves())
            {
                break;
            }
        }
        let held = stream::iter(held).inspect(move |batch| memory.shrink(bytes_of(batch).min(memory.size())));
        let (all, metrics) = (with_columns(schema, held.map(Ok).chain(input)), run.metrics.clone());
        if bytes <= FEW_BYTES_MAX {
            return Ok(self.aggregation.run(all, run)?.boxed());
        }
        let states = if sample.halves() { self.in_parallel(all, &run)? } else { all };
        Ok(states.inspect_ok(move |batch| metrics.record_output(batch.num_rows())).boxed())
    }

    fn in_parallel(self, states: SendableRecordBatchStream, run: &Run) -> Result<SendableRecordBatchStream> {
        let streams_count = run.context.session_config().target_partitions();
        let dealt = RepartitionExec::try_new(Feed::of(states), Partitioning::RoundRobinBatch(streams_count))?;
        let by_keys = Partitioning::Hash(self.aggregate.group_expr().input_exprs(), streams_count);
        let spread: Plan = Arc::new(RepartitionExec::try_new(Arc::new(dealt), by_keys)?);
        let united = replace_children_if_necessary(self.aggregate, vec![Arc::clone(&spread)])?;
        execute_stream(SubstituteExec::plan(&united, spread, self.aggregation), Arc::clone(&run.context))
    }
}

impl Operator for Uniting {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        Ok(with_columns(Arc::clone(&run.schema), deferred(self.clone().states(input, run))))
    }
}

/// Estimates the number of groups from the hashes that end in so many `zeros`.
#[derive(Default)]
struct Sample {
    hashes: HashSet<u32>,
    zeros: u32,
    states_count: usize,
}

impl Sample {
    fn add(&mut self, hashes: &[u64]) {
        self.states_count += hashes.len();
        let mixed = hashes.iter().map(|hash| kernels::hash(*hash));
        self.hashes.extend(mixed.filter(|hash| hash.trailing_zeros() >= self.zeros));
        while self.hashes.len() > SAMPLE_KEYS_MAX {
            self.zeros += 1;
            self.hashes.retain(|hash| hash.trailing_zeros() >= self.zeros);
        }
    }

    fn halves(&self) -> bool {
        2 * (self.hashes.len() << self.zeros) <= self.states_count
    }
}
