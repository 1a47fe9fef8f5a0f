//! `x IN (…)` over a long list of constants, as a function that holds them in one array.
//!
//! DataFusion keeps an expression for each item, copies them in every pass, and compares each with each to estimate a
//! filter. This function costs the same to copy and to print whatever the length, and evaluates as DataFusion's list does.

use crate::error::raise;
use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, InListExpr};
use proto::ipc;
use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

pub const NAME: &str = "in_set";
/// Lists of up to this many items stay lists.
pub const LIST_ITEMS_MAX: usize = 500;

pub struct InSet {
    values: ArrayRef,
    /// DataFusion tells calls apart by their names, so the name holds a hash of the values.
    name: String,
    signature: Signature,
    /// Built where the function runs.
    lookup: OnceLock<InListExpr>,
}

/// `value [NOT] IN (values)`, where both have the same type.
///
/// # Errors
/// For a type that cannot be encoded.
pub fn in_set(value: Expr, values: ArrayRef, negated: bool) -> Result<Expr> {
    let call = ScalarUDF::from(InSet::new(values)?).call(vec![value]);
    Ok(if negated { !call } else { call })
}

/// The operand and the values of a call.
pub fn parts(expr: &Expr) -> Option<(&Expr, &ArrayRef)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    Some((call.args.first()?, &InSet::of(&call.func)?.values))
}

impl InSet {
    fn new(values: ArrayRef) -> Result<InSet> {
        let hash = xxhash_rust::xxh3::xxh3_128(&encoded(&values)?);
        let name = format!("{NAME}_of_{}_{hash:032x}", values.len());
        Ok(InSet { values, name, signature: Signature::any(1, Volatility::Immutable), lookup: OnceLock::new() })
    }

    pub fn of(function: &ScalarUDF) -> Option<&InSet> {
        (function.inner().as_ref() as &dyn Any).downcast_ref()
    }

    pub fn values(&self) -> &ArrayRef {
        &self.values
    }

    pub fn encode(&self) -> Result<bytes::Bytes> {
        encoded(&self.values)
    }

    pub fn decode(bytes: &[u8]) -> Result<InSet> {
        let batch = ipc::decode_body(bytes::Bytes::copy_from_slice(bytes)).map_err(raise)?;
        InSet::new(Arc::clone(batch.column(0)))
    }
}

fn batch_of(values: &ArrayRef) -> Result<RecordBatch> {
    Ok(RecordBatch::try_from_iter_with_nullable([("value", Arc::clone(values), true)])?)
}

fn encoded(values: &ArrayRef) -> Result<bytes::Bytes> {
    ipc::encode_body(&batch_of(values)?).map_err(raise)
}

impl ScalarUDFImpl for InSet {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows =
            batch_of(&arrow::compute::cast(&call.args[0].to_array(call.number_rows)?, self.values.data_type())?)?;
        let lookup = match self.lookup.get() {
            Some(lookup) => lookup,
            None => {
                let (value, values) = (Arc::new(Column::new("value", 0)), Arc::clone(&self.values));
                let built = InListExpr::try_new_from_array(value, values, false, &rows.schema())?;
                self.lookup.get_or_init(|| built)
            }
        };
        lookup.evaluate(&rows)
    }
}

impl fmt::Debug for InSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

crate::identified_by!(InSet, |it| &it.name);
