//! An SQL statement within a routine: it is prepared once with the variables as its parameters, and its rows are read to their end.

use super::batchable::Batchable;
use super::scope::Epoch;
use crate::audited::audit_nested;
use crate::parse_memory::reserve;
use crate::query::{self, cursor_locks};
use crate::session::Session;
use crate::state::{Nesting, Opened, Reading, Sources, TransactionState};
use crate::statements::dispatch;
use crate::statements::plan::{Plan, Typed};
use arrow::array::{ArrayRef, RecordBatch, new_empty_array};
use arrow::compute::concat;
use binder::{BoundQuery, Conflict, Environment, Variables, bind_query};
use datafusion::logical_expr::ColumnarValue;
use datafusion::scalar::ScalarValue;
use ddl::routines::only_reads;
use functions::error::to_error;
use futures::StreamExt;
use futures::future::BoxFuture;
use lowering::Surroundings;
use lowering::routine::{Computation, Expression, Frame, held_as};
use parking_lot::Mutex;
use planner::{Bindable, Memory, TextForm};
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn, Prepared, RowStream, Statement as Text};
use std::sync::{Arc, OnceLock};
use syntax::{Parsed, ast, print, without_passwords};
use tree::program::assigned;
use tree::{Expr, ExprKind};
use types::PgType;

pub struct Statement {
    parsed: Arc<Parsed>,
    known: Mutex<Option<Arc<Known>>>,
}

struct Known {
    epoch: Arc<Epoch>,
    variables: Arc<Variables>,
    typed: Typed,
    batchable: OnceLock<Arc<Batchable>>,
}

impl Known {
    fn holds(&self, epoch: &Epoch, variables: &Variables) -> bool {
        self.epoch.is_like(epoch) && *self.variables == *variables
    }
}

/// A query of a routine, for the engine. Its rows keep their types.
pub struct InRoutine {
    pub query: ast::SelectStmt,
    pub variables: Arc<Variables>,
    /// The types of the parameters of a prepared statement, which has no variables but their domains.
    pub declared: Vec<Option<PgType>>,
}

impl Bindable for InRoutine {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        bind_query(&self.query, &self.declared, &Environment { variables: &self.variables, ..*environment })
    }
}

/// For each column of a CALL, the variable that was passed for it.
type Outputs = Vec<Option<usize>>;

/// The rows of a statement.
pub struct Answer {
    pub columns: Vec<OutputColumn>,
    pub batches: Vec<RecordBatch>,
    /// How many rows it returned, including those that were not kept.
    pub rows_count: usize,
    /// How many rows it returned or changed, as its command tag tells.
    pub touched: u64,
    pub outputs: Outputs,
    pub memory: Memory,
}

impl Statement {
    pub fn new(parsed: Parsed) -> Statement {
        Statement { parsed: Arc::new(parsed), known: Mutex::default() }
    }

    /// A query gets the limit `rows_max`, so that later rows have no effects and are not locked. Other statements stay as they are.
    pub fn limited(mut parsed: Parsed, rows_max: Option<u32>) -> Statement {
        if let (ast::Statement::Select(query), Some(count)) = (&mut parsed.statement, rows_max) {
            query.limit_to(count);
        }
        Statement::new(parsed)
    }

    pub fn command(&self) -> &ast::Statement {
        &self.parsed.statement
    }

    /// `values` are those of the variables.
    ///
    /// # Errors
    /// Those of the statement; `0A000` for one that a routine cannot run.
    pub async fn run(
        &self,
        session: &mut Session,
        variables: &Arc<Variables>,
        values: Vec<ScalarValue>,
    ) -> Result<Answer> {
        self.run_keeping(session, variables, values, usize::MAX).await
    }

    /// It keeps the first `kept_count` rows, and the rest of their batches.
    pub async fn run_keeping(
        &self,
        session: &mut Session,
        variables: &Arc<Variables>,
        values: Vec<ScalarValue>,
        kept_count: usize,
    ) -> Result<Answer> {
        let (outcome, outputs) = self.start(session, variables, values).await?;
        answer(outcome, outputs, session.txn.engine().memory("rows of a DO block"), kept_count).await
    }

    /// As monitoring shows it.
    pub fn text(&self) -> Arc<str> {
        without_passwords(&self.parsed.text).into()
    }

    pub fn writes(&self) -> bool {
        self.command().is_write() || binder::writes_in_with(self.command())
    }

    /// Starts it for a cursor that locks its rows as they are fetched. `None` if it is not of that kind, or if a first fetch of
    /// `first_count` rows would take all.
    pub async fn open_unlocked(
        &self,
        session: &mut Session,
        variables: &Arc<Variables>,
        values: &[ScalarValue],
        first_count: u64,
    ) -> Result<Option<Opened>> {
        let ast::Statement::Select(query) = self.command() else { return Ok(None) };
        if query.locks.is_empty() || cursor_locks::is_limited_to(query, first_count) || self.writes() {
            return Ok(None);
        }
        begin(&mut session.txn, &mut session.nesting, &self.parsed, true).await?;
        let types = variables.all.iter().map(|variable| variable.ty.clone()).collect();
        Box::pin(cursor_locks::open(session, query, types, variables, values)).await.map_err(Error::without_location)
    }

    /// Starts it for any other cursor. `None` if it returns no rows.
    pub async fn open(
        &self,
        session: &mut Session,
        variables: &Arc<Variables>,
        values: Vec<ScalarValue>,
    ) -> Result<Option<Opened>> {
        let query = if let ast::Statement::Select(query) = self.command() { Some(&**query) } else { None };
        let (Outcome::Rows { columns, stream, .. }, _) = self.start(session, variables, values).await? else {
            return Ok(None);
        };
        let catalog = session.txn.catalog().await;
        let sources = query.map(|query| Sources::of_unlocked(&catalog, query, &columns)).unwrap_or_default();
        Ok(Some(Opened { columns, stream, sources, unlocked: None }))
    }

    /// `None` unless it is a write that can wait for a batch, and has run under the same `epoch` and `variables` before.
    ///
    /// # Errors
    /// Of rows that are still on their way to the nodes.
    pub async fn batchable(
        &self,
        session: &mut Session,
        epoch: &Epoch,
        variables: &Variables,
    ) -> Result<Option<Arc<Batchable>>> {
        let known = self.known.lock().clone();
        let Some(known) = known.filter(|known| known.holds(epoch, variables)) else { return Ok(None) };
        let Plan::Write(plan, _) = &known.typed.plan else { return Ok(None) };
        let is_silent = known.typed.columns.is_none() && self.parsed.warnings.is_empty();
        if plan.batching.is_none() || !is_silent || !self.parsed.databases.is_empty() {
            return Ok(None);
        }
        if known.batchable.get().is_none() {
            let prepared = prepared_of(session, &self.parsed, &known.typed);
            let batchable = Box::pin(Batchable::of(session, prepared, plan, &self.parsed, &known.variables)).await?;
            known.batchable.get_or_init(|| Arc::new(batchable));
        }
        Ok(known.batchable.get().cloned())
    }

    /// Its rows are still to be read.
    pub fn start<'a>(
        &'a self,
        session: &'a mut Session,
        variables: &'a Arc<Variables>,
        values: Vec<ScalarValue>,
    ) -> BoxFuture<'a, Result<(Outcome, Outputs)>> {
        Box::pin(async move {
            let _memory = reserve(&self.parsed, &session.server.engine)?;
            let known = self.known.lock().clone();
            // A loop or a trigger that only inserts values must not wait for the leader at each row.
            let only_inserts =
                |known: &Known| matches!(&known.typed.plan, Plan::Write(plan, _) if plan.only_inserts_values());
            begin(&mut session.txn, &mut session.nesting, &self.parsed, !known.as_deref().is_some_and(only_inserts))
                .await?;
            let epoch = Epoch::of(&mut session.txn).await;
            let known = match known.filter(|known| known.holds(&epoch, variables)) {
                Some(known) => known,
                None => {
                    let declared = variables.all.iter().map(|variable| Some(variable.ty.clone())).collect::<Vec<_>>();
                    let typed = Box::pin(dispatch::prepare(session, &self.parsed, variables, &declared)).await;
                    let known = Arc::new(Known {
                        epoch,
                        typed: typed.map_err(Error::without_location)?,
                        variables: Arc::clone(variables),
                        batchable: OnceLock::new(),
                    });
                    *self.known.lock() = Some(Arc::clone(&known));
                    known
                }
            };
            let outputs = if let Plan::Call(outputs) = &known.typed.plan { outputs.clone() } else { Vec::new() };
            Ok((executed(session, &self.parsed, &known, values).await?, outputs))
        })
    }
}

/// Runs a statement once, within the current one.
///
/// # Errors
/// As [`Statement::run`].
pub async fn execute(session: &mut Session, parsed: Parsed, params: Vec<(PgType, ScalarValue)>) -> Result<Answer> {
    let (types, values): (Vec<_>, Vec<_>) = params.into_iter().unzip();
    Statement::new(parsed).run(session, &Arc::new(nameless(types)), values).await
}

/// The parameters `$1 …` of these types.
pub fn nameless(types: Vec<PgType>) -> Variables {
    let numbered_count = Some(types.len());
    let all = types.into_iter().map(|ty| binder::Variable { qualifier: None, name: String::new(), ty }).collect();
    Variables { all, numbered_count, ..Variables::default() }
}

/// What comes before each statement of a routine, and before a batch of them.
pub async fn begin(txn: &mut TransactionState, nesting: &mut Nesting, parsed: &Parsed, may_read: bool) -> Result<()> {
    use ast::TransactionStmt::{Begin, Commit, Release, Rollback, RollbackTo, Savepoint, Start};
    if let ast::Statement::Copy(_)
    | ast::Statement::Transaction(
        Begin(_) | Start(_) | Commit { .. } | Rollback { .. } | Savepoint(_) | Release(_) | RollbackTo(_),
    ) = &parsed.statement
    {
        return Err(refused());
    }
    audit_nested(txn, parsed);
    // PostgreSQL lets only volatile functions write. Here any other that does is volatile from then on.
    if !only_reads(&parsed.statement) {
        txn.speculation.check()?;
        nesting.reading = Reading::Latest;
        nesting.parts.allow_newer_snapshot();
        nesting.writes_count += 1;
    }
    nesting.refresh_within_routine(txn, may_read).await
}

fn prepared_of(session: &Session, parsed: &Parsed, typed: &Typed) -> Prepared {
    Prepared {
        statement: Text {
            text: without_passwords(&parsed.text).into(),
            request: None,
            interruptible: true,
            body: None,
        },
        params: typed.params.clone().into(),
        domains: Vec::new(),
        columns: typed.columns.clone().map(Arc::from),
        made_us: session.server.clock.now_us(),
        known_id: Arc::default(),
        body: None,
    }
}

async fn executed(
    session: &mut Session,
    parsed: &Parsed,
    Known { variables, typed, .. }: &Known,
    values: Vec<ScalarValue>,
) -> Result<Outcome> {
    let prepared = prepared_of(session, parsed, typed);
    if matches!(parsed.statement.as_ddl(), Some(ast::DdlStmt::CreateTable(_))) && !variables.is_empty() {
        // As an extension, a name that PostgreSQL finds ambiguous here means the column.
        let conflict = if variables.conflict == Conflict::Error { Conflict::UseColumn } else { variables.conflict };
        session.nesting.passed =
            Some((Arc::new(Variables { conflict, ..Variables::clone(variables) }), values.clone()));
    }
    let depth = session.nesting.procedures_depth;
    session.nesting.procedures_depth += 1;
    let outcome =
        Box::pin(dispatch::execute(session, parsed, variables, Some(&typed.plan), &prepared, values, TextForm::Plain))
            .await;
    session.nesting.procedures_depth = depth;
    session.nesting.passed = None;
    outcome.map_err(|error| session.txn.block.hidden_keys.conceal(error).without_location())
}

async fn answer(outcome: Outcome, outputs: Outputs, memory: Memory, kept_count: usize) -> Result<Answer> {
    let kept_count = kept_count.max(outputs.len().min(1));
    let mut answer = Answer { outputs, ..Answer::empty(memory) };
    let tag = match outcome {
        Outcome::Rows { columns, mut stream, tag } => {
            answer.columns = columns.to_vec();
            while let Some(batch) = stream.next().await {
                let batch = batch?;
                let is_kept = answer.rows_count < kept_count && batch.num_rows() > 0;
                answer.rows_count += batch.num_rows();
                if is_kept {
                    let batch = answer.memory.hold(&batch)?;
                    answer.batches.push(batch);
                }
            }
            tag.with_count(answer.rows_count as u64)
        }
        Outcome::Done { tag } => tag,
        _ => return Err(refused()),
    };
    answer.touched = tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0);
    Ok(answer)
}

fn refused() -> Error {
    Error::unsupported("COPY or transaction control in SQL within a routine").hint("Run COPY from the client. In plpgsql, use a block with EXCEPTION instead of a savepoint, and COMMIT in a procedure.")
}

/// The type of a column's values. A statement without variables gives objects by their names, as it would to a client.
pub fn held_type(columns: &[OutputColumn], rows: Option<&RecordBatch>, position: usize) -> PgType {
    let ty = &columns[position].ty;
    let held = rows.map(|batch| batch.column(position).data_type());
    match held.filter(|held| ty.innermost().0.is_object() && **held != ty.arrow()) {
        Some(held) => PgType::from_arrow(held).unwrap_or(PgType::Text),
        None if *ty == PgType::Unknown => PgType::Text,
        None => ty.clone(),
    }
}

impl Answer {
    pub fn empty(memory: Memory) -> Answer {
        Answer { columns: Vec::new(), batches: Vec::new(), rows_count: 0, touched: 0, outputs: Vec::new(), memory }
    }

    /// A column of all rows, converted as by an assignment to a variable of the type `ty`.
    ///
    /// # Errors
    /// For a value that does not fit.
    pub fn column(&self, position: usize, ty: &PgType, around: &Surroundings) -> Result<ArrayRef> {
        let own = held_type(&self.columns, self.batches.first(), position);
        let parts =
            self.batches.iter().map(|batch| held_as(batch.column(position), &own)).collect::<Result<Vec<_>>>()?;
        if parts.is_empty() {
            return Ok(new_empty_array(&ty.arrow()));
        }
        let values =
            concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>()).map_err(|error| to_error(error.into()))?;
        if own == *ty {
            return Ok(values);
        }
        let rows_count = values.len();
        let frame = Frame::new(vec![ColumnarValue::Array(values)], std::slice::from_ref(&own), rows_count)?;
        let conversion = Expression::new(&assigned(Expr::new(own, ExprKind::Parameter(0)), ty), around)?;
        let converted = Computation::new(Arc::new(conversion)).value(&frame, around)?;
        held_as(&converted.into_array(rows_count).map_err(to_error)?, ty)
    }

    /// The rows as values of a composite type, which has a field for each column.
    ///
    /// # Errors
    /// As [`Answer::column`].
    pub fn packed(&self, ty: &types::UserType, around: &Surroundings) -> Result<ArrayRef> {
        let fields = ty.attributes().iter().enumerate().map(|(position, (_, ty))| self.column(position, ty, around));
        let rows_count = self.batches.iter().map(|batch| batch.num_rows()).sum();
        Ok(Arc::new(ty.pack(&fields.collect::<Result<Vec<_>>>()?, rows_count)?))
    }
}

/// The rows of a query within another statement. It may write, and give those of its RETURNING.
///
/// # Errors
/// Of the query; `0A000` when it returns nothing.
pub async fn rows_of_any(session: &mut Session, query: &ast::Statement) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    if !binder::writes_in_with(query) && !query.is_write() {
        return query::rows_of(session, query).await;
    }
    session.autocommit.forget();
    let parsed = Parsed::new(query.clone(), print(query).unwrap_or_default(), 0);
    let answer = Box::pin(execute(session, parsed, Vec::new())).await?;
    if answer.columns.is_empty() {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "the query must have a RETURNING clause")
            .hint("Add RETURNING to the statement that writes."));
    }
    Ok((answer.columns.into(), futures::stream::iter(answer.batches).map(Ok).boxed()))
}
