//! The fields and values of the states that nodes send each other, and that continuous aggregates store.

use arrow::array::{Array, ArrayRef, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use std::sync::Arc;

pub fn item(ty: &DataType) -> Arc<Field> {
    Arc::new(Field::new("item", ty.clone(), true))
}

pub(crate) fn list_of(values: ArrayRef) -> ScalarValue {
    let offsets = OffsetBuffer::from_lengths([values.len()]);
    ScalarValue::List(Arc::new(ListArray::new(item(values.data_type()), offsets, values, None)))
}

/// One part of the state of the call `name`.
pub(crate) fn state_field(name: &str, part: &str, ty: DataType) -> FieldRef {
    Arc::new(Field::new(format!("{name}[{part}]"), ty, true))
}

/// The field as an accumulator of DataFusion's is to see it.
pub(crate) fn with_type(field: &FieldRef, ty: DataType) -> FieldRef {
    Arc::new(field.as_ref().clone().with_data_type(ty))
}

/// The state of one group, from its columns.
pub(crate) fn scalars_of(columns: &[ArrayRef]) -> Result<Vec<ScalarValue>> {
    columns.iter().map(|column| ScalarValue::try_from_array(column, 0)).collect()
}
