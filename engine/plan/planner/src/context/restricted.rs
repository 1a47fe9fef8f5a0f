//! A relation of which a role may see only some rows or some columns, and the query that stands for it.

use crate::bindable::Bindable;
use binder::{BoundQuery, Environment};
use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use definitions::TableDef;
use proto::Error;
use semantics::security::{HiddenColumns, with_barrier, with_nulls};
use std::sync::Arc;
use tree::{Body, Builder, Computed, Expr, FromItem, Query, Reader, RelationName, Select, Stored, StoredColumn};

/// What a role sees of a table or view.
#[derive(Debug, Clone, PartialEq)]
pub struct Restricted {
    /// All of it.
    pub source: RelationName,
    pub table: Option<Arc<TableDef>>,
    /// Of the table's policies. A row is seen if one condition of each group holds.
    pub conditions: Vec<Vec<Stored>>,
    /// Who reads the relations that the conditions name.
    pub reader: Reader,
    /// It has conditions, or is a view that is a security barrier.
    pub hides_rows: bool,
    pub hidden_columns: Vec<String>,
    /// `table t`, for whoever is refused a column.
    pub shown_as: String,
}

/// The query gives all columns of the rows that are seen.
impl Bindable for Restricted {
    fn bind(&self, environment: &Environment) -> proto::Result<BoundQuery> {
        let relation = environment.catalog.relation(&self.source)?;
        let relation = relation.ok_or_else(|| Error::internal("a restricted relation has no source"))?;
        let mut builder = Builder::default();
        let row = relation.columns.into_iter().map(|column| builder.column(column.name, column.ty)).collect::<Vec<_>>();
        let column = |stored: StoredColumn| {
            let at = self.table.iter().flat_map(|table| &table.columns).position(|column| column.id == stored.id);
            row[at.expect("a policy reads the columns of its table")].read()
        };
        let conditions = binder::bind_policies(&self.conditions, self.reader, &column, environment)?;
        let filter = (!conditions.is_empty()).then(|| Expr::all(conditions));
        let outputs =
            row.iter().map(|own| Computed { column: builder.column(&own.name, own.ty.clone()), value: own.read() });
        let outputs = outputs.collect::<Vec<_>>();
        let columns = outputs.iter().map(|output| output.column.clone()).collect();
        let name = self.table.as_ref().map_or("view", |table| &table.name);
        let from = Some(FromItem::relation(name, self.source.clone(), row));
        let select = Select { from, filter, outputs, ..Select::default() };
        Ok(BoundQuery::of(Query::new(Body::Select(Box::new(select)), columns)))
    }
}

impl Restricted {
    /// `names` are those of its columns.
    pub(crate) fn hidden<'a>(&self, names: impl Iterator<Item = &'a String>) -> HiddenColumns {
        let hidden = names.enumerate().filter(|(_, name)| self.hidden_columns.contains(name));
        HiddenColumns { positions: hidden.map(|(position, _)| position).collect(), shown_as: self.shown_as.clone() }
    }

    /// What stands for the relation, given the plan of its query.
    pub(crate) fn over(&self, mut plan: LogicalPlan, hidden: &HiddenColumns) -> Result<LogicalPlan> {
        if self.hides_rows {
            plan = with_barrier(plan);
        }
        match hidden.positions.is_empty() {
            true => Ok(plan),
            false => with_nulls(plan, hidden),
        }
    }
}
