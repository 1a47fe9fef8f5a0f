//! AND, OR and `coalesce` whose later operands neither fail nor have effects for a row that an earlier one has decided. The
//! evaluator and the operators of a plan both use them.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{and_kleene, is_null, or_kleene};
use arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::BinaryExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use functions::ScalarKind;
use functions::effects::{Rewrite, may_physical};
use semantics::plans::TreeWalk;
use std::fmt;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// Copying the undecided rows pays if they are at most one in so many.
const COPIED_ONE_IN: usize = 5;

/// It has the operands, the type and the text of the expression that it holds.
#[derive(Debug)]
struct Lazy {
    kind: Kind,
    original: Expr,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    And,
    Or,
    /// DataFusion turns it into a CASE, unless an operand is volatile.
    Coalesce,
}

/// The result cannot be sent to a node.
pub fn rewritten(expr: Expr) -> Result<Transformed<Expr>> {
    expr.transform_up(|part| {
        let kind = match part.downcast_ref::<BinaryExpr>() {
            Some(both) if *both.op() == Operator::And && needs_guard(both.right()) => Kind::And,
            Some(either) if *either.op() == Operator::Or && needs_guard(either.right()) => Kind::Or,
            None if ScalarKind::called_by_physical(&part) == ScalarKind::Coalesce => Kind::Coalesce,
            _ => return Ok(Transformed::no(part)),
        };
        Ok(Transformed::yes(Arc::new(Lazy { kind, original: part }) as Expr))
    })
}

/// The outermost operation as it was before [`rewritten`].
pub fn original(expr: &Expr) -> &Expr {
    expr.downcast_ref::<Lazy>().map_or(expr, |lazy| &lazy.original)
}

/// A guard costs little, so this does not ask for the types of the columns.
pub fn needs_guard(expr: &Expr) -> bool {
    !may_physical(Rewrite::Speculate, expr, &Schema::empty())
}

/// The values of `expr` where `wanted` is true. The other rows get arbitrary values, but cause no error and no effect.
pub fn evaluate_where(expr: &Expr, batch: &RecordBatch, wanted: &BooleanArray) -> Result<ArrayRef> {
    // Trying all rows first copies none of them.
    let values = match (!is_volatile(expr)).then(|| expr.evaluate(batch)) {
        Some(Ok(values)) => values,
        Some(Err(error)) if wanted.true_count() == wanted.len() => return Err(error),
        _ => expr.evaluate_selection(batch, wanted)?,
    };
    values.into_array(batch.num_rows())
}

impl Kind {
    fn undecided(self, so_far: &ArrayRef) -> Result<BooleanArray> {
        let mut rows = match self {
            Kind::And => so_far.as_boolean().values().clone(),
            Kind::Or => !so_far.as_boolean().values(),
            Kind::Coalesce => return Ok(is_null(so_far)?),
        };
        if let Some(nulls) = so_far.nulls() {
            rows = &rows | &!nulls.inner();
        }
        Ok(BooleanArray::new(rows, None))
    }
}

impl PhysicalExpr for Lazy {
    fn data_type(&self, input: &Schema) -> Result<DataType> {
        self.original.data_type(input)
    }

    fn nullable(&self, input: &Schema) -> Result<bool> {
        self.original.nullable(input)
    }

    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.original.return_field(input)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let (operands, rows_count) = (self.children(), batch.num_rows());
        let mut result = operands[0].evaluate(batch)?.into_array(rows_count)?;
        for operand in &operands[1..] {
            let undecided = self.kind.undecided(&result)?;
            let next = match undecided.true_count() {
                0 => break,
                count if count * COPIED_ONE_IN > rows_count => evaluate_where(operand, batch, &undecided)?,
                _ => operand.evaluate_selection(batch, &undecided)?.into_array(rows_count)?,
            };
            result = match self.kind {
                Kind::And => Arc::new(and_kleene(result.as_boolean(), next.as_boolean())?),
                Kind::Or => Arc::new(or_kleene(result.as_boolean(), next.as_boolean())?),
                Kind::Coalesce => zip(&undecided, &next, &result)?,
            };
        }
        Ok(ColumnarValue::Array(result))
    }

    fn children(&self) -> Vec<&Expr> {
        self.original.children()
    }

    fn with_new_children(self: Arc<Self>, operands: Vec<Expr>) -> Result<Expr> {
        Ok(Arc::new(Lazy { kind: self.kind, original: Arc::clone(&self.original).with_new_children(operands)? }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

functions::identified_by!(Lazy, |it| &it.original);

impl fmt::Display for Lazy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({})", self.original)
    }
}
