//! DO, functions and procedures: the statements of a PL/pgSQL block, run one after another within the transaction of the command. Variables go into SQL
//! as parameters.
//!
//! `variables` · `records` · `sql` statements · `exceptions` · `rows` of functions that give several · `trigger`.

mod exceptions;
mod records;
mod rows;
mod sql;
mod trigger;
mod variables;

use super::Session;
use super::dispatch::done;
use super::parse::procedure::{Block, Query, Step, parse_block};
use super::write::sql_type;
use catalog::FunctionDef;
use datafusion::scalar::ScalarValue;
use engine::PgType;
use exceptions::{diagnostic, raise, run_guarded};
use futures::future::BoxFuture;
use proto::{Error, Result, SqlState};
use service::Outcome;
use sql::{Returns, Scope, Variable, run_query, run_sql};
use variables::{assign, declare, place, store};

pub use exceptions::code_of;
pub use records::{Record, spell_out};
pub use rows::call_rows;
pub use sql::{execute, null};
pub use trigger::{Firing, fire};

/// # Errors
/// Of the block and of its statements.
pub(super) async fn run(session: &mut Session, block: &str) -> Result<Outcome> {
    let block = parse_block(block)?;
    let mut scope = scope(session, Returns::Nothing);
    run_block(session, &mut scope, &block).await?;
    done("DO")
}

/// Of a block that begins.
fn scope(session: &mut Session, returns: Returns) -> Scope {
    // None of its statements is the only one of the transaction.
    session.forget_alone();
    let found = Variable::new("found", PgType::Bool, ScalarValue::Boolean(Some(false)));
    Scope {
        variables: vec![found],
        rows: 0,
        returns,
        returned: None,
        row: None,
        rows_of: None,
        caught: None,
        function: None,
    }
}

/// Runs a function or a procedure; `None`: it returns nothing.
///
/// # Errors
/// Of its statements; `2F005` when it should have returned something.
pub async fn call(session: &mut Session, def: &FunctionDef, values: Vec<ScalarValue>) -> Result<Option<ScalarValue>> {
    let returns = def.columns.first().map_or(Returns::Nothing, |(_, ty)| Returns::Value(ty.clone()));
    let mut scope = scope(session, returns);
    bind(&mut scope, def, values);
    if def.language == "sql" {
        return Ok(rows::of_statements(session, &mut scope, def).await?.pop().and_then(|mut row| row.pop()));
    }
    let block = parse_block(&def.body)?;
    run_block(session, &mut scope, &block).await?;
    if scope.returns != Returns::Nothing && scope.returned.is_none() {
        return Err(Error::new(SqlState::new("2F005"), "control reached end of function without RETURN"));
    }
    Ok(scope.returned)
}

/// Puts arguments in the places of their names.
fn bind(scope: &mut Scope, def: &FunctionDef, values: Vec<ScalarValue>) {
    let first = scope.variables.len();
    scope.variables.extend(
        def.arguments
            .iter()
            .zip(values)
            .map(|(argument, value)| Variable::new(&argument.name, argument.ty.clone(), value)),
    );
    scope.function = Some((def.name.clone(), first..scope.variables.len()));
}

/// How a list of statements ended.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Flow {
    Next,
    /// With the number of loops that are left before the one that is meant.
    Exit(usize),
    Continue(usize),
    Return,
}

fn run_block<'a>(session: &'a mut Session, scope: &'a mut Scope, block: &'a Block) -> BoxFuture<'a, Result<Flow>> {
    Box::pin(async move {
        let outer = scope.variables.len();
        for declared in &block.declared {
            declare(session, scope, declared).await?;
        }
        let flow = match block.handlers.is_empty() {
            true => run_steps(session, scope, &block.body).await,
            false => run_guarded(session, scope, block).await,
        };
        scope.variables.truncate(outer);
        flow
    })
}

async fn run_steps(session: &mut Session, scope: &mut Scope, steps: &[Step]) -> Result<Flow> {
    for step in steps {
        let flow = run_step(session, scope, step).await?;
        if flow != Flow::Next {
            return Ok(flow);
        }
    }
    Ok(Flow::Next)
}

/// One pass of a loop. `None`: it goes on.
async fn run_pass(session: &mut Session, scope: &mut Scope, body: &[Step]) -> Result<Option<Flow>> {
    // A loop without statements can be ended, too.
    tokio::task::yield_now().await;
    Ok(match Box::pin(run_steps(session, scope, body)).await? {
        Flow::Next | Flow::Continue(0) => None,
        Flow::Exit(0) => Some(Flow::Next),
        Flow::Continue(inner) => Some(Flow::Continue(inner - 1)),
        Flow::Exit(inner) => Some(Flow::Exit(inner - 1)),
        Flow::Return => Some(Flow::Return),
    })
}

async fn run_step(session: &mut Session, scope: &mut Scope, step: &Step) -> Result<Flow> {
    match step {
        Step::Block(block) => return run_block(session, scope, block).await,
        Step::Assign { variable, value } => assign(session, scope, variable, value).await?,
        Step::If(branches) => {
            for (condition, steps) in branches {
                if is_true(session, scope, condition).await? {
                    return Box::pin(run_steps(session, scope, steps)).await;
                }
            }
        }
        Step::While { condition, body } => {
            while is_true(session, scope, condition).await? {
                if let Some(flow) = run_pass(session, scope, body).await? {
                    return Ok(flow);
                }
            }
        }
        Step::ForRange { variable, reverse, bounds: [from, to], by, body } => {
            let (from, to) = (whole(session, scope, from).await?, whole(session, scope, to).await?);
            let by = whole(session, scope, by).await?;
            if by <= 0 {
                let text = "BY value of FOR loop must be greater than zero";
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
            }
            let (outer, step) = (scope.variables.len(), if *reverse { -i64::from(by) } else { by.into() });
            let (mut at, end) = (i64::from(from), i64::from(to));
            while if *reverse { at >= end } else { at <= end } {
                scope.variables.truncate(outer);
                scope.variables.push(Variable::new(variable, PgType::Int4, ScalarValue::Int32(Some(at as i32))));
                if let Some(flow) = run_pass(session, scope, body).await? {
                    scope.variables.truncate(outer);
                    set_found(scope, true);
                    return Ok(flow);
                }
                at += step;
            }
            scope.variables.truncate(outer);
            set_found(scope, at != i64::from(from));
        }
        Step::ForRows { variable, query, body } => {
            let answer = run_query(session, scope, query).await?;
            for row in 0..answer.rows() {
                store(session, scope, std::slice::from_ref(variable), &answer, row).await?;
                if let Some(flow) = run_pass(session, scope, body).await? {
                    set_found(scope, true);
                    return Ok(flow);
                }
            }
            set_found(scope, answer.rows() > 0);
        }
        Step::Leave { ends_loop, inner, when } => {
            if is_true(session, scope, when).await? {
                return Ok(if *ends_loop { Flow::Exit(*inner) } else { Flow::Continue(*inner) });
            }
        }
        Step::Return(value) => {
            match (scope.returns.clone(), value) {
                (Returns::Nothing | Returns::Columns, None) => {}
                (Returns::Columns, Some(_)) => {
                    let text = "RETURN cannot have a parameter in function with OUT parameters";
                    return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
                }
                (Returns::Row, Some(value)) => scope.row = Some(returned_row(scope, value)?),
                (Returns::Value(ty), Some(value)) => {
                    let sql = format!("SELECT CAST(({value}) AS {})", sql_type(&ty));
                    scope.returned = Some(run_sql(session, scope, &sql).await?.row(0)?.swap_remove(0));
                }
                (Returns::Nothing, Some(_)) => {
                    let text = "RETURN cannot have a parameter in function returning void";
                    return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
                }
                (Returns::Value(_) | Returns::Row, None) => {
                    return Err(Error::new(SqlState::SYNTAX_ERROR, "missing expression at RETURN"));
                }
            }
            return Ok(Flow::Return);
        }
        Step::ReturnNext(value) => rows::next(session, scope, value.as_deref()).await?,
        Step::ReturnQuery(query) => rows::query(session, scope, query).await?,
        Step::Caught(items) => {
            let Some(error) = scope.caught.clone() else {
                let text = "GET STACKED DIAGNOSTICS cannot be used outside an exception handler";
                return Err(Error::new(SqlState::new("0Z002"), text));
            };
            for (variable, item) in items {
                let text = diagnostic(&error, item)?.replace('\'', "''");
                assign(session, scope, variable, &format!("'{text}'")).await?;
            }
        }
        Step::Raise { level, format, args, code, options } => {
            raise(session, scope, (level, format, args), code.clone(), options).await?
        }
        Step::RaiseAgain => {
            let text = "RAISE without parameters cannot be used outside an exception handler";
            return Err(scope.caught.clone().unwrap_or_else(|| Error::new(SqlState::new("0Z002"), text)));
        }
        Step::Run { query, into, strict } => {
            into.iter().try_for_each(|name| place(scope, name.split('.').next().unwrap_or(name)).map(drop))?;
            let answer = run_query(session, scope, query).await?;
            let begins = |words: &[&str]| {
                let Query::Sql(sql) = query else { return false };
                words.iter().any(|word| sql.get(..word.len()).is_some_and(|first| first.eq_ignore_ascii_case(word)))
            };
            let writes = begins(&["insert", "update", "delete", "merge"]);
            if (*strict && answer.rows() != 1) || (writes && !into.is_empty() && answer.rows() > 1) {
                return Err(match answer.rows() {
                    0 => Error::new(SqlState::new("P0002"), "query returned no rows"),
                    _ => Error::new(SqlState::new("P0003"), "query returned more than one row"),
                });
            }
            // SELECT INTO stops at its first row; EXECUTE reads all rows of its query.
            let stops = !into.is_empty() && matches!(query, Query::Sql(_));
            scope.rows = if stops { answer.touched.min(1) } else { answer.touched };
            if writes || begins(&["select", "with", "values"]) {
                set_found(scope, answer.touched > 0);
            }
            if !into.is_empty() {
                store(session, scope, into, &answer, 0).await?;
            }
        }
        Step::RowCount(variable) => {
            let value = scope.rows.to_string();
            assign(session, scope, variable, &value).await?;
        }
    }
    Ok(Flow::Next)
}

fn set_found(scope: &mut Scope, found: bool) {
    scope.variables[0].value = ScalarValue::Boolean(Some(found));
}

async fn is_true(session: &mut Session, scope: &mut Scope, condition: &str) -> Result<bool> {
    if condition == "true" {
        return Ok(true);
    }
    let value = run_sql(session, scope, &format!("SELECT ({condition})::boolean")).await?.row(0)?;
    Ok(value.first() == Some(&ScalarValue::Boolean(Some(true))))
}

async fn whole(session: &mut Session, scope: &mut Scope, value: &str) -> Result<i32> {
    match run_sql(session, scope, &format!("SELECT ({value})::integer")).await?.row(0)?.first() {
        Some(ScalarValue::Int32(Some(value))) => Ok(*value),
        _ => Err(Error::new(SqlState::new("22004"), "a bound of FOR loop cannot be null")),
    }
}

/// Of RETURN in a trigger's function: a record, or NULL.
fn returned_row(scope: &Scope, value: &str) -> Result<Option<Vec<ScalarValue>>> {
    let name = value.trim().to_lowercase();
    if name == "null" {
        return Ok(None);
    }
    let record = scope.variables.iter().rev().find(|variable| variable.name == name);
    let fields = record.and_then(|record| record.fields.as_ref());
    let refusal = || Error::unsupported("a trigger's function that returns something else than a record or NULL");
    fields.map(|fields| Some(fields.iter().map(|field| field.value.clone()).collect())).ok_or_else(refusal)
}
