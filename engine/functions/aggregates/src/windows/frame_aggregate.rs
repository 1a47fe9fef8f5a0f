//! An aggregate over the frames of a window. One that cannot take rows out again is computed anew for each frame, as in
//! PostgreSQL.

use crate::Kind;
use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use std::sync::Arc;

/// A call of an aggregate, from which any number of accumulators can be made.
#[derive(Debug)]
pub(super) struct FrameAggregate {
    function: Arc<AggregateUDF>,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    /// One field for each argument.
    schema: Schema,
    pub result: FieldRef,
    pub ignore_nulls: bool,
    pub distinct: bool,
}

impl FrameAggregate {
    pub fn new(function: &Arc<AggregateUDF>, args: &[Arc<dyn PhysicalExpr>], fields: &[FieldRef]) -> Result<Self> {
        // Some aggregates read their constants, as `string_agg` reads its delimiter.
        let exprs = args.iter().zip(fields).enumerate().map(|(at, (arg, field))| match arg.is::<Literal>() {
            true => Arc::clone(arg),
            false => Arc::new(Column::new(field.name(), at)) as Arc<dyn PhysicalExpr>,
        });
        Ok(FrameAggregate {
            function: Arc::clone(function),
            exprs: exprs.collect(),
            schema: Schema::new(fields.to_vec()),
            result: function.return_field(fields)?,
            ignore_nulls: false,
            distinct: false,
        })
    }

    /// An accumulator for a frame that only grows.
    pub fn growing(&self) -> Result<Box<dyn Accumulator>> {
        self.function.accumulator(self.args())
    }

    /// An accumulator that can also retract its oldest rows.
    pub fn moving(self) -> Box<dyn Accumulator> {
        // Of the accumulators for DISTINCT, only that of `count` knows how often it has seen a value.
        let may_retract = !self.distinct || Kind::of(&self.function) == Kind::Count;
        match may_retract.then(|| self.function.create_sliding_accumulator(self.args())) {
            Some(Ok(own)) if own.supports_retract_batch() => own,
            _ => Box::new(Recomputed { aggregate: self, columns: Vec::new() }),
        }
    }

    fn args(&self) -> AccumulatorArgs<'_> {
        AccumulatorArgs {
            return_field: Arc::clone(&self.result),
            schema: &self.schema,
            ignore_nulls: self.ignore_nulls,
            order_bys: &[],
            is_reversed: false,
            name: self.function.name(),
            is_distinct: self.distinct,
            exprs: &self.exprs,
            expr_fields: self.schema.fields(),
        }
    }
}

#[derive(Debug)]
struct Recomputed {
    aggregate: FrameAggregate,
    /// The arguments of the rows in the frame.
    columns: Vec<ArrayRef>,
}

impl Accumulator for Recomputed {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if self.columns.is_empty() {
            self.columns = values.to_vec();
            return Ok(());
        }
        for (held, added) in self.columns.iter_mut().zip(values) {
            *held = concat(&[held.as_ref(), added.as_ref()])?;
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for (held, leaving) in self.columns.iter_mut().zip(values) {
            *held = held.slice(leaving.len(), held.len() - leaving.len());
        }
        // A slice would keep the buffers of all earlier rows alive.
        self.columns.retain(|held| !held.is_empty());
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let mut accumulator = self.aggregate.growing()?;
        if !self.columns.is_empty() {
            accumulator.update_batch(&self.columns)?;
        }
        accumulator.evaluate()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        unreachable!("a window is never computed in two steps")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        unreachable!("a window is never computed in two steps")
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.columns.iter().map(|held| held.get_array_memory_size()).sum::<usize>()
    }
}
