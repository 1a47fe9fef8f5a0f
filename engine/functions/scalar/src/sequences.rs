//! `nextval`, `currval`, `lastval` and `setval`. Numbers are given by whoever keeps the sequences, which is never a data node:
//! a plan's operator that calls one of these stays where the statement is.

use crate::options::without_settings;
use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{BOOL, INT8, TEXT};
use arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use arrow::datatypes::Int64Type;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use proto::{Error, SqlState};
use std::fmt::Debug;
use std::sync::Arc;

const NEXTVAL: &str = "nextval";
const CURRVAL: &str = "currval";
const LASTVAL: &str = "lastval";
const CURRVAL_OR_NULL: &str = "currval_or_null";
const LASTVAL_OR_NULL: &str = "lastval_or_null";
const SETVAL: &str = "setval";

/// The sequences as one session knows them, each by its name or its oid in digits. May block until numbers are reserved.
pub trait Sequences: Debug + Send + Sync {
    /// The next `count` numbers, which nobody gets again whatever becomes of the transaction.
    ///
    /// # Errors
    /// `42P01`, `42501`; `2200H` when there are none left.
    fn next(&self, sequence: &str, count: usize) -> proto::Result<Vec<i64>>;

    /// The last one this session got.
    ///
    /// # Errors
    /// `55000` when it got none.
    fn current(&self, sequence: &str) -> proto::Result<i64>;

    /// The last one it got of any sequence.
    ///
    /// # Errors
    /// `55000` when it got none.
    fn last(&self) -> proto::Result<i64>;

    /// # Errors
    /// `22003` for a value that is out of the sequence's bounds.
    fn set(&self, sequence: &str, value: i64, is_called: bool) -> proto::Result<()>;
}

/// How functions reach them: with the configuration of a statement.
#[derive(Debug, Clone)]
pub struct SequenceAccess(pub Arc<dyn Sequences>);

without_settings!(SequenceAccess, "seriatim_sequences");

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed(NEXTVAL, [TEXT], INT8, nextval).volatile(),
        Function::fixed(CURRVAL, [TEXT], INT8, currval).volatile(),
        Function::fixed(LASTVAL, [], INT8, lastval).volatile(),
        Function::fixed(CURRVAL_OR_NULL, [TEXT], INT8, currval_or_null).volatile(),
        Function::fixed(LASTVAL_OR_NULL, [], INT8, lastval_or_null).volatile(),
        Function::fixed(SETVAL, [TEXT, INT8, BOOL], INT8, setval).optional(1).volatile(),
    ]
}

/// Whether the function needs the sequences.
pub fn is_of_sequences(name: &str) -> bool {
    [NEXTVAL, CURRVAL, LASTVAL, CURRVAL_OR_NULL, LASTVAL_OR_NULL, SETVAL].contains(&name)
}

pub fn changes_sequence(name: &str) -> bool {
    [NEXTVAL, SETVAL].contains(&name)
}

fn sequences(config: &ConfigOptions) -> Result<&Arc<dyn Sequences>> {
    let access = config.extensions.get::<SequenceAccess>();
    let refused = || {
        raise(
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, "sequences are not known here")
                .hint("Call the sequence function in the select list of a query or in the default of a column."),
        )
    };
    access.map(|access| &access.0).ok_or_else(refused)
}

fn nextval(call: &Call) -> Result<ArrayRef> {
    let (names, sequences) = (call.array(0)?, sequences(call.config)?);
    let names = names.as_string::<i32>();
    let mut numbers: Vec<Option<i64>> = Vec::with_capacity(call.rows);
    while numbers.len() < call.rows {
        let first = numbers.len();
        if names.is_null(first) {
            numbers.push(None);
            continue;
        }
        let name = names.value(first);
        let same = (first..call.rows).take_while(|row| names.is_valid(*row) && names.value(*row) == name).count();
        numbers.extend(sequences.next(name, same).map_err(raise)?.into_iter().map(Some));
    }
    Ok(Arc::new(Int64Array::from(numbers)))
}

fn currval(call: &Call) -> Result<ArrayRef> {
    let (names, sequences) = (call.array(0)?, sequences(call.config)?);
    let current = |name: Option<&str>| name.map(|name| sequences.current(name).map_err(raise)).transpose();
    Ok(Arc::new(names.as_string::<i32>().iter().map(current).collect::<Result<Int64Array>>()?))
}

fn lastval(call: &Call) -> Result<ArrayRef> {
    let last = if call.rows == 0 { 0 } else { sequences(call.config)?.last().map_err(raise)? };
    Ok(Arc::new(Int64Array::from_value(last, call.rows)))
}

fn currval_or_null(call: &Call) -> Result<ArrayRef> {
    let (names, sequences) = (call.array(0)?, sequences(call.config)?);
    let current = |name: Option<&str>| sequences.current(name?).ok();
    Ok(Arc::new(names.as_string::<i32>().iter().map(current).collect::<Int64Array>()))
}

fn lastval_or_null(call: &Call) -> Result<ArrayRef> {
    let last = if call.rows == 0 { None } else { sequences(call.config)?.last().ok() };
    Ok(Arc::new(Int64Array::from(vec![last; call.rows])))
}

fn setval(call: &Call) -> Result<ArrayRef> {
    let (names, values, sequences) = (call.array(0)?, call.array(1)?, sequences(call.config)?);
    let (names, values) = (names.as_string::<i32>(), values.as_primitive::<Int64Type>());
    let called = if call.args.len() > 2 { Some(call.array(2)?) } else { None };
    let called = called.as_ref().map(|called| called.as_boolean());
    let set = |row: usize| {
        let is_null = names.is_null(row) || values.is_null(row) || called.is_some_and(|called| called.is_null(row));
        if is_null {
            return Ok(None);
        }
        let is_called = called.is_none_or(|called| called.value(row));
        sequences.set(names.value(row), values.value(row), is_called).map_err(raise)?;
        Ok(Some(values.value(row)))
    };
    Ok(Arc::new((0..call.rows).map(set).collect::<Result<Int64Array>>()?))
}
