//! `time_bucket_gapfill`, `locf` and `interpolate` by name and type. What they do is `semantics::gapfill`'s, which takes
//! them out of every aggregation by a `time_bucket_gapfill`; elsewhere, as in TimescaleDB, the first is a `time_bucket`
//! and the others are their first argument.

use super::time_bucket;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, TIMESTAMP, class, timestamptz, wider_integer};
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ReturnFieldArgs};
use std::sync::Arc;
use types::PgType;

/// `(bucket_width, time [, timezone] [, start, finish])`.
pub const BUCKET: &str = "time_bucket_gapfill";
/// `(value [, prev] [, treat_null_as_missing])`.
pub const LOCF: &str = "locf";
/// `(value [, prev, next])`. Each of the two is a row of a time and a value, or NULL.
pub const INTERPOLATE: &str = "interpolate";

pub fn functions() -> Vec<Function> {
    vec![
        Function::new(BUCKET, bucket, start).order(crate::scalar::order::Order::Bucket),
        Function::new(LOCF, carried, first_argument).field(field_of_first),
        Function::new(INTERPOLATE, interpolated, first_argument).field(field_of_first),
    ]
}

/// Of a call's argument types, those of its zone, if it has one, and of its start and finish.
pub fn zone_and_range(types: &[DataType]) -> (Option<usize>, std::ops::Range<usize>) {
    let zoned = types.len() > 2 && class(&types[1]) == Class::Timestamptz && class(&types[2]) == Class::Text;
    (zoned.then_some(2), if zoned { 3 } else { 2 }..types.len())
}

fn bucket(types: &[DataType]) -> Option<Overload> {
    let plain = time_bucket::overload(types.get(..2)?)?;
    let (width, mut time) = (plain.args[0].clone(), plain.result);
    let rest = &types[2..];
    let zoned = zone_and_range(types).0.is_some();
    let range = if zoned { &rest[1..] } else { rest };
    if range.len() > 2 {
        return None;
    }
    let integers = class(&time) == Class::Integer;
    for bound in range {
        time = match (class(&time), class(bound)) {
            (_, Class::Unknown | Class::Text) => time,
            (Class::Integer, Class::Integer) => wider_integer(&time, bound),
            (Class::Date, Class::Timestamp) => TIMESTAMP,
            (Class::Date | Class::Timestamp, Class::Timestamptz) => timestamptz(),
            (Class::Date | Class::Timestamp | Class::Timestamptz, Class::Date | Class::Timestamp)
            | (Class::Timestamptz, Class::Timestamptz) => time,
            _ => return None,
        };
    }
    let mut args = vec![if integers { time.clone() } else { width }, time.clone()];
    args.extend(zoned.then_some(DataType::Utf8));
    args.extend(range.iter().map(|_| time.clone()));
    Some(Overload::new(args, time))
}

fn start(call: &Call) -> Result<ArrayRef> {
    let types: Vec<DataType> = call.args.iter().map(ColumnarValue::data_type).collect();
    let (zone, _) = zone_and_range(&types);
    let count = zone.map_or(2, |zone| zone + 1);
    time_bucket::evaluate(&Call { args: &call.args[..count], ..*call })
}

fn carried(types: &[DataType]) -> Option<Overload> {
    let (value, options) = types.split_first()?;
    let ty = match (class(value), options.first()) {
        (Class::Unknown, Some(prev)) if class(prev) != Class::Unknown => prev.clone(),
        (Class::Unknown, _) => DataType::Utf8,
        _ => value.clone(),
    };
    let flag = |ty: &DataType| matches!(class(ty), Class::Bool | Class::Unknown | Class::Text);
    match options {
        [] | [_] => {}
        [_, missing] if flag(missing) => {}
        _ => return None,
    }
    let args = [ty.clone(), ty.clone(), DataType::Boolean];
    Some(Overload::new(&args[..types.len()], ty))
}

fn interpolated(types: &[DataType]) -> Option<Overload> {
    let ([value] | [value, _, _]) = types else { return None };
    matches!(class(value), Class::Integer | Class::Float).then(|| Overload::new(types, value.clone()))
}

fn first_argument(call: &Call) -> Result<ArrayRef> {
    call.array(0)
}

/// The value's Postgres type, where Arrow alone would not tell it.
fn field_of_first(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let Some(value) = args.arg_fields.first() else { return Ok(None) };
    let ty = match value.data_type() {
        DataType::Null | DataType::Decimal128(..) | DataType::BinaryView => None,
        _ => PgType::from_field(value),
    };
    Ok(ty.map(|ty| Arc::new(ty.field(value.name(), true))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::INTERVAL;
    use DataType::{Boolean, Date32, Float32, Float64, Int16, Int32, Int64, Null, Utf8};

    #[test]
    fn widths_and_bounds_take_the_type_of_the_time() {
        let args = |types: &[DataType]| bucket(types).map(|overload| overload.args);
        let tz = timestamptz();
        assert_eq!(args(&[Utf8, tz.clone()]), Some(vec![INTERVAL, tz.clone()]));
        assert_eq!(args(&[Utf8, tz.clone(), Utf8]), Some(vec![INTERVAL, tz.clone(), Utf8]));
        assert_eq!(
            args(&[Utf8, tz.clone(), Utf8, tz.clone(), Utf8]),
            Some(vec![INTERVAL, tz.clone(), Utf8, tz.clone(), tz.clone()])
        );
        assert_eq!(
            args(&[Utf8, tz.clone(), tz.clone(), Utf8]),
            Some(vec![INTERVAL, tz.clone(), tz.clone(), tz.clone()])
        );
        assert_eq!(args(&[Utf8, TIMESTAMP, Utf8, Utf8]), Some(vec![INTERVAL, TIMESTAMP, TIMESTAMP, TIMESTAMP]));
        assert_eq!(args(&[Utf8, Date32, Utf8, Null]), Some(vec![INTERVAL, Date32, Date32, Date32]));
        assert_eq!(args(&[Int32, Int16, Int64, Int32]), Some(vec![Int64; 4]));
        assert_eq!(args(&[Utf8, TIMESTAMP, Utf8, Utf8, Utf8]), None);
        assert_eq!(args(&[Int32, Int32, Boolean]), None);
        let within = bucket(&[Utf8, tz.clone(), tz.clone(), Null]).unwrap();
        assert_eq!(within.args, [INTERVAL, tz.clone(), tz.clone(), tz]);
    }

    #[test]
    fn numbers_are_interpolated_in_their_own_type() {
        let result = |ty: DataType| interpolated(&[ty]).map(|overload| overload.result);
        for ty in [Int16, Int32, Int64, Float32, Float64] {
            assert_eq!(result(ty.clone()), Some(ty));
        }
        assert_eq!(result(Utf8), None);
        assert_eq!(result(Boolean), None);
    }
}
