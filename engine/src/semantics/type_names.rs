//! SQL type names become Arrow types.

use crate::PgType;
use crate::functions::raise;
use crate::functions::types::NUMERIC;
use arrow::datatypes::{Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::planner::TypePlanner;
use proto::{Error, SqlState};
use sqlparser::ast::{
    ArrayElemTypeDef, DataType as SqlType, ExactNumberInfo, IntervalFields as SqlFields, TimezoneInfo,
};
use std::sync::Arc;
use types::{Enumeration, IntervalFields, TimeLimits};

#[derive(Debug)]
pub struct PgTypes;

impl TypePlanner for PgTypes {
    fn plan_type_field(&self, sql_type: &SqlType) -> Result<Option<FieldRef>> {
        let field = match pg_type(sql_type).map_err(raise)? {
            PgType::Numeric(None) => Field::new("", NUMERIC, true),
            ty => ty.field("", true),
        };
        Ok(Some(Arc::new(field)))
    }
}

/// The Postgres type that SQL spells this way.
///
/// # Errors
/// 42704 for unknown names, 0A000 for types that have no values here (`regclass` and its kin).
pub fn pg_type(sql_type: &SqlType) -> Result<PgType, Error> {
    if let Some(own) = own_type(sql_type) {
        return Ok(own);
    }
    Ok(match sql_type {
        SqlType::Array(
            ArrayElemTypeDef::SquareBracket(element, _)
            | ArrayElemTypeDef::AngleBracket(element)
            | ArrayElemTypeDef::Qualified(element, _),
        ) => PgType::Array(Box::new(pg_type(element)?)),
        SqlType::Timestamp(digits, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => {
            PgType::Timestamptz.limited(precision(digits))
        }
        SqlType::Timestamp(digits, _) => PgType::Timestamp.limited(precision(digits)),
        SqlType::Time(digits, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            PgType::Time.limited(precision(digits))
        }
        SqlType::Time(Some(0..6), _) => {
            return Err(Error::unsupported("a time with time zone of fewer than 6 decimals"));
        }
        SqlType::Time(..) => PgType::Timetz,
        SqlType::Interval { fields, precision: digits } => {
            PgType::Interval.limited(TimeLimits { fields: fields.as_ref().map(interval_fields), ..precision(digits) })
        }
        SqlType::Float(ExactNumberInfo::Precision(digits)) if *digits <= 24 => PgType::Float4,
        SqlType::Float(_) | SqlType::Double(_) | SqlType::DoublePrecision => PgType::Float8,
        SqlType::Numeric(bounds) | SqlType::Decimal(bounds) | SqlType::Dec(bounds) => match bounds {
            ExactNumberInfo::None => PgType::Numeric(None),
            ExactNumberInfo::Precision(precision) => numeric(*precision, 0)?,
            ExactNumberInfo::PrecisionAndScale(precision, scale) => numeric(*precision, *scale)?,
        },
        other => named(&other.to_string())?,
    })
}

/// A type of the user's own, whose name says all there is to it.
pub fn own_type(sql_type: &SqlType) -> Option<PgType> {
    let SqlType::Custom(name, _) = sql_type else { return None };
    let spelled = &name.0.last()?.as_ident()?.value;
    Enumeration::parse(spelled).map(|own| PgType::Enum(Box::new(own)))
}

fn precision(digits: &Option<u64>) -> TimeLimits {
    digits.map_or(TimeLimits::default(), TimeLimits::precision)
}

fn interval_fields(fields: &SqlFields) -> IntervalFields {
    match fields {
        SqlFields::Year => IntervalFields::Year,
        SqlFields::Month => IntervalFields::Month,
        SqlFields::Day => IntervalFields::Day,
        SqlFields::Hour => IntervalFields::Hour,
        SqlFields::Minute => IntervalFields::Minute,
        SqlFields::Second => IntervalFields::Second,
        SqlFields::YearToMonth => IntervalFields::YearToMonth,
        SqlFields::DayToHour => IntervalFields::DayToHour,
        SqlFields::DayToMinute => IntervalFields::DayToMinute,
        SqlFields::DayToSecond => IntervalFields::DayToSecond,
        SqlFields::HourToMinute => IntervalFields::HourToMinute,
        SqlFields::HourToSecond => IntervalFields::HourToSecond,
        SqlFields::MinuteToSecond => IntervalFields::MinuteToSecond,
    }
}

fn numeric(precision: u64, scale: i64) -> Result<PgType, Error> {
    let bound = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    if !(1..=1000).contains(&precision) {
        return Err(bound(format!("NUMERIC precision {precision} must be between 1 and 1000")));
    }
    if !(-1000..=1000).contains(&scale) {
        return Err(bound(format!("NUMERIC scale {scale} must be between -1000 and 1000")));
    }
    Ok(PgType::Numeric(Some((precision as u16, scale as i16))))
}

fn named(text: &str) -> Result<PgType, Error> {
    let lower = text.to_ascii_lowercase();
    let bare = lower.strip_prefix("pg_catalog.").unwrap_or(&lower);
    let plain = match bare {
        "nvarchar" | "char varying" => "varchar",
        other => other,
    };
    let plain = plain.replace("character varying", "varchar").replace("char varying", "varchar");
    let unquoted = if plain == "\"char\"" { plain.clone() } else { plain.replace('"', "") };
    match PgType::parse(&unquoted) {
        Some(PgType::Regclass | PgType::Regtype | PgType::Regproc | PgType::Regnamespace | PgType::Regrole) => {
            Err(Error::unsupported(format!("a value of type {unquoted} in this place")))
        }
        Some(ty) => Ok(ty),
        None => Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{bare}\" does not exist"))),
    }
}
