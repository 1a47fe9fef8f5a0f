//! What is computed for each row before it is stored: defaults of its own, generated columns, `CHECK` constraints. The engine
//! computes them over the rows themselves, batch by batch. Triggers stand before them.

use super::assign::{RowCoercion, parsed_expr, parsed_query, quoted, stored_type};
use super::conflict::{NUMBER, numbered, numbers};
use super::foreign_keys::PendingKeys;
use super::triggers::{Event, Fired, Left, Triggers, beside_old};
use crate::sql::pgcatalog;
use crate::sql::session::Session;
use crate::sql::session::query;
use crate::sql::session::server::Shared;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use catalog::FunctionDef;
use engine::functions::sequences::Sequences;
use engine::plan::target::INCOMING;
use engine::plan::{Prepared, QueryContext, Relation, Relations};
use engine::{ColumnDef, ColumnSource, PgType, TableDef, TriggerDef};
use futures::StreamExt;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, Ident, SelectItem, SetExpr, Statement};
use std::sync::Arc;
use types::TimeContext;

/// Expressions over rows that are not stored yet.
pub(in crate::sql::session) struct RowExpressions {
    server: Arc<Shared>,
    prepared: Arc<Prepared>,
    context: QueryContext,
    /// What sub-queries among them read.
    others: Option<Arc<dyn Relations>>,
}

/// The rows in question, and mostly nothing else to be read.
struct Incoming {
    rows: RecordBatch,
    others: Option<Arc<dyn Relations>>,
    sequences: Option<Arc<dyn Sequences>>,
}

impl Relations for Incoming {
    fn relation(&self, schema: Option<&str>, name: &str) -> Option<Relation> {
        match schema.is_none() && name == INCOMING {
            true => Some(Relation::Rows(self.rows.clone())),
            false => self.others.as_ref()?.relation(schema, name),
        }
    }

    fn sequences(&self) -> Option<Arc<dyn Sequences>> {
        self.sequences.clone()
    }
}

impl RowExpressions {
    /// # Errors
    /// Of names and types.
    pub async fn prepare(session: &mut Session, table: &TableDef, items: Vec<Expr>) -> Result<RowExpressions> {
        RowExpressions::beside_old(session, table, items, false).await
    }

    /// `has_old`: the rows have further columns, what they were.
    ///
    /// # Errors
    /// Of names and types.
    pub async fn beside_old(
        session: &mut Session,
        table: &TableDef,
        items: Vec<Expr>,
        has_old: bool,
    ) -> Result<RowExpressions> {
        RowExpressions::planned(session, table, items, has_old, None).await
    }

    /// With sub-queries, for the current statement only.
    ///
    /// # Errors
    /// Also of the rights to read what they name.
    pub async fn with_queries(session: &mut Session, table: &TableDef, items: Vec<Expr>) -> Result<RowExpressions> {
        let catalog = session.catalog().await;
        let (_, others) = query::context(session, &catalog, &Vec::new()).await?;
        let expressions = RowExpressions::planned(session, table, items, false, Some(others.clone())).await?;
        others.check_readable(session.current_user()).map(|()| expressions)
    }

    async fn planned(
        session: &mut Session,
        table: &TableDef,
        items: Vec<Expr>,
        has_old: bool,
        others: Option<Arc<dyn Relations>>,
    ) -> Result<RowExpressions> {
        let sql = format!("SELECT {} FROM {} AS {}", quoted(NUMBER), quoted(INCOMING), quoted(&table.name));
        let mut query = parsed_query(&sql)?;
        if let SetExpr::Select(select) = &mut *query.body {
            let named = |(n, expr)| SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', format!("c{n}")) };
            select.projection.extend(items.into_iter().enumerate().map(named));
        }
        let mut statement = Statement::Query(Box::new(query));
        let (system, context) = query::surroundings(session).await?;
        pgcatalog::fold_constant_calls(&mut statement, &system)?;
        let sequences = context.relations.sequences();
        let empty = RecordBatch::new_empty(table.schema());
        let rows = numbered(&beside_old(&empty, has_old.then_some(&empty))?)?;
        let context =
            QueryContext { relations: Arc::new(Incoming { rows, others: others.clone(), sequences }), ..context };
        let prepared = Arc::new(session.server.engine.prepare(&statement, &[], &context)?);
        Ok(RowExpressions { server: session.server.clone(), prepared, context, others })
    }

    /// The same for a later statement of the session.
    pub async fn again(&self, session: &mut Session) -> Result<RowExpressions> {
        let (_, context) = query::surroundings(session).await?;
        Ok(RowExpressions { server: self.server.clone(), prepared: Arc::clone(&self.prepared), context, others: None })
    }

    /// The type of an expression, by its place.
    pub fn type_of(&self, place: usize) -> &PgType {
        &self.prepared.columns()[place + 1].ty
    }

    /// Their values, a column for each, in the order of the rows.
    ///
    /// # Errors
    /// Of evaluating them.
    pub async fn values(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let sequences = self.context.relations.sequences();
        let incoming = Arc::new(Incoming { rows: numbered(rows)?, others: self.others.clone(), sequences });
        // A query of its own: the one that was prepared has looked its rows up, and there were none.
        let context = QueryContext { relations: incoming, query: self.server.next_query(), ..self.context.clone() };
        let result = self.server.engine.run(&self.prepared, &[], &context).await?;
        let (mut stream, mut batches) = (result.stream, Vec::new());
        while let Some(batch) = stream.next().await {
            batches.push(batch?);
        }
        let internal = |error: arrow::error::ArrowError| Error::internal(error.to_string());
        let first = batches.first().ok_or_else(|| Error::internal("rows came back without their values"))?;
        let mut all = concat_batches(&first.schema(), &batches).map_err(internal)?;
        let places = numbers(&all)?.values().to_vec();
        if !places.is_sorted() {
            let mut order = (0..places.len() as u32).collect::<Vec<_>>();
            order.sort_unstable_by_key(|row| places[*row as usize]);
            all = take_record_batch(&all, &UInt32Array::from(order)).map_err(internal)?;
        }
        Ok(all.columns()[1..].to_vec())
    }
}

/// Of tables and events, whose rules a session keeps.
const KEPT_MAX: usize = 8;

/// The generated columns, constraints and triggers of a table, ready to be held against rows.
pub(in crate::sql::session) struct RowRules {
    table: Arc<TableDef>,
    /// The role that the expressions were prepared for.
    role: String,
    /// What fires triggers, and their functions.
    event: Option<Event>,
    functions: Vec<Arc<FunctionDef>>,
    triggers: Triggers,
    context: TimeContext,
    /// With the places of the columns.
    computed: Option<(Vec<usize>, RowExpressions)>,
    checks: Option<RowExpressions>,
    pending: Arc<Mutex<PendingKeys>>,
    fired: Arc<Mutex<Fired>>,
    server: Arc<Shared>,
}

impl RowRules {
    /// `None`: rows may be stored as they are. Without an event no trigger fires.
    ///
    /// # Errors
    /// Of names and types, for a table that was changed since.
    pub async fn of(
        session: &mut Session,
        table: &Arc<TableDef>,
        event: Option<&Event>,
    ) -> Result<Option<Arc<RowRules>>> {
        let is_replica = || session.variables.raw("session_replication_role") == "replica";
        let event = event.filter(|_| table.triggers.is_empty() || !is_replica());
        let is_computed = |column: &ColumnDef| matches!(column.source, ColumnSource::Computed(_));
        let fires = |trigger: &&TriggerDef| event.is_some_and(|event| event.fires(trigger));
        let fired = table.triggers.iter().filter(fires).collect::<Vec<_>>();
        let is_plain = table.checks.is_empty() && table.foreign_keys.is_empty() && fired.is_empty();
        if is_plain && !table.columns.iter().any(is_computed) {
            return Ok(None);
        }
        let functions = match fired.is_empty() {
            true => Vec::new(),
            false => {
                let catalog = session.catalog().await;
                let find = |trigger: &&TriggerDef| catalog.function(trigger.function).cloned();
                let functions = fired.iter().map(find).collect::<Option<Vec<_>>>();
                functions.ok_or_else(|| Error::internal("a trigger has lost its function"))?
            }
        };
        let context = session.times()?;
        let role = session.current_user();
        let is_same = |known: &Arc<RowRules>| {
            let functions_are_same = known.functions.iter().eq(functions.iter());
            known.table == *table && known.event.as_ref() == event && functions_are_same && known.role == role
        };
        let known = session.rules.iter().find(|known| is_same(known)).cloned();
        let rules = match known {
            Some(known) if known.context == context => return Ok(Some(known)),
            Some(known) => known.again(session, context).await?,
            None => {
                let fired = fired.into_iter().cloned().zip(functions).collect();
                RowRules::prepare(session, table, (event, fired), context).await?
            }
        };
        let rules = Arc::new(rules);
        session.rules.retain(|known| known.table.id != table.id || known.event.as_ref() != event);
        session.rules.truncate(KEPT_MAX - 1);
        session.rules.insert(0, Arc::clone(&rules));
        Ok(Some(rules))
    }

    async fn prepare(
        session: &mut Session,
        table: &Arc<TableDef>,
        (event, fired): (Option<&Event>, Vec<(TriggerDef, Arc<FunctionDef>)>),
        context: TimeContext,
    ) -> Result<RowRules> {
        let (mut places, mut items) = (Vec::new(), Vec::new());
        for (place, column) in table.columns.iter().enumerate() {
            if let ColumnSource::Computed(expression) = &column.source {
                places.push(place);
                items.push(parsed_expr(&format!("CAST(({expression}) AS {})", stored_type(&column.ty)))?);
            }
        }
        let computed = match items.is_empty() {
            true => None,
            false => Some((places, RowExpressions::prepare(session, table, items).await?)),
        };
        let conditions = table.checks.iter().map(|check| parsed_expr(&format!("({})", check.condition)));
        let conditions = conditions.collect::<Result<Vec<_>>>()?;
        let checks = match conditions.is_empty() {
            true => None,
            false => Some(RowExpressions::prepare(session, table, conditions).await?),
        };
        let triggers = match event {
            Some(event) => Box::pin(Triggers::prepare(session, table, event, &fired)).await?,
            None => Triggers::default(),
        };
        Ok(RowRules {
            table: Arc::clone(table),
            role: session.current_user().to_owned(),
            event: event.cloned(),
            functions: fired.into_iter().map(|(_, function)| function).collect(),
            triggers,
            context,
            computed,
            checks,
            pending: Arc::clone(&session.pending_keys),
            fired: Arc::clone(&session.fired),
            server: Arc::clone(&session.server),
        })
    }

    async fn again(&self, session: &mut Session, context: TimeContext) -> Result<RowRules> {
        let computed = match &self.computed {
            Some((places, expressions)) => Some((places.clone(), expressions.again(session).await?)),
            None => None,
        };
        let checks = match &self.checks {
            Some(checks) => Some(checks.again(session).await?),
            None => None,
        };
        Ok(RowRules {
            table: Arc::clone(&self.table),
            role: self.role.clone(),
            event: self.event.clone(),
            functions: self.functions.clone(),
            triggers: self.triggers.again(session).await?,
            context,
            computed,
            checks,
            pending: Arc::clone(&self.pending),
            fired: Arc::clone(&self.fired),
            server: Arc::clone(&self.server),
        })
    }

    pub(super) fn triggers(&self) -> &Triggers {
        &self.triggers
    }

    /// The statement begins to write.
    ///
    /// # Errors
    /// Of triggers BEFORE it.
    pub(super) async fn begin(self: &Arc<Self>, session: &mut Session) -> Result<()> {
        RowRules::begin_all(session, &[self]).await
    }

    /// Of a statement with several events. They end in the opposite order.
    ///
    /// # Errors
    /// As `begin`.
    pub(super) async fn begin_all(session: &mut Session, all: &[&Arc<RowRules>]) -> Result<()> {
        for rules in all {
            rules.triggers.begin(session).await?;
        }
        session.fired.lock().has_unstored_rows = false;
        for rules in all.iter().rev().filter(|rules| rules.triggers.has_end()) {
            rules.fired.lock().note_statement(rules);
        }
        Ok(())
    }

    /// As `begin`, of a COPY.
    ///
    /// # Errors
    /// `0A000` for triggers that run statements while rows come in, for the session has no part in that.
    pub async fn begin_copy(self: &Arc<Self>, session: &mut Session) -> Result<()> {
        if self.triggers.runs_before_rows() {
            let text =
                format!("COPY into \"{}\", whose triggers run statements before a row is stored", self.table.name);
            return Err(Error::unsupported(text).hint("INSERT can do it."));
        }
        self.begin(session).await
    }

    /// Rows as triggers leave them, with what is computed of them. `new`: what they become; `None` for DELETE.
    ///
    /// # Errors
    /// As `applied`.
    pub(super) async fn left(
        &self,
        session: &mut Session,
        old: Option<&RecordBatch>,
        new: Option<RecordBatch>,
    ) -> Result<Left> {
        let (is_delete, coercion) = (new.is_none(), RowCoercion::new(&self.table, self.context));
        let is_empty = |rows: &RecordBatch| rows.num_rows() == 0;
        if let Some(rows) = new.as_ref().or(old).filter(|rows| is_empty(rows)) {
            return Ok(Left { rows: rows.clone(), places: None });
        }
        let left = self.triggers.before(session, old, new, &coercion).await?;
        match is_delete {
            true => Ok(left),
            false => Ok(Left { rows: self.completed(left.rows).await?, ..left }),
        }
    }

    /// Whole rows of the table, with what is computed of them.
    ///
    /// # Errors
    /// `23514` for the first row that a constraint does not let in; of evaluating an expression.
    pub async fn applied(&self, rows: RecordBatch) -> Result<RecordBatch> {
        if rows.num_rows() == 0 {
            return Ok(rows);
        }
        let rows = self.triggers.applied(rows, &RowCoercion::new(&self.table, self.context)).await?;
        self.completed(rows).await
    }

    async fn completed(&self, rows: RecordBatch) -> Result<RecordBatch> {
        // Triggers may have left none.
        if rows.num_rows() == 0 {
            return Ok(rows);
        }
        let rows = match &self.computed {
            None => rows,
            Some((places, expressions)) => {
                let coercion = RowCoercion::new(&self.table, self.context);
                let mut columns = rows.columns().to_vec();
                for (place, values) in places.iter().zip(expressions.values(&rows).await?) {
                    columns[*place] = coercion.column(*place, &values)?;
                }
                let whole = RecordBatch::try_new(rows.schema(), columns);
                whole.map_err(|error| Error::internal(error.to_string()))?
            }
        };
        if let Some(checks) = &self.checks {
            self.check(&checks.values(&rows).await?)?;
        }
        Ok(rows)
    }

    /// Notes what rows refer to that are stored now, and the triggers behind them. `at_commit`: nobody looks before.
    ///
    /// # Errors
    /// `54000` for too many different keys; `53200` for too many rows.
    pub fn written(
        self: &Arc<Self>,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
        at_commit: bool,
    ) -> Result<()> {
        if let Some(new) = new {
            super::foreign_keys::refer(&self.pending, &self.table, new, at_commit)?;
        }
        if self.triggers.has_after() {
            let memory = self.server.engine.memory("rows of triggers");
            self.fired.lock().note_rows(self, old, new, memory)?;
        }
        Ok(())
    }

    fn check(&self, outcomes: &[ArrayRef]) -> Result<()> {
        let fails = |outcome: &ArrayRef| {
            let outcome = outcome.as_boolean();
            (0..outcome.len()).find(|row| outcome.is_valid(*row) && !outcome.value(*row))
        };
        let failing = outcomes.iter().zip(&self.table.checks);
        let failing = failing.filter_map(|(outcome, check)| Some((fails(outcome)?, &check.name)));
        // PostgreSQL looks at the constraints of a row in the order of their names.
        match failing.min() {
            None => Ok(()),
            Some((_, check)) => {
                let TableDef { schema, name: table, .. } = &*self.table;
                let text = format!("new row for relation \"{table}\" violates check constraint \"{check}\"");
                Err(Error::new(SqlState::CHECK_VIOLATION, text).constraint(check).of_table(schema, table, None))
            }
        }
    }
}

/// As [`RowRules::begin`], where a table may have none.
pub(super) async fn begin(session: &mut Session, rules: Option<&Arc<RowRules>>) -> Result<()> {
    match rules {
        Some(rules) => rules.begin(session).await,
        None => Ok(()),
    }
}

/// As [`RowRules::left`] for new rows, where a table may have none.
pub(super) async fn inserted(
    session: &mut Session,
    rules: Option<&Arc<RowRules>>,
    rows: RecordBatch,
) -> Result<RecordBatch> {
    let Some(rules) = rules else { return Ok(rows) };
    let left = rules.left(session, None, Some(rows)).await?;
    Ok(left.rows)
}

/// As [`RowRules::written`] for new rows, where a table may have none.
pub(super) fn refer(rules: Option<&Arc<RowRules>>, rows: &RecordBatch) -> Result<()> {
    rules.map_or(Ok(()), |rules| rules.written(None, Some(rows), false))
}

/// As [`RowRules::applied`], where a table may have none.
pub(in crate::sql::session) async fn applied(rules: Option<&Arc<RowRules>>, rows: RecordBatch) -> Result<RecordBatch> {
    match rules {
        Some(rules) => rules.applied(rows).await,
        None => Ok(rows),
    }
}

/// # Errors
/// `428C9` for a value that is given to a column which makes its own.
pub(super) fn check_given(column: &ColumnDef) -> Result<()> {
    let (detail, hint) = match &column.source {
        ColumnSource::Given | ColumnSource::Identity { always: false } => return Ok(()),
        ColumnSource::Identity { always: true } => (
            format!("Column \"{}\" is an identity column defined as GENERATED ALWAYS.", column.name),
            Some("Use OVERRIDING SYSTEM VALUE to override."),
        ),
        ColumnSource::Computed(_) => (format!("Column \"{}\" is a generated column.", column.name), None),
    };
    let text = format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name);
    let error = Error::new(SqlState::new("428C9"), text).detail(detail);
    Err(hint.into_iter().fold(error, Error::hint))
}
