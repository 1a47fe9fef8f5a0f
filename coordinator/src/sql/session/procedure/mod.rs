//! DO, functions and procedures: the statements of a PL/pgSQL block, run one after another within the transaction of the command. Variables go into SQL
//! as parameters.

mod records;
mod rows;
mod sql;
mod trigger;

use super::Session;
use super::dispatch::done;
use super::parse::procedure::{Block, Step, parse_block};
use super::savepoint;
use super::write::sql_type;
use crate::cluster::catalog::FunctionDef;
use crate::service::{Notice, Outcome, OutputColumn};
use datafusion::scalar::ScalarValue;
use engine::PgType;
use futures::future::BoxFuture;
use proto::{Error, Result, SqlState};
use sql::{Answer, Returns, Scope, Variable, run_query, run_sql};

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
    Scope { variables: vec![found], rows: 0, returns, returned: None, row: None, rows_of: None, caught: None }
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
    // `f.a` is argument `a` of function `f`, `$1` the first.
    let mut named = Vec::new();
    for (at, (argument, value)) in def.arguments.iter().zip(values).enumerate() {
        let variable = |name: &str| Variable::new(name, argument.ty.clone(), value.clone());
        scope.variables.push(variable(&format!("${}", at + 1)));
        if !argument.name.is_empty() {
            named.push(variable(&argument.name));
        }
    }
    let function = Variable::new(&def.name, PgType::Text, ScalarValue::Utf8(None));
    scope.variables.push(Variable { fields: Some(named.clone()), ..function });
    scope.variables.extend(named);
}

/// How a list of statements ended.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Flow {
    Next,
    Exit,
    Continue,
    Return,
}

fn run_block<'a>(session: &'a mut Session, scope: &'a mut Scope, block: &'a Block) -> BoxFuture<'a, Result<Flow>> {
    Box::pin(async move {
        let outer = scope.variables.len();
        for declared in &block.declared {
            let variable = if declared.ty.eq_ignore_ascii_case("record") {
                Variable {
                    fields: Some(Vec::new()),
                    ..Variable::new(&declared.name, PgType::Text, ScalarValue::Utf8(None))
                }
            } else {
                let sql = format!("SELECT CAST(NULL AS {})", declared.ty);
                let ty = run_sql(session, scope, &sql).await?.columns[0].ty.clone();
                Variable::new(&declared.name, ty.clone(), null(&ty)?)
            };
            scope.variables.push(variable);
            if let Some(value) = &declared.value {
                assign(session, scope, &declared.name, value).await?;
            }
        }
        let flow = match block.handlers.is_empty() {
            true => run_steps(session, scope, &block.body).await,
            false => run_guarded(session, scope, block).await,
        };
        scope.variables.truncate(outer);
        flow
    })
}

/// What EXCEPTION catches is taken back.
async fn run_guarded(session: &mut Session, scope: &mut Scope, block: &Block) -> Result<Flow> {
    let place = savepoint::open_unnamed(session).await?;
    let error = match run_steps(session, scope, &block.body).await {
        Ok(flow) => match savepoint::settle_and_release(session, place).await {
            Ok(()) => return Ok(flow),
            Err(error) => error,
        },
        Err(error) => error,
    };
    let handler = handler(block, &error.code);
    if !matches!(handler, Ok(Some(_))) {
        session.block.release(place);
    }
    let Some(steps) = handler? else { return Err(error) };
    savepoint::go_back(session, place).await?;
    session.block.release(place);
    let outer = scope.variables.len();
    let before = scope.caught.replace(error.clone());
    let text = |text: &str| ScalarValue::Utf8(Some(text.to_owned()));
    scope.variables.push(Variable::new("sqlerrm", PgType::Text, text(&error.message)));
    scope.variables.push(Variable::new("sqlstate", PgType::Text, text(error.code.as_str())));
    let flow = run_steps(session, scope, steps).await;
    scope.variables.truncate(outer);
    scope.caught = before;
    flow
}

/// What the block does about the error: the first of its handlers that names it.
fn handler<'a>(block: &'a Block, code: &SqlState) -> Result<Option<&'a [Step]>> {
    for (names, steps) in &block.handlers {
        for name in names {
            if catches(name, code)? {
                return Ok(Some(steps));
            }
        }
    }
    Ok(None)
}

const CONDITIONS: &[(&str, &str)] = &[
    ("check_violation", "23514"),
    ("division_by_zero", "22012"),
    ("duplicate_column", "42701"),
    ("duplicate_database", "42P04"),
    ("duplicate_function", "42723"),
    ("duplicate_object", "42710"),
    ("duplicate_schema", "42P06"),
    ("duplicate_table", "42P07"),
    ("feature_not_supported", "0A000"),
    ("foreign_key_violation", "23503"),
    ("insufficient_privilege", "42501"),
    ("invalid_parameter_value", "22023"),
    ("invalid_schema_name", "3F000"),
    ("invalid_table_definition", "42P16"),
    ("invalid_text_representation", "22P02"),
    ("lock_not_available", "55P03"),
    ("no_data_found", "P0002"),
    ("not_null_violation", "23502"),
    ("numeric_value_out_of_range", "22003"),
    ("object_not_in_prerequisite_state", "55000"),
    ("raise_exception", "P0001"),
    ("serialization_failure", "40001"),
    ("syntax_error", "42601"),
    ("too_many_rows", "P0003"),
    ("undefined_column", "42703"),
    ("undefined_function", "42883"),
    ("undefined_object", "42704"),
    ("undefined_table", "42P01"),
    ("unique_violation", "23505"),
    ("wrong_object_type", "42809"),
];

fn catches(name: &str, code: &SqlState) -> Result<bool> {
    if name == "others" {
        return Ok(code.as_str() != "57014");
    }
    match CONDITIONS.iter().find(|(known, _)| *known == name) {
        Some((_, known)) => Ok(code.as_str() == *known),
        None if name.len() == 5 && name.chars().all(|c| c.is_ascii_alphanumeric()) => Ok(code.as_str() == name),
        None => Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""))),
    }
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
        Flow::Next | Flow::Continue => None,
        Flow::Exit => Some(Flow::Next),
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
                    return Ok(flow);
                }
                at += step;
            }
            scope.variables.truncate(outer);
        }
        Step::ForRows { variable, query, body } => {
            let answer = run_query(session, scope, query).await?;
            for row in 0..answer.rows() {
                store(session, scope, std::slice::from_ref(variable), &answer, row).await?;
                if let Some(flow) = run_pass(session, scope, body).await? {
                    return Ok(flow);
                }
            }
            set_found(scope, answer.rows() > 0);
        }
        Step::Leave { ends_loop, when } => {
            if is_true(session, scope, when).await? {
                return Ok(if *ends_loop { Flow::Exit } else { Flow::Continue });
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
                let text = told(&error, item)?.replace('\'', "''");
                assign(session, scope, variable, &format!("'{text}'")).await?;
            }
        }
        Step::Raise { level, format, args, code } => {
            raise(session, scope, (level, format), args, code.as_deref()).await?
        }
        Step::Run { query, into, strict } => {
            into.iter().try_for_each(|name| place(scope, name.split('.').next().unwrap_or(name)).map(drop))?;
            let answer = run_query(session, scope, query).await?;
            if *strict && answer.rows() != 1 {
                return Err(match answer.rows() {
                    0 => Error::new(SqlState::new("P0002"), "query returned no rows"),
                    _ => Error::new(SqlState::new("P0003"), "query returned more than one row"),
                });
            }
            scope.rows = answer.touched;
            set_found(scope, answer.touched > 0);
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

/// What GET STACKED DIAGNOSTICS says of an error.
fn told(error: &Error, item: &str) -> Result<String> {
    let place = error.place.as_deref();
    let text = match item {
        "returned_sqlstate" => Some(error.code.as_str()),
        "message_text" => Some(error.message.as_str()),
        "pg_exception_detail" => error.detail.as_deref(),
        "pg_exception_hint" => error.hint.as_deref(),
        "pg_exception_context" => error.context.as_deref(),
        "constraint_name" => error.violates(),
        "schema_name" => place.map(|place| place.schema.as_str()),
        "table_name" => place.map(|place| place.table.as_str()),
        "column_name" => place.and_then(|place| place.column.as_deref()),
        _ => return Err(Error::unsupported(format!("\"{item}\" in GET STACKED DIAGNOSTICS"))),
    };
    Ok(text.unwrap_or_default().to_owned())
}

fn set_found(scope: &mut Scope, found: bool) {
    scope.variables[0].value = ScalarValue::Boolean(Some(found));
}

async fn raise(
    session: &mut Session,
    scope: &mut Scope,
    (level, format): (&str, &str),
    args: &[String],
    code: Option<&str>,
) -> Result<()> {
    let mut message = String::new();
    let (mut args, mut rest) = (args.iter(), format.chars().peekable());
    while let Some(c) = rest.next() {
        if c != '%' || rest.next_if_eq(&'%').is_some() {
            message.push(c);
            continue;
        }
        let arg = args.next();
        let arg = arg.ok_or_else(|| Error::new(SqlState::SYNTAX_ERROR, "too few parameters specified for RAISE"))?;
        let value = run_sql(session, scope, &format!("SELECT ({arg})::text")).await?.row(0)?.swap_remove(0);
        message.push_str(match &value {
            ScalarValue::Utf8(Some(text)) => text,
            _ => "<NULL>",
        });
    }
    if args.next().is_some() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "too many parameters specified for RAISE"));
    }
    match level {
        "EXCEPTION" => Err(Error::new(code_of(code), message)),
        "WARNING" => {
            session.notice(Notice::warning(SqlState::new("01000"), message));
            Ok(())
        }
        "NOTICE" | "INFO" => {
            session.notice(Notice::notice(message));
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Of RAISE: a code, or the name of a condition.
pub fn code_of(code: Option<&str>) -> SqlState {
    let named = |name: &str| CONDITIONS.iter().find(|(known, _)| *known == name).map(|(_, code)| *code);
    SqlState::parse(code.map_or("P0001", |code| named(code).unwrap_or(code)))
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

fn place(scope: &Scope, name: &str) -> Result<usize> {
    let place = scope.variables.iter().rposition(|variable| variable.name == name);
    place.ok_or_else(|| Error::new(SqlState::SYNTAX_ERROR, format!("\"{name}\" is not a known variable")))
}

async fn assign(session: &mut Session, scope: &mut Scope, name: &str, value: &str) -> Result<()> {
    if let Some((record, field)) = name.split_once('.') {
        return assign_field(session, scope, (record, field), value).await;
    }
    let at = place(scope, name)?;
    if scope.variables[at].fields.is_some() {
        return Err(Error::unsupported("the assignment of a whole record in a DO block"));
    }
    let sql = format!("SELECT CAST(({value}) AS {})", sql_type(&scope.variables[at].ty));
    scope.variables[at].value = run_sql(session, scope, &sql).await?.row(0)?.swap_remove(0);
    Ok(())
}

async fn assign_field(session: &mut Session, scope: &mut Scope, name: (&str, &str), value: &str) -> Result<()> {
    let at = place(scope, name.0)?;
    let missing =
        || Error::new(SqlState::UNDEFINED_COLUMN, format!("record \"{}\" has no field \"{}\"", name.0, name.1));
    let fields = scope.variables[at].fields.as_ref().ok_or_else(missing)?;
    let field = fields.iter().position(|field| field.name == name.1).ok_or_else(missing)?;
    let sql = format!("SELECT CAST(({value}) AS {})", sql_type(&fields[field].ty));
    let value = run_sql(session, scope, &sql).await?.row(0)?.swap_remove(0);
    if let Some(fields) = &mut scope.variables[at].fields {
        fields[field].value = value;
    }
    Ok(())
}

/// A row into variables: one record, or as many as there are columns.
async fn store(session: &mut Session, scope: &mut Scope, names: &[String], answer: &Answer, row: usize) -> Result<()> {
    let values = answer.row(row)?;
    let columns = || answer.columns.iter().zip(values.iter().cloned());
    if let [name] = names
        && !name.contains('.')
        && let at = place(scope, name)?
        && scope.variables[at].fields.is_some()
    {
        let field =
            |(column, value): (&OutputColumn, ScalarValue)| Variable::new(&column.name, column.ty.clone(), value);
        scope.variables[at].fields = Some(columns().map(field).collect());
        return Ok(());
    }
    for (name, (column, value)) in names.iter().zip(columns()) {
        // As an assignment would cast it.
        let outer = scope.variables.len();
        scope.variables.push(Variable::new("\u{2063}value", column.ty.clone(), value));
        let done = assign(session, scope, name, "\"\u{2063}value\"").await;
        scope.variables.truncate(outer);
        done?;
    }
    Ok(())
}
