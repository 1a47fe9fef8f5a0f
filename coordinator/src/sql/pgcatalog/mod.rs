//! Answers statements about the catalogs: `\d`, `information_schema`, TimescaleDB's views, `SELECT current_user`.
//!
//! It is a small executor of its own: syntax is bound to a tree (`bind`) and the tree is walked row by row (`run`).
//! Catalogs are small and their queries are full of what a columnar planner finds hard: correlated sub-queries, LATERAL,
//! `'16384'` compared with an oid, `regclass` both ways. It never reads a user's table: a statement that names one goes
//! to the planner, which may ask `relation` for a whole catalog and `fold_constant_calls` for the rest. So does one that names
//! none at all, as far as the planner knows what is left: no expression shall have two answers.
//!
//! The life of `\d t`: `handles` says yes → `execute` → `bind::Binder::top` resolves names against `schema` (the recorded
//! columns of every PostgreSQL 15 catalog) → `run::run` pulls rows from `relations`, which makes them from
//! `SystemCatalog` → names replace OIDs in reg* columns → `RowSet`, whose `to_batch` is what the wire encodes.
//!
//! What it cannot bind, for lack of a construct or a function, is the planner's too, which then reads whole catalogs.

pub(crate) mod acl;
mod arrow;
mod bind;
mod cast;
pub(crate) mod extensions;
mod fold;
mod functions;
mod relations;
mod route;
mod run;
mod schema;
mod system;
mod time;
mod tree;
mod value;

#[cfg(test)]
mod tests;

pub(crate) use extensions::extension_comment;
pub use fold::fold_constant_calls;
pub(crate) use functions::is_catalog_only;
pub(crate) use functions::objects::size_pretty;
pub(crate) use functions::quote_ident;
pub(crate) use relations::{constraint_of_key, is_function, is_of_single_rows, sequence_rows};
pub use route::{handles, reads_relations};
pub(crate) use schema::{is_reg, is_system_schema};
pub use system::{
    Activity, ActivityDetails, Argument, Bytes, DataNodeServer, Database, Functions, ListedArgument, ListedFunction,
    ListedLock, NoFunctions, OpenCursor, PreparedStatement, Role, Schema, Setting, Signature, SlowQuery, SystemCatalog,
    View,
};
pub use value::{Interval, Row, RowSet, Value};

use bind::Binder;
use engine::PgType;
use proto::{Error, Result};
use run::Context;
use sqlparser::ast;
use sqlparser::ast::Statement;

/// What a client is told before a statement runs.
#[derive(Debug, Clone, PartialEq)]
pub struct Description {
    pub columns: Vec<(String, PgType)>,
    /// Of `$1…`, those the client gave included.
    pub params: Vec<PgType>,
}

/// The columns and parameters of a statement that `handles` accepts. Calls no function of the session.
///
/// # Errors
/// As `execute`, of names and types.
pub fn describe(statement: &Statement, host: &dyn Functions, param_types: &[PgType]) -> Result<Description> {
    let query = match statement {
        Statement::Query(query) => query,
        Statement::Call(_) => return Ok(Description { columns: Vec::new(), params: param_types.to_vec() }),
        other => return Err(not_ours(other)),
    };
    let mut binder = Binder::new(host, param_types);
    let columns = bind::out_columns(&binder.top(query)?.columns);
    Ok(Description { columns, params: binder.into_params() })
}

/// The `CALL` of one of the session's functions as a query, which can have parameters. `None` for any other statement.
pub fn call_as_query(statement: &Statement, host: &dyn Functions) -> Option<Statement> {
    let Statement::Call(function) = statement else { return None };
    host.signature(None, &function.name.0.last()?.as_ident()?.value.to_lowercase())?;
    Some(Statement::Query(Box::new(fold::select_of(ast::Expr::Function(function.clone())))))
}

/// Runs a statement that `handles` accepts. `CALL` gives no rows. `param_types` are those of the description; values sent
/// as text are read as them.
///
/// # Errors
/// The caller's: names (`42703`, `42883`, `42P01`), types, malformed literals; whatever a function of the session
/// returns; `54000` and `54001` for statements beyond the bounds.
pub fn execute(
    statement: &Statement,
    catalog: &dyn SystemCatalog,
    host: &mut dyn Functions,
    param_types: &[PgType],
    params: &[Value],
) -> Result<RowSet> {
    let wrapped;
    let (query, call) = match statement {
        Statement::Query(query) => (query.as_ref(), false),
        Statement::Call(function) => {
            wrapped = fold::select_of(ast::Expr::Function(function.clone()));
            (&wrapped, true)
        }
        other => return Err(not_ours(other)),
    };
    let bound = Binder::new(host, param_types).top(query)?;
    let mut ctx = Context::new(catalog, host, params);
    let mut rows = run::run(&mut ctx, None, &bound)?;
    if call {
        return Ok(RowSet { columns: Vec::new(), rows: Vec::new(), records: Vec::new() });
    }
    cast::name_columns(&mut ctx, &bound.columns, &mut rows)?;
    let records = bound.columns.iter().enumerate().filter(|(_, column)| column.ty == PgType::Record);
    let records = records
        .filter_map(|(at, column)| Some((at, column.fields.as_ref()?.iter().map(|(_, ty)| ty.clone()).collect())));
    Ok(RowSet { columns: bind::out_columns(&bound.columns), rows, records: records.collect() })
}

/// Whether it is one of the system's relations.
pub fn relation_exists(schema: Option<&str>, name: &str) -> bool {
    schema::find(schema, name).is_some()
}

/// All rows of one catalog relation; `None` when there is no such relation. reg* columns are names.
///
/// # Errors
/// None that a caller can cause.
pub fn relation(schema: Option<&str>, name: &str, catalog: &dyn SystemCatalog) -> Result<Option<RowSet>> {
    let Some(def) = schema::find(schema, name) else { return Ok(None) };
    let mut rows = relations::rows(&def, catalog);
    let columns = def.columns.iter().map(|column| tree::OutColumn {
        name: column.name.clone(),
        ty: column.ty.clone(),
        fields: None,
    });
    let columns: Vec<_> = columns.collect();
    let mut host = NoFunctions;
    cast::name_columns(&mut Context::new(catalog, &mut host, &[]), &columns, &mut rows)?;
    Ok(Some(RowSet { columns: bind::out_columns(&columns), rows, records: Vec::new() }))
}

fn not_ours(statement: &Statement) -> Error {
    Error::internal(format!("not a catalog statement: {statement}"))
}
