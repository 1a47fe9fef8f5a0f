//! Functions of PostgreSQL 16 to 18 that have no older relative to stand beside.

use super::rows::by_row;
use crate::error::to_error;
use crate::raise;
use crate::scalar::{Call, Function, session_now};
use crate::types::{INTERVAL, TEXT, timestamptz};
use arrow::array::{ArrayRef, AsArray, TimestampMicrosecondArray};
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType, TimestampMicrosecondType};
use proto::{Error, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{ColumnBuilder, PgType, TimeZone, check_json, is_finite, json_members, json_typeof};
use xxhash_rust::xxh3::xxh3_128;

pub(crate) fn functions() -> Vec<Function> {
    vec![
        by_row!("random_between", |min: i64, max: i64, random: String| -> i64 { between(*min, *max, random)? }),
        by_row!("pg_input_is_valid", call, |text: String, ty: String| -> bool { is_valid(call, text, ty)? }).stable(),
        by_row!("is_json", |text: String, kind: String, is_unique: bool| -> bool {
            let own = Some(json_typeof(text)).filter(|own| matches!(*own, "object" | "array")).unwrap_or("scalar");
            check_json(text).is_ok() && (kind == "value" || kind == own) && (!is_unique || has_unique_keys(text)?)
        }),
        Function::fixed("time_add_in_zone", [timestamptz(), INTERVAL, TEXT], timestamptz(), add_in_zone),
    ]
}

fn between(min: i64, max: i64, random: &str) -> Result<i64> {
    if min > max {
        return Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "lower bound must be less than or equal to upper bound",
        ));
    }
    Ok(min.wrapping_add((xxh3_128(random.as_bytes()) % (u128::from(max.abs_diff(min)) + 1)) as i64))
}

fn is_valid(call: &Call, text: &str, name: &str) -> Result<bool> {
    let ty = PgType::parse(name).filter(|ty| !ty.innermost().0.is_object() && ty.category() != types::Category::Pseudo);
    let ty = ty.ok_or_else(|| {
        Error::unsupported(format!("pg_input_is_valid for type \"{name}\""))
            .hint("Name a built-in type, or use TRY_CAST.")
    })?;
    let context = call.zone().map_err(to_error)?.context(session_now(call.config));
    match ColumnBuilder::new(&ty, context, 1).append_str(text) {
        Err(error) if error.code == SqlState::FEATURE_NOT_SUPPORTED => Err(error),
        read => Ok(read.is_ok()),
    }
}

fn has_unique_keys(document: &str) -> Result<bool> {
    let mut open = vec![document];
    while let Some(value) = open.pop() {
        if matches!(json_typeof(value), "object" | "array") {
            let ((keys, values), mut seen): ((Vec<_>, Vec<_>), _) =
                (json_members(value)?.into_iter().unzip(), BTreeSet::new());
            if !keys.into_iter().flatten().all(|key| seen.insert(key)) {
                return Ok(false);
            }
            open.extend(values);
        }
    }
    Ok(true)
}

fn add_in_zone(call: &Call) -> datafusion::common::Result<ArrayRef> {
    let add = |us: i64, by: IntervalMonthDayNano, zone: &str| {
        let zone = TimeZone::parse_argument(zone)?;
        let sum = if is_finite(us) { zone.shift(us, by.months, by.days, by.nanoseconds / 1000) } else { Some(us) };
        sum.ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range"))
    };
    let all = call.arrays()?;
    let pairs =
        all[0].as_primitive::<TimestampMicrosecondType>().iter().zip(all[1].as_primitive::<IntervalMonthDayNanoType>());
    let sums = pairs.zip(all[2].as_string::<i32>()).map(|((us, by), zone)| Some(add(us?, by?, zone?)));
    let sums = sums.map(Option::transpose).collect::<Result<TimestampMicrosecondArray>>().map_err(raise)?;
    Ok(Arc::new(sums.with_data_type(call.result.clone())))
}
