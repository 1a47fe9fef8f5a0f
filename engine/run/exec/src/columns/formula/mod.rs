//! Arithmetic on whole columns of digits, as in `round(price * quantity / 60, 2)`. The ordinary expression makes a column of numerics at
//! each step, and the next step takes it apart again.
//!
//! A `term` is the tree of operations. Its columns are `narrow` while they have one scale and fit into 64 bits, and otherwise `wide`.
//! `quotients` divides by a constant. A batch that does not fit is left to the ordinary expression, and so are all errors.

mod narrow;
mod quotients;
mod term;
mod wide;

pub(crate) use term::Term;

use crate::columns::case::{Expr, Operands};
use aggregates::Kind;
use arrow::array::{ArrayRef, BooleanArray, Float64Array, Int32Array, Int64Array, RecordBatch};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Schema};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use functions::numbers::digits::with_scales;
use functions::{ScalarKind, physical_call};
use std::cmp::Ordering;
use std::sync::Arc;
use term::{Digits, Reader, is_numeric};
use types::numeric::{FREE, Rounding};

pub struct Formula {
    term: Term,
    last: Last,
}

/// What becomes of the digits.
enum Last {
    Typed(DataType),
    /// Decimals, or digits with scales. `sum` and `avg` take both for numerics.
    Addends,
    /// The answer is whether the order is this one, or with `false` whether it is not.
    Compared(Term, Ordering, bool),
}

impl Formula {
    /// For an operation on numerics, their comparison, or their cast to another number. Its values are those of `expr`.
    pub fn of(expr: &Expr, input: &Schema, operands: &Operands<'_>) -> Option<Formula> {
        let reader = Reader::new(input, operands);
        let formula = match physical_call(expr) {
            Some((ScalarKind::CastFloat8 | ScalarKind::CastInt4 | ScalarKind::CastInt8, [value]))
                if is_numeric(value, input) =>
            {
                Formula { term: reader.term(value), last: Last::Typed(expr.data_type(input).ok()?) }
            }
            None if let Some(([left, right], order, is_wanted)) = comparison(expr, input) => {
                Formula { term: reader.term(left), last: Last::Compared(reader.term(right), order, is_wanted) }
            }
            _ => Formula { term: reader.operation(expr)?, last: Last::Typed(expr.data_type(input).ok()?) },
        };
        (!is_volatile(expr)).then_some(formula)
    }

    /// For the argument of a `sum` or an `avg` that takes the rows of `input`, not states.
    pub fn of_argument(function: &AggregateFunctionExpr, input: &Schema, operands: &Operands<'_>) -> Option<Formula> {
        let [argument] = &function.expressions()[..] else { return None };
        let is_total = matches!(Kind::of(function.fun()), Kind::Sum | Kind::Avg) && function.order_bys().is_empty();
        if !is_total || function.is_distinct() || argument.data_type(input).ok()? != FREE {
            return None;
        }
        Some(Formula { last: Last::Addends, ..Formula::of(argument, input, operands)? })
    }

    pub fn evaluate(&self, batch: &RecordBatch) -> Option<ArrayRef> {
        let digits = self.term.evaluate(batch, None)?;
        match (&self.last, digits) {
            (Last::Typed(ty), digits) => typed(digits, ty),
            (Last::Addends, Digits::Wide(wide)) => Some(with_scales(wide.values, wide.scales, wide.nulls)),
            (Last::Addends, Digits::Narrow(narrow)) => narrow.decimals(38, narrow.scale as i8),
            (Last::Compared(other, order, is_wanted), digits) => {
                let other = other.evaluate(batch, None)?;
                let nulls = NullBuffer::union(digits.nulls(), other.nulls());
                let found = digits.compared(other, *order)?;
                Some(Arc::new(BooleanArray::new(if *is_wanted { found } else { !&found }, nulls)))
            }
        }
    }
}

/// The sides of a comparison of numerics. Other kernels are as quick for a column beside a constant, and for two columns of decimals.
fn comparison<'a>(expr: &'a Expr, input: &Schema) -> Option<([&'a Expr; 2], Ordering, bool)> {
    let both =
        expr.downcast_ref::<BinaryExpr>().filter(|both| !both.left().is::<Column>() || !both.right().is::<Column>())?;
    let order = match both.op() {
        Operator::Eq | Operator::NotEq => Ordering::Equal,
        Operator::Lt | Operator::GtEq => Ordering::Less,
        Operator::Gt | Operator::LtEq => Ordering::Greater,
        _ => return None,
    };
    let [left, right] = [both.left(), both.right()].map(|side| match physical_call(side) {
        Some((ScalarKind::NumericKey, [value])) => value,
        _ => side,
    });
    let is_plain = left.is::<Column>() && right.is::<Literal>();
    let is_wanted = matches!(both.op(), Operator::Eq | Operator::Lt | Operator::Gt);
    (!is_plain && is_numeric(both.left(), input)).then_some(([left, right], order, is_wanted))
}

fn typed(digits: Digits, ty: &DataType) -> Option<ArrayRef> {
    let nulls = digits.nulls().cloned();
    Some(match *ty {
        DataType::Decimal128(precision, scale) => digits.narrow()?.decimals(precision, scale)?,
        DataType::Float64 => Arc::new(Float64Array::new(digits.floats().into(), nulls)),
        DataType::Int64 => Arc::new(Int64Array::new(digits.rounded(0, Rounding::HalfAway)?.values.into(), nulls)),
        DataType::Int32 => {
            let whole = digits.rounded(0, Rounding::HalfAway).filter(|whole| whole.magnitude() < i32::BITS)?;
            Arc::new(Int32Array::new(whole.values.iter().map(|value| *value as i32).collect(), nulls))
        }
        _ => digits.wide().numerics(),
    })
}
