//! UPDATE and DELETE: a query over the table and the relations of FROM or USING yields `chunk, part, row` of each row that
//! is meant, for UPDATE then the row as it is to be, and what RETURNING needs beside.

use super::assign::RowCoercion;
use super::change_buffer::{ChangeBuffer, Effects};
use super::computed::{RowRules, begin};
use super::foreign_keys::{referred_columns, take_away};
use super::keyed::{KeyedPlan, KeyedStatement};
use super::new_row::{NewRow, updated};
use super::returning::Returned;
use super::row_checks::RowChecks;
use super::row_key::RowKey;
use super::target::{Target, Writing};
use super::triggers::Event;
use crate::Session;
use crate::query::{self, QueryPlan};
use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use binder::BoundWrite;
use cluster::ingest::{Addresses, Met};
use datafusion::scalar::ScalarValue;
use definitions::policy::PolicyCommand;
use definitions::{ColumnDef, TableDef};
use exec::change::KeyedWrite;
use futures::StreamExt;
use planner::{PlanNode, Title};
use proto::{ColumnId, Error, Result};
use std::sync::Arc;
use tree::{Builder, Change, Column, Expr};

/// Columns of an address, in front of all others.
const ADDRESS: usize = 3;

pub struct ChangePlan {
    pub writing: Writing,
    pub target: Target,
    query: QueryPlan,
    /// The only row that it may change.
    pub(super) row_key: Option<RowKey>,
    keyed: Option<KeyedPlan>,
    /// A row may be met several times.
    joined: bool,
    keeps_keys: bool,
    /// Columns that others refer to, and that may go: read behind the addresses.
    referred: Vec<ColumnId>,
    /// The whole row as it was is read behind them, for triggers.
    has_old: bool,
    pub(super) event: Event,
    /// Of WHERE CURRENT OF.
    pub(super) cursor: Option<tree::CursorName>,
    /// Of DELETE: the row as it was, for RETURNING.
    new: NewRow,
    has_returning: bool,
}

impl ChangePlan {
    pub fn query(&self) -> &QueryPlan {
        &self.query
    }

    /// How many columns `located` has.
    fn located(&self) -> usize {
        ADDRESS + usize::from(self.target.table.hypertable.is_some())
    }

    /// The rows as they were, if triggers want to know.
    fn old(&self, batch: &RecordBatch, coercion: &RowCoercion<'_>) -> Result<Option<RecordBatch>> {
        if !self.has_old {
            return Ok(None);
        }
        let first = self.located() + self.referred.len();
        let columns = (first..first + self.target.table.columns.len()).collect::<Vec<_>>();
        let old = batch.project(&columns).map_err(|error| Error::internal(error.to_string()))?;
        coercion.fit(&old).map(Some)
    }

    /// For other sessions too.
    pub fn shared(self) -> Option<ChangePlan> {
        Some(ChangePlan { query: self.query.shared()?, ..self })
    }

    /// For EXPLAIN.
    pub fn node(&self) -> PlanNode {
        let table = &self.target.table;
        let verb = if self.writing == Writing::Update { "Update" } else { "Delete" };
        let alias = if self.target.alias == table.name { String::new() } else { format!(" {}", self.target.alias) };
        let mut node = PlanNode::new(Title::new(verb).on(format!("{}{alias}", table.name)));
        node.tell_text("Removals staged", "on the data node of each row's chunk");
        if self.writing == Writing::Update {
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

/// # Errors
/// Of planning its query, and of the policies.
pub(super) async fn prepare(
    session: &mut Session,
    bound: &BoundWrite,
    change: &Change,
    target: Target,
) -> Result<ChangePlan> {
    let (table, row) = (&target.table, &bound.write.target.columns);
    let set = change.set.as_deref().unwrap_or_default();
    let event = match change.set {
        Some(_) => Event::update(table, set.iter().map(|(column, _)| *column).collect()),
        None => Event::DELETE,
    };
    let is_update = event.writing == Writing::Update;
    let has_rules_below = table.partition.has_rules_below();
    let (changes_any, keeps_keys) = (event.may_change_any(table), event.keeps_keys(table));
    let has_old = has_rules_below || table.triggers.iter().any(|trigger| event.fires(trigger));
    let mut referred = referred_columns(&*session.catalog().await, table);
    let may_change = |column: &ColumnDef| table.may_change(column, &event.set);
    if is_update
        && !changes_any
        && !table.columns.iter().any(|column| referred.contains(&column.id) && may_change(column))
    {
        referred.clear();
    }

    let mut values = bound.write.target.address.iter().map(Column::read).collect::<Vec<_>>();
    values.extend(columns(table, row, table.hypertable.as_ref().map(|hypertable| hypertable.time_column).as_slice()));
    values.extend(columns(table, row, &referred));
    values.extend(row.iter().filter(|_| has_old).map(Column::read));
    let (returning, (new, read)) = (bound.write.returning.as_ref(), NewRow::of(updated(table, row, set)));
    values.extend(read.into_iter().filter(|_| is_update || returning.is_some()));
    values.extend(returning.iter().flat_map(|returning| &returning.carried).map(Column::read));
    let select =
        Builder::after(&bound.write.target.address).select(values, Some(change.from.clone()), change.filter.clone());
    let own = target.own(session).await?;
    let mut select = bound.query(select);
    if change.cursor.is_some() {
        super::current_of::narrow(&mut select, table, row);
    }
    Ok(ChangePlan {
        cursor: change.cursor.clone(),
        writing: event.writing,
        query: query::prepare_bindable(session, Arc::new(select), &own).await?,
        row_key: change.filter.as_ref().filter(|_| !change.is_joined).and_then(|filter| RowKey::of(table, row, filter)),
        keyed: KeyedWrite::of_change(table, &bound.write.target, change)
            .filter(|_| returning.is_none_or(|returning| returning.carried.is_empty()))
            .map(KeyedPlan::new),
        joined: change.is_joined,
        keeps_keys,
        referred,
        has_old,
        event,
        new,
        has_returning: returning.is_some(),
        target,
    })
}

/// These columns of the table, whose `row` is given.
pub(crate) fn columns(table: &TableDef, row: &[Column], ids: &[ColumnId]) -> Vec<Expr> {
    let position = |id: &ColumnId| table.columns.iter().position(|column| column.id == *id);
    ids.iter().filter_map(position).map(|at| row[at].read()).collect()
}

/// Returns the number of rows.
///
/// With WHERE CURRENT OF, `successor` gets the new version of the row.
///
/// # Errors
/// Of the query and of the nodes; the transaction is then to be rolled back.
pub(super) async fn run(
    session: &mut Session,
    plan: &ChangePlan,
    params: &[ScalarValue],
    returned: &mut Returned,
    successor: &mut Option<RecordBatch>,
) -> Result<u64> {
    let table = &plan.target.table;
    if let Some(keyed) = &plan.keyed {
        plan.new.constants(table, params, &session.times()?)?;
        let (is_delete, wants_row) = (plan.writing == Writing::Delete, plan.has_returning);
        let statement = KeyedStatement { table, query: &plan.query, params, proposed: None, is_delete, wants_row };
        if let Some(outcome) = keyed.run(session, statement).await? {
            outcome.row.map_or(Ok(()), |row| returned.push(&row))?;
            return Ok(outcome.rows_count);
        }
    }
    let rules = RowRules::of(session, table, Some(&plan.event)).await?;
    begin(session, rules.as_ref()).await?;
    let own = plan.target.own(session).await?;
    let context = session.times()?;
    let constants = plan.new.constants(table, params, &context)?;
    let checks = match plan.writing {
        Writing::Update => RowChecks::of(session, &plan.target, PolicyCommand::Update).await?,
        Writing::Insert | Writing::Delete | Writing::Merge => RowChecks::default(),
    };
    let runs_queries = checks.run_queries() || rules.as_deref().is_some_and(RowRules::run_queries);
    let mut changes = ChangeBuffer::new(session, table, Effects { keeps_keys: plan.keeps_keys, runs_queries });
    let params = super::current_of::parameters(session, plan, params)?;
    let mut stream = changes.input(query::rows_with(session, &plan.query, &params, &own).await?.1).await?;
    let coercion = RowCoercion::new(table, context);
    let (mut met, mut rows) = (Met::default(), 0);
    while let Some(batch) = stream.next().await {
        let mut batch = batch?;
        let mut addresses = Addresses::of(&batch)?;
        if table.hypertable.is_some() {
            addresses = addresses.at_times(batch.column(ADDRESS))?;
        }
        if plan.joined {
            let first = met.first(&addresses);
            addresses = addresses.chosen(&first)?;
            batch = taken(&batch, &first)?;
        }
        if addresses.len() == 0 {
            continue;
        }
        let mut old = plan.old(&batch, &coercion)?;
        let mut new = match plan.writing {
            Writing::Update => Some(plan.new.rows(&coercion, &read(plan, &batch)?, &constants)?),
            Writing::Insert | Writing::Delete | Writing::Merge => None,
        };
        // Rows that go matter to triggers only.
        if let Some(rules) = rules.as_ref().filter(|_| new.is_some() || old.is_some()) {
            let is_update = new.is_some();
            let left = rules.left(session, old.as_ref(), new).await?;
            new = is_update.then_some(left.rows);
            if let Some(places) = left.places {
                addresses = addresses.chosen(&places)?;
                batch = taken(&batch, &places)?;
                old = old.as_ref().map(|old| taken(old, &places)).transpose()?;
            }
            rules.written(old.as_ref(), new.as_ref(), false)?;
        }
        if let Some(new) = &new {
            checks.check(session, new).await?;
        }
        rows += addresses.len() as u64;
        if !plan.referred.is_empty() {
            let old = plan
                .referred
                .iter()
                .copied()
                .zip(batch.columns()[plan.located()..].iter().cloned())
                .collect::<Vec<_>>();
            take_away(session, table, &old, new.as_ref()).await?;
        }
        if plan.cursor.is_some() {
            successor.clone_from(&new);
        }
        if plan.has_returning {
            let read = read(plan, &batch)?;
            returned.push(&match &new {
                None => read,
                Some(new) => beside(new, &read, plan.new.read())?,
            })?;
        }
        changes.push(Some(addresses), new.as_ref()).await?;
    }
    drop(stream);
    changes.finish().await?;
    Ok(rows)
}

/// What a batch has behind its addresses and old keys.
fn read(plan: &ChangePlan, batch: &RecordBatch) -> Result<RecordBatch> {
    let old = if plan.has_old { plan.target.table.columns.len() } else { 0 };
    let columns = (plan.located() + plan.referred.len() + old..batch.num_columns()).collect::<Vec<_>>();
    batch.project(&columns).map_err(|error| Error::internal(error.to_string()))
}

/// The new rows, and behind them what was read beyond the table's columns.
fn beside(new: &RecordBatch, read: &RecordBatch, from: usize) -> Result<RecordBatch> {
    let mut columns = new.columns().to_vec();
    columns.extend(read.columns()[from..].iter().cloned());
    let mut fields = new.schema().fields().to_vec();
    fields.extend(read.schema().fields()[from..].iter().cloned());
    let schema = arrow::datatypes::Schema::new(fields);
    RecordBatch::try_new(schema.into(), columns).map_err(|error| Error::internal(error.to_string()))
}

fn taken(batch: &RecordBatch, indices: &UInt32Array) -> Result<RecordBatch> {
    take_record_batch(batch, indices).map_err(|error| Error::internal(error.to_string()))
}
