//! `LATERAL (VALUES ('a', a), ('b', b))`, which turns columns into rows: each outer row is repeated with the numbers of the
//! listed rows, and the number picks the values.

use super::Numbers;
use crate::rewrites::subqueries::columns::extended;
use crate::rewrites::subqueries::outer::{from_outside, refers};
use arrow::datatypes::DataType;
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::{Case, EmptyRelation, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, lit};
use functions::internal::column_type::typed_like;
use semantics::plans::projected;

/// Each value is picked among all of its column.
const ROWS_MAX: usize = 256;

/// The columns of `left`, then those of `right`. `None`: not this way.
pub fn repeated(left: &LogicalPlan, right: &LogicalPlan, numbers: &Numbers) -> Result<Option<LogicalPlan>> {
    let Some(rows) = rows_of(right).filter(|rows| (2..=ROWS_MAX).contains(&rows.len())) else { return Ok(None) };
    let (outer, number) = (left.schema(), Column::new_unqualified(numbers.name()));
    let mut exprs = outer.columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
    for (at, (relation, field)) in right.schema().iter().enumerate() {
        let mut branches = Vec::with_capacity(rows.len());
        for (place, row) in (0_i32..).zip(&rows) {
            let value = from_outside(row[at].clone(), outer)?;
            // A sub-query in it that uses the outer row needs that row to be bound.
            if refers(&value, outer)? || value.get_type(outer)? != *field.data_type() {
                return Ok(None);
            }
            branches.push((Box::new(Expr::Column(number.clone()).eq(lit(place))), Box::new(value)));
        }
        let last = branches.pop().map(|(_, value)| value);
        exprs.push(
            typed_like(Expr::Case(Case::new(None, branches, last)), field)
                .alias_qualified(relation.cloned(), field.name()),
        );
    }
    let places = (0..rows.len() as i32).map(ScalarValue::from).collect::<Vec<_>>();
    let places = lit(ScalarValue::List(ScalarValue::new_list_nullable(&places, &DataType::Int32)));
    let numbered = LogicalPlanBuilder::from(extended(left.clone(), [places.alias(&number.name)])?);
    projected(numbered.unnest_column(number)?.build()?, exprs).map(Some)
}

/// Of a plan that reads nothing.
fn rows_of(plan: &LogicalPlan) -> Option<Vec<Vec<Expr>>> {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => rows_of(&alias.input),
        LogicalPlan::Union(union) => {
            union.inputs.iter().map(|input| rows_of(input)).collect::<Option<Vec<_>>>().map(|parts| parts.concat())
        }
        LogicalPlan::Projection(projection) => {
            let exprs = projection.expr.iter().map(|expr| expr.clone().unalias());
            if let LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, .. }) = *projection.input {
                return Some(vec![exprs.collect()]);
            }
            let place = |expr: Expr| projection.input.schema().maybe_index_of_column(expr.try_as_col()?);
            let places = exprs.map(place).collect::<Option<Vec<_>>>()?;
            let is_renaming = places.into_iter().eq(0..projection.input.schema().fields().len());
            rows_of(&projection.input).filter(|_| is_renaming)
        }
        _ => None,
    }
}
