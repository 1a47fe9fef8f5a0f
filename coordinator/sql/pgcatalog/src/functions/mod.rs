//! The functions that read the catalogs or the session. Their signatures are in the `tree` crate's `catalog.txt`, and each has
//! its body here under the same name. The overloads of a function share one body.
//!
//! `objects` and `descriptions` tell what an oid means, `definitions` prints DDL, `privileges` has the `has_…_privilege` family,
//! `session` tells who asks, `partitions` describes partitioned tables, and `sets` has the functions that return rows.

mod definitions;
mod descriptions;
mod objects;
pub(crate) mod partitions;
mod privileges;
mod session;
mod sets;

pub(super) use sets::time_zones;

use super::catalogs::Catalogs;
use super::value::{Row, Value};
use arrow::array::ArrayRef;
use proto::{Error, Result};
use std::collections::HashMap;
use std::sync::LazyLock;
use tree::Builtin;
use types::PgType;

type Eval = fn(&Catalogs, &[Value]) -> Result<Value>;
type EvalSet = fn(&Catalogs, &[Value]) -> Result<Vec<Row>>;

static SCALARS: LazyLock<HashMap<&str, Eval>> = LazyLock::new(|| {
    let tables = [
        definitions::FUNCTIONS,
        descriptions::FUNCTIONS,
        objects::FUNCTIONS,
        partitions::FUNCTIONS,
        privileges::FUNCTIONS,
        session::FUNCTIONS,
    ];
    tables.into_iter().flatten().copied().collect()
});

/// Whether the function is one of these.
pub fn answers(function: Builtin) -> bool {
    SCALARS.contains_key(function.implementation) || set(function).is_some()
}

/// The values of a scalar function for `rows_count` rows of arguments, as a column of the type `result`.
///
/// # Errors
/// The function's own.
pub fn call(
    function: Builtin,
    arguments: &[ArrayRef],
    rows_count: usize,
    result: &PgType,
    catalogs: &Catalogs,
) -> Result<ArrayRef> {
    let columns = arguments.iter().map(|argument| super::values(argument)).collect::<Result<Vec<_>>>()?;
    let value =
        |row: usize| scalar(function, &columns.iter().map(|column| column[row].clone()).collect::<Vec<_>>(), catalogs);
    super::column(&(0..rows_count).map(value).collect::<Result<Vec<_>>>()?, result)
}

/// The rows for one row of arguments. A scalar function gives one.
///
/// # Errors
/// The function's own.
pub fn call_rows(function: Builtin, arguments: &[Value], catalogs: &Catalogs) -> Result<Vec<Row>> {
    match set(function) {
        Some(_) if arguments.iter().any(Value::is_null) => Ok(Vec::new()),
        Some(body) => body(catalogs, arguments),
        None => Ok(vec![vec![scalar(function, arguments, catalogs)?]]),
    }
}

fn set(function: Builtin) -> Option<EvalSet> {
    sets::FUNCTIONS
        .iter()
        .chain(session::SETS)
        .find(|(name, _)| *name == function.implementation)
        .map(|(_, body)| *body)
}

fn scalar(function: Builtin, arguments: &[Value], catalogs: &Catalogs) -> Result<Value> {
    match SCALARS.get(function.implementation) {
        Some(_) if function.strict && arguments.iter().any(Value::is_null) => Ok(Value::Null),
        Some(body) => body(catalogs, arguments),
        None => Err(Error::internal(format!("function {function} has no implementation"))),
    }
}
