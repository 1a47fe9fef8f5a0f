//! A body that needs no session, as a function of DataFusion's. It carries its program, so data nodes can call it.

use super::batch::Routine;
use super::frame::Frame;
use crate::Surroundings;
use crate::lower::numbered_name;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, UInt32Array};
use arrow::buffer::{BooleanBuffer, OffsetBuffer};
use arrow::compute::{concat, take};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use functions::raise;
use functions::rows::reshaped;
use std::sync::Arc;
use tree::Program;
use types::PgType;

const REPEATED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub struct RoutineFunction {
    routine: Routine,
    /// It differs from that of every built-in function, which the optimizer knows by name.
    name: String,
    result: FieldRef,
    signature: Signature,
}

pub fn function(program: &Arc<Program>) -> ScalarUDF {
    // It is never immutable, because its casts may read the session's zone.
    let is_volatile = program.expressions.iter().any(|expr| expr.volatility() == tree::Volatility::Volatile);
    let result = within_arrays(&program.slots[program.result], program.element_depth);
    ScalarUDF::from(RoutineFunction {
        name: numbered_name(&program.name, 0),
        routine: Routine::new(Arc::clone(program)),
        result: Arc::new(result.field(&program.name, true)),
        signature: Signature::user_defined(if is_volatile { Volatility::Volatile } else { Volatility::Stable }),
    })
}

impl RoutineFunction {
    pub fn program_of(function: &ScalarUDF) -> Option<&Program> {
        function.inner().downcast_ref::<RoutineFunction>().map(|own| own.routine.program())
    }

    /// As [`Program::element_depth`] describes. A constant array is repeated for only so many rows at a time as fit the limit.
    fn run_on_arrays(&self, args: &[ColumnarValue], rows_count: usize, around: &Surroundings) -> Result<ArrayRef> {
        let Program { slots, element_depth, .. } = self.routine.program();
        let arrays_type = within_arrays(&slots[0], *element_depth).arrow();
        let step = match &args[0] {
            ColumnarValue::Scalar(array) => REPEATED_BYTES_MAX / array.size(),
            ColumnarValue::Array(_) => rows_count,
        };
        let mut parts = Vec::new();
        for start in (0..rows_count.max(1)).step_by(step.max(1)) {
            let count = step.max(1).min(rows_count - start);
            let sliced = args.iter().map(|arg| match arg {
                ColumnarValue::Array(values) => ColumnarValue::Array(values.slice(start, count)),
                scalar => scalar.clone(),
            });
            let mut inputs = sliced.collect::<Vec<_>>();
            let arrays = reshaped(&inputs.remove(0).to_array(count)?, &arrays_type)?;
            parts.push(self.run_at_depth(arrays, inputs, *element_depth, self.result.data_type(), around)?);
        }
        Ok(concat(&parts.iter().map(|part| &**part).collect::<Vec<_>>())?)
    }

    fn run_at_depth(
        &self,
        values: ArrayRef,
        mut others: Vec<ColumnarValue>,
        depth: usize,
        result: &DataType,
        around: &Surroundings,
    ) -> Result<ArrayRef> {
        let count = values.len();
        let (DataType::List(item), 1..) = (result, depth) else {
            others.insert(0, ColumnarValue::Array(values));
            return reshaped(&self.routine.run(others, count, None, around).map_err(raise)?, result);
        };
        let lists = values.as_list::<i32>();
        let offsets = lists.value_offsets();
        let positions =
            |row: usize| if lists.is_valid(row) { offsets[row] as u32..offsets[row + 1] as u32 } else { 0..0 };
        let elements = take(lists.values(), &UInt32Array::from_iter_values((0..count).flat_map(positions)), None)?;
        for other in &mut others {
            let ColumnarValue::Array(values) = other else { continue };
            let rows = (0..count).flat_map(|row| positions(row).map(move |_| row as u32));
            *values = take(&**values, &UInt32Array::from_iter_values(rows), None)?;
        }
        let results = self.run_at_depth(elements, others, depth - 1, item.data_type(), around)?;
        let offsets = OffsetBuffer::from_lengths((0..count).map(|row| positions(row).len()));
        Ok(Arc::new(ListArray::try_new(Arc::clone(item), offsets, results, lists.nulls().cloned())?))
    }
}

fn within_arrays(element: &PgType, depth: usize) -> PgType {
    (0..depth).fold(element.clone(), |ty, _| PgType::Array(Box::new(ty)))
}

impl PartialEq for RoutineFunction {
    fn eq(&self, other: &RoutineFunction) -> bool {
        self.routine.program() == other.routine.program()
    }
}

impl Eq for RoutineFunction {}

functions::hashed_by!(RoutineFunction, |it| &it.name);

impl ScalarUDFImpl for RoutineFunction {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(functions::scalar::names::of_call(self.name(), args))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::clone(&self.result))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_once = self.signature.volatility != Volatility::Volatile
            && call.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_)));
        let rows_count = if is_once { call.number_rows.min(1) } else { call.number_rows };
        let selected = self.routine.program().strict.then(|| without_nulls(&call.args, rows_count));
        let around = Surroundings(call.config_options);
        let results = match self.routine.program().element_depth {
            0 => self.routine.run(call.args, rows_count, selected.as_ref(), &around).map_err(raise)?,
            _ => self.run_on_arrays(&call.args, rows_count, &around)?,
        };
        if is_once { Frame::held(results).map_err(raise) } else { Ok(ColumnarValue::Array(results)) }
    }
}

/// The rows in which no argument is NULL.
pub(super) fn without_nulls(arguments: &[ColumnarValue], rows_count: usize) -> BooleanArray {
    let rows = arguments.iter().fold(BooleanBuffer::new_set(rows_count), |rows, argument| match argument {
        ColumnarValue::Scalar(value) if value.is_null() => BooleanBuffer::new_unset(rows_count),
        ColumnarValue::Array(values) if let Some(nulls) = values.logical_nulls() => &rows & nulls.inner(),
        _ => rows,
    });
    BooleanArray::new(rows, None)
}
