//! The function of one trigger, as a statement calls it: for a whole batch, for each row, or once.

use crate::assign::internal;
use crate::context::{Reply, Scope, Session};
use crate::event::{Changes, Writing};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::compute::concat;
use arrow::compute::kernels::zip::zip;
use catalog::FunctionDef;
use datafusion::logical_expr::ColumnarValue;
use definitions::{TableDef, TriggerDef};
use functions::error::to_error;
use futures::future::BoxFuture;
use lowering::Surroundings;
use proto::Result;
use std::any::Any;
use std::sync::Arc;
use syntax::lexer::{Kind, Lexer};

/// How deep strings within strings are searched for statements that `EXECUTE` may run.
const STRINGS_DEPTH_MAX: usize = 4;

pub type Records = [ColumnarValue; 2];
/// The rows for which WHEN is true; `None` without a condition.
pub type Selected = Option<BooleanArray>;

/// The writes that consecutive calls of triggers have gathered, and that have yet to run.
#[derive(Default)]
pub struct Backlog {
    /// The writes in the session's own form, with whatever else the last call has left for the next.
    pub left: Option<Box<dyn Any + Send>>,
    /// Another call follows under the same role and settings, so the current one need not run them.
    pub may_stay: bool,
}

#[derive(Clone)]
pub(super) struct RowFunction {
    pub table: Arc<TableDef>,
    pub trigger: TriggerDef,
    function: Arc<FunctionDef>,
    /// The value of TG_OP.
    pub command: &'static str,
    pub body: Arc<dyn TriggerBody>,
}

/// A trigger's function and its WHEN condition, which the session has compiled. `rows` are NEW and OLD.
pub trait TriggerBody: Send + Sync {
    /// Whether it still means what it was bound to.
    fn is_current<'a>(&'a self, session: &'a mut Session) -> BoxFuture<'a, bool>;
    fn needs_session(&self) -> bool;
    fn condition_needs_session(&self) -> bool;
    /// Whether it may change what `currval` or `lastval` gives.
    fn may_draw(&self) -> bool;
    /// Rows of the table as values of NEW or OLD.
    fn records(&self, rows: Option<&RecordBatch>) -> Result<ColumnarValue>;
    fn selected<'a>(&'a self, session: &'a mut Session, rows: &'a Records, count: usize) -> Reply<'a, Selected>;
    /// The records that it returns for all rows at once, unless it needs the session.
    fn run_batch(&self, around: &Surroundings, rows: &Records, count: usize) -> Result<(ArrayRef, Selected)>;
    /// The record that it returns for one row. An error has the context of the function that has caused it.
    fn run<'a>(
        &'a self,
        session: &'a mut Session,
        rows: &'a Records,
        row: usize,
        backlog: &'a mut Backlog,
    ) -> Reply<'a, ArrayRef>;
}

impl RowFunction {
    /// # Errors
    /// Of the function's syntax and of the trigger's condition.
    pub async fn prepare(
        session: &mut Session,
        table: &Arc<TableDef>,
        trigger: &TriggerDef,
        function: &Arc<FunctionDef>,
        command: &'static str,
    ) -> Result<RowFunction> {
        let body = session.compile(table, trigger, function, command).await?;
        let (table, function) = (Arc::clone(table), Arc::clone(function));
        Ok(RowFunction { table, trigger: trigger.clone(), function, command, body })
    }

    pub async fn renew(&mut self, session: &mut Session) -> Result<()> {
        if !self.body.is_current(session).await {
            self.body = session.compile(&self.table, &self.trigger, &self.function, self.command).await?;
        }
        Ok(())
    }

    /// Whether, by its text, it would see in PostgreSQL what its statement has done to the rows before this one.
    pub fn sees_earlier_rows(&self) -> bool {
        if !self.body.needs_session() || self.function.volatility != 'v' {
            return false;
        }
        let mut words = Vec::new();
        add_words(&self.function.body, STRINGS_DEPTH_MAX, &mut words);
        words
            .windows(2)
            .any(|pair| ["from", "join", "update", "using", "only"].contains(&&*pair[0]) && pair[1] == self.table.name)
    }

    /// Whether it or its condition may read tables, and must then see them as they were before the statement.
    pub fn needs_stable_view(&self) -> bool {
        self.body.needs_session() && self.function.volatility != 'v' || self.body.condition_needs_session()
    }

    /// NEW and OLD.
    pub fn records(&self, rows: &Changes) -> Result<Records> {
        let [old, new] = rows.seen();
        Ok([self.body.records(new)?, self.body.records(old)?])
    }

    /// Runs a trigger FOR EACH STATEMENT.
    pub async fn run_once(&self, session: &mut Session) -> Result<()> {
        self.run(session, &self.records(&Changes::of(Writing::Update))?, 0).await.map(drop)
    }

    /// The record that it returns for one row. The statement that fires it finds everything as it was.
    ///
    /// # Errors
    /// Those of the function.
    pub async fn run(&self, session: &mut Session, records: &Records, row: usize) -> Result<ArrayRef> {
        self.run_with(session, records, row, &mut Backlog::default()).await
    }

    /// As [`RowFunction::run`], for one of several calls that gather their writes.
    pub async fn run_with(
        &self,
        session: &mut Session,
        records: &Records,
        row: usize,
        backlog: &mut Backlog,
    ) -> Result<ArrayRef> {
        let keys = session.state().pending_keys.lock().take_noted();
        let fired = std::mem::take(&mut *session.state().fired.lock());
        let depth = *session.triggers_depth();
        *session.triggers_depth() = depth + 1;
        let returned = self.body.run(session, records, row, backlog).await;
        *session.triggers_depth() = depth;
        session.state().pending_keys.lock().put_back(keys);
        session.state().fired.lock().put_back(fired);
        returned
    }

    /// Whether it may run the writes that the other has gathered.
    pub fn runs_like(&self, other: &RowFunction) -> bool {
        let (own, other) = (&self.function, &other.function);
        let has_same_settings = own.oid == other.oid || !(own.has_environment() || other.has_environment());
        has_same_settings && own.volatility == 'v' && other.volatility == 'v'
    }

    /// The records that a BEFORE trigger which needs no session makes of the rows. A row that it skips is NULL.
    ///
    /// # Errors
    /// Those of the function.
    pub fn on_batch(&self, scope: &Scope, rows: &Changes) -> Result<ArrayRef> {
        let records = self.records(rows)?;
        let (returned, selected) = self.body.run_batch(&scope.around, &records, rows.count())?;
        let Some(selected) = selected else { return Ok(returned) };
        zip(&selected, &returned, &unchanged(&records, rows)?).map_err(internal)
    }

    /// As [`RowFunction::on_batch`], row by row on the session.
    pub async fn on_each(&self, session: &mut Session, rows: &Changes) -> Result<ArrayRef> {
        let records = self.records(rows)?;
        let (selected, unchanged) =
            (self.body.selected(session, &records, rows.count()).await?, unchanged(&records, rows)?);
        let (follows_others, mut returned) = (session.state().fired.lock().has_unstored_rows, Vec::new());
        for row in 0..rows.count() {
            if !is_selected(selected.as_ref(), row) {
                returned.push(unchanged.slice(row, 1));
                continue;
            }
            let (would_see, outer) = (
                !self.trigger.instead && self.function.volatility == 'v' && (follows_others || row > 0),
                session.state().unstored.len(),
            );
            session.state().unstored.extend(would_see.then_some(self.table.id));
            let record = self.run(session, &records, row).await;
            session.state().unstored.truncate(outer);
            returned.push(record?);
        }
        concat(&returned.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()).map_err(internal)
    }
}

/// Without a condition, all rows are.
pub(super) fn is_selected(selected: Option<&BooleanArray>, row: usize) -> bool {
    selected.is_none_or(|selected| selected.value(row))
}

/// What the function would return if it did nothing.
fn unchanged([new, old]: &Records, rows: &Changes) -> Result<ArrayRef> {
    let records = if rows.writing == Writing::Delete { old } else { new };
    records.to_array(rows.count()).map_err(to_error)
}

/// Records that are not NULL, as rows like `rows`.
pub(super) fn as_rows(records: &ArrayRef, rows: &RecordBatch) -> Result<RecordBatch> {
    proto::batch_of(rows.schema(), records.as_struct().columns().to_vec(), records.len()).map_err(internal)
}

/// Adds the keywords and names of a text and of the strings in it. Of a qualified name, only the last part stays.
fn add_words(text: &str, depth: usize, words: &mut Vec<String>) {
    for token in Lexer::new(text) {
        match token.kind {
            Kind::Word | Kind::QuotedName => words.extend(token.value()),
            Kind::Punctuation if token.is(".") => drop(words.pop()),
            Kind::String if depth > 0 => add_words(&token.value().unwrap_or_default(), depth - 1, words),
            // A piece of a statement may begin with the quote that closes a string of the piece before.
            Kind::Unterminated if depth > 0 => add_words(&token.text[1..], depth - 1, words),
            _ => {}
        }
    }
}
