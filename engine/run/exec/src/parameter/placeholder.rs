//! The parameters of a generic plan. In the logical plan they are placeholders `?0`, `?1` and so on, about which the optimizer
//! assumes nothing but their type and that they are not NULL. DataFusion's physical planner refuses placeholders, so on the way to a
//! template they are calls of an [`opaque`] function, and then slots.

use crate::parameter::{Slot, Values, metadata_of};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::error::raise;
use proto::Error;
use semantics::plans::TreeWalk;
use std::sync::Arc;

pub fn parameter(number: usize, field: FieldRef) -> Expr {
    Expr::Placeholder(Placeholder::new_with_field(format!("?{number}"), Some(field)))
}

pub fn is_parameter(expr: &Expr) -> bool {
    slot_of(expr).is_some()
}

/// Whether the two are the same literal or the same parameter.
pub fn is_same_constant(logical: &Expr, physical: &Arc<dyn PhysicalExpr>) -> bool {
    match logical {
        Expr::Literal(value, _) => physical.downcast_ref::<Literal>().is_some_and(|other| other.value() == value),
        _ => {
            slot_of(logical).zip(physical.downcast_ref::<Slot>()).is_some_and(|(own, other)| own.number == other.number)
        }
    }
}

fn slot_of(expr: &Expr) -> Option<Slot> {
    if let Expr::ScalarFunction(call) = expr {
        return call.func.inner().downcast_ref::<Opaque>().map(|opaque| opaque.slot.clone());
    }
    let Expr::Placeholder(Placeholder { id, field: Some(field) }) = expr else { return None };
    Some(Slot { number: id.strip_prefix('?')?.parse().ok()?, field: Arc::clone(field) })
}

pub fn valued(expr: Expr, values: &[ScalarValue]) -> Result<Transformed<Expr>> {
    expr.transform_up(|part| {
        let Some(Slot { number, field }) = slot_of(&part) else { return Ok(Transformed::no(part)) };
        Ok(Transformed::yes(Expr::Literal(values.value(number, field.data_type())?, metadata_of(&field))))
    })
}

/// The filters of a scan in one run.
pub fn with_values(filters: &[Expr], values: &[ScalarValue]) -> Result<Vec<Expr>> {
    filters.iter().map(|filter| valued(filter.clone(), values).data()).collect()
}

/// The call that stands for `part`, if that is a parameter.
pub fn opaque(part: Expr) -> Result<Transformed<Expr>> {
    let Some(slot) = slot_of(&part) else { return Ok(Transformed::no(part)) };
    let function = Opaque { name: slot.to_string(), slot, signature: Signature::nullary(Volatility::Stable) };
    Ok(Transformed::yes(ScalarUDF::from(function).call(Vec::new())))
}

/// If `part` is parameter `n`, parameter `numbers[n]` in the same form.
pub fn renumbered(part: Expr, numbers: &[usize]) -> Result<Transformed<Expr>> {
    let other = slot_of(&part).and_then(|slot| Some(parameter(*numbers.get(slot.number)?, slot.field)));
    match other {
        Some(other) if matches!(part, Expr::ScalarFunction(_)) => opaque(other),
        other => Ok(other.map_or(Transformed::no(part), Transformed::yes)),
    }
}

/// The slot for a call that [`opaque`] has made.
pub fn slot_for(expr: &Arc<dyn PhysicalExpr>) -> Option<&Slot> {
    Some(&expr.downcast_ref::<ScalarFunctionExpr>()?.fun().inner().downcast_ref::<Opaque>()?.slot)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Opaque {
    name: String,
    slot: Slot,
    signature: Signature,
}

impl ScalarUDFImpl for Opaque {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.slot.field.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::clone(&self.slot.field))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(raise(Error::internal(format!("parameter {} has no value", self.name))))
    }
}
