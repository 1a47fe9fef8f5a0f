//! The columns of a UNION have one type: an untyped literal on one side takes the type of the other, and types that
//! PostgreSQL does not bring together are an error instead of a silent cast.

use super::comparison::read_as;
use super::numerics::numeric_operand;
use super::operands::{give_type, is_unknown};
use super::times;
use crate::PgType;
use crate::functions::call;
use crate::functions::scalar::{raise, type_name};
use crate::functions::types::{Class, NUMERIC, class, is_exact};
use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr_fn::cast;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Union, lit};
use proto::{Error, SqlState};
use std::sync::Arc;

/// Brings the columns of a UNION to their types.
///
/// # Errors
/// 42804 for types that PostgreSQL does not bring together.
pub fn unite(union: Union) -> Result<Transformed<LogicalPlan>> {
    let columns_count = union.inputs.iter().map(|input| input.schema().fields().len()).min().unwrap_or(0);
    let mut inputs = union.inputs.clone();
    let mut changed = false;
    for column in 0..columns_count {
        let types: Vec<Option<DataType>> = inputs.iter().map(|input| known_type(input, column)).collect();
        let mut known = types.iter().flatten();
        let Some(first) = known.next().cloned() else { continue };
        if let Some(other) = known.find(|ty| !match_up(&first, ty)) {
            let message = format!("UNION types {} and {} cannot be matched", type_name(&first), type_name(other));
            return Err(raise(Error::new(SqlState::DATATYPE_MISMATCH, message)));
        }
        if class(&first) == Class::Text {
            changed |= without_padding(&mut inputs, column)?;
            let mut own = inputs.iter().filter_map(|input| PgType::from_field(input.schema().field(column)));
            let Some(own) = own.find(PgType::has_own_text) else { continue };
            for (input, _) in inputs.iter_mut().zip(&types).filter(|(_, ty)| ty.is_none()) {
                if let LogicalPlan::Projection(projection) = input.as_ref() {
                    *input = Arc::new(typed(projection, column, |literal| read_as(literal, &own))?);
                    changed = true;
                }
            }
            continue;
        }
        // Numbers of different scales keep their digits.
        let known = types.iter().flatten().collect::<Vec<_>>();
        if known.iter().all(|ty| is_exact(ty)) && known.iter().any(|ty| class(ty) == Class::Numeric) {
            if types.iter().any(|ty| ty.as_ref() != Some(&first)) {
                for input in &mut inputs {
                    *input = Arc::new(as_numeric(input, column)?);
                }
                changed = true;
            }
            continue;
        }
        // Among numbers a floating-point type wins, among times the richest.
        let common = widest_float(types.iter().flatten()).or_else(|| times::common(types.iter().flatten()));
        let first = common.clone().unwrap_or(first);
        for (input, ty) in inputs.iter_mut().zip(&types) {
            if ty.is_none()
                && let LogicalPlan::Projection(projection) = input.as_ref()
            {
                *input = Arc::new(typed(projection, column, |literal| give_type(literal, &first))?);
                changed = true;
            } else if let (Some(common), Some(ty)) = (&common, ty)
                && common != ty
            {
                *input = Arc::new(converted(input, column, common)?);
                changed = true;
            }
        }
    }
    Ok(match changed {
        true => Transformed::yes(LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?)),
        false => Transformed::no(LogicalPlan::Union(union)),
    })
}

/// A `character(n)` beside another type of text is text, and has no blanks at its end.
fn without_padding(inputs: &mut [Arc<LogicalPlan>], column: usize) -> Result<bool> {
    let types = inputs.iter().map(|input| PgType::from_field(input.schema().field(column))).collect::<Vec<_>>();
    let is_padded = |ty: &Option<PgType>| matches!(ty, Some(PgType::Bpchar(_)));
    if !types.iter().any(is_padded) || types.windows(2).all(|pair| pair[0] == pair[1]) {
        return Ok(false);
    }
    for (input, _) in inputs.iter_mut().zip(&types).filter(|(_, ty)| is_padded(ty)) {
        let exprs = input.schema().iter().enumerate().map(|(index, (relation, field))| {
            let own = Expr::Column(Column::from((relation, field)));
            match index == column {
                true => {
                    let text = call("typed_text", vec![own, lit(PgType::Text.to_string())]);
                    text.alias_qualified(relation.cloned(), field.name())
                }
                false => own,
            }
        });
        *input = Arc::new(LogicalPlan::Projection(Projection::try_new(exprs.collect(), Arc::clone(input))?));
    }
    Ok(true)
}

/// `None` for an untyped literal.
fn known_type(input: &LogicalPlan, column: usize) -> Option<DataType> {
    match input {
        LogicalPlan::Projection(projection) if projection.expr.get(column).is_some_and(|e| is_unknown(bare(e))) => None,
        input => Some(input.schema().field(column).data_type().clone()),
    }
}

fn bare(expr: &Expr) -> &Expr {
    match expr {
        Expr::Alias(alias) => &alias.expr,
        expr => expr,
    }
}

fn typed(projection: &Projection, column: usize, read: impl Fn(Expr) -> Expr) -> Result<LogicalPlan> {
    let mut exprs = projection.expr.clone();
    let name = projection.schema.field(column).name().clone();
    exprs[column] = read(bare(&exprs[column]).clone()).alias(name);
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::clone(&projection.input))?))
}

/// `input` with one column as a computed `numeric`.
fn as_numeric(input: &Arc<LogicalPlan>, column: usize) -> Result<LogicalPlan> {
    let LogicalPlan::Projection(projection) = input.as_ref() else { return converted(input, column, &NUMERIC) };
    if !is_unknown(bare(&projection.expr[column])) {
        return converted(input, column, &NUMERIC);
    }
    let mut exprs = projection.expr.clone();
    let (own, _) = numeric_operand(bare(&exprs[column]).clone());
    exprs[column] = cast(own, NUMERIC).alias(projection.schema.field(column).name());
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::clone(&projection.input))?))
}

/// Among numbers a floating-point type wins, of these the wider one.
fn widest_float<'a>(types: impl Iterator<Item = &'a DataType>) -> Option<DataType> {
    types.filter(|ty| class(ty) == Class::Float).max_by_key(|ty| **ty == DataType::Float64).cloned()
}

/// The rows of `input` with one column of another type.
fn converted(input: &Arc<LogicalPlan>, column: usize, ty: &DataType) -> Result<LogicalPlan> {
    let exprs = input.schema().iter().enumerate().map(|(index, field)| {
        let own = Expr::Column(Column::from(field));
        match index == column {
            true => cast(own, ty.clone()).alias_qualified(field.0.cloned(), field.1.name()),
            false => own,
        }
    });
    Ok(LogicalPlan::Projection(Projection::try_new(exprs.collect(), Arc::clone(input))?))
}

fn match_up(left: &DataType, right: &DataType) -> bool {
    let number = |class| matches!(class, Class::Integer | Class::Numeric | Class::Float);
    let time = |class| matches!(class, Class::Date | Class::Timestamp | Class::Timestamptz);
    match (class(left), class(right)) {
        (Class::Unknown | Class::Other, _) | (_, Class::Unknown | Class::Other) => true,
        (left, right) => left == right || (number(left) && number(right)) || (time(left) && time(right)),
    }
}
