//! What a query's rows look like to a client: names and types of its columns, and which of them are a table's own.

use crate::PgType;
use crate::error::reveal;
use crate::functions::call;
use crate::functions::row_text::{OF_STRUCT, as_records};
use crate::plan::context::Scope;
use crate::semantics::output_name;
use arrow::datatypes::{Field, FieldRef};
use datafusion::common::Column;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use proto::data_node::FIELD_ID;
use proto::{ColumnId, Error, Result, TableId};
use std::sync::Arc;

/// A column of a result, as a RowDescription needs it.
#[derive(Debug, Clone, PartialEq)]
pub struct OutputColumn {
    pub name: String,
    pub ty: PgType,
    /// The name its relation has in the statement; `None` for a computed column.
    pub relation: Option<String>,
    /// Set when the column is one of a table's, unchanged.
    pub table: Option<TableId>,
    pub column: Option<ColumnId>,
}

/// Rows that are values, as in `VALUES (ROW(1, 2))`, leave as texts. Until then they are compared by their fields.
pub(super) fn with_records(plan: LogicalPlan) -> datafusion::common::Result<LogicalPlan> {
    let has_rows = |field: &FieldRef| as_records(field.data_type()).is_some();
    if !plan.schema().fields().iter().any(has_rows) {
        return Ok(plan);
    }
    let shown = plan.schema().iter().map(|(relation, field)| match Expr::Column(Column::from((relation, field))) {
        column if has_rows(field) => call(OF_STRUCT, vec![column]).alias_qualified(relation.cloned(), field.name()),
        column => column,
    });
    Projection::try_new(shown.collect(), Arc::new(plan)).map(LogicalPlan::Projection)
}

/// The schema after type coercion, which is the one the rows will have.
pub(crate) fn output_columns(state: &SessionState, plan: &LogicalPlan, scope: &Scope) -> Result<Vec<OutputColumn>> {
    let analyzed = state.analyzer().execute_and_check(plan.clone(), state.config_options(), |_, _| {});
    let analyzed = analyzed.map_err(reveal)?;
    let origins = origins(&analyzed, scope);
    let names = crate::semantics::output_columns(analyzed.schema().as_arrow());
    let fields = analyzed.schema().fields().iter().zip(names).zip(origins).enumerate();
    let output_column = |(index, ((field, name), origin)): (usize, ((&FieldRef, String), _))| {
        let relation = relation_of(&analyzed, index);
        let ty = PgType::from_field(field);
        let ty = ty.ok_or_else(|| Error::unsupported(format!("a result column of type {}", field.data_type())))?;
        let (table, column) = Option::unzip(origin);
        Ok(OutputColumn { name, ty, relation, table, column })
    };
    fields.map(output_column).collect()
}

/// The relation that an output column is read from, also where the column has another name for the planner.
fn relation_of(plan: &LogicalPlan, index: usize) -> Option<String> {
    let relation = match plan {
        LogicalPlan::Sort(sort) => return relation_of(&sort.input, index),
        LogicalPlan::Limit(limit) => return relation_of(&limit.input, index),
        LogicalPlan::Projection(projection) => match projection.expr.get(index)? {
            Expr::Column(column) => column.relation.as_ref(),
            Expr::Alias(alias) => match alias.expr.as_ref() {
                Expr::Column(column) if column.name == output_name(&alias.name) => column.relation.as_ref(),
                _ => alias.relation.as_ref(),
            },
            _ => None,
        },
        other => other.schema().qualified_field(index).0,
    };
    relation.map(|relation| output_name(relation.table()).to_owned())
}

/// For output columns that are a table's, which one. Only looks through the outermost projections; elsewhere a field
/// that still carries a column id was passed through unchanged, but its table is not told.
fn origins(plan: &LogicalPlan, scope: &Scope) -> Vec<Option<(TableId, ColumnId)>> {
    let mut tables: Vec<_> = scope.used().into_iter().filter_map(|(_, relation)| relation.table().cloned()).collect();
    tables.dedup_by_key(|table| table.id);
    let origin = |column: Column, field: &Field| {
        let id = ColumnId(field.metadata().get(FIELD_ID)?.parse().ok()?);
        let [table] = &tables[..] else { return None };
        let known = table.column_by_id(id)?;
        (known.name == column.name || column.relation.is_none()).then_some((table.id, id))
    };
    let columns = plan.schema().columns();
    columns.into_iter().zip(plan.schema().fields()).map(|(column, field)| origin(column, field)).collect()
}
