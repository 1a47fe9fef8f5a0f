//! DataFusion's functions that count in `bigint` where PostgreSQL counts in `integer`.

use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature};
use std::sync::Arc;

const NAMES: &[&str] = &["cardinality", "levenshtein"];

/// `function`, or its narrow form if it is one of these.
pub fn narrowed(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    match NAMES.contains(&function.name()) {
        true => Arc::new(ScalarUDF::new_from_impl(Narrowed { inner: function })),
        false => function,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Narrowed {
    inner: Arc<ScalarUDF>,
}

impl ScalarUDFImpl for Narrowed {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn return_type(&self, _types: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int32)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let narrow = self.return_type(&types)?;
        let field = args.return_field.as_ref().clone().with_data_type(self.inner.return_type(&types)?);
        match self.inner.invoke_with_args(ScalarFunctionArgs { return_field: Arc::new(field), ..args })? {
            ColumnarValue::Array(array) => Ok(ColumnarValue::Array(cast(&array, &narrow)?)),
            ColumnarValue::Scalar(value) => Ok(ColumnarValue::Scalar(value.cast_to(&narrow)?)),
        }
    }
}
