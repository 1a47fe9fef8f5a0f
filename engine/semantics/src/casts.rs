//! Which casts of Arrow mean what PostgreSQL's do, and casts of single values outside a query. Lowering puts casts
//! into plans.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use functions::casts::cast::convert_scalar;
use functions::error::to_error;
use functions::scalar::type_name;
use functions::types::{Class, NUMERIC, class};
use proto::{Error, SqlState};
use types::{PgType, TimeContext, Zone};

/// A value as a cast in a query would bring it to `to`, without a query.
///
/// # Errors
/// 42846 where PostgreSQL has no such cast; 22003 and its kin for a value that does not fit.
pub fn assigned(value: &ScalarValue, to: &PgType, context: &TimeContext) -> std::result::Result<ScalarValue, Error> {
    let (from, wanted, zone) = (value.data_type(), to.arrow(), Zone::of(context.zone).with_styles(context.styles));
    if from == wanted {
        return Ok(value.clone());
    }
    if never_cast(class(&from), class(&wanted)) {
        return Err(Error::new(
            SqlState::CANNOT_COERCE,
            format!("cannot cast type {} to {}", type_name(&from), type_name(&wanted)),
        ));
    }
    let converted = match differs_from_arrow(&from, &wanted, zone) {
        true => convert_scalar(value, &wanted, zone, context.now_us),
        false => Ok(value.clone()),
    };
    converted.and_then(|value| value.cast_to(&wanted)).map_err(to_error)
}

/// Arrow would take a time for its count of microseconds, and a number for the truth of not being zero.
fn never_cast(from: Class, to: Class) -> bool {
    let number = |class| matches!(class, Class::Integer | Class::Numeric | Class::Float);
    let time =
        |class| matches!(class, Class::Date | Class::Time | Class::Timestamp | Class::Timestamptz | Class::Interval);
    let fraction = |class| matches!(class, Class::Numeric | Class::Float);
    (from == Class::Bytes && (number(to) || time(to) || to == Class::Bool))
        || (to == Class::Bytes && (number(from) || time(from) || from == Class::Bool))
        || (time(from) && (number(to) || to == Class::Bool))
        || (time(to) && (number(from) || from == Class::Bool))
        || (fraction(from) && to == Class::Bool)
        || (fraction(to) && from == Class::Bool)
}

/// Whether PostgreSQL's cast between the types that these hold differs from Arrow's.
pub fn differs_from_arrow(from: &DataType, to: &DataType, zone: Zone) -> bool {
    if from == to {
        return false;
    }
    match (class(from), class(to)) {
        (Class::Unknown, _) | (Class::Text, Class::Text) => false,
        (Class::Text, _) | (_, Class::Text) => true,
        (Class::Float | Class::Numeric, Class::Integer) | (Class::Float, Class::Numeric) => true,
        // An oid and an integer have the same bits.
        (Class::Integer, Class::Integer) => {
            matches!((from, to), (DataType::UInt32, DataType::Int32) | (DataType::Int32, DataType::UInt32))
        }
        // Arrow divides by a power of ten, and is off by the last bit then.
        (Class::Numeric, Class::Float) => true,
        (Class::Integer, Class::Numeric) => *to == NUMERIC,
        (Class::Numeric, Class::Numeric) => *to == NUMERIC || !matches!(from, DataType::Decimal128(..)),
        // Arrow stumbles over the infinities.
        (Class::Timestamptz | Class::Timestamp, Class::Date | Class::Time) => true,
        (Class::Timestamp, Class::Timestamptz) => true,
        (Class::Float, Class::Float) => *from == DataType::Float64 && *to == DataType::Float32,
        (Class::Date, Class::Timestamp | Class::Timestamptz) => true,
        (Class::Time, Class::Interval) | (Class::Interval, Class::Time) => true,
        (Class::Timestamptz, Class::Timestamp) => !zone.is_utc(),
        _ => false,
    }
}
