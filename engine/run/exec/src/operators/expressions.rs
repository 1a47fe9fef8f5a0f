//! The form in which our operators compute an expression: with tables of `steps`, with formulas for its numerics, and with our `CASE`.

use super::comparisons::vectorized;
use super::dictionary::{OfEntries, over_any_codes, texts};
use super::steps::{self, with_steps};
use crate::columns::case::{Case, Expr, Operands};
use crate::columns::formula::Formula;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::expressions::{Column, LikeExpr};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::{ScalarKind, ScalarProperty};
use semantics::plans::TreeWalk;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// After so many batches in a row that a kernel has declined, it gets no more.
const DECLINED_MAX: usize = 2;
/// Formulas within the operands of formulas.
const DEPTH_MAX: usize = 4;

/// The result is meant for one stream of one run.
pub(super) fn prepared(expr: &Expr, given: &Schema) -> Expr {
    with_kernels(&with_steps(expr, given), given, 0)
}

/// Whether a part of the expression is a formula or our `CASE`.
pub(super) fn has_kernels(expr: &Expr, input: &Schema) -> bool {
    let operands = Operands { prepared: &Arc::clone, is_cheap };
    matches!(expr.exists(|part| Ok(Kernel::of(part, input, &operands).is_some())), Ok(true))
}

/// Lets `read` make a formula of an expression over texts, for rows that come as `given`.
pub(super) fn with_operands<T>(given: &Schema, read: impl FnOnce(&Operands<'_>) -> T) -> T {
    let operand = |expr: &Expr| {
        let coded = over_any_codes(Arc::clone(expr), given, false).unwrap_or_else(|_| Arc::clone(expr));
        vectorized(&prepared(&coded, given))
    };
    read(&Operands { prepared: &operand, is_cheap })
}

/// The values of a group key. They may be dictionary-encoded, whatever their type.
pub(super) fn key_values(expr: &Expr, batch: &RecordBatch) -> Result<ArrayRef> {
    expr.downcast_ref::<WithKernel>()
        .and_then(|own| own.values(batch))
        .map_or_else(|| steps::key_values(expr, batch), Ok)
}

fn with_kernels(expr: &Expr, given: &Schema, depth: usize) -> Expr {
    if depth == DEPTH_MAX {
        return Arc::clone(expr);
    }
    let operand = |operand: &Expr| vectorized(&with_kernels(operand, given, depth + 1));
    let replaced = Arc::clone(expr).transform_down(|part| {
        let Some(kernel) = Kernel::of(&part, given, &Operands { prepared: &operand, is_cheap }) else {
            return Ok(Transformed::no(part));
        };
        let own = WithKernel { original: part, kernel, declined_count: AtomicUsize::new(0) };
        Ok(Transformed::new(Arc::new(own) as Expr, true, TreeNodeRecursion::Jump))
    });
    replaced.data().unwrap_or_else(|_| Arc::clone(expr))
}

fn is_cheap(expr: &Expr) -> bool {
    let is_costly = |part: &Expr| match part.downcast_ref::<ScalarFunctionExpr>() {
        Some(call) => !ScalarKind::of(call.fun()).has(ScalarProperty::Cheap),
        None if let Some(of_entries) = part.downcast_ref::<OfEntries>() => !is_cheap(&of_entries.expr),
        None if let Some(of_times) = steps::original(part) => !is_cheap(of_times),
        None => part.is::<LikeExpr>(),
    };
    matches!(expr.exists(|part| Ok(is_costly(part))), Ok(false))
}

enum Kernel {
    Formula(Formula),
    Case(Case),
}

impl Kernel {
    fn of(expr: &Expr, input: &Schema, operands: &Operands<'_>) -> Option<Kernel> {
        let kernel = Case::of(expr, input, operands).map(Kernel::Case);
        // A kernel would make a column of a constant.
        let reads_rows = |_: &Kernel| matches!(expr.exists(|part| Ok(part.is::<Column>())), Ok(true));
        kernel.or_else(|| Formula::of(expr, input, operands).map(Kernel::Formula)).filter(reads_rows)
    }
}

/// It has the operands, the type and the text of the original, which computes the batches that the kernel declines.
struct WithKernel {
    original: Expr,
    kernel: Kernel,
    declined_count: AtomicUsize,
}

impl WithKernel {
    fn values(&self, batch: &RecordBatch) -> Option<ArrayRef> {
        let values = match &self.kernel {
            _ if batch.num_rows() == 0 || self.declined_count.fetch_add(1, Ordering::Relaxed) >= DECLINED_MAX => None,
            Kernel::Formula(formula) => formula.evaluate(batch),
            Kernel::Case(case) => case.evaluate(batch),
        };
        values.inspect(|_| self.declined_count.store(0, Ordering::Relaxed))
    }
}

impl PhysicalExpr for WithKernel {
    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.original.return_field(input)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        self.values(batch)
            .map_or_else(|| self.original.evaluate(batch), |values| texts(&values).map(ColumnarValue::Array))
    }

    fn children(&self) -> Vec<&Expr> {
        self.original.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expr>) -> Result<Expr> {
        Arc::clone(&self.original).with_new_children(children)
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt_sql(f)
    }
}

impl fmt::Display for WithKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.original, f)
    }
}

impl fmt::Debug for WithKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.original, f)
    }
}

functions::identified_by!(WithKernel, |it| &it.original);
