//! RETURNING: a query over the rows that were changed, as they are now stored (or were, for DELETE), beside the columns that it
//! reads of FROM and USING.

use crate::assign::internal;
use crate::context::{LocalRelations, QueryPlan, Session, View};
use crate::event::{Changes, Writing};
use crate::expressions::schema_of;
use arrow::array::{ArrayRef, Int64Array, UInt32Array};
use arrow::datatypes::SchemaRef;
use binder::{BoundQuery, BoundWrite};
use catalog::CatalogState;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use gateway::Cluster;
use lowering::fitted_array;
use planner::{Bindable, ForClient, Relation};
use proto::{Error, Result};
use resources::Spool;
use service::RowStream;
use std::ops::Range;
use std::sync::Arc;
use tree::{Column, RelationName};
use types::TimeContext;

pub struct Returning {
    pub query: QueryPlan,
    layout: Arc<Layout>,
}

/// The columns of the rows that the query reads.
struct Layout {
    table: Arc<TableDef>,
    /// Of the changed rows.
    changed: Vec<Column>,
    /// The positions of [`tree::Returning::drawn`] among them.
    drawn: Range<usize>,
    /// The position of `tableoid` among them, if the rows come without it.
    table_oid: Option<usize>,
    schema: SchemaRef,
}

impl Returning {
    /// `None` for a statement without one.
    ///
    /// # Errors
    /// Those of planning its query.
    pub async fn prepare(
        session: &mut Session,
        bound: &BoundWrite,
        table: &Arc<TableDef>,
        is_for_client: bool,
    ) -> Result<Option<Returning>> {
        let Some(returning) = &bound.write.returning else { return Ok(None) };
        let mut changed = bound.write.target.columns.clone();
        let drawn = changed.len()..changed.len() + returning.drawn.len();
        changed.extend(returning.drawn.iter().map(|number| &number.column).chain(&returning.carried).cloned());
        let mut table_oid = None;
        if let Some((at, column)) = &returning.table_oid {
            if table.hypertable.is_some() {
                return Err(Error::unsupported("tableoid in RETURNING of new rows of a hypertable")
                    .hint("Return the key, and select tableoid by that key afterwards."));
            }
            changed.insert(*table_oid.insert(drawn.end + at), column.clone());
        }
        let (origins, domains, collations) = (bound.origins.clone(), bound.domains.clone(), bound.collations.clone());
        let query = BoundQuery { origins, domains, collations, ..bound.query(returning.query.clone()) };
        let query: Arc<dyn Bindable> = if is_for_client { Arc::new(ForClient(query)) } else { Arc::new(query) };
        let schema = schema_of(&changed);
        let layout = Arc::new(Layout { table: Arc::clone(table), changed, drawn, table_oid, schema });
        let own = layout.relation(session.spool());
        let query = session.prepare(query, &own).await?;
        Ok(Some(Returning { query, layout }))
    }

    pub async fn rows(&self, session: &mut Session, params: &[ScalarValue], kept: Returned) -> Result<RowStream> {
        session.query(&self.query, params, &self.layout.relation(kept.rows), View::Statement).await
    }
}

impl Layout {
    fn relation(&self, rows: Spool) -> LocalRelations {
        let (def, schema) = (Arc::clone(&self.table), Arc::clone(&self.schema));
        vec![(RelationName::CHANGED, Relation::Changed { def, schema, rows: Arc::new(rows) })]
    }
}

/// The rows that one run has changed.
pub struct Returned {
    layout: Arc<Layout>,
    context: TimeContext,
    catalog: Arc<CatalogState>,
    cluster: Arc<Cluster>,
    rows: Spool,
}

impl Returned {
    pub async fn of(session: &mut Session, returning: &Returning) -> Result<Returned> {
        let (catalog, cluster) = (session.catalog().await, Arc::clone(session.cluster()));
        let (layout, context, rows) = (Arc::clone(&returning.layout), session.times()?, session.spool());
        Ok(Returned { layout, context, catalog, cluster, rows })
    }

    /// Carried columns beyond those that RETURNING reads are ignored. If `triggers_may_draw`, the numbers that came with the rows
    /// may be outdated, and RETURNING asks the sequences itself.
    pub fn push(&mut self, changes: &Changes, triggers_may_draw: impl FnOnce() -> bool) -> Result<()> {
        let Returned { layout, context, catalog, cluster, rows } = self;
        let batch = changes.new.as_ref().or(changes.old.as_ref()).expect("the rows are read for RETURNING");
        let mut columns = batch.columns().to_vec();
        if let Some(carried) = &changes.carried {
            columns.extend_from_slice(carried.columns());
        }
        columns.push(xmax(changes.writing, batch.num_rows()));
        if !layout.drawn.is_empty() && triggers_may_draw() {
            let nulls: ArrayRef = Arc::new(Int64Array::new_null(batch.num_rows()));
            columns[layout.drawn.clone()].fill(nulls);
        }
        if let Some(at) = layout.table_oid {
            let tables = cluster.router(catalog, &layout.table)?.leaves(batch)?;
            columns.insert(at, Arc::new(UInt32Array::from_iter_values(tables.into_iter().map(|table| table.0))));
        }
        // A computed column of FROM may have another width than its SQL type is kept in.
        let column = |(array, column): (&ArrayRef, &Column)| match *array.data_type() == column.ty.arrow() {
            true => Ok(Arc::clone(array)),
            false => fitted_array(&column.name, &column.ty, array, *context),
        };
        let columns = columns.iter().zip(&layout.changed).map(column).collect::<Result<_>>()?;
        rows.push(&proto::batch_of(Arc::clone(&layout.schema), columns, batch.num_rows()).map_err(internal)?)
    }
}

/// The only column that an INSERT may carry, besides its drawn numbers. Applications tell by it that ON CONFLICT has updated a row.
pub fn xmax(writing: Writing, rows_count: usize) -> ArrayRef {
    Arc::new(UInt32Array::from_value(u32::from(writing == Writing::Update), rows_count))
}
