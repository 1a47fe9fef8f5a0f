//! The argument of `sum` or `avg` as arithmetic on columns of 64-bit integers, as in `sum(price * quantity + 1)`. The ordinary
//! expression makes a column of numerics at each step, and the next step takes it apart again.
//!
//! This works for a batch in which each column has one scale and every result fits. Other batches, and so all errors, are left to
//! the ordinary expression.

use super::quotients::by_constant;
use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, RecordBatch};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Schema};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, Column, Literal, NegativeExpr};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::numbers::digits::{of_numerics, with_scales};
use functions::numbers::float_digits::{ROUND_FLOAT, significant_digits};
use kernels::UNREAD;
use proto::numeric::POWERS;
use std::sync::Arc;
use types::numeric::{FREE, Numbers, Rounding, Word};

/// It bounds the recursion, and the columns that are held at a time.
const DEPTH_MAX: usize = 16;
const SCALE_MAX: u16 = 18;

pub struct Formula {
    root: Root,
    /// Of the ordinary expression.
    ty: DataType,
}

/// The last step, which alone may give each row a scale of its own.
pub(crate) enum Root {
    Term(Term),
    Quotient(Term, Term),
    /// A `CASE` with one condition, and with or without `ELSE`.
    Choice(Arc<dyn PhysicalExpr>, Term, Option<Term>),
}

#[derive(Clone, PartialEq)]
pub(crate) enum Term {
    Column(usize),
    Constant(Word),
    Binary(Operator, Box<[Term; 2]>),
    /// To so many places, and to a precision if it is a cast.
    Rounded(Box<Term>, u16, Option<u8>),
    /// A column of floats, to so many places.
    RoundedFloats(usize, u16),
}

/// The digits of each row, which are arbitrary for a NULL.
pub(crate) struct Digits {
    pub values: Vec<i64>,
    pub scale: u16,
    pub nulls: Option<NullBuffer>,
}

impl Formula {
    /// For arithmetic on decimals outside of an aggregate. Its values are those of the ordinary expression.
    pub fn of_decimals(expr: &Arc<dyn PhysicalExpr>, input: &Schema) -> Option<Formula> {
        let ty @ DataType::Decimal128(..) = expr.downcast_ref::<BinaryExpr>()?.data_type(input).ok()? else {
            return None;
        };
        Some(Formula { root: Root::Term(Term::of(expr, input, 0)?), ty })
    }

    /// For a function that takes the rows of `input`, not states. `prepared` gives a condition the form in which it is computed.
    pub fn of(
        function: &AggregateFunctionExpr,
        input: &Schema,
        prepared: impl Fn(&Arc<dyn PhysicalExpr>) -> Option<Arc<dyn PhysicalExpr>>,
    ) -> Option<Formula> {
        let [argument] = &function.expressions()[..] else { return None };
        let is_total = matches!(function.fun().name(), "sum" | "avg") && function.order_bys().is_empty();
        if !is_total || function.is_distinct() || argument.children().is_empty() {
            return None;
        }
        let ty = argument.data_type(input).ok().filter(|ty| *ty == FREE || matches!(ty, DataType::Decimal128(..)))?;
        Some(Formula { root: Root::of(argument, input, prepared)?, ty })
    }

    /// The argument as decimals or as digits with scales. The accumulators of numerics take both.
    pub fn evaluate(&self, batch: &RecordBatch) -> Option<ArrayRef> {
        match &self.root {
            Root::Term(term) => self.decimals(term.evaluate(batch)?),
            Root::Quotient(dividend, divisor) => dividend.evaluate(batch)?.divided_by(divisor, batch),
            Root::Choice(condition, then, otherwise) => {
                let (then, rows) = (then.evaluate(batch)?, batch.num_rows());
                let otherwise = match otherwise {
                    Some(otherwise) => otherwise.evaluate(batch)?,
                    None => {
                        Digits { values: vec![0; rows], scale: then.scale, nulls: Some(NullBuffer::new_null(rows)) }
                    }
                };
                self.chosen(&holds(condition, batch)?, &then, otherwise)
            }
        }
    }

    fn chosen(&self, holds: &BooleanBuffer, then: &Digits, mut otherwise: Digits) -> Option<ArrayRef> {
        let valid = |side: &Digits| {
            side.nulls.clone().map_or_else(|| BooleanBuffer::new_set(holds.len()), NullBuffer::into_inner)
        };
        let nulls = NullBuffer::new(&(holds & &valid(then)) | &(&!holds & &valid(&otherwise)));
        otherwise.nulls = Some(nulls).filter(|nulls| nulls.null_count() > 0);
        let mut scales = vec![otherwise.scale; holds.len()];
        for row in holds.set_indices() {
            (otherwise.values[row], scales[row]) = (then.values[row], then.scale);
        }
        if then.scale == otherwise.scale {
            return self.decimals(otherwise);
        }
        (self.ty == FREE)
            .then(|| with_scales(otherwise.values.into_iter().map(i128::from).collect(), scales, otherwise.nulls))
    }

    fn decimals(&self, Digits { values, scale, nulls }: Digits) -> Option<ArrayRef> {
        let ty = match self.ty {
            DataType::Decimal128(_, own) if own == scale as i8 => self.ty.clone(),
            DataType::BinaryView => DataType::Decimal128(38, scale as i8),
            _ => return None,
        };
        let values: Vec<i128> = values.into_iter().map(i128::from).collect();
        Some(Arc::new(Decimal128Array::new(values.into(), nulls).with_data_type(ty)))
    }
}

/// The rows for which a condition is true.
pub(crate) fn holds(condition: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Option<BooleanBuffer> {
    let answers = condition.evaluate(batch).ok()?.into_array(batch.num_rows()).ok()?;
    let values = answers.as_boolean_opt()?.values();
    Some(answers.nulls().map_or_else(|| values.clone(), |nulls| nulls.inner() & values))
}

impl Root {
    pub fn of(
        argument: &Arc<dyn PhysicalExpr>,
        input: &Schema,
        prepared: impl Fn(&Arc<dyn PhysicalExpr>) -> Option<Arc<dyn PhysicalExpr>>,
    ) -> Option<Root> {
        let term = |expr: &Arc<dyn PhysicalExpr>| Term::of(expr, input, 0);
        let root = if let Some(case) = argument.downcast_ref::<CaseExpr>() {
            let (None, [(condition, then)]) = (case.expr(), case.when_then_expr()) else { return None };
            let otherwise = match case.else_expr() {
                Some(otherwise) => Some(term(otherwise)?),
                None => None,
            };
            Root::Choice(prepared(condition)?, term(then)?, otherwise)
        } else if let Some(call) = argument.downcast_ref::<ScalarFunctionExpr>()
            && let ("numeric_div", [dividend, divisor]) = (call.name(), call.args())
        {
            Root::Quotient(term(dividend)?, term(divisor)?)
        } else {
            Root::Term(term(argument)?)
        };
        Some(root)
    }
}

impl Term {
    fn of(expr: &Arc<dyn PhysicalExpr>, input: &Schema, depth: usize) -> Option<Term> {
        let ty = expr.data_type(input).ok().filter(|_| depth < DEPTH_MAX)?;
        let is_numeric = ty == FREE || matches!(ty, DataType::Decimal128(..));
        if let Some(column) = expr.downcast_ref::<Column>() {
            return (is_numeric || ty.is_signed_integer()).then_some(Term::Column(column.index()));
        }
        if let Some(literal) = expr.downcast_ref::<Literal>().filter(|literal| !literal.value().is_null()) {
            return Numbers::new(&literal.value().to_array().ok()?).ok()?.word(0).map(Term::Constant);
        }
        if let Some(cast) = expr.downcast_ref::<CastExpr>()
            && (cast.expr().data_type(input).ok()?, &ty) == (DataType::Int16, &DataType::Int32)
        {
            return Term::of(cast.expr(), input, depth + 1);
        }
        let args = Some(expr.children()).filter(|_| is_numeric)?;
        let term = |at: usize| Term::of(args.get(at)?, input, depth + 1);
        let binary = |op: Operator| Some(Term::Binary(op, Box::new([term(0)?, term(1)?])));
        let places = || match args.get(1).map(|arg| arg.downcast_ref::<Literal>().map(Literal::value)) {
            None => Some(0),
            Some(Some(ScalarValue::Int32(Some(places)))) => u16::try_from(*places).ok(),
            Some(_) => None,
        };
        if let Some(op) = expr.downcast_ref::<BinaryExpr>().map(|native| *native.op()) {
            return binary(op).filter(|_| matches!(op, Operator::Plus | Operator::Minus | Operator::Multiply));
        }
        if expr.is::<NegativeExpr>()
            || expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| call.name() == "numeric_neg")
        {
            return Some(Term::Binary(
                Operator::Minus,
                Box::new([Term::Constant(Word { digits: 0, scale: 0 }), term(0)?]),
            ));
        }
        let name =
            if expr.is::<CastExpr>() { "cast_decimal" } else { expr.downcast_ref::<ScalarFunctionExpr>()?.name() };
        match (name, ty) {
            ("numeric_add", _) => binary(Operator::Plus),
            ("numeric_sub", _) => binary(Operator::Minus),
            ("numeric_mul", _) => binary(Operator::Multiply),
            ("cast_numeric", _) => term(0),
            ("cast_decimal", DataType::Decimal128(precision, scale @ 0..)) => {
                Some(Term::Rounded(Box::new(term(0)?), scale as u16, Some(precision)))
            }
            ("round", _) => Some(Term::Rounded(Box::new(term(0)?), places()?, None)),
            (ROUND_FLOAT, _) => Some(Term::RoundedFloats(args[0].downcast_ref::<Column>()?.index(), places()?)),
            _ => None,
        }
    }

    /// A constant is brought to the scale of the `other` operand before it is repeated for all rows.
    fn beside(&self, other: &Digits, batch: &RecordBatch) -> Option<Digits> {
        match self {
            Term::Constant(word) if word.scale < other.scale => {
                Term::Constant(Word { digits: word.widened(other.scale)?.try_into().ok()?, scale: other.scale })
                    .evaluate(batch)
            }
            _ => self.evaluate(batch),
        }
    }

    pub fn evaluate(&self, batch: &RecordBatch) -> Option<Digits> {
        let digits = match self {
            Term::Column(at) => Digits::of_numbers(batch.column(*at))?,
            Term::RoundedFloats(at, places) => Digits::of_floats(batch.column(*at), *places)?,
            Term::Constant(word) => {
                Digits { values: vec![word.digits; batch.num_rows()], scale: word.scale, nulls: None }
            }
            Term::Rounded(term, places, precision) => {
                let digits = term.evaluate(batch)?.with_scale(*places)?;
                let bound = precision.and_then(|precision| POWERS.get(usize::from(precision)));
                let fits = bound.is_none_or(|bound| digits.values.iter().all(|value| value.unsigned_abs() < *bound));
                fits.then_some(digits)?
            }
            Term::Binary(op, sides) => {
                let right = sides[1].evaluate(batch)?;
                let left = if *op == Operator::Multiply {
                    sides[0].evaluate(batch)?
                } else {
                    sides[0].beside(&right, batch)?
                };
                let (scale, both) = (left.scale.max(right.scale), left.scale + right.scale);
                match op {
                    Operator::Plus => left.with_scale(scale)?.combined(&right.with_scale(scale)?, i64::checked_add)?,
                    Operator::Minus => left.with_scale(scale)?.combined(&right.with_scale(scale)?, i64::checked_sub)?,
                    _ => Digits { scale: both, ..left.combined(&right, i64::checked_mul)? },
                }
            }
        };
        (digits.scale <= SCALE_MAX).then_some(digits)
    }
}

impl Digits {
    fn of_numbers(column: &ArrayRef) -> Option<Digits> {
        let (numbers, nulls) = (Numbers::new(column).ok()?, column.logical_nulls());
        if let Numbers::Integers(integers) = &numbers {
            return Some(Digits { values: integers.values().to_vec(), scale: 0, nulls });
        }
        let scale = numbers.word((0..column.len()).find(|row| column.is_valid(*row))?)?.scale;
        let mut values = match &numbers {
            Numbers::Free(numerics) => of_numerics(numerics, scale..=scale),
            Numbers::Decimals(decimals, _) => {
                // Without a branch, so that both loops are vectorized.
                let lost = decimals.values().iter().fold(0, |bits, it| bits | ((it >> 64) as i64 ^ (*it as i64 >> 63)));
                return (lost == 0).then(|| Digits {
                    values: decimals.values().iter().map(|it| *it as i64).collect(),
                    scale,
                    nulls,
                });
            }
            _ => return None,
        };
        for (row, value) in values.iter_mut().enumerate().filter(|(_, value)| **value == UNREAD) {
            *value = match numbers.word(row) {
                Some(word) if word.scale == scale => word.digits,
                _ => nulls.as_ref()?.is_null(row).then_some(0)?,
            };
        }
        Some(Digits { values, scale, nulls })
    }

    fn of_floats(column: &ArrayRef, scale: u16) -> Option<Digits> {
        let (floats, significant) = (cast(column, &DataType::Float64).ok()?, significant_digits(column.data_type()));
        let mut values = vec![0; column.len()];
        for (value, float) in values.iter_mut().zip(floats.as_primitive::<Float64Type>().values()) {
            *value = match Word::rounded_float(*float, significant, scale) {
                Some(digits) => digits,
                None => Word::from_float(*float, significant)?.rounded(scale, Rounding::HalfAway)?.try_into().ok()?,
            };
        }
        Some(Digits { values, scale, nulls: column.logical_nulls() })
    }

    fn with_scale(mut self, scale: u16) -> Option<Digits> {
        let from = std::mem::replace(&mut self.scale, scale);
        if from < scale {
            let unit = 10_i64.checked_pow((scale - from).into())?;
            for value in &mut self.values {
                *value = value.checked_mul(unit)?;
            }
        } else if from != scale {
            for value in &mut self.values {
                *value = Word { digits: *value, scale: from }.rounded(scale, Rounding::HalfAway)?.try_into().ok()?;
            }
        }
        Some(self)
    }

    fn divided_by(self, divisor: &Term, batch: &RecordBatch) -> Option<ArrayRef> {
        // Dividing a whole column takes as long as dividing a fifth of its rows one by one.
        let is_sparse = self.nulls.as_ref().is_some_and(|nulls| 5 * nulls.null_count() > 4 * nulls.len());
        if let Term::Constant(divisor) = divisor
            && !is_sparse
            && let Some((quotients, scales)) = by_constant(&self.values, self.scale, *divisor)
        {
            return Some(with_scales(quotients, scales, self.nulls));
        }
        let divisors = divisor.evaluate(batch)?;
        let nulls = NullBuffer::union(self.nulls.as_ref(), divisors.nulls.as_ref());
        let (mut quotients, mut scales) = (vec![0; self.values.len()], vec![0; self.values.len()]);
        for row in (0..self.values.len()).filter(|row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row))) {
            let word = |side: &Digits| Word { digits: side.values[row], scale: side.scale };
            (quotients[row], scales[row]) = word(&self).divided_by(word(&divisors))?;
        }
        Some(with_scales(quotients, scales, nulls))
    }

    fn combined(mut self, other: &Digits, operation: impl Fn(i64, i64) -> Option<i64>) -> Option<Digits> {
        for (value, other) in self.values.iter_mut().zip(&other.values) {
            *value = operation(*value, *other)?;
        }
        self.nulls = NullBuffer::union(self.nulls.as_ref(), other.nulls.as_ref());
        Some(self)
    }
}
