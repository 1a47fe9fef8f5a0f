//! The types that SQL's names of types mean.

use crate::Binder;
use crate::names::parts;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    ArrayElemTypeDef, DataType as SqlType, DateTimeField, ExactNumberInfo, Ident, Interval,
    IntervalFields as SqlFields, ObjectName, TimezoneInfo,
};
use types::{IntervalFields, PgType, TimeLimits};

impl Binder<'_> {
    /// A user-defined or built-in type.
    pub(crate) fn data_type(&self, written: &SqlType) -> Result<PgType> {
        match written {
            SqlType::Array(ArrayElemTypeDef::SquareBracket(element, _) | ArrayElemTypeDef::Qualified(element, _)) => {
                Ok(PgType::Array(Box::new(self.data_type(element)?)))
            }
            _ => {
                let Some(name) = user_type_name(written) else { return builtin_type(written) };
                let (schema, name) = self.qualified(parts(&name))?;
                let found = self.environment.catalog.user_type(schema.as_deref(), &name)?;
                found.or_else(|| catalog_type(schema.as_deref(), &name)).map_or_else(|| builtin_type(written), Ok)
            }
        }
    }
}

/// The name of a type that may be user-defined. The parser also has variants for other databases' types, such as `datetime`,
/// which in PostgreSQL are ordinary names. The types of `pg_catalog` come before every search path.
pub fn user_type_name(written: &SqlType) -> Option<ObjectName> {
    match written {
        SqlType::Custom(name, _) if is_of_pg_catalog(name) => None,
        SqlType::Custom(name, _) => Some(name.clone()),
        _ if builtin_type(written).is_ok() => None,
        _ => {
            let word = written.to_string();
            word.bytes().all(|byte| byte.is_ascii_alphanumeric()).then(|| ObjectName::from(vec![Ident::new(word)]))
        }
    }
}

fn is_of_pg_catalog(name: &ObjectName) -> bool {
    let is_named = |ty: PgType, name: &str| ty.as_user_type().is_none() && ty.internal_name() == name;
    matches!(&parts(name)[..], [name] if PgType::parse(name).is_some_and(|ty| is_named(ty, name)))
}

/// The type that stands in for one of which only the catalogs have values. No table can have a column of it.
fn catalog_type(schema: Option<&str>, name: &str) -> Option<PgType> {
    Some(match (schema.unwrap_or("pg_catalog"), name) {
        ("pg_catalog", "aclitem" | "cstring" | "pg_node_tree" | "pg_lsn" | "tid" | "xid8") => PgType::Text,
        ("pg_catalog", "cid") => PgType::Xid,
        ("pg_catalog", "regcollation" | "regconfig" | "regdictionary" | "regoper" | "regoperator") => PgType::Oid,
        ("information_schema", "sql_identifier") => PgType::Name,
        ("information_schema", "cardinal_number") => PgType::Int4,
        ("information_schema", "character_data") => PgType::Varchar(None),
        ("information_schema", "yes_or_no") => PgType::Varchar(Some(3)),
        ("information_schema", "time_stamp") => PgType::Timestamptz,
        _ => return None,
    })
}

/// The built-in type that SQL spells this way.
///
/// # Errors
/// 42704 for unknown names.
pub fn builtin_type(sql_type: &SqlType) -> Result<PgType> {
    Ok(match sql_type {
        SqlType::Array(
            ArrayElemTypeDef::SquareBracket(element, _)
            | ArrayElemTypeDef::AngleBracket(element)
            | ArrayElemTypeDef::Qualified(element, _),
        ) => PgType::Array(Box::new(builtin_type(element)?)),
        SqlType::Timestamp(digits, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => {
            PgType::Timestamptz.limited(precision(digits))
        }
        SqlType::Timestamp(digits, _) => PgType::Timestamp.limited(precision(digits)),
        SqlType::Time(digits, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            PgType::Time.limited(precision(digits))
        }
        SqlType::Time(digits @ Some(0..6), _) => PgType::Timetz.limited(precision(digits)),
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

fn numeric(precision: u64, scale: i64) -> Result<PgType> {
    let bound = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    if !(1..=1000).contains(&precision) {
        return Err(bound(format!("NUMERIC precision {precision} must be between 1 and 1000")));
    }
    if !(-1000..=1000).contains(&scale) {
        return Err(bound(format!("NUMERIC scale {scale} must be between -1000 and 1000")));
    }
    Ok(PgType::Numeric(Some((precision as u16, scale as i16))))
}

fn named(text: &str) -> Result<PgType> {
    let lower = text.to_ascii_lowercase();
    let bare = lower.split_once(".pg_catalog.").map_or(lower.trim_start_matches("pg_catalog."), |(_, name)| name);
    let plain = match bare {
        "nvarchar" | "char varying" => "varchar",
        "jsonpath" => "text",
        other => other,
    };
    let plain = plain.replace("character varying", "varchar").replace("char varying", "varchar");
    let unquoted = if plain == "\"char\"" { plain.clone() } else { plain.replace('"', "") };
    PgType::parse(&unquoted).filter(|ty| !ty.is_polymorphic()).ok_or_else(|| crate::no_type(bare))
}

/// The type of `INTERVAL '…'` with its fields and precision; `None` for none, and for units that SQL has not got there.
///
/// # Errors
/// 42601 for fields that do not go together.
pub fn interval_type(interval: &Interval) -> Result<Option<SqlType>> {
    use DateTimeField::{Day, Hour, Minute, Month, Second, Year};
    let Some(leading) = &interval.leading_field else { return Ok(None) };
    let fields = match (leading, &interval.last_field) {
        (Year, None) => SqlFields::Year,
        (Month, None) => SqlFields::Month,
        (Day, None) => SqlFields::Day,
        (Hour, None) => SqlFields::Hour,
        (Minute, None) => SqlFields::Minute,
        (Second, None) => SqlFields::Second,
        (Year, Some(Month)) => SqlFields::YearToMonth,
        (Day, Some(Hour)) => SqlFields::DayToHour,
        (Day, Some(Minute)) => SqlFields::DayToMinute,
        (Day, Some(Second)) => SqlFields::DayToSecond,
        (Hour, Some(Minute)) => SqlFields::HourToMinute,
        (Hour, Some(Second)) => SqlFields::HourToSecond,
        (Minute, Some(Second)) => SqlFields::MinuteToSecond,
        (_, None) => return Ok(None),
        (first, Some(last)) => {
            return Err(Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{last}\""))
                .detail(format!("An interval has no fields from {first} to {last}.")));
        }
    };
    let digits = match (leading, interval.leading_precision, interval.fractional_seconds_precision) {
        (Second, digits, None) | (_, None, digits) => digits,
        _ => return Err(Error::new(SqlState::SYNTAX_ERROR, "only the seconds of an interval have a precision")),
    };
    Ok(Some(SqlType::Interval { fields: Some(fields), precision: digits }))
}
