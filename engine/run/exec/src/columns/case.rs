//! A `CASE` whose branches are cheap, so that each is computed for all rows. DataFusion copies the remaining rows for each branch, and
//! joins the results run by run. A batch in which any branch fails is left to it.

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, RecordBatch, UInt32Array, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::concat;
use arrow::datatypes::{DataType, Schema};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, Literal};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use std::sync::Arc;

pub type Expr = Arc<dyn PhysicalExpr>;

/// With more, it pays that each condition gets fewer rows than the one before it.
const CONDITIONS_MAX: usize = 8;

/// What the caller knows about the parts of an expression that are computed in the ordinary way.
pub struct Operands<'a> {
    /// Gives one the form in which it runs.
    pub prepared: &'a dyn Fn(&Expr) -> Expr,
    /// Whether it has no effect and takes little time, whatever the row.
    pub is_cheap: fn(&Expr) -> bool,
}

impl Operands<'_> {
    pub(crate) fn of(&self, expr: &Expr) -> Operand {
        Operand((self.prepared)(expr))
    }
}

#[derive(Clone)]
pub(crate) struct Operand(Expr);

impl PartialEq for Operand {
    fn eq(&self, other: &Operand) -> bool {
        self.0.eq(&other.0)
    }
}

impl Operand {
    pub fn column(&self, batch: &RecordBatch) -> Option<ArrayRef> {
        self.0.evaluate(batch).ok()?.into_array_of_size(batch.num_rows()).ok()
    }
}

/// The conditions with their results. `ELSE` has no condition.
#[derive(Clone, PartialEq)]
pub(crate) struct Branches<T>(Vec<(Option<Operand>, T)>);

impl<T> Branches<T> {
    pub fn of(
        expr: &Expr,
        input: &Schema,
        operands: &Operands<'_>,
        result: impl Fn(&Expr) -> T,
    ) -> Option<Branches<T>> {
        let case = expr.downcast_ref::<CaseExpr>().filter(|case| case.when_then_expr().len() <= CONDITIONS_MAX)?;
        // The first condition is computed for all rows anyway.
        let is_cheap = expr.children().into_iter().skip(usize::from(case.expr().is_none())).all(operands.is_cheap);
        let is_comparable =
            |value: &Expr| value.data_type(input).is_ok_and(|ty| ty.is_integer() || ty == DataType::Utf8);
        if !is_cheap || !case.expr().is_none_or(is_comparable) || is_volatile(expr) {
            return None;
        }
        let condition = |when: &Expr| match case.expr() {
            Some(value) => {
                operands.of(&(Arc::new(BinaryExpr::new(Arc::clone(value), Operator::Eq, Arc::clone(when))) as Expr))
            }
            None => operands.of(when),
        };
        let branches = case.when_then_expr().iter().map(|(when, then)| (Some(condition(when)), result(then)));
        Some(Branches(branches.chain(case.else_expr().map(|otherwise| (None, result(otherwise)))).collect()))
    }

    /// Each result, with those of the `wanted` rows that take it.
    pub fn chosen(&self, batch: &RecordBatch, wanted: Option<&NullBuffer>) -> Option<Vec<(NullBuffer, &T)>> {
        let mut left = wanted.map_or_else(|| BooleanBuffer::new_set(batch.num_rows()), |rows| rows.inner().clone());
        let mut chosen = Vec::new();
        for (condition, result) in &self.0 {
            let mut own = left.clone();
            if let Some(condition) = condition {
                let answers = condition.column(batch)?;
                let holds = &left & answers.as_boolean_opt()?.values();
                own = answers.nulls().map_or_else(|| holds.clone(), |nulls| &holds & nulls.inner());
            }
            left = &left ^ &own;
            chosen.push((NullBuffer::new(own), result));
        }
        Some(chosen)
    }
}

/// Its results have a fixed width, or are constant texts.
pub struct Case {
    branches: Branches<Operand>,
    ty: DataType,
}

impl Case {
    pub fn of(expr: &Expr, input: &Schema, operands: &Operands<'_>) -> Option<Case> {
        let (case, ty) = (expr.downcast_ref::<CaseExpr>()?, expr.data_type(input).ok()?);
        let mut results = case.when_then_expr().iter().map(|(_, then)| then).chain(case.else_expr());
        (ty.is_primitive() || ty == DataType::Utf8 && results.all(|result| result.is::<Literal>())).then_some(())?;
        Some(Case { branches: Branches::of(expr, input, operands, |result| operands.of(result))?, ty })
    }

    /// The results, dictionary-encoded. No code is NULL.
    pub fn evaluate(&self, batch: &RecordBatch) -> Option<ArrayRef> {
        let (mut codes, mut parts) = (vec![0; batch.num_rows()], vec![new_null_array(&self.ty, 1)]);
        for (rows, Operand(result)) in self.branches.chosen(batch, None)? {
            let values = result.evaluate(batch).ok()?.into_array(1).ok()?;
            let (first, step) = (parts.iter().map(|part| part.len()).sum::<usize>(), usize::from(values.len() > 1));
            rows.valid_indices().for_each(|row| codes[row] = (first + step * row) as u32);
            parts.push(values);
        }
        let has_nulls = codes.contains(&0);
        let entries = concat(&parts.iter().map(|part| part.as_ref()).collect::<Vec<_>>()).ok()?;
        // Entries without a NULL are quicker to take.
        let entries = if has_nulls { entries } else { entries.slice(1, entries.len() - 1) };
        let codes = UInt32Array::from_iter_values(codes.into_iter().map(|code| code - u32::from(!has_nulls)));
        Some(Arc::new(DictionaryArray::try_new(codes, entries).ok()?))
    }
}
