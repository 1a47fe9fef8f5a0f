//! Functions, operators and casts of `bit` and `bit varying`. Their values are texts, so functions of text do the rest.

use crate::error::invalid;
use crate::numbers::arithmetic::out_of_range;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{INT4, INT8, TEXT};
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use proto::{Error, SqlState};
use types::pg_type::bits::digits_of;

/// Its name in messages, and what it makes of two bits.
type Operation = (&'static str, fn(u8, u8) -> u8);

const AND: Operation = ("AND", |left, right| left & right);
const OR: Operation = ("OR", |left, right| left | right);
const XOR: Operation = ("XOR", |left, right| left ^ right);

pub fn functions() -> Vec<Function> {
    let of_array = |types: &[DataType]| Some(Overload::new(types, TEXT));
    vec![
        Function::fixed("bits_of_integer", [INT8, INT8], TEXT, of_integer),
        Function::fixed("bits_to_int4", [TEXT], INT4, |call| to_integer(call, 32)),
        Function::fixed("bits_to_int8", [TEXT], INT8, |call| to_integer(call, 64)),
        Function::fixed("bits_and", [TEXT, TEXT], TEXT, |call| pairwise(call, AND)).operator("&"),
        Function::fixed("bits_or", [TEXT, TEXT], TEXT, |call| pairwise(call, OR)).operator("|"),
        Function::fixed("bits_xor", [TEXT, TEXT], TEXT, |call| pairwise(call, XOR)).operator("#"),
        Function::new("bits_and_all", of_array, |call| reduced(call, AND)),
        Function::new("bits_or_all", of_array, |call| reduced(call, OR)),
        Function::new("bits_xor_all", of_array, |call| reduced(call, XOR)),
        Function::fixed("bits_not", [TEXT], TEXT, |call| {
            strings(call, |bits, []| Ok(bits.iter().map(|bit| bit ^ 1).collect()))
        }),
        Function::fixed("bits_shift_left", [TEXT, INT8], TEXT, |call| {
            strings(call, |bits, [by]| Ok(shifted(bits, by)))
        }),
        Function::fixed("bits_shift_right", [TEXT, INT8], TEXT, |call| {
            strings(call, |bits, [by]| Ok(shifted(bits, -by)))
        }),
        Function::fixed("bits_set", [TEXT, INT8, INT8], TEXT, |call| strings(call, set)),
        Function::fixed("bits_get", [TEXT, INT8], INT4, |call| {
            numbers(call, |bits, [at]| Ok((bits[index(bits, at)?] & 1).into()))
        }),
        Function::fixed("bits_octets", [TEXT], INT4, |call| {
            numbers(call, |bits, []| Ok(bits.len().div_ceil(8) as i64))
        }),
        Function::fixed("bits_count", [TEXT], INT8, |call| {
            numbers(call, |bits, []| Ok(bits.iter().map(|bit| i64::from(bit & 1)).sum()))
        }),
        Function::fixed("bits_position", [TEXT, TEXT], INT4, position),
    ]
}

/// For each row, the bit string and the `N` integers after it, unless one of them is NULL.
fn rows<const N: usize>(args: &[ArrayRef]) -> impl Iterator<Item = Option<(&[u8], [i64; N])>> {
    args[0].as_string::<i32>().iter().enumerate().map(|(row, bits)| {
        let integers = std::array::from_fn(|at| args[at + 1].as_primitive::<Int64Type>().value(row));
        args.iter().all(|arg| arg.is_valid(row)).then_some((bits?.as_bytes(), integers))
    })
}

fn strings<const N: usize>(call: &Call, make: impl Fn(&[u8], [i64; N]) -> proto::Result<Vec<u8>>) -> Result<ArrayRef> {
    Output::try_of(call, rows(&call.arrays()?).map(|row| row.map(|(bits, integers)| make(bits, integers))))?.texts()
}

fn numbers<const N: usize>(call: &Call, make: impl Fn(&[u8], [i64; N]) -> proto::Result<i64>) -> Result<ArrayRef> {
    let args = call.arrays()?;
    let numbers = rows(&args).map(|row| row.map(|(bits, integers)| make(bits, integers)).transpose());
    Ok(cast(&numbers.collect::<proto::Result<Int64Array>>().map_err(raise)?, call.result)?)
}

/// `(integer, length)`.
fn of_integer(call: &Call) -> Result<ArrayRef> {
    let args = call.arrays()?;
    let pairs = args[0].as_primitive::<Int64Type>().iter().zip(args[1].as_primitive::<Int64Type>());
    Output::of(call, pairs.map(|(value, length)| Some(digits_of(value?, length? as u32).collect::<String>())))?.texts()
}

/// The first of `width` bits is the sign.
fn to_integer(call: &Call, width: usize) -> Result<ArrayRef> {
    numbers(call, |bits, []| {
        let value = bits.iter().fold(0_i64, |value, bit| (value << 1) | i64::from(bit & 1));
        if bits.len() <= width { Ok((value << (64 - width)) >> (64 - width)) } else { Err(out_of_range(call.result)) }
    })
}

fn combined(mut left: Vec<u8>, right: &str, (name, combine): Operation) -> proto::Result<Vec<u8>> {
    if left.len() != right.len() {
        return Err(Error::new(
            SqlState::STRING_DATA_LENGTH_MISMATCH,
            format!("cannot {name} bit strings of different sizes"),
        ));
    }
    left.iter_mut().zip(right.bytes()).for_each(|(left, right)| *left = b'0' | combine(*left, right));
    Ok(left)
}

fn pairwise(call: &Call, operation: Operation) -> Result<ArrayRef> {
    let args = call.arrays()?;
    let pairs = args[0].as_string::<i32>().iter().zip(args[1].as_string::<i32>());
    Output::try_of(call, pairs.map(|(left, right)| Some(combined(left?.into(), right?, operation))))?.texts()
}

/// An aggregate, from the array of its values.
fn reduced(call: &Call, operation: Operation) -> Result<ArrayRef> {
    let arrays = cast(&call.array(0)?, &crate::types::text_array())?;
    let reduce = |array: ArrayRef| {
        let mut values = array.as_string::<i32>().iter().flatten();
        let first = Vec::from(values.next()?);
        Some(values.try_fold(first, |all, next| combined(all, next, operation)))
    };
    Output::try_of(call, arrays.as_list::<i32>().iter().map(|array| reduce(array?)))?.texts()
}

/// A negative distance shifts to the right.
fn shifted(bits: &[u8], by: i64) -> Vec<u8> {
    let bit = |at: i64| usize::try_from(at).ok().and_then(|at| bits.get(at).copied()).unwrap_or(b'0');
    (by..).take(bits.len()).map(bit).collect()
}

fn index(bits: &[u8], at: i64) -> proto::Result<usize> {
    usize::try_from(at).ok().filter(|at| *at < bits.len()).ok_or_else(|| {
        Error::new(
            SqlState::ARRAY_SUBSCRIPT_ERROR,
            format!("bit index {at} out of valid range (0..{})", bits.len() as i64 - 1),
        )
    })
}

fn set(bits: &[u8], [at, value]: [i64; 2]) -> proto::Result<Vec<u8>> {
    let (at, mut bits) = (index(bits, at)?, bits.to_vec());
    bits[at] = match value {
        0 => b'0',
        1 => b'1',
        _ => return Err(invalid("new bit must be 0 or 1")),
    };
    Ok(bits)
}

/// Unlike an empty text, an empty bit string does not contain itself.
fn position(call: &Call) -> Result<ArrayRef> {
    let args = call.arrays()?;
    let found = |bits: &str, part: &str| bits.find(part).filter(|_| !bits.is_empty()).map_or(0, |at| at as i64 + 1);
    let pairs = args[0].as_string::<i32>().iter().zip(args[1].as_string::<i32>());
    Ok(cast(&pairs.map(|(bits, part)| Some(found(bits?, part?))).collect::<Int64Array>(), call.result)?)
}
