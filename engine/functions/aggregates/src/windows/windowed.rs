//! Functions as they are called over a window. `optimizer::rewrites::meaning::wrap_window_calls` wraps every such call in one of these.
//!
//! To save a sort, DataFusion would run a window backwards over rows that are sorted the other way. Then `array_agg` collects
//! backwards, and a data node never learns that `lag` has to look ahead. A wrapped function cannot be reversed. It also holds
//! what DataFusion's encoding leaves out of a call, so that it arrives on a data node (`exec::fragment::codec`).

use super::frame_aggregate::FrameAggregate;
use crate::Kind;
use arrow::array::{Array, ArrayRef, new_null_array};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, ExpressionArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, LimitEffect, PartitionEvaluator, Signature, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use functions::raise;
use functions::scalar::copies::Copies;
use functions::scalar::slices::value_bytes;
use proto::{Error, SqlState};
use std::ops::Range;
use std::sync::Arc;

/// An aggregate over a window.
///
/// It does not say that its results rise or fall with the frame. DataFusion would take them for sorted with NULL last, although
/// a running `max` is NULL in its first rows.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct WindowedAggregate(pub Arc<AggregateUDF>);

impl AggregateUDFImpl for WindowedAggregate {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
        self.0.return_field(fields)
    }

    fn default_value(&self, ty: &DataType) -> Result<ScalarValue> {
        self.0.default_value(ty)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(CountedResults::around(self.0.accumulator(args)?, true))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let mut call = FrameAggregate::new(&self.0, args.exprs, args.expr_fields)?;
        (call.ignore_nulls, call.distinct) = (args.ignore_nulls, args.is_distinct);
        Ok(CountedResults::around(call.moving(), false))
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.0.supports_null_handling_clause()
    }
}

/// DataFusion holds the results of a batch without counting them. Those of a running `string_agg` grow with the square of its rows.
#[derive(Debug)]
struct CountedResults {
    inner: Box<dyn Accumulator>,
    /// The rows that have entered a growing frame since the last result. They are peers or a whole partition, and each gets the next one.
    entered_count: usize,
    only_grows: bool,
    copies: Copies,
}

impl CountedResults {
    fn around(inner: Box<dyn Accumulator>, only_grows: bool) -> Box<dyn Accumulator> {
        Box::new(CountedResults { inner, entered_count: 0, only_grows, copies: Copies::default() })
    }
}

impl Accumulator for CountedResults {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if self.only_grows {
            self.entered_count += values.first().map_or(0, |column| column.len());
        }
        self.inner.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (result, rows_count) = (self.inner.evaluate()?, std::mem::take(&mut self.entered_count).max(1));
        self.copies.add(rows_count, value_bytes(&result).saturating_mul(rows_count))?;
        Ok(result)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}

/// A window function such as `lag` or `rank`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct WindowedFunction {
    pub function: Arc<WindowUDF>,
    /// Whether the call has IGNORE NULLS.
    pub ignore_nulls: bool,
}

impl WindowUDFImpl for WindowedFunction {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.function.coerce_types(types)
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        let field = self.function.field(args)?;
        let is_ntile = Kind::of_window(&self.function) == Kind::Ntile;
        Ok(if is_ntile { Arc::new(field.as_ref().clone().with_nullable(true)) } else { field })
    }

    fn expressions(&self, args: ExpressionArgs) -> Vec<Arc<dyn PhysicalExpr>> {
        self.function.expressions(args)
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        let kind = Kind::of_window(&self.function);
        let count_at = usize::from(kind != Kind::Ntile);
        let count = args.input_exprs().get(count_at).and_then(|it| it.downcast_ref::<Literal>());
        match (kind, count.map(Literal::value)) {
            (Kind::NthValue | Kind::Ntile, None) => {
                let (exprs, fields) = (args.input_exprs().to_vec(), args.input_fields().to_vec());
                return Ok(Box::new(LateCount { function: self.clone(), count_at, exprs, fields, inner: None }));
            }
            (_, Some(count)) if count.is_null() => {
                let result = self.field(WindowUDFFieldArgs::new(args.input_fields(), self.name()))?;
                return Ok(Box::new(NullCount(result.data_type().clone())));
            }
            (Kind::NthValue, Some(ScalarValue::Int32(Some(0)) | ScalarValue::Int64(Some(0)))) => {
                return Err(raise(Error::new(
                    SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION,
                    "argument of nth_value must be greater than zero",
                )));
            }
            _ => {}
        }
        let args = PartitionEvaluatorArgs::new(args.input_exprs(), args.input_fields(), false, self.ignore_nulls);
        self.function.partition_evaluator_factory(args)
    }

    fn sort_options(&self) -> Option<SortOptions> {
        self.function.sort_options()
    }

    fn limit_effect(&self, args: &[Arc<dyn PhysicalExpr>]) -> LimitEffect {
        self.function.inner().limit_effect(args)
    }
}

/// `lag`, `lead`, `nth_value` and `ntile` give NULL of this type if their number of rows or buckets is NULL.
#[derive(Debug)]
struct NullCount(DataType);

impl PartitionEvaluator for NullCount {
    fn evaluate_all(&mut self, _: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        Ok(new_null_array(&self.0, rows))
    }

    fn evaluate(&mut self, _: &[ArrayRef], _: &Range<usize>) -> Result<ScalarValue> {
        ScalarValue::try_from(&self.0)
    }
}

/// `nth_value` or `ntile` in a subquery, with a number from the outer row. That number is the same for all rows of a partition.
#[derive(Debug)]
struct LateCount {
    function: WindowedFunction,
    /// The position of the number among the arguments.
    count_at: usize,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    fields: Vec<FieldRef>,
    inner: Option<Box<dyn PartitionEvaluator>>,
}

impl LateCount {
    fn inner(&mut self, values: &[ArrayRef]) -> Result<&mut dyn PartitionEvaluator> {
        let inner = match self.inner.take() {
            Some(inner) => inner,
            None => {
                let counts = &values[self.count_at];
                let count = if counts.is_empty() { ScalarValue::Null } else { ScalarValue::try_from_array(counts, 0)? };
                self.exprs[self.count_at] = Arc::new(Literal::new(count));
                self.function.partition_evaluator(PartitionEvaluatorArgs::new(
                    &self.exprs,
                    &self.fields,
                    false,
                    false,
                ))?
            }
        };
        Ok(self.inner.insert(inner).as_mut())
    }
}

impl PartitionEvaluator for LateCount {
    fn uses_window_frame(&self) -> bool {
        Kind::of_window(&self.function.function) == Kind::NthValue
    }

    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        self.inner(values)?.evaluate_all(values, rows)
    }

    fn evaluate(&mut self, values: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        self.inner(values)?.evaluate(values, frame)
    }
}
