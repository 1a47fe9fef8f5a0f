//! The bytes of keys, which sort as their values do. A key is its parts, one after the other, and no part begins with another.
//!
//! ```text
//! integer  0x17 to 0x1f, or 0x20 to 0x28 | the bytes that are not sign, big-endian; the tag tells their number and the sign
//! float    0x30 | 8 bytes; both zeros are equal, and NaN is above all
//! bytes    0x40 | at most `VALUE_BYTES_MAX` of them, with 1 1 for 0 and 1 2 for 1 | 0
//! NULL     0x50
//! ```
//! Longer values are cut, and so are the bounds that they are compared with. Bounds include both ends, so that loses no row.

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, Float64Array, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type, TimeUnit};
use proto::{KeyList, ScalarRef, SortKey};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const VALUE_BYTES_MAX: usize = 256;
const ZERO: u8 = 0x20;
const FLOAT: u8 = 0x30;
const BYTES: u8 = 0x40;
pub(super) const NULL: u8 = 0x50;
/// These sort before and after every value other than NULL.
pub(super) const BEFORE_VALUES: u8 = 0x01;
pub(super) const AFTER_VALUES: u8 = NULL - 1;
/// It sorts after every part.
pub(super) const AFTER_PARTS: u8 = 0xff;

/// Only values of one class can be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Class {
    Integer,
    Float,
    Bytes,
}

impl Class {
    pub(super) fn of(value: ScalarRef<'_>) -> Class {
        match value {
            ScalarRef::Int(_) => Class::Integer,
            ScalarRef::Float(_) => Class::Float,
            ScalarRef::Bytes(_) => Class::Bytes,
        }
    }
}

/// A column as scans compare it.
pub(super) enum Values {
    Integers(Int64Array),
    Floats(Float64Array),
    Bytes(BinaryArray),
}

impl Values {
    /// `None` for a type without an order here.
    pub(super) fn of(array: &ArrayRef) -> Option<Values> {
        use DataType as Type;
        let as_type = |ty: Type| cast(array, &ty).ok();
        Some(match array.data_type() {
            Type::Boolean
            | Type::Int8
            | Type::Int16
            | Type::Int32
            | Type::Int64
            | Type::UInt32
            | Type::Date32
            | Type::Time64(TimeUnit::Microsecond)
            | Type::Timestamp(TimeUnit::Microsecond, _) => {
                Values::Integers(as_type(Type::Int64)?.as_primitive::<Int64Type>().clone())
            }
            Type::Float32 | Type::Float64 => {
                Values::Floats(as_type(Type::Float64)?.as_primitive::<Float64Type>().clone())
            }
            Type::Utf8 | Type::LargeUtf8 | Type::Utf8View | Type::Binary | Type::LargeBinary => {
                Values::Bytes(as_type(Type::Binary)?.as_binary::<i32>().clone())
            }
            _ => return None,
        })
    }

    pub(super) fn class(&self) -> Class {
        match self {
            Values::Integers(_) => Class::Integer,
            Values::Floats(_) => Class::Float,
            Values::Bytes(_) => Class::Bytes,
        }
    }

    pub(super) fn get(&self, at: usize) -> Option<ScalarRef<'_>> {
        match self {
            Values::Integers(values) => values.is_valid(at).then(|| ScalarRef::Int(values.value(at))),
            Values::Floats(values) => values.is_valid(at).then(|| ScalarRef::Float(values.value(at))),
            Values::Bytes(values) => values.is_valid(at).then(|| ScalarRef::Bytes(values.value(at))),
        }
    }
}

pub(super) fn append(value: Option<ScalarRef<'_>>, key: &mut Vec<u8>) {
    match value {
        None => key.push(NULL),
        Some(ScalarRef::Int(value)) => {
            let magnitude = if value < 0 { !value } else { value };
            let count = 8 - (magnitude.leading_zeros() / 8) as u8;
            key.push(if value < 0 { ZERO - 1 - count } else { ZERO + count });
            key.extend_from_slice(&value.to_be_bytes()[usize::from(8 - count)..]);
        }
        Some(ScalarRef::Float(value)) => {
            let bits = if value.is_nan() { u64::MAX >> 1 } else { (value + 0.0).to_bits() };
            key.push(FLOAT);
            key.extend_from_slice(&(if bits >> 63 == 1 { !bits } else { bits | (1 << 63) }).to_be_bytes());
        }
        Some(ScalarRef::Bytes(bytes)) => {
            let bytes = &bytes[..bytes.len().min(VALUE_BYTES_MAX)];
            key.push(BYTES);
            if bytes.iter().fold(u8::MAX, |least, byte| least.min(*byte)) > 1 {
                key.extend_from_slice(bytes);
            } else {
                for byte in bytes {
                    if *byte > 1 { key.push(*byte) } else { key.extend_from_slice(&[1, *byte + 1]) }
                }
            }
            key.push(0);
        }
    }
}

pub(super) fn encoded(value: ScalarRef<'_>) -> Vec<u8> {
    let mut key = Vec::new();
    append(Some(value), &mut key);
    key
}

/// The keys of a list, in its order. They ascend unless they are floats, and two of them may be equal.
pub(super) struct EncodedList(pub Vec<Vec<u8>>);

impl EncodedList {
    pub(super) fn of(keys: &KeyList) -> Arc<EncodedList> {
        keys.derived(|| EncodedList((0..keys.len()).map(|at| encoded(keys.get(at))).collect()))
    }
}

/// The value with which the bytes begin, which is not NULL, and whether it may have been cut.
pub(super) fn first_value(bytes: &[u8]) -> (SortKey, bool) {
    let (tag, rest) = (bytes[0], &bytes[1..]);
    let number = |count: u8, fill: u64| {
        rest[..usize::from(count)].iter().fold(fill, |number, byte| (number << 8) | u64::from(*byte))
    };
    match tag {
        BYTES => {
            let (mut value, mut rest) = (Vec::new(), rest.iter().copied().take_while(|byte| *byte != 0));
            while let Some(byte) = rest.next() {
                value.push(if byte == 1 { rest.next().map_or(0, |next| next - 1) } else { byte });
            }
            let is_cut = value.len() == VALUE_BYTES_MAX;
            (SortKey::Bytes(value), is_cut)
        }
        FLOAT => {
            let bits = number(8, 0);
            (SortKey::float(f64::from_bits(if bits >> 63 == 1 { bits ^ (1 << 63) } else { !bits })), false)
        }
        ZERO.. => (SortKey::integer(number(tag - ZERO, 0) as i64), false),
        _ => (SortKey::integer(number(ZERO - 1 - tag, u64::MAX) as i64), false),
    }
}
