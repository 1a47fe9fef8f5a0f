//! PostgreSQL's binary form of values, as `typreceive` reads it; the inverse of `types::binary`.

use super::{
    ColumnBuilder, ListBuilder, Numeric, PgType, Values, append_string, arrow_interval, decimal_from_binary,
    limited_interval, limited_timestamp, utf8,
};
use crate::array_text::{DIMENSIONS_MAX, charge_elements};
use crate::calendar::{DATE_MAX, DATE_MIN, PG_EPOCH_DAYS, PG_EPOCH_US, TIMESTAMP_MIN, US_PER_DAY};
use crate::plain::{fixed, insufficient, wrong_length};
use proto::{Error, Result, SqlState};

impl ColumnBuilder {
    /// Reads a value in its binary form.
    ///
    /// # Errors
    /// 22P03 for a wrong length, otherwise what PostgreSQL gives for the type.
    pub fn append_binary(&mut self, bytes: &[u8]) -> Result<()> {
        match &mut self.values {
            Values::Bool(builder) => builder.append_value(fixed::<1>(bytes)?[0] != 0),
            Values::Int2(builder) => builder.append_value(i16::from_be_bytes(fixed(bytes)?)),
            Values::Int4(builder) => builder.append_value(i32::from_be_bytes(fixed(bytes)?)),
            Values::Int8(builder) => builder.append_value(i64::from_be_bytes(fixed(bytes)?)),
            Values::Oid(builder) => builder.append_value(u32::from_be_bytes(fixed(bytes)?)),
            // A NaN that a client has computed may have a sign, by which it would sort below all numbers.
            Values::Float4(builder) => {
                let value = f32::from_be_bytes(fixed(bytes)?);
                builder.append_value(if value.is_nan() { value.abs() } else { value });
            }
            Values::Float8(builder) => {
                let value = f64::from_be_bytes(fixed(bytes)?);
                builder.append_value(if value.is_nan() { value.abs() } else { value });
            }
            Values::Decimal(builder, limits) => builder.append_value(decimal_from_binary(bytes, *limits)?),
            Values::Numeric(builder) => builder.append(&Numeric::from_binary(bytes)?.within(&self.ty)?),
            Values::Text(builder) if let Some(forms) = self.canonical_text => {
                builder.append_value(super::bits::checked((forms.from_binary)(bytes, self.limits)?, &self.ty)?)
            }
            Values::Text(builder) => match self.ty.unlimited() {
                _ if let Some(ty) = self.ty.as_range() => {
                    builder.append_value(ty.text(&ty.read_binary(bytes)?, &super::Formatter::UTC))
                }
                _ if let Some(ty) = self.ty.as_multirange() => {
                    builder.append_value(ty.multirange_text(&ty.read_multirange(bytes)?, &super::Formatter::UTC))
                }
                PgType::Row(own) => builder.append_value(own.read_binary(bytes)?),
                PgType::Jsonb => match bytes.split_first() {
                    Some((1, text)) => append_string(&self.ty, utf8(text)?, builder)?,
                    Some((version, _)) => {
                        return Err(Error::internal(format!("unsupported jsonb version number {version}")));
                    }
                    None => return Err(wrong_length()),
                },
                PgType::Char if bytes == [0] => builder.append_value(""),
                ty => append_string(ty, utf8(bytes)?, builder)?,
            },
            Values::Bytes(builder) if let Some(forms) = self.ty.canonical_bytes() => {
                builder.append_value(self.ty.fitted(&(forms.from_binary)(bytes)?)?)
            }
            Values::Bytes(builder) => builder.append_value(bytes),
            Values::Date(builder) => builder.append_value(date(i32::from_be_bytes(fixed(bytes)?))?),
            Values::Time(builder) => match i64::from_be_bytes(fixed(bytes)?) {
                us @ 0..=US_PER_DAY => builder.append_value(self.limits.time(us)),
                _ => return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range")),
            },
            Values::Timestamp(builder) => {
                let us = timestamp(i64::from_be_bytes(fixed(bytes)?))?;
                builder.append_value(limited_timestamp(self.limits, us)?);
            }
            Values::Interval(builder) => {
                let bytes = fixed::<16>(bytes)?;
                let (us, rest) = bytes.split_at(8);
                let (days, months) = rest.split_at(4);
                let parts = (
                    i32::from_be_bytes(fixed(months)?),
                    i32::from_be_bytes(fixed(days)?),
                    i64::from_be_bytes(fixed(us)?),
                );
                builder.append_value(arrow_interval(limited_interval(self.limits, parts)?)?);
            }
            Values::List(list) => append_array(list, bytes)?,
        }
        Ok(())
    }
}

fn append_array(list: &mut ListBuilder, bytes: &[u8]) -> Result<()> {
    let mut rest = bytes;
    let dimensions = take_i32(&mut rest)?;
    let _has_nulls = take_i32(&mut rest)?;
    let element_oid = take_i32(&mut rest)? as u32;
    let (innermost, _) = list.elements.ty.innermost();
    // Any other oid may be that of a domain, or come from another database.
    if element_oid != innermost.oid() && PgType::from_oid(element_oid).is_some() {
        let message =
            format!("binary data has array element type {element_oid} instead of expected {}", innermost.oid());
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if !(0..=DIMENSIONS_MAX as i32).contains(&dimensions) {
        return Err(wrong_length());
    }
    let (mut lengths, mut elements) = (Vec::new(), Vec::new());
    for _ in 0..dimensions {
        lengths.push(usize::try_from(take_i32(&mut rest)?).map_err(|_| wrong_length())?);
        let _lower_bound = take_i32(&mut rest)?;
    }
    let count = lengths.iter().copied().reduce(usize::saturating_mul).unwrap_or(0);
    let _memory = charge_elements(bytes.len(), || count)?;
    for _ in 0..count {
        let length = take_i32(&mut rest)?;
        elements.push(match usize::try_from(length) {
            Ok(length) => Some(rest.split_off(..length).ok_or_else(insufficient)?),
            Err(_) if length == -1 => None,
            Err(_) => return Err(insufficient()),
        });
    }
    if !rest.is_empty() {
        return Err(wrong_length());
    }
    let lengths = if count == 0 { &[][..] } else { &lengths };
    list.append_nested(lengths, &mut elements.into_iter(), &|builder, element| builder.append_binary(element))
}

fn take_i32(rest: &mut &[u8]) -> Result<i32> {
    let (head, tail) = rest.split_first_chunk::<4>().ok_or_else(insufficient)?;
    *rest = tail;
    Ok(i32::from_be_bytes(*head))
}

fn date(days: i32) -> Result<i32> {
    if days == i32::MAX || days == i32::MIN {
        return Ok(days);
    }
    let days = days.checked_add(PG_EPOCH_DAYS).filter(|days| (DATE_MIN..=DATE_MAX).contains(days));
    days.ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range"))
}

fn timestamp(us: i64) -> Result<i64> {
    if us == i64::MAX || us == i64::MIN {
        return Ok(us);
    }
    let us = us.checked_add(PG_EPOCH_US).filter(|us| (TIMESTAMP_MIN..i64::MAX).contains(us));
    us.ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range"))
}
