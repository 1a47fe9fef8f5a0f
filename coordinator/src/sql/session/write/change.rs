//! UPDATE and DELETE: a query over the table and the relations of FROM or USING yields `chunk, part, row` of each row that
//! is meant, for UPDATE then the row as it is to be, and what RETURNING needs beside.

use super::assign::{RowCoercion, check_types, parsed_expr, parsed_query, quoted};
use super::computed::{RowRules, begin};
use super::constants::is_constant;
use super::foreign_keys::{referred_columns, take_away};
use super::new_row::NewRow;
use super::returning::{FromColumn, Returning};
use super::row_checks::RowChecks;
use super::row_key::RowKey;
use super::set::{Assigned, assigned, sets_key};
use super::target::{Target, Writing};
use super::triggers::Event;
use super::{Done, Kept};
use crate::sql::session::Session;
use crate::sql::session::policies::Clause;
use crate::sql::session::query::{self, QueryPlan};
use crate::sql::session::relations::LocalRelations;
use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use cluster::ingest::{Addresses, Met};
use cluster::txn::Transaction;
use datafusion::scalar::ScalarValue;
use engine::plan::{PlanNode, Title};
use engine::security::PolicyCommand;
use engine::{ColumnDef, ColumnSource, PgType};
use futures::StreamExt;
use proto::{ColumnId, Error, Result, SqlState};
use sqlparser::ast::{
    Delete, Expr, FromTable, Ident, SelectItem, SetExpr, Statement, TableWithJoins, Update, UpdateTableFromKind, With,
};

/// Columns of an address, in front of all others.
const ADDRESS: usize = 3;
/// So many rows are gathered before they are changed, so that all statements take them in one order: node by node. What
/// is larger takes them as they come, and may have to begin again when it meets another.
const ORDERED_ROWS_MAX: u64 = 50_000;

pub struct ChangePlan {
    pub writing: Writing,
    pub target: Target,
    query: QueryPlan,
    /// The only row that it may change.
    pub(super) row_key: Option<RowKey>,
    /// A row may be met several times.
    joined: bool,
    /// Equal keys may only be looked for when all rows that give theirs up are gone.
    sets_key: bool,
    /// Columns that others refer to, and that may go: read behind the addresses.
    referred: Vec<ColumnId>,
    /// The whole row as it was is read behind them, for triggers.
    has_old: bool,
    event: Event,
    /// Of DELETE: the row as it was, for RETURNING.
    new: NewRow,
    pub returning: Option<Returning>,
}

impl ChangePlan {
    pub fn params(&self) -> Vec<PgType> {
        self.returning.as_ref().map_or_else(|| self.query.params(), Returning::params)
    }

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
        let returning = self.returning.map(Returning::shared);
        if matches!(returning, Some(None)) {
            return None;
        }
        Some(ChangePlan { query: self.query.shared()?, returning: returning.flatten(), ..self })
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
                "" => "in the table's only chunk".to_owned(),
                of => format!("routed by {of}"),
            };
            node.tell_text("New rows staged", place);
        }
        node
    }
}

/// The relations beside the target, and which rows are meant.
pub(super) struct Scope<'a> {
    pub with: Option<&'a With>,
    pub from: &'a [TableWithJoins],
    pub selection: Option<&'a Expr>,
}

impl Scope<'_> {
    /// `SELECT <items> FROM <target>, <from> WHERE <selection>`.
    fn query(&self, target: &Target, items: Vec<Expr>) -> Result<Statement> {
        let mut query = parsed_query("SELECT 1")?;
        query.with = self.with.cloned();
        if let SetExpr::Select(select) = &mut *query.body {
            let named = |(n, expr)| SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', format!("c{n}")) };
            select.projection = items.into_iter().enumerate().map(named).collect();
            select.from = target.in_from_clause()?;
            select.from.extend(self.from.iter().cloned());
            select.selection = self.selection.cloned();
        }
        Ok(Statement::Query(Box::new(query)))
    }

    /// Notes what the statement reads of the target, and looks at its rights.
    async fn check_reads(
        &self,
        session: &mut Session,
        target: &mut Target,
        returning: Option<&[SelectItem]>,
    ) -> Result<()> {
        self.selection.into_iter().for_each(|condition| target.note_read_by(condition));
        target.note_read_by(self.from);
        target.note_shown(returning.unwrap_or_default());
        target.check_rights(session).await
    }

    /// What the relations beside the target have.
    pub async fn columns(
        &self,
        session: &mut Session,
        own: &LocalRelations,
        declared: &[Option<PgType>],
    ) -> Result<Vec<FromColumn>> {
        if self.from.is_empty() {
            return Ok(Vec::new());
        }
        let mut query = parsed_query("SELECT *")?;
        query.with = self.with.cloned();
        if let SetExpr::Select(select) = &mut *query.body {
            select.from = self.from.to_vec();
        }
        let plan = query::prepare_with(session, &Statement::Query(Box::new(query)), declared, own).await?;
        let QueryPlan::Engine { prepared, .. } = plan else { return Ok(Vec::new()) };
        let column = |column: &engine::plan::OutputColumn| FromColumn {
            relation: column.relation.clone(),
            name: column.name.clone(),
            ty: column.ty.clone(),
        };
        Ok(prepared.columns().iter().map(column).collect())
    }
}

fn column_expr(column: &FromColumn) -> Result<Expr> {
    match &column.relation {
        Some(relation) => parsed_expr(&format!("{}.{}", quoted(relation), quoted(&column.name))),
        None => parsed_expr(&quoted(&column.name)),
    }
}

pub(super) fn columns(target: &Target, ids: &[ColumnId]) -> Result<Vec<Expr>> {
    let columns = ids.iter().filter_map(|id| target.table.column_by_id(*id));
    columns.map(|column| parsed_expr(&target.column(&column.name))).collect()
}

/// A row's address and, in a hypertable, its time.
fn located(target: &Target) -> Result<Vec<Expr>> {
    let time = target.table.hypertable.as_ref().map(|hypertable| hypertable.time_column);
    Ok([address(target)?, columns(target, time.as_slice())?].concat())
}

pub(super) fn address(target: &Target) -> Result<Vec<Expr>> {
    engine::plan::target::ADDRESS.iter().map(|(name, _)| parsed_expr(&target.column(name))).collect()
}

/// # Errors
/// What PostgreSQL reports when it analyses an UPDATE.
pub(super) async fn update(
    session: &mut Session,
    update: &Update,
    with: Option<&With>,
    declared: &[Option<PgType>],
) -> Result<ChangePlan> {
    if update.or.is_some() || !update.order_by.is_empty() || update.limit.is_some() || update.output.is_some() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "ORDER BY, LIMIT and OUTPUT are not part of UPDATE"));
    }
    let from: &[TableWithJoins] = match &update.from {
        None => &[],
        Some(UpdateTableFromKind::AfterSet(from)) => from,
        Some(UpdateTableFromKind::BeforeSet(_)) => {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "FROM comes after SET"));
        }
    };
    let mut target = Target::of(session, &update.table, Writing::Update).await?;
    let scope = Scope { with, from, selection: update.selection.as_ref() };
    let mut declared = declared.to_vec();
    let assigned = assigned(&target, &update.assignments, &mut declared)?;
    target.note_written(Writing::Update, assigned.iter().map(|assigned| &assigned.column));
    assigned.iter().for_each(|assigned| target.note_read_by(&assigned.value));
    scope.check_reads(session, &mut target, update.returning.as_deref()).await?;
    let own = target.own(session).await?;
    let computed = assigned.iter().filter(|assigned| !is_constant(&assigned.value, &assigned.column.ty, &declared));
    let computed = computed.collect::<Vec<_>>();
    if !computed.is_empty() {
        check_assigned(session, &scope, &target, &computed, &own, &declared).await?;
    }
    let event = Event { writing: Writing::Update, set: assigned.iter().map(|assigned| assigned.column.id).collect() };
    let changes_any = target.table.triggers.iter().any(|trigger| !trigger.after && event.fires(trigger));
    let sets_key = changes_any || sets_key(&target.table, &assigned);
    let (new, read) = NewRow::of(&target, &assigned, &declared)?;
    let catalog = session.catalog().await;
    let mut referred = referred_columns(&catalog, &target.table);
    let is_computed =
        |column: &ColumnDef| referred.contains(&column.id) && matches!(column.source, ColumnSource::Computed(_));
    if !changes_any
        && !target.table.columns.iter().any(is_computed)
        && !assigned.iter().any(|assigned| referred.contains(&assigned.column.id))
    {
        referred.clear();
    }
    let items = [located(&target)?, columns(&target, &referred)?, old(&target, &event)?, read].concat();
    let parts = Parts { event, target, own, items, new, sets_key, referred };
    plan(session, parts, &scope, update.returning.as_deref(), &declared).await
}

/// # Errors
/// `42804` for a value of a type its column cannot take.
async fn check_assigned(
    session: &mut Session,
    scope: &Scope<'_>,
    target: &Target,
    assigned: &[&Assigned],
    own: &LocalRelations,
    declared: &[Option<PgType>],
) -> Result<()> {
    let columns = assigned.iter().map(|assigned| assigned.column.clone()).collect::<Vec<ColumnDef>>();
    let values = assigned.iter().map(|assigned| assigned.value.clone()).collect();
    let plan = query::prepare_with(session, &scope.query(target, values)?, declared, own).await?;
    check_types(&columns, &plan)
}

/// # Errors
/// What PostgreSQL reports when it analyses a DELETE.
pub(super) async fn delete(
    session: &mut Session,
    delete: &Delete,
    with: Option<&With>,
    declared: &[Option<PgType>],
) -> Result<ChangePlan> {
    let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
    let [item] = &from[..] else { return Err(Error::new(SqlState::SYNTAX_ERROR, "DELETE changes one table")) };
    if !delete.order_by.is_empty() || delete.limit.is_some() || delete.output.is_some() || !delete.tables.is_empty() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "ORDER BY, LIMIT and OUTPUT are not part of DELETE"));
    }
    let mut target = Target::of(session, item, Writing::Delete).await?;
    let using = delete.using.as_deref().unwrap_or_default();
    let scope = Scope { with, from: using, selection: delete.selection.as_ref() };
    scope.check_reads(session, &mut target, delete.returning.as_deref()).await?;
    let own = target.own(session).await?;
    let (new, read) = NewRow::of(&target, &[], &[])?;
    let catalog = session.catalog().await;
    let referred = referred_columns(&catalog, &target.table);
    let mut items = [located(&target)?, columns(&target, &referred)?, old(&target, &Event::DELETE)?].concat();
    if delete.returning.is_some() {
        items.extend(read);
    }
    let parts = Parts { event: Event::DELETE, target, own, items, new, sets_key: false, referred };
    plan(session, parts, &scope, delete.returning.as_deref(), declared).await
}

/// The whole row, if a trigger wants to know what it was.
fn old(target: &Target, event: &Event) -> Result<Vec<Expr>> {
    let table = &target.table;
    match table.triggers.iter().any(|trigger| event.fires(trigger)) {
        true => table.columns.iter().map(|column| parsed_expr(&target.column(&column.name))).collect(),
        false => Ok(Vec::new()),
    }
}

struct Parts {
    event: Event,
    target: Target,
    own: LocalRelations,
    items: Vec<Expr>,
    new: NewRow,
    sets_key: bool,
    referred: Vec<ColumnId>,
}

async fn plan(
    session: &mut Session,
    parts: Parts,
    scope: &Scope<'_>,
    returning: Option<&[SelectItem]>,
    declared: &[Option<PgType>],
) -> Result<ChangePlan> {
    let Parts { event, target, own, mut items, new, sets_key, referred } = parts;
    let has_old = target.table.triggers.iter().any(|trigger| event.fires(trigger));
    let from = match returning {
        Some(_) => scope.columns(session, &own, declared).await?,
        None => Vec::new(),
    };
    for column in &from {
        items.push(column_expr(column)?);
    }
    let query = query::prepare_with(session, &scope.query(&target, items)?, declared, &own).await?;
    let declared = query.params().into_iter().map(Some).collect::<Vec<_>>();
    let returning = match returning {
        Some(items) => Some(Returning::prepare(session, (items, scope.with), &target, &from, &declared).await?),
        None => None,
    };
    Ok(ChangePlan {
        writing: event.writing,
        row_key: scope.selection.filter(|_| scope.from.is_empty()).and_then(|condition| RowKey::of(&target, condition)),
        target,
        query,
        joined: !scope.from.is_empty(),
        sets_key,
        referred,
        has_old,
        event,
        new,
        returning,
    })
}

/// Rows to be removed and, for UPDATE, their successors.
struct Changed {
    addresses: Addresses,
    rows: Option<RecordBatch>,
}

/// # Errors
/// Of the query and of the nodes; the transaction is then to be rolled back.
pub(super) async fn run(session: &mut Session, plan: &ChangePlan, params: &[ScalarValue]) -> Result<Done> {
    let table = &plan.target.table;
    let rules = RowRules::of(session, table, Some(&plan.event)).await?;
    begin(session, rules.as_ref()).await?;
    let transaction = session.transaction();
    let collect = plan.sets_key || transaction.lock().await.has_rows();
    let own = plan.target.own(session).await?;
    let context = session.times()?;
    let constants = plan.new.constants(table, params, &context)?;
    let params = &params[..plan.query.params().len()];
    let checks = match plan.writing {
        Writing::Update => RowChecks::of(session, &plan.target, PolicyCommand::Update, Clause::Check).await?,
        Writing::Insert | Writing::Delete | Writing::Merge => RowChecks::default(),
    };
    let (_, mut stream) = query::rows_with(session, &plan.query, params, &own).await?;
    let coercion = RowCoercion::new(table, context);
    let mut kept = Kept::new(session, plan.returning.is_some());
    if rules.as_ref().is_some_and(|rules| rules.triggers().runs_before_rows()) {
        // What they write is not to be met here.
        let mut batches = Vec::new();
        while let Some(batch) = stream.next().await {
            let batch = batch?;
            kept.count(&batch)?;
            batches.push(Ok(batch));
        }
        stream = futures::stream::iter(batches).boxed();
    }
    let (mut met, mut waiting, mut rows) = (Met::default(), Vec::new(), 0);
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
            checks.check(new).await?;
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
        if plan.returning.is_some() {
            let read = read(plan, &batch)?;
            kept.keep(&match &new {
                None => read,
                Some(new) => beside(new, &read, plan.new.read())?,
            })?;
        }
        let changed = Changed { addresses, rows: new };
        if collect || rows <= ORDERED_ROWS_MAX {
            kept.count(&batch)?;
        }
        waiting.push(changed);
        if !collect && rows > ORDERED_ROWS_MAX {
            stage(&mut *transaction.lock().await, plan, &std::mem::take(&mut waiting)).await?;
        }
    }
    drop(stream);
    let mut transaction = transaction.lock().await;
    stage(&mut transaction, plan, &waiting).await?;
    transaction.flush().await?;
    Ok(Done { rows, kept })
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

/// All removals, then all new rows.
async fn stage(transaction: &mut Transaction, plan: &ChangePlan, changed: &[Changed]) -> Result<()> {
    let table = &plan.target.table;
    if changed.is_empty() {
        return Ok(());
    }
    let addresses = Addresses::all(changed.iter().map(|changed| &changed.addresses));
    let rows = changed.iter().filter_map(|changed| changed.rows.clone()).collect::<Vec<_>>();
    match rows.is_empty() {
        true => transaction.remove(table, &addresses).await,
        false => transaction.replace(table, &addresses, rows).await,
    }
}
