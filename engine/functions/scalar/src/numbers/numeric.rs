//! Operators and functions of numerics, each value with a scale of its own. Arguments come in whatever form holds exact
//! numbers; results are computed numerics.

use crate::options::shortcuts;
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, NUMERIC, class, is_exact};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ColumnarValue;
use proto::{Error, Shortcut};
use std::sync::Arc;
use types::numeric::{Long, LongScaled, Numbers, Numeric, Rounding, Scaled, Word, computed, computed_long, to_free};

pub fn functions() -> Vec<Function> {
    vec![
        Function::new("numeric_add", two, |call| in_words(call, Word::plus, Long::plus, Numeric::plus)).operator("+"),
        Function::new("numeric_sub", two, |call| in_words(call, Word::minus, Long::minus, Numeric::minus))
            .operator("-"),
        Function::new("numeric_mul", two, |call| in_words(call, Word::times, Long::times, Numeric::times))
            .operator("*"),
        Function::new("numeric_div", two, |call| {
            in_words(call, Word::divided_by, Long::divided_by, Numeric::divided_by)
        })
        .operator("/"),
        Function::new("numeric_mod", two, |call| in_words(call, Word::modulo, Long::modulo, Numeric::modulo))
            .operator("%"),
        Function::new("div", two, |call| binary(call, Numeric::whole_quotient)),
        Function::new("numeric_gcd", two, |call| binary(call, gcd)),
        Function::new("numeric_lcm", two, |call| binary(call, lcm)),
        Function::new("numeric_neg", one, |call| with_sign(call, |_| true, Numeric::negated)),
        Function::new("trim_scale", one, trim_scale),
        Function::new("scale", one_to_count, |call| digits(call, Numeric::scale)),
        Function::new("min_scale", one_to_count, |call| digits(call, Numeric::scale_min)),
    ]
}

/// What is taken for a `numeric`: untyped literals are read as one.
fn exact(ty: &DataType) -> Option<DataType> {
    match class(ty) {
        Class::Unknown => Some(NUMERIC),
        _ => is_exact(ty).then(|| ty.clone()),
    }
}

fn two(types: &[DataType]) -> Option<Overload> {
    let [left, right] = types else { return None };
    Some(Overload::new([exact(left)?, exact(right)?], NUMERIC))
}

fn one(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    Some(Overload::new([exact(ty)?], NUMERIC))
}

fn one_to_count(types: &[DataType]) -> Option<Overload> {
    one(types).map(|overload| Overload { result: DataType::Int32, ..overload })
}

/// An argument, read row by row; a constant is read once.
struct Operand {
    numbers: Numbers,
    nulls: Option<NullBuffer>,
    constant: Option<(Option<Word>, Option<Long>, Numeric)>,
}

impl Operand {
    fn new(value: &ColumnarValue, rows: usize) -> Result<Operand> {
        let array = value.to_array(1)?;
        let numbers = Numbers::new(&array).map_err(raise)?;
        if let ColumnarValue::Array(_) = value {
            return Ok(Operand { numbers, nulls: array.logical_nulls(), constant: None });
        }
        let value = numbers.get(0).map_err(raise)?;
        let nulls = value.is_none().then(|| NullBuffer::new_null(rows));
        let constant = Some((numbers.word(0), numbers.long(0), value.unwrap_or(Numeric::NaN)));
        Ok(Operand { numbers, nulls, constant })
    }

    #[inline(always)]
    fn word(&self, row: usize) -> Option<Word> {
        match &self.constant {
            Some((word, ..)) => *word,
            None => self.numbers.word(row),
        }
    }

    #[inline]
    fn long(&self, row: usize) -> Option<Long> {
        match &self.constant {
            Some((_, long, _)) => *long,
            None => self.numbers.long(row),
        }
    }

    /// NaN for NULL.
    fn get(&self, row: usize) -> Result<Numeric, Error> {
        match &self.constant {
            Some((.., value)) => Ok(value.clone()),
            None => Ok(self.numbers.get(row)?.unwrap_or(Numeric::NaN)),
        }
    }
}

pub fn unary(call: &Call, operation: impl Fn(&Numeric) -> Result<Numeric, Error>) -> Result<ArrayRef> {
    let operand = Operand::new(&call.args[0], call.rows)?;
    computed(call.rows, operand.nulls.clone(), |_| None, |row| operation(&operand.get(row)?)).map_err(raise)
}

/// As `unary`, with a shortcut.
pub(super) fn unary_long(
    call: &Call,
    long: fn(Long) -> Option<LongScaled>,
    general: fn(&Numeric) -> Result<Numeric, Error>,
) -> Result<ArrayRef> {
    let operand = Operand::new(&call.args[0], call.rows)?;
    by_row(call, operand.nulls.clone(), |_| None, |row| long(operand.long(row)?), |row| general(&operand.get(row)?))
}

/// `-x` and `abs(x)`. `negates` is told whether a value is negative.
pub fn with_sign(call: &Call, negates: impl Fn(bool) -> bool, general: fn(&Numeric) -> Numeric) -> Result<ArrayRef> {
    let operand = Operand::new(&call.args[0], call.rows)?;
    let quick = |row| {
        let (digits, scale) = operand.word(row)?.scaled();
        Some((if negates(digits < 0) { -digits } else { digits }, scale))
    };
    let long = |row| {
        let Long { digits, scale } = operand.long(row)?;
        Some((if negates(digits.is_negative()) { digits.wrapping_neg() } else { digits }, scale))
    };
    by_row(call, operand.nulls.clone(), quick, long, |row| Ok(general(&operand.get(row)?)))
}

pub fn binary(call: &Call, operation: fn(&Numeric, &Numeric) -> Result<Numeric, Error>) -> Result<ArrayRef> {
    in_words(call, |_, _| None, |_, _| None, operation)
}

/// An operation of two arguments.
pub(super) fn in_words(
    call: &Call,
    quick: impl Fn(Word, Word) -> Option<Scaled>,
    long: impl Fn(Long, Long) -> Option<LongScaled>,
    general: impl Fn(&Numeric, &Numeric) -> Result<Numeric, Error>,
) -> Result<ArrayRef> {
    let (left, right) = (Operand::new(&call.args[0], call.rows)?, Operand::new(&call.args[1], call.rows)?);
    let nulls = NullBuffer::union(left.nulls.as_ref(), right.nulls.as_ref());
    let quick = |row| quick(left.word(row)?, right.word(row)?);
    let long = |row| long(left.long(row)?, right.long(row)?);
    by_row(call, nulls, quick, long, |row| general(&left.get(row)?, &right.get(row)?))
}

/// Each row comes from the first of `quick`, `long` and `general` that has a result. The first two are shortcuts.
fn by_row(
    call: &Call,
    nulls: Option<NullBuffer>,
    quick: impl Fn(usize) -> Option<Scaled>,
    long: impl Fn(usize) -> Option<LongScaled>,
    general: impl Fn(usize) -> Result<Numeric, Error>,
) -> Result<ArrayRef> {
    match shortcuts(call.config).takes_always(Shortcut::OwnExpressions) {
        true => computed_long(call.rows, nulls, quick, long, general).map_err(raise),
        false => computed(call.rows, nulls, |_| None, general).map_err(raise),
    }
}

fn gcd(left: &Numeric, right: &Numeric) -> Result<Numeric, Error> {
    let Some((left_scale, right_scale)) = left.scale().zip(right.scale()) else { return Ok(Numeric::NaN) };
    let (mut a, mut b) = (left.abs(), right.abs());
    while b.signum() != 0 {
        proto::budget::allowance::checkpoint();
        let rest = a.modulo(&b)?;
        a = std::mem::replace(&mut b, rest);
    }
    a.round(left_scale.max(right_scale) as i32)
}

fn lcm(left: &Numeric, right: &Numeric) -> Result<Numeric, Error> {
    let divisor = gcd(left, right)?;
    match divisor.scale() {
        Some(scale) if divisor.signum() != 0 => left.whole_quotient(&divisor)?.times(right)?.abs().round(scale as i32),
        _ => Ok(divisor),
    }
}

/// What numerics are compared and grouped by, so that it works on their bytes.
fn trim_scale(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    let values = if *values.data_type() == NUMERIC { values } else { to_free(&values).map_err(raise)? };
    Ok(Arc::new(super::digits::trimmed(values.as_binary_view())))
}

/// `round`, `trunc`, `ceil` and `floor`. The first two may have a number of places.
pub fn rounded(call: &Call, rounding: Rounding) -> Result<ArrayRef> {
    let places = call.args.get(1).cloned().unwrap_or_else(|| ColumnarValue::Scalar(0_i32.into()));
    let quick = |value: Word, places: Word| {
        let places = u16::try_from(places.digits).ok()?;
        Some((value.rounded(places, rounding)?, places))
    };
    let long = |value: Long, places: Long| {
        let places = u16::try_from(places.digits.to_i128()?).ok()?;
        Some((value.rounded(places, rounding)?, places))
    };
    in_words(&Call { args: &[call.args[0].clone(), places], ..*call }, quick, long, |value, places| {
        let places = places.to_i128().expect("the places are an integer") as i32;
        match rounding {
            Rounding::HalfAway => value.round(places),
            Rounding::Zero => value.trunc(places),
            Rounding::Up => value.ceil(),
            Rounding::Down => value.floor(),
        }
    })
}

/// `scale` and `min_scale`; NULL for NaN and infinities.
fn digits(call: &Call, count: fn(&Numeric) -> Option<u32>) -> Result<ArrayRef> {
    let operand = Operand::new(&call.args[0], call.rows)?;
    let counts = (0..call.rows).map(|row| Ok(count(&operand.get(row).map_err(raise)?).map(|n| n as i32)));
    Ok(Arc::new(counts.collect::<Result<Int32Array>>()?))
}
