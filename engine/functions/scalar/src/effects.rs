//! What computing an expression may do besides giving a value, and which rewrites that allows. A rule that changes how often or on
//! which rows an expression runs asks [`may`], or [`may_physical`] in a physical plan. [`Effect::allows`] decides for both.
//!
//! The table in `scalar::kind` says what cannot fail, so a new function or operator counts as one that can. A lack of memory does not count.

use crate::scalar::Function;
use crate::scalar::kind::{ScalarKind, ScalarProperty};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, ScalarUDF, Volatility};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal, NotExpr,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use std::sync::Arc;
use tree::stack::with_large_stack;

/// What a rule wants to do with an expression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rewrite {
    /// Compute it more than once for a row.
    Repeat,
    /// Compute it less often: not for some rows, or once for several.
    Drop,
    /// Compute it for further rows, as below a join or a filter.
    Move,
    /// Compute it although perhaps no row needs it, as ahead of a `CASE`, an `AND` or a `FILTER`.
    Speculate,
}

/// An expression has the greatest effect of its parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    None,
    /// It fails for all rows or for none, as `now() - $1` does.
    FailsAlike,
    FailsByRow,
    /// Each call may give another value, or change something.
    Volatile,
}

/// `schema` has the columns that `expr` reads. Without their types, each cast counts as one that can fail.
pub fn may(rewrite: Rewrite, expr: &Expr, schema: &DFSchema) -> bool {
    Effect::of(expr, schema, is_declared_volatile).allows(rewrite)
}

/// As [`may`].
pub fn may_physical(rewrite: Rewrite, expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    physical(expr, schema).effect.allows(rewrite)
}

pub fn is_declared_volatile(function: &ScalarUDF) -> bool {
    function.signature().volatility == Volatility::Volatile
}

impl Effect {
    /// The value of a scalar subquery and a column of an outer query are there before the first row, so they are constants.
    pub fn of(expr: &Expr, schema: &DFSchema, is_volatile: fn(&ScalarUDF) -> bool) -> Effect {
        logical(expr, schema, is_volatile).effect
    }

    pub fn allows(self, rewrite: Rewrite) -> bool {
        self <= match rewrite {
            Rewrite::Repeat | Rewrite::Drop => Effect::FailsByRow,
            Rewrite::Move => Effect::FailsAlike,
            Rewrite::Speculate => Effect::None,
        }
    }
}

/// The top of an expression, without its operands.
#[derive(Clone, Copy)]
enum Step {
    /// A column, or an aggregate of rows.
    Read,
    Total,
    TotalIn(usize),
    Partial,
    Volatile,
}

struct Facts {
    effect: Effect,
    reads_row: bool,
}

fn logical(expr: &Expr, schema: &DFSchema, is_volatile: fn(&ScalarUDF) -> bool) -> Facts {
    let step = match expr {
        Expr::Column(_) | Expr::AggregateFunction(_) | Expr::WindowFunction(_) => Step::Read,
        Expr::ScalarFunction(call) if is_volatile(&call.func) => Step::Volatile,
        Expr::ScalarFunction(call) => Step::of_call(&call.func, || call.args.first()?.get_type(schema).ok()),
        Expr::BinaryExpr(both) => Step::of_operator(both.op),
        Expr::Cast(cast) => Step::of_cast(cast.expr.get_type(schema).ok().as_ref(), cast.field.data_type()),
        Expr::Like(_) => Step::TotalIn(0),
        Expr::Literal(..) | Expr::Placeholder(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_) => {
            Step::Total
        }
        Expr::Alias(_) | Expr::Case(_) | Expr::InList(_) | Expr::Between(_) | Expr::Not(_) => Step::Total,
        Expr::IsNull(_) | Expr::IsTrue(_) | Expr::IsFalse(_) | Expr::IsUnknown(_) => Step::Total,
        Expr::IsNotNull(_) | Expr::IsNotTrue(_) | Expr::IsNotFalse(_) | Expr::IsNotUnknown(_) => Step::Total,
        _ => Step::Partial,
    };
    let mut operands = Vec::new();
    let walk = expr.apply_children(|operand| {
        operands.push(with_large_stack(|| logical(operand, schema, is_volatile)));
        Ok(TreeNodeRecursion::Continue)
    });
    walk.expect("looking does not fail");
    step.over(&operands)
}

fn physical(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Facts {
    let is_constant = expr.is::<Literal>() || expr.is::<ScalarSubqueryExpr>();
    let is_test = expr.is::<IsNullExpr>() || expr.is::<IsNotNullExpr>() || expr.is::<InListExpr>();
    let step = if expr.is_volatile_node() {
        Step::Volatile
    } else if expr.is::<Column>() {
        Step::Read
    } else if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
        Step::of_call(call.fun(), || call.args().first()?.data_type(schema).ok())
    } else if let Some(both) = expr.downcast_ref::<BinaryExpr>() {
        Step::of_operator(*both.op())
    } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        Step::of_cast(cast.expr().data_type(schema).ok().as_ref(), cast.cast_type())
    } else if expr.is::<LikeExpr>() {
        Step::TotalIn(0)
    } else if is_constant || is_test || expr.is::<NotExpr>() || expr.is::<CaseExpr>() {
        Step::Total
    } else {
        Step::Partial
    };
    let operands = expr.children().into_iter().map(|operand| with_large_stack(|| physical(operand, schema)));
    step.over(&operands.collect::<Vec<_>>())
}

impl Step {
    fn of_call(function: &ScalarUDF, first_type: impl Fn() -> Option<DataType>) -> Step {
        let is_exact = |ty: DataType| ty.is_integer() || matches!(ty, DataType::Decimal128(..));
        match ScalarKind::of(function) {
            kind if kind.has(ScalarProperty::NeverFails) => Step::Total,
            kind if kind.has(ScalarProperty::TakesAnyFirst) => Step::TotalIn(0),
            kind if kind.has(ScalarProperty::TakesAnySecond) => Step::TotalIn(1),
            ScalarKind::CastNumeric | ScalarKind::CastFloat8 if first_type().is_some_and(is_exact) => Step::Total,
            // Types declare the keys by which they are ordered.
            _ if function.inner().is::<Function>() && types::CanonicalText::is_order_key(function.name()) => {
                Step::Total
            }
            _ => Step::Partial,
        }
    }

    fn of_operator(operator: Operator) -> Step {
        use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
        match operator {
            Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom | And | Or => Step::Total,
            _ => Step::Partial,
        }
    }

    fn of_cast(from: Option<&DataType>, to: &DataType) -> Step {
        use DataType::{Decimal128, Float32, Float64, Int16, Int32, Int64, Null, UInt32, Utf8, Utf8View};
        match (from, to) {
            (Some(Int16), Int32)
            | (Some(Int16 | Int32 | Int64 | UInt32), Int64 | Float32 | Float64 | Decimal128(19.., 0))
            | (Some(Float32), Float64)
            | (Some(Utf8 | Utf8View), Utf8 | Utf8View)
            | (Some(Null), _) => Step::Total,
            _ if from == Some(to) => Step::Total,
            _ => Step::Partial,
        }
    }

    fn over(self, operands: &[Facts]) -> Facts {
        let reads_row_except = |position: Option<usize>| {
            operands.iter().enumerate().any(|(at, operand)| operand.reads_row && Some(at) != position)
        };
        let own = match self {
            Step::Read | Step::Total => Effect::None,
            Step::TotalIn(position) if !reads_row_except(Some(position)) => Effect::FailsAlike,
            Step::Partial if !reads_row_except(None) => Effect::FailsAlike,
            Step::TotalIn(_) | Step::Partial => Effect::FailsByRow,
            Step::Volatile => Effect::Volatile,
        };
        let effect = operands.iter().map(|operand| operand.effect).fold(own, Effect::max);
        Facts { effect, reads_row: matches!(self, Step::Read) || reads_row_except(None) }
    }
}
