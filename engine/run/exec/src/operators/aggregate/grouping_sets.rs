//! The partial stage of `ROLLUP`, `CUBE` and `GROUPING SETS`. Rows are grouped once, by all keys, and each state then leaves once for
//! each set. DataFusion looks up every row once for each set.

use super::distinct::empty_states;
use super::hashed::Aggregation;
use crate::operators::buckets::with_columns;
use crate::operators::substitute::{Operator, Run};
use aggregates::{Kind, Property};
use arrow::array::{ArrayRef, RecordBatch, new_null_array};
use arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy, evaluate_group_by};
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

pub(crate) struct GroupingSets {
    by_all_keys: Aggregation,
    states_schema: SchemaRef,
    /// The sets, over the columns of the states.
    sets: Arc<PhysicalGroupBy>,
    /// An empty set has a group even if there are no rows.
    empty_groups: Vec<RecordBatch>,
}

impl GroupingSets {
    /// `None` if it has no sets, or a function whose result could show that rows were put into another order.
    pub fn of(aggregate: &AggregateExec) -> Result<Option<GroupingSets>> {
        let (groups, functions) = (aggregate.group_expr(), aggregate.aggr_expr());
        let ignores_order = functions
            .iter()
            .all(|function| Kind::of(function.fun()).has(Property::Simple) && function.order_bys().is_empty());
        if *aggregate.mode() != AggregateMode::Partial || groups.is_single() || groups.is_empty() || !ignores_order {
            return Ok(None);
        }
        let plain = AggregateExec::try_new(
            AggregateMode::Partial,
            PhysicalGroupBy::new_single(groups.expr().to_vec()),
            functions.to_vec(),
            aggregate.filter_expr().to_vec(),
            Arc::clone(aggregate.input()),
            aggregate.input_schema(),
        )?;
        let Some(by_all_keys) = Aggregation::of(&plain) else { return Ok(None) };
        let keys = groups.expr().iter().enumerate();
        let keys = keys.map(|(at, (_, name))| (Arc::new(Column::new(name, at)) as _, name.clone()));
        let sets = PhysicalGroupBy::new(keys.collect(), groups.null_expr().to_vec(), groups.groups().to_vec(), true);

        let (states_schema, empty) = (plain.schema(), empty_states(&plain)?);
        let nulls = states_schema.fields()[..sets.expr().len()].iter();
        let nulls = RecordBatch::try_from_iter(nulls.map(|key| (key.name(), new_null_array(key.data_type(), 1))))?;
        let all = evaluate_group_by(&sets, &nulls)?.into_iter().zip(sets.groups());
        let empty_groups = all
            .filter(|(_, left_out)| !left_out.contains(&false))
            .map(|(keys, _)| output(&aggregate.schema(), keys, &empty))
            .collect::<Result<_>>()?;
        Ok(Some(GroupingSets { by_all_keys, states_schema, sets: Arc::new(sets), empty_groups }))
    }
}

impl Operator for GroupingSets {
    fn run(&self, input: SendableRecordBatchStream, run: Run) -> Result<SendableRecordBatchStream> {
        let (outer, schema, sets) = (Arc::clone(&run.schema), Arc::clone(&run.schema), Arc::clone(&self.sets));
        let states = self.by_all_keys.run(input, Run { schema: Arc::clone(&self.states_schema), ..run })?;
        let of_sets = states.map(move |batch| -> Result<_> {
            let batch = batch?;
            let (all, states) = (evaluate_group_by(&sets, &batch)?, &batch.columns()[sets.expr().len()..]);
            Ok(stream::iter(all.into_iter().map(|keys| output(&schema, keys, states)).collect::<Vec<_>>()))
        });
        Ok(with_columns(outer, of_sets.try_flatten().chain(stream::iter(self.empty_groups.clone()).map(Ok))))
    }
}

fn output(schema: &SchemaRef, mut keys: Vec<ArrayRef>, states: &[ArrayRef]) -> Result<RecordBatch> {
    keys.extend_from_slice(states);
    Ok(RecordBatch::try_new(Arc::clone(schema), keys)?)
}
