//! The Arrow types of the Postgres types that functions take, and the classes that overloads are chosen by. A function
//! that needs more than an Arrow type gets the Postgres type as an argument ([`described`]).

use crate::raise;
use arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use proto::Error;
use types::PgType;

pub const BOOL: DataType = DataType::Boolean;
pub const INT4: DataType = DataType::Int32;
pub const INT8: DataType = DataType::Int64;
pub const FLOAT4: DataType = DataType::Float32;
pub const FLOAT8: DataType = DataType::Float64;
pub const TEXT: DataType = DataType::Utf8;
pub const BYTEA: DataType = DataType::Binary;
pub const DATE: DataType = DataType::Date32;
pub const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
pub const TIMESTAMP: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);
pub const TIME: DataType = DataType::Time64(TimeUnit::Microsecond);
/// A `numeric` of any scale. Decimals hold those whose scale the plan knows.
pub const NUMERIC: DataType = types::numeric::FREE;

pub fn timestamptz() -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))
}

pub fn text_array() -> DataType {
    PgType::Array(Box::new(PgType::Text)).arrow()
}

/// The classes of types that PostgreSQL's operators tell apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// An untyped literal or parameter.
    Unknown,
    Bool,
    Integer,
    Numeric,
    Float,
    Text,
    Bytes,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    List,
    Other,
}

pub fn class(ty: &DataType) -> Class {
    match ty {
        DataType::Null => Class::Unknown,
        DataType::Boolean => Class::Bool,
        ty if ty.is_integer() => Class::Integer,
        DataType::Decimal128(..) | DataType::Decimal256(..) | DataType::BinaryView => Class::Numeric,
        DataType::Float16 | DataType::Float32 | DataType::Float64 => Class::Float,
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => Class::Text,
        DataType::Binary | DataType::LargeBinary => Class::Bytes,
        DataType::Date32 | DataType::Date64 => Class::Date,
        DataType::Time32(_) | DataType::Time64(_) => Class::Time,
        DataType::Timestamp(_, None) => Class::Timestamp,
        DataType::Timestamp(_, Some(_)) => Class::Timestamptz,
        DataType::Interval(_) | DataType::Duration(_) => Class::Interval,
        DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..) => Class::List,
        DataType::Dictionary(_, value) => class(value),
        _ => Class::Other,
    }
}

/// int2, int4 or int8: the narrowest that holds both.
pub fn wider_integer(left: &DataType, right: &DataType) -> DataType {
    let width = |ty: &DataType| match ty {
        DataType::Int8 | DataType::UInt8 | DataType::Int16 => 2,
        DataType::Int32 | DataType::UInt16 => 4,
        _ => 8,
    };
    match width(left).max(width(right)) {
        2 => DataType::Int16,
        4 => DataType::Int32,
        _ => DataType::Int64,
    }
}

/// Whole digits an integer type can need.
fn integer_digits(ty: &DataType) -> u8 {
    match ty {
        DataType::Int8 | DataType::UInt8 | DataType::Int16 | DataType::UInt16 => 5,
        DataType::Int32 | DataType::UInt32 => 10,
        _ => 20,
    }
}

/// The decimal type of an exact number whose scale the type tells: all digits of it are its values'.
pub fn as_decimal(ty: &DataType) -> Option<DataType> {
    match ty {
        DataType::Decimal128(..) => Some(ty.clone()),
        ty if ty.is_integer() => Some(DataType::Decimal128(integer_digits(ty), 0)),
        _ => None,
    }
}

pub fn is_exact(ty: &DataType) -> bool {
    matches!(class(ty), Class::Integer | Class::Numeric)
}

pub fn scale_of(ty: &DataType) -> i8 {
    match ty {
        DataType::Decimal128(_, scale) => *scale,
        _ => 0,
    }
}

/// Untyped or text, so that a literal of it may be read as any other type.
pub fn is_textual(ty: &DataType) -> bool {
    matches!(class(ty), Class::Text | Class::Unknown)
}

/// Whether no function can tell `text` from this type.
pub fn is_plain_text(ty: &PgType) -> bool {
    matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Name | PgType::Unknown)
}

/// The type that rows, or arrays of them, have for a client.
pub fn as_records(ty: &DataType) -> Option<PgType> {
    match ty {
        DataType::Struct(_) => Some(PgType::Record),
        DataType::List(item) => Some(PgType::Array(Box::new(as_records(item.data_type())?))),
        _ => None,
    }
}

/// A type as an argument of a function. Unlike its name, this tells the fields of a row.
pub fn described(ty: &PgType) -> String {
    match ty.innermost().0 {
        PgType::Composite(_) => serde_json::to_string(ty).expect("types are plain data"),
        _ => ty.spelled(),
    }
}

/// The inverse of [`described`].
pub fn described_type(argument: Option<&ScalarValue>) -> Result<PgType> {
    let missing = || raise(Error::internal("a function lacks the description of its type"));
    let text = argument.and_then(|text| text.try_as_str()?).ok_or_else(missing)?;
    if !text.starts_with('{') {
        return PgType::parse(text).ok_or_else(missing);
    }
    // We have written the text ourselves, so only the reader's limit of depth can refuse it.
    serde_json::from_str(text)
        .map_err(|_| raise(Error::new(proto::SqlState::STATEMENT_TOO_COMPLEX, "rows and arrays are nested too deeply")))
}
