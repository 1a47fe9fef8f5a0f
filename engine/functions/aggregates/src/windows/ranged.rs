//! A function over a RANGE frame with a distance: `avg(v) OVER (ORDER BY time RANGE '7 days' PRECEDING)`.
//!
//! DataFusion counts days in UTC, rounds a distance to the type of the key, and loses its place at an infinite key. So it is
//! given a wider frame (`optimizer::rewrites::meaning::frames`), by which it only decides which rows to hold in memory. The frame that the function
//! sees is found by `range_frame`.

use super::frame_aggregate::FrameAggregate;
use super::range_frame::{Frames, RangeFrame};
use arrow::array::{ArrayRef, new_empty_array};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::window_state::WindowAggState;
use datafusion::logical_expr::{Accumulator, PartitionEvaluator, Signature, WindowFunctionDefinition, WindowUDFImpl};
use functions::raise;
use functions::scalar::copies::Copies;
use functions::scalar::slices::value_bytes;
use proto::Error;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Ranged {
    /// An aggregate, or a window function that looks at its frame.
    pub function: WindowFunctionDefinition,
    pub options: RangedOptions,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RangedOptions {
    pub frame: RangeFrame,
    pub distinct: bool,
    pub ignore_nulls: bool,
}

impl WindowUDFImpl for Ranged {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        match &self.function {
            WindowFunctionDefinition::AggregateUDF(function) => function.signature(),
            WindowFunctionDefinition::WindowUDF(function) => function.signature(),
        }
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        match &self.function {
            WindowFunctionDefinition::AggregateUDF(function) => function.coerce_types(types),
            WindowFunctionDefinition::WindowUDF(function) => function.coerce_types(types),
        }
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        let field = self.function.return_field(args.input_fields(), args.name())?;
        Ok(Arc::new(field.as_ref().clone().with_name(args.name())))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        let frames = Frames::new(&self.options.frame)?;
        let args =
            PartitionEvaluatorArgs::new(args.input_exprs(), args.input_fields(), false, self.options.ignore_nulls);
        let function = match &self.function {
            WindowFunctionDefinition::AggregateUDF(function) => {
                let mut call = FrameAggregate::new(function, args.input_exprs(), args.input_fields())?;
                (call.ignore_nulls, call.distinct) = (self.options.ignore_nulls, self.options.distinct);
                let over_no_rows = function.default_value(call.result.data_type())?;
                let accumulator = if frames.has_unbounded_start() { call.growing()? } else { call.moving() };
                Function::Aggregate { accumulator, over_no_rows }
            }
            WindowFunctionDefinition::WindowUDF(function) => {
                Function::Window(function.partition_evaluator_factory(args)?)
            }
        };
        Ok(Box::new(Evaluator { frames, function, has_rows: false }))
    }
}

#[derive(Debug)]
struct Evaluator {
    frames: Frames,
    function: Function,
    /// Whether the last frame had any.
    has_rows: bool,
}

#[derive(Debug)]
enum Function {
    /// The accumulator holds the rows of the last frame.
    Aggregate {
        accumulator: Box<dyn Accumulator>,
        over_no_rows: ScalarValue,
    },
    Window(Box<dyn PartitionEvaluator>),
}

impl PartitionEvaluator for Evaluator {
    fn uses_window_frame(&self) -> bool {
        true
    }

    fn supports_bounded_execution(&self) -> bool {
        match &self.function {
            Function::Aggregate { .. } => true,
            Function::Window(evaluator) => evaluator.supports_bounded_execution(),
        }
    }

    /// Is called when the wider frame begins with the window partition, and says which rows may be dropped all the same.
    fn memoize(&mut self, state: &mut WindowAggState) -> Result<()> {
        if matches!(self.function, Function::Aggregate { .. }) || !self.frames.has_unbounded_start() {
            state.window_frame_range.start = state.last_calculated_index.saturating_sub(self.frames.rows_needed());
        }
        Ok(())
    }

    /// `values` are the arguments and then the sort key. Of the wider frames only their number is of use.
    fn evaluate_ranges(&mut self, values: &[ArrayRef], wider: &[Range<usize>]) -> Result<ArrayRef> {
        let (keys, args) = values.split_last().ok_or_else(|| raise(Error::internal("a RANGE frame has no key")))?;
        let (mut held, frames) = self.frames.advance(keys, wider.len())?;
        let (accumulator, over_no_rows) = match &mut self.function {
            Function::Aggregate { accumulator, over_no_rows } => (accumulator, &*over_no_rows),
            Function::Window(evaluator) => return evaluator.evaluate_ranges(values, &frames),
        };
        let rows = |range: Range<usize>| args.iter().map(|arg| arg.slice(range.start, range.len())).collect::<Vec<_>>();
        let (mut results, mut copies) = (Vec::with_capacity(frames.len()), Copies::default());
        for frame in frames {
            let (entering, leaving) = (held.end.max(frame.start)..frame.end, held.start..held.end.min(frame.start));
            if !entering.is_empty() {
                accumulator.update_batch(&rows(entering))?;
            }
            if !leaving.is_empty() {
                accumulator.retract_batch(&rows(leaving))?;
            }
            // A frame that only grows may look empty when its rows were dropped, but it never loses one.
            self.has_rows = !frame.is_empty() || (self.has_rows && self.frames.has_unbounded_start());
            let result = if self.has_rows { accumulator.evaluate()? } else { over_no_rows.clone() };
            copies.add(1, value_bytes(&result))?;
            results.push(result);
            held = frame;
        }
        match results.is_empty() {
            true => Ok(new_empty_array(&over_no_rows.data_type())),
            false => ScalarValue::iter_to_array(results),
        }
    }
}
