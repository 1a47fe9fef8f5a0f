//! The values of catalog rows, and of the arguments and results of the coordinator's functions. A value does not know its type.
//! All integers, `oid` and the object identifier types are `Int`.

use planner::Allowed;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Null,
    Bool(bool),
    /// smallint, integer, bigint, oid, xid and the reg* types.
    Int(i64),
    Float(f64),
    /// An unscaled number and how many of its digits stand behind the point.
    Numeric(i128, u8),
    /// text, varchar, name, "char", json, uuid and whatever else is kept as text.
    Text(Arc<str>),
    /// Microseconds since 1970-01-01 UTC; `timestamp` and `timestamptz`.
    Timestamp(i64),
    /// Days since 1970-01-01.
    Date(i32),
    /// Microseconds since midnight.
    Time(i64),
    Interval(Arc<Interval>),
    Array(Arc<[Value]>),
    Record(Arc<[Value]>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

pub type Row = Vec<Value>;

impl Value {
    pub fn text(text: impl AsRef<str>) -> Value {
        Value::Text(text.as_ref().into())
    }

    pub fn array(values: impl IntoIterator<Item = Value>) -> Value {
        Value::Array(values.into_iter().collect())
    }

    pub fn texts<S: AsRef<str>>(values: impl IntoIterator<Item = S>) -> Value {
        Value::array(values.into_iter().map(Value::text))
    }

    pub fn opt_text(text: Option<impl AsRef<str>>) -> Value {
        text.map_or(Value::Null, Value::text)
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    pub fn as_str(&self) -> &str {
        match self {
            Value::Text(text) => text,
            _ => "",
        }
    }

    pub fn as_int(&self) -> Option<i64> {
        match self {
            Value::Int(n) => Some(*n),
            Value::Bool(b) => Some(*b as i64),
            Value::Float(f) => Some(f.round_ties_even() as i64),
            Value::Numeric(n, scale) => {
                let unit = 10i128.checked_pow(*scale as u32)?;
                let (whole, rest) = (n / unit, n % unit);
                let away = if rest.abs() * 2 >= unit { n.signum() } else { 0 };
                i64::try_from(whole + away).ok()
            }
            _ => None,
        }
    }

    pub fn as_float(&self) -> Option<f64> {
        match self {
            Value::Int(n) => Some(*n as f64),
            Value::Float(f) => Some(*f),
            Value::Numeric(n, scale) => Some(*n as f64 / 10f64.powi(*scale as i32)),
            _ => None,
        }
    }

    pub fn elements(&self) -> &[Value] {
        match self {
            Value::Array(values) | Value::Record(values) => values,
            _ => &[],
        }
    }

    /// NULL is not true.
    pub fn is_true(&self) -> bool {
        matches!(self, Value::Bool(true))
    }
}

/// A value by which rows are looked up.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum KeyValue {
    Int(i64),
    Text(Arc<str>),
}

impl KeyValue {
    pub fn alone(&self) -> Allowed {
        match self {
            KeyValue::Int(number) => Allowed::Numbers([*number].into()),
            KeyValue::Text(text) => Allowed::Names([text.to_string()].into()),
        }
    }

    pub fn of(value: &Value) -> Option<KeyValue> {
        match value {
            Value::Int(number) => Some(KeyValue::Int(*number)),
            Value::Text(text) => Some(KeyValue::Text(Arc::clone(text))),
            _ => None,
        }
    }
}
