//! Columns that a role may not read. Each becomes a NULL with a mark, so that no plan can have its values; a query that names a
//! marked column anywhere is refused.

use crate::error::hide;
use arrow::datatypes::Field;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use proto::{Error, SqlState};

/// Among a field's metadata, with the relation that refuses it.
const HIDDEN: &str = "seriatim.hidden";

pub(super) fn hidden(plan: LogicalPlan, names: &[String], relation: &str) -> Result<LogicalPlan> {
    let mut items = Vec::new();
    for (column, field) in plan.schema().columns().into_iter().zip(plan.schema().fields()) {
        if !names.contains(&column.name) {
            items.push(Expr::Column(column));
            continue;
        }
        let mut metadata = field.metadata().clone();
        metadata.insert(HIDDEN.to_owned(), relation.to_owned());
        let null = Expr::Literal(ScalarValue::try_from(field.data_type())?, Some(FieldMetadata::from(&metadata)));
        items.push(null.alias(column.name));
    }
    LogicalPlanBuilder::from(plan).project(items)?.build()
}

/// Of a plan as it was made from its statement.
///
/// # Errors
/// `42501`.
pub(crate) fn check_columns(plan: &LogicalPlan) -> Result<()> {
    let checked = plan.apply_with_subqueries(|node| {
        let inputs = node.inputs();
        node.apply_expressions(|expr| {
            expr.apply(|part| match part {
                Expr::OuterReferenceColumn(field, _) => check(field),
                Expr::Column(column) => {
                    let mut fields =
                        inputs.iter().filter_map(|input| input.schema().qualified_field_from_column(column).ok());
                    fields.try_fold(TreeNodeRecursion::Continue, |_, (_, field)| check(field))
                }
                _ => Ok(TreeNodeRecursion::Continue),
            })
        })
    });
    checked.map(drop)
}

fn check(field: &Field) -> Result<TreeNodeRecursion> {
    match field.metadata().get(HIDDEN) {
        Some(relation) => {
            Err(hide(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for {relation}"))))
        }
        None => Ok(TreeNodeRecursion::Continue),
    }
}
