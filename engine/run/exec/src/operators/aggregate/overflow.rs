//! Aggregates whose groups do not fit into memory. Their states are divided among buckets by a hash of the keys, and merged one
//! bucket at a time. A bucket that is too large is divided again.
//!
//! A list of DISTINCT values is never merged. Its values are grouped in the same way, together with their keys, which removes the
//! duplicates. The same function without DISTINCT then takes them.

use super::distinct::{any_value, has_lists, listed_value, unnested, without_distinct};
use super::hashed::add_empty_groups;
use crate::grouping::accumulator;
use crate::grouping::groups::Groups;
use crate::operators::buckets::{
    BUCKETS_COUNT, Batches, Bucket, DEPTH_MAX, HELD_BYTES_MIN, Workspace, by_hash, chained, deferred, keeping, taken,
    with_columns,
};
use crate::operators::substitute::Run;
use arrow::array::RecordBatch;
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::GroupsAccumulatorAdapter;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode, AggregateMode};
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use futures::{StreamExt, TryStreamExt, stream};
use std::ops::Range;
use std::sync::Arc;

/// The schema of the aggregate's states.
pub(super) fn states_schema(aggregate: &AggregateExec) -> Result<SchemaRef> {
    let input = Arc::clone(aggregate.input());
    if aggregate.mode().input_mode() == AggregateInputMode::Partial {
        return Ok(input.schema());
    }
    let (groups, functions) = (aggregate.group_expr().clone(), aggregate.aggr_expr().to_vec());
    let (filters, rows) = (aggregate.filter_expr().to_vec(), aggregate.input_schema());
    Ok(AggregateExec::try_new(AggregateMode::Partial, groups, functions, filters, input, rows)?.schema())
}

/// The groups whose `states` these are; of one group there may be several.
pub(crate) fn merged(aggregate: &Arc<AggregateExec>, states: SendableRecordBatchStream, run: &Run) -> Batches {
    let merge = Merge {
        keys_count: aggregate.group_expr().num_group_exprs(),
        functions: Vec::new(),
        schema: Arc::clone(&run.schema),
        workspace: Workspace::new(run),
    };
    deferred(merge.start(Arc::clone(aggregate), states))
}

/// The rows of each of its inputs begin with the keys. The first input has states, and has all groups.
#[derive(Clone)]
struct Merge {
    keys_count: usize,
    functions: Vec<(Arc<AggregateFunctionExpr>, MergedColumns)>,
    schema: SchemaRef,
    workspace: Workspace,
}

#[derive(Clone)]
enum MergedColumns {
    /// These columns of the first input.
    States(Range<usize>),
    /// The last column of this input, as the only column of this schema.
    Values(usize, SchemaRef),
}

impl Merge {
    async fn start(mut self, aggregate: Arc<AggregateExec>, mut states: SendableRecordBatchStream) -> Result<Batches> {
        let mut stored = None;
        if has_lists(&aggregate) {
            let together = |batch: &RecordBatch| -> Result<Vec<usize>> { Ok(vec![0; batch.num_rows()]) };
            let all = self.workspace.scatter(states, 1, &together).await?.swap_remove(0);
            (states, stored) = (all.read(), Some(all));
        }
        let (mut inputs, mut kept, mut column) =
            (Vec::new(), (0..self.keys_count).collect::<Vec<_>>(), self.keys_count);
        for function in aggregate.aggr_expr() {
            let width = function.state_fields()?.len();
            if let (Some(all), Some(element)) = (&stored, listed_value(function)) {
                inputs.push(self.without_duplicates(unnested(all.read(), self.keys_count, column, &element))?);
                let (plain, value) = without_distinct(function, &element, &aggregate.input_schema())?;
                self.functions.push((plain, MergedColumns::Values(inputs.len(), value)));
            } else {
                self.functions.push((Arc::clone(function), MergedColumns::States(kept.len()..kept.len() + width)));
                kept.extend(column..column + width);
            }
            column += width;
        }
        let schema = Arc::new(states.schema().project(&kept)?);
        let states = states.map(move |batch| -> Result<RecordBatch> { Ok(batch?.project(&kept)?) });
        inputs.insert(0, with_columns(schema, states));
        Ok(self.by_buckets(inputs, 0))
    }

    fn without_duplicates(&self, rows: SendableRecordBatchStream) -> Result<SendableRecordBatchStream> {
        let (keys_count, mut functions) = (self.keys_count + 1, Vec::new());
        if keys_count < rows.schema().fields().len() {
            functions.push((any_value(rows.schema(), keys_count)?, MergedColumns::States(keys_count..keys_count + 1)));
        }
        let merge = Merge { keys_count, functions, schema: rows.schema(), ..self.clone() };
        Ok(with_columns(rows.schema(), merge.by_buckets(vec![rows], 0)))
    }

    fn by_buckets(self, inputs: Vec<SendableRecordBatchStream>, depth: u64) -> Batches {
        deferred(async move {
            let choose = |batch: &RecordBatch| by_hash(&batch.columns()[..self.keys_count], batch.num_rows(), depth);
            let mut buckets = vec![Vec::<Bucket>::new(); BUCKETS_COUNT];
            for input in inputs {
                let own = self.workspace.scatter(input, BUCKETS_COUNT, &choose).await?;
                buckets.iter_mut().zip(own).for_each(|(all, own)| all.push(own));
            }
            buckets.retain(|inputs| inputs[0].rows_count > 0);
            Ok(chained(buckets.into_iter().map(|inputs| deferred(self.clone().bucket(inputs, depth))).collect()))
        })
    }

    async fn bucket(self, inputs: Vec<Bucket>, depth: u64) -> Result<Batches> {
        let consumer = MemoryConsumer::new("Aggregate").with_can_spill(self.keys_count > 0);
        let (memory, mut table) = (consumer.register(self.workspace.context.memory_pool()), Table::new(&self)?);
        for (at, input) in inputs.iter().enumerate() {
            table.begin_input(&self, at)?;
            let mut rows = input.read();
            while let Some(batch) = rows.try_next().await? {
                table.add(&self, at, &batch)?;
                let bytes = table.size_bytes();
                match memory.try_resize(bytes) {
                    Ok(()) => {}
                    Err(_) if bytes <= HELD_BYTES_MIN => memory.resize(bytes),
                    Err(_) if table.groups_count() > 1 && depth < DEPTH_MAX => {
                        return Ok(self.by_buckets(inputs.iter().map(Bucket::read).collect(), depth + 1));
                    }
                    Err(refusal) => return Err(refusal),
                }
            }
        }
        let (all, batch_rows) = (table.finish(&self)?, self.workspace.context.session_config().batch_size());
        memory.resize(resources::bytes_of(&all));
        // Copies, because operators count a slice as all of its batch.
        let end = all.num_rows() as u32;
        let batches =
            (0..end).step_by(batch_rows).map(move |start| taken(&all, (start..end).take(batch_rows).collect()));
        Ok(keeping(stream::iter(batches).boxed(), memory))
    }
}

/// The groups of one bucket.
struct Table {
    /// `None` without GROUP BY.
    groups: Option<Groups>,
    accumulators: Vec<Box<dyn GroupsAccumulator>>,
}

impl Table {
    fn new(merge: &Merge) -> Result<Table> {
        let types = merge.schema.fields()[..merge.keys_count].iter().map(|key| key.data_type().clone());
        let groups = (merge.keys_count > 0).then(|| Groups::new(types.collect())).transpose()?;
        let mut accumulators = Vec::new();
        for (function, _) in &merge.functions {
            let function = Arc::clone(function);
            accumulators.push(match groups {
                Some(_) => accumulator(&function)?,
                // States are merged by the kind of accumulator that has made them.
                None => Box::new(GroupsAccumulatorAdapter::new(move || function.create_accumulator())),
            });
        }
        Ok(Table { groups, accumulators })
    }

    fn groups_count(&self) -> usize {
        self.groups.as_ref().map_or(1, Groups::len)
    }

    fn size_bytes(&self) -> usize {
        let states = self.accumulators.iter().map(|accumulator| accumulator.size()).sum::<usize>();
        states + self.groups.as_ref().map_or(0, Groups::size_bytes)
    }

    /// An input of values lacks the groups that have none.
    fn begin_input(&mut self, merge: &Merge, input: usize) -> Result<()> {
        let groups_count = self.groups_count();
        for (accumulator, (function, source)) in self.accumulators.iter_mut().zip(&merge.functions) {
            if let MergedColumns::Values(own, value) = source
                && *own == input
            {
                add_empty_groups(accumulator.as_mut(), function, value, groups_count)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, merge: &Merge, input: usize, batch: &RecordBatch) -> Result<()> {
        let mut found = Vec::new();
        match &mut self.groups {
            Some(groups) => groups.find(&batch.columns()[..merge.keys_count], &mut found)?,
            None => found.resize(batch.num_rows(), 0),
        }
        let groups_count = self.groups_count();
        for (accumulator, (_, source)) in self.accumulators.iter_mut().zip(&merge.functions) {
            match source {
                MergedColumns::States(columns) if input == 0 => {
                    accumulator.merge_batch(&batch.columns()[columns.clone()], &found, groups_count)?;
                }
                MergedColumns::Values(own, value) if *own == input => {
                    // A sum keeps its values in a wider type.
                    let strict = CastOptions { safe: false, ..CastOptions::default() };
                    let values =
                        cast_with_options(batch.column(batch.num_columns() - 1), value.field(0).data_type(), &strict)?;
                    accumulator.update_batch(&[values], &found, None, groups_count)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn finish(mut self, merge: &Merge) -> Result<RecordBatch> {
        let mut columns = self.groups.as_mut().map_or(Ok(Vec::new()), Groups::take_keys)?;
        for accumulator in &mut self.accumulators {
            columns.push(accumulator.evaluate(EmitTo::All)?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&merge.schema), columns)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EngineOptions;
    use crate::executor::runtime;
    use arrow::array::{AsArray, Int64Array};
    use arrow::datatypes::{DataType, Field, Int64Type, Schema};
    use datafusion::datasource::memory::MemorySourceConfig;
    use datafusion::execution::TaskContext;
    use datafusion::functions_aggregate::sum::sum_udaf;
    use datafusion::physical_expr::aggregate::AggregateExprBuilder;
    use datafusion::physical_expr::expressions::col;
    use datafusion::physical_plan::aggregates::PhysicalGroupBy;
    use datafusion::physical_plan::collect;
    use resources::Spill;
    use std::collections::BTreeMap;

    const GROUPS: i64 = 50_000;

    /// Every group comes three times, and far apart.
    #[tokio::test]
    async fn complete_groups_larger_than_memory_are_merged_from_spilled_states() {
        let schema = Arc::new(Schema::new(["k", "v"].map(|name| Field::new(name, DataType::Int64, true)).to_vec()));
        let pairs = (0..3 * GROUPS).map(|n| (n * 7919 % GROUPS, n)).collect::<Vec<_>>();
        let batches = pairs.chunks(1000).map(|pairs| {
            let (keys, values): (Vec<_>, Vec<_>) = pairs.iter().copied().unzip();
            let columns = [keys, values].map(|column| Arc::new(Int64Array::from(column)) as _).to_vec();
            RecordBatch::try_new(Arc::clone(&schema), columns).unwrap()
        });
        let input = MemorySourceConfig::try_new_exec(&[batches.collect()], Arc::clone(&schema), None).unwrap();
        let sum = AggregateExprBuilder::new(sum_udaf(), vec![col("v", &schema).unwrap()]).schema(Arc::clone(&schema));
        let groups = PhysicalGroupBy::new_single(vec![(col("k", &schema).unwrap(), "k".to_owned())]);
        let sums = vec![Arc::new(sum.alias("sum").build().unwrap())];
        let aggregate = AggregateExec::try_new(AggregateMode::Single, groups, sums, vec![None], input, schema);
        let aggregate =
            crate::operators::on_coordinator(Arc::new(aggregate.unwrap()), proto::Shortcuts::default()).unwrap();

        let dir = tempfile::tempdir().unwrap();
        let spill = Spill::open(dir.path(), 1 << 30).unwrap();
        let with = |spill| {
            let runtime = runtime(&EngineOptions { memory_bytes: 1 << 20, spill });
            Arc::new(TaskContext::default().with_runtime(runtime))
        };
        assert!(collect(Arc::clone(&aggregate), with(None)).await.is_err(), "the memory is too large for this test");
        let mut found = BTreeMap::new();
        for batch in collect(aggregate, with(Some(spill))).await.unwrap() {
            let [keys, sums] = [0, 1].map(|column| batch.column(column).as_primitive::<Int64Type>().clone());
            for (key, sum) in keys.values().iter().zip(sums.values()) {
                assert_eq!(found.insert(*key, *sum), None, "group {key} came twice");
            }
        }
        let mut expected = BTreeMap::new();
        pairs.into_iter().for_each(|(key, value)| *expected.entry(key).or_default() += value);
        assert!(found == expected);
    }
}
