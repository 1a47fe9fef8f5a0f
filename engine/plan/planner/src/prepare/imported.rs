//! The view of a continuous aggregate with imported or finished rows: its query UNION ALL those rows. The query has no rows in their
//! buckets, because the rewriter answers it only within `Rewriter::covered`.

use super::planner::Planner;
use crate::context::Relation;
use crate::continuous::Layout;
use binder::BoundQuery;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort, Union};
use definitions::continuous::{Imported, StoredRows};
use functions::error::raise;
use functions::scalar::cast_to;
use proto::{Error, TableId};
use semantics::continuous::labels_in;
use semantics::plans::{filtered, projected, replace_columns};
use std::sync::Arc;
use tree::{Builder, Coercion, ExprKind, FromItem, RelationName, Test};
use types::PgType;

impl Planner<'_> {
    /// `query` is the plan of any view. Its names and Arrow types stay, since the partials of other aggregates depend on them.
    pub(super) fn with_imported(&self, view: TableId, query: LogicalPlan) -> Result<LogicalPlan> {
        let Some(stored) = self.scope.stored_rows(view) else { return Ok(query) };
        let (rows, schema) = (self.imported_rows(&stored, &query)?, Arc::clone(query.schema()));
        let (query, mut order) = match query {
            LogicalPlan::Sort(Sort { expr, input, fetch: None }) => (Arc::unwrap_or_clone(input), expr),
            unsorted => (unsorted, Vec::new()),
        };
        let arm = |plan: LogicalPlan| {
            let columns = plan.schema().iter().zip(schema.fields()).map(|(own, wanted)| {
                cast_to(Expr::Column(own.into()), own.1.data_type(), wanted.data_type()).alias(wanted.name())
            });
            let columns = columns.collect();
            projected(plan, columns).map(Arc::new)
        };
        let union = LogicalPlan::Union(Union::try_new_with_loose_types(vec![arm(query)?, arm(rows)?])?);
        if order.is_empty() {
            return Ok(union);
        }
        for key in &mut order {
            key.expr = replace_columns(key.expr.clone(), |own| Ok(column_of(&union, schema.index_of_column(own)?)))?;
        }
        Ok(LogicalPlan::Sort(Sort { expr: order, input: Arc::new(union), fetch: None }))
    }

    /// With the columns of `query`, and then the bucket. A column that was added after a row was stored is NULL.
    fn imported_rows(&self, stored: &StoredRows, query: &LogicalPlan) -> Result<LogicalPlan> {
        let (name, mut builder) = (RelationName::unchecked(stored.partials), Builder::default());
        let Some(Relation::Table { def, .. }) = self.scope.relation(&name) else {
            return Err(raise(Error::internal("a continuous aggregate has lost its table")));
        };
        let row = def.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
        let values = query.schema().fields().iter().enumerate().map(|(at, field)| {
            let position = match Some(at) == stored.columns.bucket_column {
                true => Some(Layout::START),
                false => def.columns.iter().position(|column| column.id == Imported::column_id(at)),
            };
            match (position.map(|position| row[position].read()), PgType::from_field(field)) {
                (Some(value), Some(ty)) if value.ty != ty => {
                    tree::Expr::new(ty, ExprKind::Cast(Box::new(value), Coercion::Assignment))
                }
                (Some(value), _) => value,
                (None, ty) => tree::Expr::null(ty.unwrap_or(PgType::Unknown)),
            }
        });
        let values = values.chain([row[Layout::START].read()]).collect();
        let is_no_partial = stored.columns.count_column.map(|count| {
            tree::Expr::condition(ExprKind::Is { value: Box::new(row[count].read()), test: Test::Null, negated: false })
        });
        let select = builder.select(values, Some(FromItem::relation(&def.name, name, row)), is_no_partial);
        let rows = self.lowered(&BoundQuery::of(select)).map_err(raise)?;
        let condition = labels_in(column_of(&rows, query.schema().fields().len()), &stored.bucket, &stored.buckets);
        filtered(rows, vec![condition])
    }
}

fn column_of(plan: &LogicalPlan, position: usize) -> Expr {
    Expr::Column(plan.schema().qualified_field(position).into())
}
