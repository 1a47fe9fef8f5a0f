//! RETURNING: a query over the rows that were changed, as they are now stored (or were, for DELETE), beside the columns that it
//! reads of FROM and USING.

use super::assign::fitted_array;
use super::expressions::{internal, schema_of};
use crate::Session;
use crate::query::{self, QueryPlan};
use crate::relations::LocalRelations;
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::datatypes::SchemaRef;
use binder::{BoundQuery, BoundWrite};
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use planner::{Bindable, ForClient, Relation};
use proto::{Error, Result};
use service::{OutputColumn, RowStream};
use std::sync::Arc;
use tree::{Column, RelationName};

pub struct Returning {
    query: QueryPlan,
    table: Arc<TableDef>,
    /// Of the changed rows.
    changed: Vec<Column>,
    /// The position of `tableoid` among them, if the rows come without it.
    table_oid: Option<usize>,
    schema: SchemaRef,
}

impl Returning {
    /// `None` for a statement without one.
    ///
    /// # Errors
    /// `0A000` for a sub-query that reads the changed table: it would have the new rows already.
    pub async fn prepare(
        session: &mut Session,
        bound: &BoundWrite,
        table: &Arc<TableDef>,
        is_for_client: bool,
    ) -> Result<Option<Returning>> {
        let Some(returning) = &bound.write.returning else { return Ok(None) };
        let mut changed = [&bound.write.target.columns[..], &returning.carried].concat();
        let mut table_oid = None;
        if let Some((at, column)) = &returning.table_oid {
            if table.hypertable.is_some() {
                return Err(Error::unsupported("tableoid in RETURNING of new rows of a hypertable"));
            }
            changed.insert(*table_oid.insert(table.columns.len() + at), column.clone());
        }
        let query = BoundQuery { origins: bound.origins.clone(), ..bound.query(returning.query.clone()) };
        let query: Arc<dyn Bindable> = if is_for_client { Arc::new(ForClient(query)) } else { Arc::new(query) };
        let schema = schema_of(&changed);
        let query = query::prepare_bindable(session, query, &own(table, &schema, Vec::new())).await?;
        let mut has_subquery = false;
        returning.query.visit(&mut |part| has_subquery |= matches!(part.kind, tree::ExprKind::Subquery(_)));
        let catalog = session.catalog().await;
        if has_subquery && catalog.sharing_rows(table.id).any(|other| query.prepared.dependencies().has_table(other)) {
            return Err(Error::unsupported("a sub-query in RETURNING that reads the changed table"));
        }
        Ok(Some(Returning { query, table: Arc::clone(table), changed, table_oid, schema }))
    }

    /// For other sessions too.
    pub fn shared(self) -> Option<Returning> {
        Some(Returning { query: self.query.shared()?, ..self })
    }

    pub fn columns(&self) -> Vec<OutputColumn> {
        self.query.columns()
    }

    /// `batches` have the table's columns, then the carried ones.
    pub async fn rows(
        &self,
        session: &mut Session,
        params: &[ScalarValue],
        batches: Vec<RecordBatch>,
    ) -> Result<RowStream> {
        let context = session.times()?;
        let (catalog, cluster) = (session.catalog().await, Arc::clone(&session.server.cluster));
        let under_schema = |batch: RecordBatch| {
            let mut columns = batch.columns().to_vec();
            if let Some(at) = self.table_oid {
                let tables = cluster.router(&catalog, &self.table)?.leaves(&batch)?;
                columns.insert(at, Arc::new(UInt32Array::from_iter_values(tables.into_iter().map(|table| table.0))));
            }

            // A computed column of FROM may have another width than its SQL type is kept in.
            let column = |(array, column): (&ArrayRef, &Column)| match *array.data_type() == column.ty.arrow() {
                true => Ok(Arc::clone(array)),
                false => fitted_array(&column.name, &column.ty, array, context),
            };
            let columns = columns.iter().zip(&self.changed).map(column).collect::<Result<_>>()?;
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            RecordBatch::try_new_with_options(self.schema.clone(), columns, &options).map_err(internal)
        };
        let batches = batches.into_iter().map(under_schema).collect::<Result<Vec<_>>>()?;
        Ok(query::rows_with(session, &self.query, params, &own(&self.table, &self.schema, batches)).await?.1)
    }
}

fn own(table: &Arc<TableDef>, schema: &SchemaRef, batches: Vec<RecordBatch>) -> LocalRelations {
    let (def, schema) = (table.clone(), schema.clone());
    vec![(RelationName::CHANGED, Relation::Changed { def, schema, batches: Arc::new(batches) })]
}
