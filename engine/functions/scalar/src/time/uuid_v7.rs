//! TimescaleDB's functions between times and UUIDs of version 7 (RFC 9562). Such a UUID begins with 48 bits of milliseconds since
//! 1970; the 12 bits after its version hold the fraction of the millisecond.

use crate::raise;
use crate::scalar::kind::ScalarKind;
use crate::scalar::{Call, Function};
use crate::types::{INT4, TEXT, timestamptz};
use arrow::array::{ArrayRef, AsArray, Int32Array, StringArray, TimestampMicrosecondArray};
use arrow::datatypes::TimestampMicrosecondType;
use datafusion::common::Result;
use datafusion::logical_expr::Expr;
use proto::{Clock, Error, SqlState, SystemClock};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use types::{PgType, parse_uuid, uuid_text, uuid_time};

/// `uuid_timestamp` that fails for other versions. It is the time that `time_bucket` takes from a UUID.
pub const TIME: &str = "uuid_time";
/// The UUID of a time. Its second argument is a random UUID, whose lower half it keeps.
pub const RANDOM: &str = "to_uuidv7";
const BOUNDARY: &str = "to_uuidv7_boundary";
/// Steps of the fraction in one millisecond.
const FRACTIONS: u128 = 1 << 12;
/// Where the fields begin, counted from the lowest bit.
const MILLISECONDS_SHIFT: u32 = 80;
const VERSION_SHIFT: u32 = 76;
const FRACTION_SHIFT: u32 = 64;
const VARIANT_SHIFT: u32 = 62;
const RFC_VARIANT: u128 = 0b10;

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed(BOUNDARY, [timestamptz()], TEXT, of_times).returns(PgType::Uuid),
        Function::fixed(RANDOM, [timestamptz(), TEXT], TEXT, of_times).returns(PgType::Uuid),
        checked_time(),
        Function::fixed("uuidv7", [timestamptz(), timestamptz(), TEXT], TEXT, ascending)
            .returns(PgType::Uuid)
            .volatile(),
        Function::fixed("uuid_extract_timestamp", [TEXT], timestamptz(), times_of_any_version),
        Function::fixed("uuid_timestamp", [TEXT], timestamptz(), |call| times(call, false)),
        Function::fixed("uuid_timestamp_micros", [TEXT], timestamptz(), |call| times(call, true)),
        Function::fixed("uuid_version", [TEXT], INT4, versions),
    ]
}

fn checked_time() -> Function {
    Function::fixed(TIME, [TEXT], timestamptz(), checked_times)
}

/// A call of [`TIME`].
pub fn time_of(uuid: Expr) -> Expr {
    checked_time().call(vec![uuid])
}

/// The UUID of which `time` is the time in whole milliseconds.
pub fn source_of(time: &Expr) -> Option<&Expr> {
    match time {
        Expr::ScalarFunction(call)
            if matches!(ScalarKind::of(&call.func), ScalarKind::UuidTime | ScalarKind::UuidTimestamp) =>
        {
            call.args.first()
        }
        _ => None,
    }
}

/// Without a second argument the random bits are zero, which gives the lowest UUID of each time.
fn of_times(call: &Call) -> Result<ArrayRef> {
    let random = if call.args.len() > 1 { uuids(call, 1)? } else { vec![None; call.rows] };
    let times = call.array(0)?;
    let pairs = times.as_primitive::<TimestampMicrosecondType>().iter().zip(random);
    let uuids = pairs.map(|(us, random)| us.map(|us| uuid_of(us, random.unwrap_or(0))).transpose());
    Ok(Arc::new(uuids.collect::<Result<StringArray>>()?))
}

fn uuid_of(us: i64, random: u128) -> Result<String> {
    let Some(us) = u128::try_from(us).ok().filter(|us| *us / 1000 < (1 << 48)) else {
        return Err(raise(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range for a UUID")));
    };
    let time = ((us / 1000) << MILLISECONDS_SHIFT) | ((us % 1000 * FRACTIONS / 1000) << FRACTION_SHIFT);
    let uuid: u128 = time | (7 << VERSION_SHIFT) | (RFC_VARIANT << VARIANT_SHIFT) | (random % (1 << VARIANT_SHIFT));
    Ok(uuid_text(&uuid.to_be_bytes()))
}

/// PostgreSQL's `uuidv7`, of the shifted time, the time itself and a random UUID. Programs sort by these ids, so each of a process
/// takes a later microsecond than the one before.
fn ascending(call: &Call) -> Result<ArrayRef> {
    static NEXT_US: AtomicI64 = AtomicI64::new(0);
    NEXT_US.fetch_max(SystemClock::new().now_us(), Ordering::Relaxed);
    let (shifted, now) = (call.array(0)?, call.array(1)?);
    let times =
        shifted.as_primitive::<TimestampMicrosecondType>().iter().zip(now.as_primitive::<TimestampMicrosecondType>());
    let all = times.zip(uuids(call, 2)?).map(|((shifted_us, now_us), random)| {
        NEXT_US.fetch_max(now_us?, Ordering::Relaxed);
        Some(uuid_of(shifted_us?.saturating_add(NEXT_US.fetch_add(1, Ordering::Relaxed) - now_us?), random?))
    });
    Ok(Arc::new(all.map(Option::transpose).collect::<Result<StringArray>>()?))
}

/// Version 1 counts tenths of microseconds since 1582-10-15, in three fields with the lowest first.
fn times_of_any_version(call: &Call) -> Result<ArrayRef> {
    const GREGORIAN_US: i64 = -12_219_292_800_000_000;
    let time = |uuid: u128| match version(uuid)? {
        1 => Some(GREGORIAN_US + (uuid >> 96 | (uuid >> 80 & 0xffff) << 32 | (uuid >> 64 & 0xfff) << 48) as i64 / 10),
        7 => Some((uuid >> MILLISECONDS_SHIFT) as i64 * 1000),
        _ => None,
    };
    let times = uuids(call, 0)?.into_iter().map(|uuid| uuid.and_then(time));
    Ok(Arc::new(times.collect::<TimestampMicrosecondArray>().with_data_type(call.result.clone())))
}

/// NULL for another version.
fn times(call: &Call, with_fraction: bool) -> Result<ArrayRef> {
    let time = |uuid: u128| {
        let fraction_us = ((uuid >> FRACTION_SHIFT) % FRACTIONS + 1) * 1000 / FRACTIONS;
        ((uuid >> MILLISECONDS_SHIFT) * 1000 + if with_fraction { fraction_us } else { 0 }) as i64
    };
    let times = uuids(call, 0)?.into_iter().map(|uuid| uuid.filter(|uuid| version(*uuid) == Some(7)).map(time));
    Ok(Arc::new(times.collect::<TimestampMicrosecondArray>().with_data_type(call.result.clone())))
}

fn checked_times(call: &Call) -> Result<ArrayRef> {
    let time = |uuid: &str| {
        let invalid = || Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("not a version 7 UUID: {uuid}"));
        uuid_time::time_us(uuid).ok_or_else(|| raise(invalid()))
    };
    let texts = call.array(0)?;
    let times = texts.as_string::<i32>().iter().map(|uuid| uuid.map(time).transpose());
    Ok(Arc::new(times.collect::<Result<TimestampMicrosecondArray>>()?.with_data_type(call.result.clone())))
}

fn versions(call: &Call) -> Result<ArrayRef> {
    Ok(Arc::new(uuids(call, 0)?.into_iter().map(|uuid| uuid.and_then(version)).collect::<Int32Array>()))
}

/// `None` for a variant that has no versions.
fn version(uuid: u128) -> Option<i32> {
    (((uuid >> VARIANT_SHIFT) & 0b11) == RFC_VARIANT).then_some(((uuid >> VERSION_SHIFT) & 0xf) as i32)
}

fn uuids(call: &Call, position: usize) -> Result<Vec<Option<u128>>> {
    let texts = call.array(position)?;
    let read = |text: &str| parse_uuid(text).map(u128::from_be_bytes).map_err(raise);
    texts.as_string::<i32>().iter().map(|text| text.map(read).transpose()).collect()
}
