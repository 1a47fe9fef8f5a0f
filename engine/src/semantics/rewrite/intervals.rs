//! `INTERVAL '…'` with what may stand behind it: fields, and a precision of seconds.

use super::syntax;
use crate::semantics::pg_type;
use crate::{PgType, Settings};
use proto::{Error, SqlState};
use sqlparser::ast::{DataType, DateTimeField, Expr, Interval, IntervalFields as SqlFields, Value, ValueWithSpan};
use types::{format_interval, parse_interval_as};

/// `interval '1' hour` reads as `'01:00:00'::interval hour`.
pub fn cast(interval: &mut Interval, settings: &Settings) -> Result<Expr, Error> {
    let value = syntax::take(&mut interval.value);
    let Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(mut body), .. }) = value else {
        return Err(Error::unsupported("an INTERVAL that is not a quoted literal"));
    };
    if let Some(ty) = interval_type(interval)? {
        // What a lone number counts is known here only.
        let PgType::Limited(_, limits) = pg_type(&ty)? else { return Err(Error::internal("an interval with fields")) };
        let (months, days, us) = parse_interval_as(&body, limits.fields, settings.styles.interval)?;
        return Ok(syntax::cast(syntax::text(format_interval(months, days, us)), ty));
    }
    if let Some(field) = &interval.leading_field
        && body.trim().parse::<f64>().is_ok()
    {
        let unit = interval.last_field.as_ref().unwrap_or(field);
        body = format!("{} {}", body.trim(), unit.to_string().to_ascii_lowercase());
    }
    Ok(syntax::cast(syntax::text(body), DataType::Interval { fields: None, precision: None }))
}

/// The type with its fields and precision; `None` for none, and for units that SQL has not got there.
///
/// # Errors
/// 42601 for fields that do not go together.
pub fn interval_type(interval: &Interval) -> Result<Option<DataType>, Error> {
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
    Ok(Some(DataType::Interval { fields: Some(fields), precision: digits }))
}
