//! Runs one call of a routine that was not inlined.

use super::procedure;
use super::scope::Scope;
use super::statement::{Answer, Statement};
use crate::session::Session;
use arrow::array::{Array, ArrayRef, AsArray, StringArray, StructArray, new_empty_array, new_null_array};
use arrow::datatypes::DataType;
use binder::{Meaning, Variables};
use catalog::FunctionDef;
use datafusion::common::ScalarValue;
use ddl::routines::{called_in, declared, executable};
use functions::error::to_error;
use lowering::Surroundings;
use lowering::routine::held_as;
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use syntax::parse;
use types::{Collation, PgType};

/// The arguments fit the routine's parameters, and have the types `given`. The name of their collation may follow them.
/// Returns an array for each of `wanted`, which is the type of the routine's value, or those of its first columns.
///
/// # Errors
/// Those of its statements; `42501` without the right to execute it; `54001` for too many routines within each other.
pub async fn run(
    session: &mut Session,
    oid: u32,
    mut arguments: Vec<ScalarValue>,
    given: &[PgType],
    wanted: &[PgType],
) -> Result<Vec<ArrayRef>> {
    let catalog = session.txn.catalog().await;
    let def = instance(executable(&catalog, session.txn.current_user(), oid)?, given, wanted)?;
    let collation = arguments.get(def.arguments.len()).and_then(|name| Collation::named(name.try_as_str().flatten()?));
    arguments.truncate(def.arguments.len());
    let def = called_in(def, collation);
    if def.strict && arguments.iter().any(ScalarValue::is_null) {
        return Ok(wanted.iter().map(|ty| new_null_array(&ty.arrow(), usize::from(!def.returns_set))).collect());
    }
    for (value, own) in arguments.iter_mut().zip(&def.arguments).filter(|(_, own)| own.is_out) {
        *value = ScalarValue::try_from(&own.ty.arrow()).map_err(to_error)?;
    }
    let dimensions = |ty: &DataType| std::iter::successors(Some(ty), element_type).count();
    if arguments
        .iter()
        .zip(&def.arguments)
        .any(|(value, own)| dimensions(&value.data_type()) != dimensions(&own.ty.arrow()))
    {
        return Err(Error::unsupported(format!("an array with other dimensions than function {} declares", def.name))
            .hint("Declare the argument with one [] for each dimension, or as anyarray."));
    }
    let (written, outer_count) = (session.nesting.written, session.nesting.incomplete.len());
    let caller = session.nesting.enter_function(&mut session.txn, &def)?;
    if let Some(table) = written.filter(|_| def.volatility == 'v') {
        let catalog = session.txn.catalog().await;
        session.nesting.incomplete.push((table, catalog));
    }
    // A volatile routine sees its own writes, which the parts of a WITH do not.
    let parts = (def.volatility == 'v').then(|| std::mem::take(&mut session.nesting.parts));
    // The foreign keys and the triggers of the calling statement wait for its end.
    let keys = session.writes.pending_keys.lock().take_noted();
    let fired = std::mem::take(&mut *session.writes.fired.lock());
    let returned = match def.language.as_str() {
        "sql" => Box::pin(statements(session, &def, arguments)).await,
        _ => Box::pin(procedure::call(session, &def, arguments)).await,
    };
    session.writes.pending_keys.lock().put_back(keys);
    session.writes.fired.lock().put_back(fired);
    if let Some(parts) = parts {
        session.nesting.parts = parts;
    }
    session.nesting.incomplete.truncate(outer_count);
    session.nesting.leave_function(&mut session.txn, caller)?;
    match returned? {
        Some(columns) => shaped(&def, columns, wanted),
        None => Ok(wanted.iter().map(|ty| new_null_array(&ty.arrow(), usize::from(!def.returns_set))).collect()),
    }
}

/// The routine with the types of this call, where it leaves them open.
fn instance(mut def: Arc<FunctionDef>, given: &[PgType], wanted: &[PgType]) -> Result<Arc<FunctionDef>> {
    if def.returns_record() {
        if matches!(wanted, [PgType::Record]) {
            let what = format!("calling {}, which returns record, without a list of columns", def.name);
            return Err(Error::unsupported(what).hint("Call it in FROM: SELECT * FROM f() AS t (a integer, b text)."));
        }
        let own = Arc::make_mut(&mut def);
        own.columns = wanted.iter().zip(1..).map(|(ty, number)| (format!("f{number}"), ty.clone())).collect();
        own.has_columns_of_call = true;
    }
    ddl::routines::called_with(def, given)
}

fn element_type<'a>(ty: &&'a DataType) -> Option<&'a DataType> {
    if let DataType::List(element) = *ty { Some(element.data_type()) } else { None }
}

/// The columns that a body in SQL returns; `None` where it has no row, or returns nothing.
async fn statements(
    session: &mut Session,
    def: &Arc<FunctionDef>,
    arguments: Vec<ScalarValue>,
) -> Result<Option<Vec<ArrayRef>>> {
    let (body, variables) = (session.bodies.sql.of(def, || parsed_body(def))?, Arc::new(declared(def).variables()));
    let mut last = None;
    for (statement, number) in body.iter().zip(1_usize..) {
        let context = |error: Error| {
            error.without_location().context(format!("SQL function \"{}\" statement {number}", def.name))
        };
        let variables = match def.stored.clone() {
            Some(stored) => {
                let wants_one_row = returns_one(def) && number == body.len();
                let meaning = Meaning::Stored { body: stored, position: number - 1, wants_one_row };
                Arc::new(Variables { meaning, ..Variables::clone(&variables) })
            }
            None => Arc::clone(&variables),
        };
        last = Some(statement.run(session, &variables, arguments.clone()).await.map_err(context)?);
    }
    if def.columns.is_empty() {
        return Ok(None);
    }
    let Some(answer) = last.filter(|answer| !answer.columns.is_empty()) else {
        return Err(mismatch(def, "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING."));
    };
    let columns = converted(def, &answer, &Surroundings::alone(&session.txn.settings()))?;
    let first = |values: ArrayRef| if def.returns_set { values } else { values.slice(0, 1) };
    let mut columns = (answer.rows_count > 0).then(|| columns.into_iter().map(first).collect::<Vec<_>>());
    for (at, values) in columns.as_deref_mut().unwrap_or_default().iter_mut().enumerate() {
        let (ty, of_field) = (&def.columns[at].1, def.field_domains(def.row_of).get(at).copied().flatten());
        let is_met = match &answer.columns[..] {
            all if all.len() == def.columns.len() => {
                all[at].ty.same_as(ty) && of_field.is_none_or(|own| all[at].domain == Some(own))
            }
            [row] => matches!(&row.ty, PgType::Row(own) if def.row_of.is_some_and(|id| id.0 == own.oid)),
            _ => false,
        };
        let domain = def.column_domain(at).or(of_field.filter(|_| !is_met));
        if domain.is_some() || (!is_met && ty.has_domains()) {
            *values = Scope::of(session).await?.constrained(session, values, ty, domain).await?;
        }
    }
    Ok(columns)
}

/// As in PostgreSQL, the query that gives a function its one value stops at its first row, unless its WITH writes.
fn parsed_body(def: &FunctionDef) -> Result<Arc<[Statement]>> {
    let all = parse(&def.body).map_err(Error::without_location)?;
    let count = all.len();
    let statements = all.into_iter().enumerate().map(|(at, parsed)| {
        let stops = returns_one(def) && at + 1 == count && !binder::writes_in_with(&parsed.statement);
        Statement::limited(parsed, stops.then_some(1))
    });
    Ok(statements.collect())
}

fn returns_one(def: &FunctionDef) -> bool {
    !def.returns_set && !def.columns.is_empty()
}

/// One column that is a row may stand for all the columns of the result.
fn converted(def: &FunctionDef, answer: &Answer, surroundings: &Surroundings) -> Result<Vec<ArrayRef>> {
    if let ty @ PgType::Row(own) = &def.result()
        && binder::are_fields(answer.columns.iter().map(|column| &column.ty), ty)
    {
        if answer.columns.len() != own.attributes().len() {
            return Err(mismatch(def, "Final statement returns another number of columns."));
        }
        return Ok(vec![answer.packed(own, surroundings)?]);
    }
    if let [only] = &answer.columns[..]
        && matches!(only.ty.row_fields(), Some(fields) if def.returns_row() && fields.len() == def.columns.len())
    {
        return Ok(answer.column(0, &def.result(), surroundings)?.as_struct().flatten().1);
    }
    if answer.columns.len() != def.columns.len() {
        let amount = if answer.columns.len() < def.columns.len() { "few" } else { "many" };
        return Err(mismatch(def, &format!("Final statement returns too {amount} columns.")));
    }
    def.columns.iter().enumerate().map(|(position, (_, ty))| answer.column(position, ty, surroundings)).collect()
}

fn mismatch(def: &FunctionDef, detail: &str) -> Error {
    let message = format!("return type mismatch in function declared to return {}", def.result());
    Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message).detail(detail.to_owned())
}

/// A stored call may want fewer columns than a table's row has now.
fn shaped(def: &FunctionDef, columns: Vec<ArrayRef>, wanted: &[PgType]) -> Result<Vec<ArrayRef>> {
    let has_types = |types: &[&PgType]| {
        types.len() <= def.columns.len() && types.iter().zip(&def.columns).all(|(ty, (_, own))| ty.same_as(own))
    };
    match wanted {
        // As in PostgreSQL, `void` is an empty text from PL/pgSQL.
        [void] if def.columns.is_empty() && def.returns_set => Ok(vec![new_empty_array(&void.arrow())]),
        [void] if def.columns.is_empty() => {
            Ok(vec![held_as(&(Arc::new(StringArray::from(vec![""])) as ArrayRef), void)?])
        }
        _ if has_types(&wanted.iter().collect::<Vec<_>>()) => {
            columns.iter().zip(wanted).map(|(values, ty)| held_as(values, ty)).collect()
        }
        [row @ PgType::Composite(fields)] if has_types(&fields.iter().map(|(_, ty)| ty).collect::<Vec<_>>()) => {
            let DataType::Struct(own) = row.arrow() else { return Err(Error::internal("a row is not a struct")) };
            let values =
                columns.iter().zip(fields).map(|(values, (_, ty))| held_as(values, ty)).collect::<Result<_>>()?;
            let rows = StructArray::try_new_with_length(own, values, None, columns[0].len());
            Ok(vec![Arc::new(rows.map_err(|error| to_error(error.into()))?)])
        }
        _ => Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            "function return row and query-specified return row do not match",
        )),
    }
}
