//! The parameters of a generic plan. In the logical plan they are placeholders `?0`, `?1` and so on, about which the optimizer
//! assumes nothing but their type and that they are not NULL. DataFusion's physical planner refuses placeholders, so on the way to a
//! template they are calls of [`Opaque`], and then slots.

use arrow::datatypes::{DataType, FieldRef};
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{ParamValues, Result, ScalarValue};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use exec::fragment::parameter::{Slot, Values, metadata_of};
use functions::error::raise;
use proto::Error;
use std::sync::Arc;
use subqueries::Apply;

/// The values of the run that makes a template, from which scans estimate their rows. It is an extension of that run's config.
pub(crate) struct TemplateValues(pub Vec<ScalarValue>);

impl TemplateValues {
    /// `None` when no template is being made.
    pub fn of(state: &dyn Session) -> Option<Arc<TemplateValues>> {
        state.config().get_extension()
    }
}

pub(crate) fn parameter(number: usize, field: FieldRef) -> Expr {
    Expr::Placeholder(Placeholder::new_with_field(format!("?{number}"), Some(field)))
}

pub(crate) fn is_parameter(expr: &Expr) -> bool {
    slot_of(expr).is_some()
}

fn slot_of(expr: &Expr) -> Option<Slot> {
    if let Expr::ScalarFunction(call) = expr {
        return call.func.inner().downcast_ref::<Opaque>().map(|opaque| opaque.slot.clone());
    }
    let Expr::Placeholder(Placeholder { id, field: Some(field) }) = expr else { return None };
    Some(Slot { number: id.strip_prefix('?')?.parse().ok()?, field: Arc::clone(field) })
}

fn valued(expr: Expr, values: &[ScalarValue]) -> Result<Transformed<Expr>> {
    expr.transform_up(|part| {
        let Some(Slot { number, field }) = slot_of(&part) else { return Ok(Transformed::no(part)) };
        Ok(Transformed::yes(Expr::Literal(values.value(number, field.data_type())?, metadata_of(&field))))
    })
}

/// The filters of a scan in one run.
pub(crate) fn with_values(filters: &[Expr], values: &[ScalarValue]) -> Result<Vec<Expr>> {
    filters.iter().map(|filter| valued(filter.clone(), values).data()).collect()
}

/// A lowered plan with the values of the statement's own parameters. DataFusion's function would infer the columns of VALUES anew.
pub(crate) fn with_literals(plan: LogicalPlan, params: &ParamValues) -> Result<LogicalPlan> {
    let literal = |part: Expr| {
        let Expr::Placeholder(Placeholder { id, .. }) = &part else { return Ok(Transformed::no(part)) };
        let (value, metadata) = params.get_placeholders_with_values(id)?.into_inner();
        Ok(Transformed::yes(Expr::Literal(value, metadata)))
    };
    let filled = plan.transform_up_with_subqueries(|node| {
        map_expressions(node, |expr| expr.transform_up(literal))?.map_data(LogicalPlan::recompute_schema)
    });
    filled.data()
}

/// The plan of one run.
pub(crate) fn filled_in(plan: LogicalPlan, values: &[ScalarValue]) -> Result<LogicalPlan> {
    if values.is_empty() {
        return Ok(plan);
    }
    let filled = plan.transform_up_with_subqueries(|node| {
        let node = map_inner(node, |inner| filled_in(inner, values))?;
        node.transform_data(|node| map_expressions(node, |expr| valued(expr, values)))
    });
    filled.data()
}

/// The plan that a template is made of. Filters of scans keep their placeholders, for each run to exclude chunks by.
pub(crate) fn with_opaque_calls(plan: LogicalPlan) -> Result<LogicalPlan> {
    let opaque = |part: Expr| {
        let Some(slot) = slot_of(&part) else { return Ok(Transformed::no(part)) };
        let function = Opaque { name: slot.to_string(), slot, signature: Signature::nullary(Volatility::Stable) };
        Ok(Transformed::yes(ScalarUDF::from(function).call(Vec::new())))
    };
    let replaced = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::TableScan(_) => Ok(Transformed::no(node)),
        node => map_expressions(node, |expr| expr.transform_up(opaque)),
    });
    replaced.data()
}

/// The slot for a call that [`with_opaque_calls`] has made.
pub(crate) fn slot_for(expr: &Arc<dyn PhysicalExpr>) -> Option<&Slot> {
    Some(&expr.downcast_ref::<ScalarFunctionExpr>()?.fun().inner().downcast_ref::<Opaque>()?.slot)
}

/// Changes the expressions of one node. They keep their names, by which the nodes above refer to them.
pub(crate) fn map_expressions(
    node: LogicalPlan,
    mut change: impl FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    node.map_expressions(|expr| {
        let name = names.save(&expr);
        let changed = change(expr)?;
        Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
    })
}

/// Changes the inner plan of an [`Apply`], which no walk over an analyzed plan visits. The result must be optimized.
pub(crate) fn map_inner(
    node: LogicalPlan,
    change: impl FnOnce(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<Transformed<LogicalPlan>> {
    let Some(mut apply) = Apply::of(&node).cloned() else { return Ok(Transformed::no(node)) };
    apply.inner = Arc::new(change(Arc::unwrap_or_clone(apply.inner))?);
    apply.is_optimized = true;
    Ok(Transformed::yes(apply.node()))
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

/// `$1` → 0.
pub(crate) fn position(id: &str) -> Option<usize> {
    id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}
