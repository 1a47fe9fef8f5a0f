//! A body that needs no session, as a function of DataFusion's. It carries its program, so data nodes can call it.

use super::batch::Routine;
use super::frame::Frame;
use crate::Surroundings;
use crate::lower::numbered_name;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use functions::raise;
use functions::rows::reshaped;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use tree::Program;
use types::PgType;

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
    let result =
        (0..program.element_depth).fold(program.slots[program.result].clone(), |ty, _| PgType::Array(Box::new(ty)));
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

    /// As [`Program::element_depth`] describes.
    fn check_elements(&self, arrays: &ArrayRef, around: &Surroundings) -> Result<ArrayRef> {
        let arrays = reshaped(arrays, self.result.data_type())?;
        let mut elements = Arc::clone(&arrays);
        for _ in 0..self.routine.program().element_depth {
            let lists = elements.as_list::<i32>();
            let (offsets, rows) = (lists.value_offsets(), (0..lists.len()).filter(|row| lists.is_valid(*row)));
            let positions = rows.flat_map(|row| offsets[row] as u32..offsets[row + 1] as u32).collect::<Vec<_>>();
            elements = take(lists.values(), &UInt32Array::from(positions), None)?;
        }
        let count = elements.len();
        self.routine.run(vec![ColumnarValue::Array(elements)], count, None, around).map_err(raise)?;
        Ok(arrays)
    }
}

impl PartialEq for RoutineFunction {
    fn eq(&self, other: &RoutineFunction) -> bool {
        self.routine.program() == other.routine.program()
    }
}

impl Eq for RoutineFunction {}

impl Hash for RoutineFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for RoutineFunction {
    fn name(&self) -> &str {
        &self.name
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
            _ => self.check_elements(&call.args[0].to_array(rows_count)?, &around)?,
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
