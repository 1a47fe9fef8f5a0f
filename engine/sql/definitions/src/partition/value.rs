//! The values of partition keys and bounds, in a form that compares as PostgreSQL compares them. It is stored in the catalog.

use super::Strategy;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use proto::{Error, Result};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use types::numeric::{Numbers, Numeric};
use types::{ColumnBuilder, Formatter, PgType, TimeContext};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Value {
    /// `MINVALUE`.
    Min,
    /// Also a date in days, a time in microseconds, and the rank of a float.
    Int(i64),
    Text(String),
    Bytes(Vec<u8>),
    /// `MAXVALUE`.
    Max,
    Null,
}

/// A value in a bound. Comparisons ignore its text.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Literal {
    pub value: Value,
    /// In UTC and with ISO styles. Empty for `Min`, `Max` and `Null`.
    pub text: String,
}

enum Form {
    Int,
    Float,
    Numeric,
    Text,
    Bytes,
}

fn form(ty: &PgType) -> Option<Form> {
    Some(match ty.unlimited() {
        PgType::Bool | PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Oid => Form::Int,
        PgType::Date | PgType::Time | PgType::Timestamp | PgType::Timestamptz => Form::Int,
        PgType::Float4 | PgType::Float8 => Form::Float,
        PgType::Numeric(_) => Form::Numeric,
        PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_) | PgType::Name | PgType::Uuid | PgType::Enum(_) => {
            Form::Text
        }
        PgType::Citext => Form::Text,
        PgType::Bytea => Form::Bytes,
        _ => return None,
    })
}

impl Strategy {
    /// Whether a key may have an item of this type.
    pub fn takes(self, ty: &PgType) -> bool {
        match form(ty) {
            None => false,
            // A label tells neither its rank nor the oid that PostgreSQL hashes.
            _ if matches!(ty, PgType::Enum(_)) => self == Strategy::List,
            Some(Form::Float | Form::Numeric) => self != Strategy::Hash,
            Some(_) => true,
        }
    }
}

impl Value {
    /// # Errors
    /// For a type that no strategy takes.
    pub fn of_column(column: &ArrayRef, ty: &PgType) -> Result<Vec<Value>> {
        fn all<T>(values: impl Iterator<Item = Option<T>>, value: impl Fn(T) -> Value) -> Vec<Value> {
            values.map(|given| given.map_or(Value::Null, &value)).collect()
        }
        let as_type = |to: DataType| cast(column, &to).map_err(|error| Error::internal(error.to_string()));
        Ok(match form(ty).ok_or_else(|| Error::internal(format!("a partition key has type {ty}")))? {
            Form::Int => all(as_type(DataType::Int64)?.as_primitive::<Int64Type>().iter(), Value::Int),
            Form::Float => all(as_type(DataType::Float64)?.as_primitive::<Float64Type>().iter(), of_float),
            Form::Bytes => all(as_type(DataType::Binary)?.as_binary::<i32>().iter(), |it| Value::Bytes(it.to_vec())),
            Form::Text => all(ty.folded(&as_type(DataType::Utf8)?).as_string::<i32>().iter(), |text| {
                Value::Text(if matches!(ty, PgType::Bpchar(_)) { text.trim_end_matches(' ') } else { text }.to_owned())
            }),
            Form::Numeric => {
                let numbers = Numbers::new(column)?;
                let numbers = (0..column.len()).map(|row| numbers.get(row)).collect::<Result<Vec<_>>>()?;
                all(numbers.into_iter(), of_numeric)
            }
        })
    }
}

fn of_float(value: f64) -> Value {
    let magnitude = value.abs().to_bits().cast_signed();
    Value::Int(match value {
        _ if value.is_nan() => i64::MAX,
        _ if value < 0.0 => -magnitude,
        _ => magnitude,
    })
}

fn of_numeric(value: Numeric) -> Value {
    let mut key = Vec::new();
    value.trimmed().write_key(&mut key);
    Value::Bytes(key)
}

fn parsed(text: &str, ty: &PgType) -> Result<ArrayRef> {
    let mut builder = ColumnBuilder::new(ty, TimeContext::UTC, 1);
    builder.append_text(text.as_bytes())?;
    Ok(builder.finish())
}

impl Literal {
    /// # Errors
    /// For a text that is no value of the type.
    pub fn new(text: String, ty: &PgType) -> Result<Literal> {
        Ok(Literal { value: Value::of_column(&parsed(&text, ty)?, ty)?.remove(0), text })
    }

    fn shown(&self, ty: &PgType, formatter: &Formatter) -> Option<String> {
        let mut text = Vec::new();
        formatter.format(&parsed(&self.text, ty).ok()?, 0, ty, &mut text).ok()?;
        String::from_utf8(text).ok()
    }

    /// As PostgreSQL prints it in a bound.
    pub fn sql(&self, ty: &PgType, formatter: &Formatter) -> String {
        let is_unsigned = self.text.starts_with(|c: char| c.is_ascii_digit());
        match (&self.value, ty) {
            (Value::Min, _) => "MINVALUE".to_owned(),
            (Value::Max, _) => "MAXVALUE".to_owned(),
            (Value::Null, _) => "NULL".to_owned(),
            (Value::Int(value), PgType::Bool) => (*value != 0).to_string(),
            (_, PgType::Int4) if is_unsigned => self.text.clone(),
            (_, PgType::Numeric(_)) if is_unsigned && self.text.contains('.') => self.text.clone(),
            _ => format!("'{}'", self.shown(ty, formatter).as_ref().unwrap_or(&self.text).replace('\'', "''")),
        }
    }
}

impl PartialEq for Literal {
    fn eq(&self, other: &Literal) -> bool {
        self.value == other.value
    }
}

impl Eq for Literal {}

impl PartialOrd for Literal {
    fn partial_cmp(&self, other: &Literal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Literal {
    fn cmp(&self, other: &Literal) -> Ordering {
        self.value.cmp(&other.value)
    }
}
