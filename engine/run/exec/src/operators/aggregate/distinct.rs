//! `count`, `sum` and `avg` of DISTINCT values. The state of a group is the list of its values, so a single state can outgrow the
//! memory, or a message. Here such states are taken apart, and `overflow` puts the results together.

use super::hashed::add_empty_groups;
use crate::grouping::accumulator;
use crate::operators::buckets::{Batches, listed, with_columns};
use aggregates::Kind;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{interleave, take};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::{Accumulator, EmitTo};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use functions::keys::nested_keys::keys;
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;
use types::PgType;
use types::numeric::FREE as NUMERIC;

/// A longer list leaves a partial aggregate in several rows.
const LIST_BYTES_MAX: usize = 1 << 20;
const BATCH_ROWS: usize = 8192;

/// The element of the function's state, if that is a list of distinct values that can be grouped.
pub(super) fn listed_value(function: &AggregateFunctionExpr) -> Option<FieldRef> {
    let states = function.is_distinct().then(|| function.state_fields().ok())??;
    let [state] = &states[..] else { return None };
    let DataType::List(element) = state.data_type() else { return None };
    let is_plain = match Kind::of(function.fun()) {
        Kind::Count => true,
        Kind::Sum | Kind::Avg => element.data_type().is_numeric() || *element.data_type() == NUMERIC,
        _ => false,
    };
    (is_plain && function.order_bys().is_empty()).then(|| Arc::clone(element))
}

/// The same function without DISTINCT, and the single column that it reads. The function's own argument refers to `rows`.
pub(super) fn without_distinct(
    function: &AggregateFunctionExpr,
    element: &FieldRef,
    rows: &Schema,
) -> Result<(Arc<AggregateFunctionExpr>, SchemaRef)> {
    // Arrow can cast any other element back to the type of the argument.
    let value = match *element.data_type() == NUMERIC {
        true => Arc::clone(element),
        false => function.expressions()[0].return_field(rows)?,
    };
    let plain =
        AggregateExprBuilder::new(Arc::new(function.fun().clone()), vec![Arc::new(Column::new(value.name(), 0))]);
    let schema = Arc::new(Schema::new(vec![value]));
    Ok((Arc::new(plain.schema(Arc::clone(&schema)).alias(function.name()).build()?), schema))
}

/// An aggregate that picks one of the values in a `column` of `rows`. Each value is a state of it.
pub(super) fn any_value(rows: SchemaRef, column: usize) -> Result<Arc<AggregateFunctionExpr>> {
    let min = Kind::Min.function();
    let call = AggregateExprBuilder::new(min, vec![Arc::new(Column::new(rows.field(column).name(), column))]);
    Ok(Arc::new(call.schema(rows).alias(Kind::Min.name()).build()?))
}

pub(crate) fn has_lists(aggregate: &AggregateExec) -> bool {
    aggregate.aggr_expr().iter().any(|function| listed_value(function).is_some())
}

/// One row for each value in the lists of a `column` of states: the keys of its group, the key of a numeric, and the value.
pub(super) fn unnested(
    states: SendableRecordBatchStream,
    keys_count: usize,
    column: usize,
    element: &Field,
) -> SendableRecordBatchStream {
    let mut fields = states.schema().fields()[..keys_count].to_vec();
    let has_key = *element.data_type() == NUMERIC;
    fields.extend(std::iter::repeat_n(Arc::new(element.clone().with_nullable(true)), 1 + usize::from(has_key)));
    let schema = Arc::new(Schema::new(fields));
    let output = Arc::clone(&schema);
    let rows = states.map_ok(move |batch| {
        let (lists, schema) = (batch.column(column).as_list::<i32>().clone(), Arc::clone(&schema));
        let all = lists.value_offsets()[0]..lists.value_offsets()[lists.len()];
        stream::iter(all.clone().step_by(BATCH_ROWS).map(move |start| -> Result<RecordBatch> {
            let row_of = |value: i32| lists.value_offsets().partition_point(|offset| *offset <= value) - 1;
            let pairs = (start..all.end).take(BATCH_ROWS).map(|value| (row_of(value) as u32, value as u32));
            let (rows, values): (Vec<u32>, Vec<u32>) = pairs.filter(|(row, _)| lists.is_valid(*row as usize)).unzip();
            let (rows, mut columns) = (UInt32Array::from(rows), Vec::new());
            for key in &batch.columns()[..keys_count] {
                columns.push(take(key, &rows, None)?);
            }
            let values = take(lists.values(), &UInt32Array::from(values), None)?;
            columns.extend(has_key.then(|| keys(&values, &PgType::Numeric(None))).transpose()?);
            columns.push(values);
            Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
        }))
    });
    with_columns(output, rows.try_flatten())
}

/// The states of a partial aggregate, with each long list moved into further rows of its group.
pub(super) fn with_short_lists(states: Batches, aggregate: Arc<AggregateExec>) -> Batches {
    match has_lists(&aggregate) {
        true => states.map(move |batch| divided(&batch?, &aggregate).map(listed)).try_flatten().boxed(),
        false => states,
    }
}

fn divided(states: &RecordBatch, aggregate: &AggregateExec) -> Result<Vec<RecordBatch>> {
    let keys_count = aggregate.group_expr().num_group_exprs();
    let (mut columns, mut batches, mut next) = (states.columns().to_vec(), Vec::new(), keys_count);
    for function in aggregate.aggr_expr() {
        let column = next;
        next += function.state_fields()?.len();
        let Some(element) = listed_value(function) else { continue };
        let lists = states.column(column).as_list::<i32>();
        let value_bytes = lists.values().to_data().get_slice_memory_size()? / lists.values().len().max(1);
        let length_max = (LIST_BYTES_MAX / value_bytes.max(1)).max(1);
        let is_long = |row: usize| lists.is_valid(row) && lists.value_length(row) as usize > length_max;
        if !(0..lists.len()).any(is_long) {
            continue;
        }
        let empty = empty_states(aggregate)?;
        for row in (0..lists.len()).filter(|row| is_long(*row)) {
            let values = lists.value(row);
            for start in (0..values.len()).step_by(length_max) {
                // A copy, because operators count a slice as all of its array.
                let wanted = UInt32Array::from_iter_values((start as u32..values.len() as u32).take(length_max));
                let (offsets, piece) = (OffsetBuffer::from_lengths([wanted.len()]), take(&values, &wanted, None)?);
                let mut own = [&states.slice(row, 1).columns()[..keys_count], &empty[..]].concat();
                own[column] = Arc::new(ListArray::try_new(Arc::clone(&element), offsets, piece, None)?);
                batches.push(RecordBatch::try_new(states.schema(), own)?);
            }
        }
        let kept = (0..lists.len()).map(|row| if is_long(row) { (1, 0) } else { (0, row) }).collect::<Vec<_>>();
        columns[column] = interleave(&[states.column(column).as_ref(), empty[column - keys_count].as_ref()], &kept)?;
    }
    batches.insert(0, RecordBatch::try_new(states.schema(), columns)?);
    Ok(batches)
}

/// The states of one group without rows.
pub(super) fn empty_states(aggregate: &AggregateExec) -> Result<Vec<ArrayRef>> {
    let mut states = Vec::new();
    for function in aggregate.aggr_expr() {
        if aggregate.group_expr().is_empty() {
            states.extend(state_of(function.create_accumulator()?.as_mut())?);
        } else {
            let mut groups = accumulator(function)?;
            add_empty_groups(groups.as_mut(), function, &aggregate.input_schema(), 1)?;
            states.extend(groups.state(EmitTo::All)?);
        }
    }
    Ok(states)
}

pub(super) fn state_of(accumulator: &mut dyn Accumulator) -> Result<Vec<ArrayRef>> {
    accumulator.state()?.iter().map(|value| value.to_array()).collect()
}
