//! The SQL of a block: names of variables become parameters, and rows are read to their end.

use super::records::{Record, spell_out};
use super::rows::FunctionRows;
use crate::sql::pgcatalog::call_as_query;
use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::dispatch::{self, Typed};
use crate::sql::session::expression::keep_argument_names;
use crate::sql::session::parse::procedure::Query;
use crate::sql::session::parse::{Command, Parsed, fold, parse_counted};
use crate::sql::session::routines::Parameters;
use crate::sql::timescale::Known;
use arrow::array::{ArrayRef, RecordBatch};
use datafusion::scalar::ScalarValue;
use engine::PgType;
use futures::StreamExt;
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn, Prepared, Statement as Text};
use sqlparser::ast::{Expr, Statement, TableFactor, Value, Visitor, VisitorMut};
use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use syntax::walk::{visit, visit_mut};

#[derive(Clone)]
pub struct Variable {
    pub name: String,
    pub ty: PgType,
    pub value: ScalarValue,
    /// Of a record: its columns.
    pub fields: Option<Vec<Variable>>,
    /// Those stay, whatever it is given.
    pub has_row_type: bool,
    pub not_null: bool,
}

impl Variable {
    pub fn new(name: &str, ty: PgType, value: ScalarValue) -> Variable {
        Variable { name: name.to_owned(), ty, value, fields: None, has_row_type: false, not_null: false }
    }
}

/// What RETURN takes.
#[derive(Debug, Clone, PartialEq)]
pub enum Returns {
    Nothing,
    Value(PgType),
    /// In a trigger's function: OLD, NEW or NULL.
    Row,
    /// Nothing: there are variables for what the function gives.
    Columns,
}

pub struct Scope {
    /// An inner block's are last.
    pub variables: Vec<Variable>,
    /// Of the last statement.
    pub rows: u64,
    pub returns: Returns,
    pub returned: Option<ScalarValue>,
    /// What a trigger's function has returned.
    pub row: Option<Option<Vec<ScalarValue>>>,
    /// What a function with several rows has returned so far.
    pub rows_of: Option<FunctionRows>,
    /// What EXCEPTION has caught.
    pub caught: Option<Error>,
    /// Its name, and which variables are its arguments: `f.a` and `$1` are other names for them.
    pub function: Option<(String, Range<usize>)>,
}

/// Rows of a query, and how many it touched.
pub struct Answer {
    pub columns: Vec<OutputColumn>,
    pub batches: Vec<RecordBatch>,
    pub touched: u64,
}

impl Answer {
    pub fn rows(&self) -> usize {
        self.batches.iter().map(RecordBatch::num_rows).sum()
    }

    /// A row's values; NULLs when there is none.
    pub fn row(&self, mut at: usize) -> Result<Vec<ScalarValue>> {
        for batch in &self.batches {
            if at < batch.num_rows() {
                let value = |column: &ArrayRef| {
                    ScalarValue::try_from_array(column, at).map_err(|error| Error::internal(error.to_string()))
                };
                return batch.columns().iter().map(value).collect();
            }
            at -= batch.num_rows();
        }
        self.columns.iter().map(|column| null(&column.ty)).collect()
    }
}

pub fn null(ty: &PgType) -> Result<ScalarValue> {
    ScalarValue::try_from(&ty.arrow()).map_err(|error| Error::internal(error.to_string()))
}

pub async fn run_query(session: &mut Session, scope: &mut Scope, query: &Query) -> Result<Answer> {
    let (text, using) = match query {
        Query::Sql(sql) => return run_sql(session, scope, sql).await,
        Query::Text(text, using) => (text, using),
    };
    let sql = match run_sql(session, scope, &format!("SELECT ({text})::text")).await?.row(0)?.swap_remove(0) {
        ScalarValue::Utf8(Some(sql)) => sql,
        _ => return Err(Error::new(SqlState::new("22004"), "query string argument of EXECUTE is null")),
    };
    // A table that an older release wrote may hold text with NUL, which marks names that bypass privileges.
    types::utf8(sql.as_bytes())?;
    let mut params = Vec::new();
    for value in using {
        let answer = run_sql(session, scope, &format!("SELECT {value}")).await?;
        params.push((answer.columns[0].ty.clone(), answer.row(0)?.swap_remove(0)));
    }
    let [parsed] = <[Parsed; 1]>::try_from(parse_counted(&session.server.engine, &sql)?)
        .map_err(|_| Error::unsupported("EXECUTE of more than one statement"))?;
    let _memory = parsed.reserve(&session.server.engine)?;
    execute(session, parsed, params).await
}

/// Names of variables in a statement become its parameters. What may be a column of its tables, too, is refused.
pub async fn run_sql(session: &mut Session, scope: &mut Scope, sql: &str) -> Result<Answer> {
    let [parsed] = <[Parsed; 1]>::try_from(parse_counted(&session.server.engine, sql)?)
        .map_err(|_| Error::internal("a step is one statement"))?;
    let _memory = parsed.reserve(&session.server.engine)?;
    let mut statement = match &parsed.command {
        Command::Sql(
            statement @ (Statement::Query(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Merge(_)),
        ) => statement.clone(),
        Command::Sql(call) if !calls_user_routine(session, call).await => match call_as_query(call, &Known) {
            Some(query) => query,
            None => return execute(session, parsed, Vec::new()).await,
        },
        // Definitions have no parameters.
        _ => return execute(session, parsed, Vec::new()).await,
    };
    let record = |variable: &Variable| {
        let fields = variable.fields.as_ref()?.iter().map(|field| field.name.clone()).collect();
        Some(Record { name: variable.name.clone(), fields })
    };
    let records = scope.variables.iter().rev().filter_map(record).collect::<Vec<_>>();
    spell_out(&mut statement, &records)?;
    let parsed = Parsed { command: Command::Sql(statement.clone()), ..parsed };
    let mut names = Names { scope, but: None, found: Vec::new() };
    let _ = visit_mut(&mut statement, &mut names);
    let found = names.found;
    if found.is_empty() {
        return execute(session, parsed, Vec::new()).await;
    }
    // A field can only be a column of a relation of the record's name.
    let may_be_column = |name: &String| match name.split_once('.') {
        Some((record, _)) => has_relation(&parsed.command, record),
        None => !name.starts_with('$'),
    };
    let names = found.iter().map(|(name, _)| name.clone()).filter(may_be_column);
    for name in names.collect::<BTreeSet<_>>() {
        let Command::Sql(mut other) = parsed.command.clone() else { break };
        let mut names = Names { scope, but: Some(&name), found: Vec::new() };
        let _ = visit_mut(&mut other, &mut names);
        let declared = names.found.iter().map(|(_, variable)| Some(variable.ty.clone())).collect::<Vec<_>>();
        let parsed = Parsed { command: Command::Sql(other), ..parsed.clone() };
        if dispatch::prepare(session, &parsed, &declared).await.is_ok() {
            let text = format!("column reference \"{name}\" is ambiguous");
            return Err(Error::new(SqlState::AMBIGUOUS_COLUMN, text)
                .detail("It could refer to either a PL/pgSQL variable or a table column."));
        }
    }
    let params = found.into_iter().map(|(_, variable)| (variable.ty, variable.value)).collect();
    execute(session, Parsed { command: Command::Sql(statement), ..parsed }, params).await
}

/// Whether it is the CALL of a name that a user's function or procedure has. That goes before one of TimescaleDB's.
async fn calls_user_routine(session: &mut Session, statement: &Statement) -> bool {
    let Statement::Call(call) = statement else { return false };
    let (catalog, (_, name)) = (session.catalog().await, object_name(&call.name));
    catalog.functions(&session.database).any(|own| own.name == name)
}

/// Whether a relation of the statement has the name, or another name that is this one.
fn has_relation(command: &Command, name: &str) -> bool {
    struct Search<'a>(&'a str);
    impl Visitor for Search<'_> {
        type Break = ();

        fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
            let found = match factor {
                TableFactor::Table { alias: Some(alias), .. }
                | TableFactor::Derived { alias: Some(alias), .. }
                | TableFactor::Function { alias: Some(alias), .. } => fold(&alias.name) == self.0,
                TableFactor::Table { name, .. } => object_name(name).1 == self.0,
                _ => false,
            };
            if found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }
    }
    match command {
        Command::Sql(statement) => visit(statement, &mut Search(name)).is_break(),
        _ => true,
    }
}

/// Puts parameters in the place of variables.
struct Names<'a> {
    scope: &'a Scope,
    /// Left as it is.
    but: Option<&'a str>,
    found: Vec<(String, Variable)>,
}

impl VisitorMut for Names<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let find = |name: &str| self.scope.variables.iter().rev().find(|variable| variable.name == name);
        let (function, arguments) = match &self.scope.function {
            Some((name, places)) => (name.as_str(), &self.scope.variables[places.clone()]),
            None => ("", &[][..]),
        };
        keep_argument_names(expr);
        let found = match &*expr {
            Expr::Identifier(name) => find(&fold(name)).filter(|variable| variable.fields.is_none()).cloned(),
            Expr::Value(value) => match &value.value {
                Value::Placeholder(name) => {
                    name[1..].parse::<usize>().ok().and_then(|at| arguments.get(at.checked_sub(1)?)).cloned()
                }
                _ => None,
            },
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [name, argument] if fold(name) == function && find(function).is_none() => {
                    arguments.iter().find(|variable| variable.name == fold(argument)).cloned()
                }
                [record, field] => find(&fold(record)).and_then(|record| {
                    record.fields.as_ref()?.iter().find(|variable| variable.name == fold(field)).cloned()
                }),
                _ => None,
            },
            _ => None,
        };
        let name = match &*expr {
            Expr::Identifier(name) => fold(name),
            Expr::CompoundIdentifier(parts) => parts.iter().map(fold).collect::<Vec<_>>().join("."),
            Expr::Value(value) => value.to_string(),
            _ => return ControlFlow::Continue(()),
        };
        if let Some(variable) = found.filter(|_| self.but != Some(name.as_str())) {
            self.found.push((name, variable));
            *expr = Expr::value(Value::Placeholder(format!("${}", self.found.len())));
        }
        ControlFlow::Continue(())
    }
}

pub async fn execute(session: &mut Session, parsed: Parsed, mut params: Parameters) -> Result<Answer> {
    let is_control = |statement: &Statement| {
        matches!(
            statement,
            Statement::StartTransaction { .. }
                | Statement::Commit { .. }
                | Statement::Rollback { .. }
                | Statement::Savepoint { .. }
                | Statement::ReleaseSavepoint { .. }
        )
    };
    let is_refused = match &parsed.command {
        Command::Do { .. } | Command::Copy { .. } => true,
        Command::Sql(statement) => is_control(statement),
        _ => false,
    };
    if is_refused {
        return Err(Error::unsupported("this statement in a DO block"));
    }
    session.audit_nested(&parsed);
    session.refresh().await?;
    let parsed = Arc::new(parsed);
    let parsed = session.with_user_types(&parsed).await?.unwrap_or(parsed);
    let parsed = session.with_values_of_functions(&parsed, &mut params).await?.unwrap_or(parsed);
    session.check_stored(&parsed).await?;
    let declared = params.iter().map(|(ty, _)| Some(ty.clone())).collect::<Vec<_>>();
    let Typed { params: types, columns, plan } = Box::pin(dispatch::prepare(session, &parsed, &declared)).await?;
    let statement = Text { text: parsed.text.as_str().into(), interruptible: true, body: None };
    let columns = columns.map(Arc::from);
    let prepared =
        Prepared { statement, params: types.into(), columns, made_us: session.server.clock.now_us(), body: None };
    let values = params.into_iter().map(|(_, value)| value).collect();
    let memory = session.server.engine.memory("rows of a DO block");
    let depth = session.procedures_depth;
    session.procedures_depth += 1;
    let outcome = Box::pin(dispatch::execute(session, &parsed, Some(&plan), &prepared, values)).await;
    session.procedures_depth = depth;
    match outcome.map_err(|error| session.block.hidden_keys.conceal(error))? {
        Outcome::Rows { columns, mut stream, tag } => {
            let mut batches = Vec::new();
            while let Some(batch) = stream.next().await {
                let batch = batch?;
                memory.grow(batch.get_array_memory_size())?;
                batches.push(batch);
            }
            let answer = Answer { columns: columns.to_vec(), batches, touched: 0 };
            let touched = counted(&tag.with_count(answer.rows() as u64));
            Ok(Answer { touched, ..answer })
        }
        Outcome::Done { tag } => Ok(Answer { columns: Vec::new(), batches: Vec::new(), touched: counted(&tag) }),
        _ => Err(Error::unsupported("this statement in a DO block")),
    }
}

/// `UPDATE 3`.
fn counted(tag: &str) -> u64 {
    tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0)
}
