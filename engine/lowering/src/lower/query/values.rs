//! VALUES, and values from several places that make one column.

use crate::lower::casts::common_type;
use crate::lower::context::{Around, Input};
use crate::lower::expression::scalar;
use crate::lower::names::Names;
use crate::lower::nodes;
use crate::lower::value::Value;
use arrow::datatypes::Field;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Values, lit};
use functions::internal::column_type::COLUMN_TYPE;
use functions::types::is_plain_text;
use functions::{call, raise};
use resources::interrupt;
use std::collections::HashMap;
use std::sync::Arc;
use types::{PG_TYPE, PgType};

pub(super) fn values(rows: &[Vec<tree::Expr>], columns: &[tree::Column], around: Around) -> Result<LogicalPlan> {
    let one = Input::new(nodes::one_row(), []);
    let context = around.over(&one);
    let (mut fields, mut lowered) = (Vec::new(), vec![Vec::new(); rows.len()]);
    for (at, (column, name)) in columns.iter().zip(Names::default().of_columns(columns)).enumerate() {
        interrupt::check().map_err(raise)?;
        let cells = rows.iter().map(|row| {
            let cell = scalar::expression(&row[at], &context)?;
            // Its field would tell which column of which table it is.
            match cell.expr {
                Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_) if rows.len() > 1 => {
                    let ty = if is_plain_text(&column.ty) { &PgType::Text } else { &column.ty };
                    Ok(telling(cell.typed(ty), &ty.field("", true)))
                }
                _ => Ok(cell),
            }
        });
        let cells = of_one_column(cells.collect::<Result<_>>()?, &column.ty)?;
        let field = Field::new(name, cells[0].data_type().clone(), cells.iter().any(|cell| cell.field.is_nullable()));
        fields.push(match told_type(&cells[0].field) {
            Some(ty) if tell_one_type(&cells) => field.with_metadata([(PG_TYPE, ty.to_owned())]),
            _ => field,
        });
        lowered.iter_mut().zip(cells).for_each(|(row, cell)| row.push(cell.expr));
    }
    listed(fields, lowered)
}

/// Each cell has the Arrow type of its field.
pub(super) fn listed(fields: Vec<Field>, rows: Vec<Vec<Expr>>) -> Result<LogicalPlan> {
    let schema = DFSchema::from_unqualified_fields(fields.into(), HashMap::new())?;
    Ok(LogicalPlan::Values(Values { schema: Arc::new(schema), values: rows }))
}

/// Values of the type `ty` with one Arrow type. Their fields agree wherever the column would otherwise lose its meaning: in the
/// labels of an enum, or in the length to which a `character` is padded.
pub(super) fn of_one_column(values: Vec<Value>, ty: &PgType) -> Result<Vec<Value>> {
    let values = common_type::alike(values, ty)?;
    if tell_one_type(&values) || !(ty.has_own_text() || matches!(ty, PgType::Bpchar(_))) {
        return Ok(values);
    }
    let field = ty.field("", true);
    Ok(values.into_iter().map(|value| telling(value, &field)).collect())
}

/// `value` with the metadata of `field`, which tells a type and nothing else.
fn telling(value: Value, field: &Field) -> Value {
    if value.field.metadata() == field.metadata() {
        return value;
    }
    Value {
        field: Arc::new(value.field.as_ref().clone().with_metadata(field.metadata().clone())),
        expr: pinned(value.expr, field),
    }
}

/// `expr` with the metadata of `field`, whatever the optimizer makes of `expr`.
pub(super) fn pinned(expr: Expr, field: &Field) -> Expr {
    call(COLUMN_TYPE, vec![expr, lit(told_type(field).unwrap_or_default())])
}

fn told_type(field: &Field) -> Option<&str> {
    field.metadata().get(PG_TYPE).map(|ty| &ty[..])
}

fn tell_one_type(values: &[Value]) -> bool {
    values.windows(2).all(|pair| told_type(&pair[0].field) == told_type(&pair[1].field))
}
