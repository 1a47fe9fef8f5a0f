//! Floats beside other numbers in IN, BETWEEN, CASE and IS DISTINCT FROM. PostgreSQL compares a `real` with an integer or a
//! `numeric` in double precision, so `r = 0.1` is false for a stored 0.1. But it first brings the constants of an IN list to one
//! type with the operand, so `r IN (0.1, 0.2)` is true. Each step looks at each expression once.

use super::operands::{give_type, is_unknown, operand_type};
use crate::functions::types::is_exact;
use arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_fn::cast;

/// The list of `operand IN (…)`. Its items without columns become `real` if there are several, and that is their common type
/// with the operand.
pub(super) fn in_list(operand: &Expr, list: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let constants = || list.iter().filter(|item| !item.any_column_refs());
    if constants().nth(1).is_none() || widest_float(constants().chain([operand]), schema) != Some(DataType::Float32) {
        return list;
    }
    let as_real = |item: Expr| match !item.any_column_refs() && has_exact_type(&item, schema) {
        true => cast(item, DataType::Float32),
        false => item,
    };
    list.into_iter().map(as_real).collect()
}

/// Expressions that are compared with each other. An untyped literal beside a float is one. An integer beside a `real` is
/// compared in double precision; DataFusion would round it to a `real`.
pub(super) fn compared(exprs: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let Some(float) = widest_float(exprs.iter(), schema) else { return exprs };
    let typed = |expr: Expr| match expr {
        expr if is_unknown(&expr) => give_type(expr, &float),
        expr if float == DataType::Float32 && has_exact_type(&expr, schema) => cast(expr, DataType::Float64),
        expr => expr,
    };
    exprs.into_iter().map(typed).collect()
}

/// `None` when none of them is a float.
fn widest_float<'a>(exprs: impl Iterator<Item = &'a Expr>, schema: &DFSchema) -> Option<DataType> {
    let floats = exprs.filter_map(|expr| operand_type(expr, schema).ok()).filter(DataType::is_floating);
    floats.max_by_key(|ty| *ty == DataType::Float64)
}

fn has_exact_type(expr: &Expr, schema: &DFSchema) -> bool {
    operand_type(expr, schema).is_ok_and(|ty| is_exact(&ty))
}
