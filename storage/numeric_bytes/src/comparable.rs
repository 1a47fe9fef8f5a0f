//! Numbers as keys: -0.0 equals 0.0, NaN equals NaN, and 1.50 equals 1.5.

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray};
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use std::sync::Arc;

/// A column in which equal values have equal bits.
pub fn comparable(column: &ArrayRef) -> ArrayRef {
    match column.data_type() {
        DataType::Float64 => {
            let canonical = |value: f64| if value.is_nan() { f64::NAN } else { value + 0.0 };
            Arc::new(column.as_primitive::<Float64Type>().unary::<_, Float64Type>(canonical))
        }
        DataType::Float32 => {
            let canonical = |value: f32| if value.is_nan() { f32::NAN } else { value + 0.0 };
            Arc::new(column.as_primitive::<Float32Type>().unary::<_, Float32Type>(canonical))
        }
        // How many places it shows does not tell a numeric from another.
        DataType::BinaryView => {
            let values = column.as_binary_view();
            Arc::new(values.iter().map(|value| Some(value?.split_last_chunk::<2>()?.0)).collect::<BinaryViewArray>())
        }
        _ => Arc::clone(column),
    }
}
