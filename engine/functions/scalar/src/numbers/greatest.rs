//! `greatest` and `least` of numbers that can be equal without being the same, such as 0 and -0, or 1.0 and 1.00. The result is
//! the first of the equal ones, as in PostgreSQL. DataFusion's functions serve all other types.

use crate::scalar::{Call, Function, Overload};
use crate::types::NUMERIC;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::zip::zip;
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use datafusion::common::Result;
use std::cmp::Ordering;

pub const GREATEST: &str = "greatest_number";
pub const LEAST: &str = "least_number";

/// The bytes of a `numeric` end with its scale.
const SCALE_BYTES: usize = 2;

pub fn functions() -> Vec<Function> {
    vec![
        Function::new(GREATEST, resolve, |call| extreme(call, Ordering::Greater)),
        Function::new(LEAST, resolve, |call| extreme(call, Ordering::Less)),
    ]
}

pub fn takes(ty: &DataType) -> bool {
    matches!(ty, DataType::Float32 | DataType::Float64) || *ty == NUMERIC
}

fn resolve(types: &[DataType]) -> Option<Overload> {
    let ty = types.iter().find(|ty| takes(ty))?;
    Some(Overload::new(vec![ty.clone(); types.len()], ty.clone()))
}

fn extreme(call: &Call, better: Ordering) -> Result<ArrayRef> {
    let mut best = call.array(0)?;
    for index in 1..call.args.len() {
        let next = call.array(index)?;
        let wins = |order: &dyn Fn(usize) -> Ordering| {
            BooleanBuffer::collect_bool(best.len(), |row| {
                best.is_null(row) || next.is_valid(row) && order(row) == better
            })
        };
        let wins = match call.result {
            DataType::Float32 => {
                let (next, best) = (next.as_primitive::<Float32Type>(), best.as_primitive::<Float32Type>());
                wins(&|row| float_order(next.value(row).into(), best.value(row).into()))
            }
            DataType::Float64 => {
                let (next, best) = (next.as_primitive::<Float64Type>(), best.as_primitive::<Float64Type>());
                wins(&|row| float_order(next.value(row), best.value(row)))
            }
            _ => {
                let (next, best) = (next.as_binary_view(), best.as_binary_view());
                wins(&|row| without_scale(next.value(row)).cmp(without_scale(best.value(row))))
            }
        };
        best = zip(&BooleanArray::from(wins), &next, &best)?;
    }
    Ok(best)
}

/// NaN is greater than all other numbers.
fn float_order(left: f64, right: f64) -> Ordering {
    left.partial_cmp(&right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
}

fn without_scale(number: &[u8]) -> &[u8] {
    &number[..number.len().saturating_sub(SCALE_BYTES)]
}
