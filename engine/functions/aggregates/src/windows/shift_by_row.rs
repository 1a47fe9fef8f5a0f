//! `lag` and `lead` with an offset or a default that varies from row to row. DataFusion's own read both once. These hold
//! their whole window partition in memory.

use crate::signature::SIGNATURE;
use arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use arrow::datatypes::{DataType, FieldRef, Int32Type};
use datafusion::common::Result;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{PartitionEvaluator, Signature, WindowUDF, WindowUDFImpl};
use functions::scalar::copies::Copies;
use std::sync::Arc;

/// The name of this variant of `lag` or `lead`. It takes a value, an `integer`, and optionally a default of the value's type.
pub fn name(function: &str) -> String {
    format!("{function} by row")
}

pub fn functions() -> [Arc<WindowUDF>; 2] {
    [("lag", -1), ("lead", 1)]
        .map(|(function, direction)| Arc::new(ShiftByRow { name: name(function), direction }.into()))
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct ShiftByRow {
    name: String,
    direction: isize,
}

impl WindowUDFImpl for ShiftByRow {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(args.input_fields()[0].as_ref().clone().with_name(args.name()).with_nullable(true)))
    }

    fn partition_evaluator(&self, _: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(self.clone()))
    }
}

impl PartitionEvaluator for ShiftByRow {
    fn evaluate_all(&mut self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let nulls = new_null_array(args[0].data_type(), rows);
        let sources: [&dyn Array; 3] = [&args[0], args.get(2).unwrap_or(&nulls), &nulls];
        let source = |(row, offset): (usize, Option<i32>)| {
            let Some(offset) = offset else { return (2, row) };
            let other = row.checked_add_signed(offset as isize * self.direction).filter(|other| *other < rows);
            other.map_or((1, row), |other| (0, other))
        };
        let picked = args[1].as_primitive::<Int32Type>().iter().enumerate().map(source).collect::<Vec<_>>();
        Copies::default().interleave(&sources, &picked)
    }
}
