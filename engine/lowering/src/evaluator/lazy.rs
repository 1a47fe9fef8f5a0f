//! AND and OR whose right side neither fails nor has effects for a row that the left side has decided.

use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::compute::{and_kleene, or_kleene};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::BinaryExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use std::fmt;
use std::sync::Arc;

#[derive(Debug, PartialEq, Eq, Hash)]
struct Lazy {
    sides: Vec<Arc<dyn PhysicalExpr>>,
    /// The value of the left side that decides the result: true for OR, false for AND.
    decisive: bool,
    /// Whether the right side may be tried for all rows first, which copies none of them.
    is_repeatable: bool,
}

pub(super) fn rewritten(expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let rewritten = expr.transform_up(|part| {
        let logic = part.downcast_ref::<BinaryExpr>().filter(|it| matches!(it.op(), Operator::And | Operator::Or));
        let Some(logic) = logic else { return Ok(Transformed::no(part)) };
        let sides = vec![Arc::clone(logic.left()), Arc::clone(logic.right())];
        let lazy = Lazy { sides, decisive: *logic.op() == Operator::Or, is_repeatable: !is_volatile(logic.right()) };
        Ok(Transformed::yes(Arc::new(lazy) as Arc<dyn PhysicalExpr>))
    });
    rewritten.data()
}

impl PhysicalExpr for Lazy {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let left = self.sides[0].evaluate(batch)?.into_array(batch.num_rows())?;
        let open = left.as_boolean().iter().map(|value| value != Some(self.decisive));
        let open = BooleanArray::new(open.collect(), None);
        if open.true_count() == 0 {
            return Ok(ColumnarValue::Array(left));
        }
        let right = match self.is_repeatable.then(|| self.sides[1].evaluate(batch)) {
            Some(Ok(right)) => right,
            _ => self.sides[1].evaluate_selection(batch, &open)?,
        };
        let (right, kernel) = (right.into_array(batch.num_rows())?, if self.decisive { or_kleene } else { and_kleene });
        Ok(ColumnarValue::Array(Arc::new(kernel(left.as_boolean(), right.as_boolean())?)))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        self.sides.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, sides: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Lazy { sides, decisive: self.decisive, is_repeatable: self.is_repeatable }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Lazy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} {} {})", self.sides[0], if self.decisive { "OR" } else { "AND" }, self.sides[1])
    }
}
