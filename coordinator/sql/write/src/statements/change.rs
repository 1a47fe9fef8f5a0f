//! UPDATE and DELETE: a query over the table and the relations of FROM or USING yields `chunk, part, row` of each row that
//! is meant, for UPDATE then the row as it is to be, and what RETURNING needs beside.

use crate::assign::{RowCoercion, internal, taken};
use crate::context::{QueryPlan, Session, View};
use crate::event::{Changes, Event, Writing};
use crate::expressions::{schema_of, spooled};
use crate::statements::conflict::VALUES_FEW;
use crate::statements::keyed::{KeyedPlan, KeyedStatement};
use crate::statements::new_row::{Constants, NewRow, updated};
use crate::target::Target;
use crate::writer::Writer;
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::{Int64Type, SchemaRef};
use binder::BoundWrite;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use futures::StreamExt;
use gateway::ingest::{Addresses, Met};
use planner::target::Narrowing;
use planner::{PlanNode, Title};
use proto::{ColumnId, Result, boxed};
use std::sync::Arc;
use tree::{Body, Builder, Change, Column, Expr};

/// Columns of an address, in front of all others.
const ADDRESS: usize = 3;

pub struct ChangePlan {
    pub target: Target,
    pub query: QueryPlan,
    keyed: Option<KeyedPlan>,
    /// A row may be met several times.
    joined: bool,
    /// The positions of the columns that are read as they were, after the addresses.
    old: Vec<usize>,
    pub event: Event,
    /// Of WHERE CURRENT OF.
    pub cursor: Option<tree::CursorName>,
    new: NewRow,
    incoming: SchemaRef,
}

impl ChangePlan {
    /// What is to be done with rows that the query has found.
    fn changes(&self, batch: &RecordBatch, coercion: &RowCoercion<'_>, constants: &Constants) -> Result<Changes> {
        let (writing, has_time) = (self.event.writing, self.target.table.hypertable.is_some());
        let is_stored = !self.target.table.has_instead_triggers();
        let old_from = if is_stored { ADDRESS + usize::from(has_time) } else { 0 };
        let new_from = old_from + self.old.len();
        let mut addresses = is_stored.then(|| Addresses::of(batch)).transpose()?;
        if has_time {
            addresses = addresses.map(|own| own.at_times(batch.column(ADDRESS))).transpose()?;
        }
        let from = |first: usize| batch.project(&(first..batch.num_columns()).collect::<Vec<_>>()).map_err(internal);
        Ok(Changes {
            addresses: addresses.map(Addresses::into_batch),
            old: coercion.partial(&self.old, &batch.columns()[old_from..])?,
            new: (writing != Writing::Delete)
                .then(|| self.new.rows(coercion, &from(new_from)?, constants))
                .transpose()?,
            carried: Some(from(new_from + self.new.read())?).filter(|carried| carried.num_columns() > 0),
            ..Changes::of(writing)
        })
    }

    /// Its query, which from now on also finds a row that is named by its key.
    pub(crate) fn query_for_all_rows(&mut self) -> &mut QueryPlan {
        self.keyed = None;
        &mut self.query
    }

    /// For EXPLAIN.
    pub fn node(&self) -> PlanNode {
        let table = &self.target.table;
        let verb = if self.event.writing == Writing::Update { "Update" } else { "Delete" };
        let alias = if self.target.alias == table.name { String::new() } else { format!(" {}", self.target.alias) };
        let mut node = PlanNode::new(Title::new(verb).on(format!("{}{alias}", table.name)));
        if table.has_instead_triggers() {
            return node;
        }
        node.tell_text("Removals staged", "on the data node of each row's chunk");
        if self.event.writing == Writing::Update {
            let name = |id| table.column_by_id(id).map(|column| column.name.clone());
            let dimensions = table.hypertable.iter().flat_map(|hypertable| hypertable.dimensions());
            let dimensions = dimensions.filter_map(name).collect::<Vec<_>>().join(", ");
            let place = match dimensions.as_str() {
                _ if table.is_partitioned() => "routed by the partition key".to_owned(),
                "" => "in the table's only chunk".to_owned(),
                of => format!("routed by {of}"),
            };
            node.tell_text("New rows staged", place);
        }
        node
    }
}

/// `incoming` are the columns of `RelationName::INCOMING`, if the statement reads that. The last one has the numbers of its rows.
///
/// # Errors
/// Of planning its query, and of the policies.
pub(crate) async fn prepare(
    session: &mut Session,
    bound: &BoundWrite,
    change: &Change,
    target: Target,
    incoming: &[Column],
) -> Result<ChangePlan> {
    let (table, row) = (&target.table, &bound.write.target.columns);
    let set = change.set.as_deref().unwrap_or_default();
    let event = match change.set {
        Some(_) => Event::update(table, set.iter().map(|(column, _)| *column).collect()).of_statement(bound),
        None => Event::DELETE,
    };
    let (is_update, returning) = (event.writing == Writing::Update, bound.write.returning.as_ref());
    let old = if returning.is_some() && !is_update { (0..row.len()).collect() } else { event.old_columns(table) };
    let is_stored = !bound.write.target.is_view;
    let mut values = bound.write.target.address.iter().filter(|_| is_stored).map(Column::read).collect::<Vec<_>>();
    values.extend(columns(table, row, table.hypertable.as_ref().map(|hypertable| hypertable.time_column).as_slice()));
    let (new, read) = NewRow::of(if is_update { updated(table, row, set) } else { Vec::new() });
    values.extend(old.iter().map(|at| row[*at].read()).chain(read));
    values.extend(bound.write.drawn().iter().map(|number| number.value.clone()));
    values.extend(returning.iter().flat_map(|returning| &returning.carried).chain(incoming.last()).map(Column::read));
    let select = Builder::after(&[&bound.write.target.address, incoming].concat()).select(
        values,
        Some(change.from.clone()),
        change.filter.clone(),
    );
    let (mut own, incoming) = (target.own(session).await?, schema_of(incoming));
    if !incoming.fields().is_empty() {
        own.extend(spooled(Arc::clone(&incoming), &session.spool()));
    }
    let (mut select, mut keyed) = (bound.query(select), KeyedPlan::of_change(session, bound, table, change));
    if change.cursor.is_some() {
        let identity = identity_columns(table).into_iter().filter_map(|id| table.position(id));
        let identity = identity.map(|at| (&row[at], table.columns[at].nullable)).collect::<Vec<_>>();
        select.select_one_row(&identity, table.primary_key().is_some());
        if table.primary_key().is_none() {
            select.prefer_address();
        } else if let Body::Select(rows) = &select.query.body {
            // The further parameters name the cursor's row by its key.
            let bound = BoundWrite { parameters: select.parameters.clone(), ..bound.clone() };
            let change = Change { filter: rows.filter.clone(), cursor: None, ..change.clone() };
            keyed = KeyedPlan::of_change(session, &bound, table, &change);
        }
    }
    Ok(ChangePlan {
        cursor: change.cursor.clone(),
        query: session.prepare(Arc::new(select), &own).await?,
        keyed: keyed
            .filter(|_| returning.is_none_or(|returning| returning.carried.is_empty() && returning.drawn.is_empty())),
        joined: change.is_joined && is_stored,
        old,
        event,
        new,
        incoming,
        target,
    })
}

/// These columns of the table, whose `row` is given.
pub fn columns(table: &TableDef, row: &[Column], ids: &[ColumnId]) -> Vec<Expr> {
    ids.iter().filter_map(|id| table.position(*id)).map(|at| row[at].read()).collect()
}

/// The columns by which WHERE CURRENT OF finds the row of a cursor.
pub fn identity_columns(table: &TableDef) -> Vec<ColumnId> {
    table
        .primary_key()
        .map_or_else(|| table.columns.iter().map(|column| column.id).collect(), |key| key.columns.clone())
}

#[boxed]
pub async fn run(session: &mut Session, plan: &ChangePlan, params: &[ScalarValue], writer: &mut Writer) -> Result<()> {
    let (table, writing, context) = (&plan.target.table, plan.event.writing, session.times()?);
    let (constants, is_delete) = (plan.new.constants(table, params, &context)?, writing == Writing::Delete);
    if let Some(keyed) = &plan.keyed {
        let wants_row = writer.returned.is_some();
        let statement = KeyedStatement { table, query: &plan.query, params, proposed: None, is_delete, wants_row };
        if keyed.run(session, statement, writer).await? {
            return Ok(());
        }
    }
    writer.begin(session, &plan.target, std::slice::from_ref(&plan.event)).await?;
    let own = plan.target.own(session).await?;
    let mut stream = writer.input(session.query(&plan.query, params, &own, View::Statement).await?).await?;
    let (coercion, mut met) = (RowCoercion::new(table, context), Met::default());
    while let Some(mut batch) = stream.next().await.transpose()? {
        if plan.joined {
            batch = taken(&batch, &met.first(&Addresses::of(&batch)?))?;
        }
        let rows = plan.changes(&batch, &coercion, &constants)?;
        writer.write(Some(session), vec![rows]).await?;
    }
    Ok(())
}

/// For a plan that reads incoming rows, which have these `inputs`. `key` pairs positions in the table with the inputs that they equal.
/// Returns the number of the incoming row of each changed row.
pub(crate) async fn run_joined(
    session: &mut Session,
    plan: &ChangePlan,
    mut inputs: Vec<ArrayRef>,
    key: &[(usize, usize)],
    writer: &mut Writer,
) -> Result<Vec<u32>> {
    let (table, context, mut incoming) = (&plan.target.table, session.times()?, session.spool());
    let only =
        key.iter().filter_map(|(at, input)| Narrowing::to(&table.columns[*at].name, &inputs[*input], VALUES_FEW));
    let only = only.collect();
    inputs.push(Arc::new(Int64Array::from_iter_values(0..inputs[0].len() as i64)));
    incoming.push(&RecordBatch::try_new(Arc::clone(&plan.incoming), inputs).map_err(internal)?)?;
    writer.begin(session, &plan.target, std::slice::from_ref(&plan.event)).await?;
    let own = [plan.target.own_within(session, only).await?, spooled(Arc::clone(&plan.incoming), &incoming)].concat();
    let mut stream = writer.input(session.query(&plan.query, &[], &own, View::Statement).await?).await?;
    let (coercion, constants) = (RowCoercion::new(table, context), plan.new.constants(table, &[], &context)?);
    let mut numbers = Vec::new();
    while let Some(batch) = stream.next().await.transpose()? {
        let own = batch.column(batch.num_columns() - 1).as_primitive::<Int64Type>();
        numbers.extend(own.values().iter().map(|number| *number as u32));
        writer.write(Some(session), vec![plan.changes(&batch, &coercion, &constants)?]).await?;
    }
    Ok(numbers)
}
