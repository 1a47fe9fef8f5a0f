//! The operations of a formula: how they are read from an expression, and which loop computes each.

use super::narrow::Narrow;
use super::quotients::{by_constant, rounded_quotients};
use super::wide::Wide;
use crate::columns::case::{Branches, Expr, Operand, Operands};
use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, Literal, NegativeExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use functions::types::is_exact;
use functions::{ScalarKind, physical_call};
use std::cmp::Ordering;
use types::numeric::{FREE, Numbers, Rounding, Word};

/// It bounds the recursion, and the columns that are held at a time.
const DEPTH_MAX: usize = 16;

#[derive(Clone, PartialEq)]
pub(crate) enum Term {
    Operand(Operand),
    Constant(Word),
    /// `+`, `-`, `*` or `/`.
    Binary(Operator, Box<[Term; 2]>),
    /// The second where it has this order to the first, and otherwise the first.
    Extreme(Ordering, Box<[Term; 2]>),
    Absolute(Box<Term>),
    /// To so many places, and to a precision if it is a cast.
    Rounded(Box<Term>, u16, Rounding, Option<u8>),
    RoundedFloats(Operand, u16),
    Choice(Branches<Term>),
}

pub(super) fn is_numeric(expr: &Expr, input: &Schema) -> bool {
    matches!(expr.data_type(input), Ok(FREE | DataType::Decimal128(_, 0..)))
}

#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    input: &'a Schema,
    operands: &'a Operands<'a>,
    depth: usize,
}

impl<'a> Reader<'a> {
    pub fn new(input: &'a Schema, operands: &'a Operands<'a>) -> Reader<'a> {
        Reader { input, operands, depth: 0 }
    }

    /// Of any exact number.
    pub fn term(self, expr: &Expr) -> Term {
        let literal = expr.downcast_ref::<Literal>().map(Literal::value).filter(|value| !value.is_null());
        if let Some(word) = literal.and_then(|value| Numbers::new(&value.to_array().ok()?).ok()?.word(0)) {
            return Term::Constant(word);
        }
        if let Some(cast) = expr.downcast_ref::<CastExpr>()
            && matches!((cast.expr().data_type(self.input), cast.cast_type()), (Ok(DataType::Int16), DataType::Int32))
        {
            return self.term(cast.expr());
        }
        self.operation(expr).unwrap_or_else(|| Term::Operand(self.operands.of(expr)))
    }

    /// `None` unless the result is a numeric, and its last step has a loop. It declines before it reads an operand.
    pub fn operation(self, expr: &Expr) -> Option<Term> {
        // DataFusion's own operators count as the functions that compute the same. A CASE is left to the last arm below.
        let kind = match expr.downcast_ref::<BinaryExpr>().map(BinaryExpr::op) {
            Some(Operator::Plus) => ScalarKind::NumericAdd,
            Some(Operator::Minus) => ScalarKind::NumericSub,
            Some(Operator::Multiply) => ScalarKind::NumericMul,
            None if expr.is::<NegativeExpr>() => ScalarKind::NumericNeg,
            None if expr.is::<CastExpr>() => ScalarKind::CastDecimal,
            None if expr.is::<CaseExpr>() => ScalarKind::Unknown,
            _ => physical_call(expr)?.0,
        };
        let args = (self.depth < DEPTH_MAX && is_numeric(expr, self.input)).then(|| expr.children())?;
        let below = Reader { depth: self.depth + 1, ..self };
        let first = || is_exact(&args[0].data_type(self.input).ok()?).then(|| Box::new(below.term(args[0])));
        let both = || (args.len() == 2).then(|| Box::new([below.term(args[0]), below.term(args[1])]));
        let places = match args.get(1).map(|arg| arg.downcast_ref::<Literal>().map(Literal::value)) {
            None => Some(0),
            Some(Some(ScalarValue::Int32(Some(places @ 0..=18)))) => Some(*places as u16),
            Some(_) => None,
        };
        let rounded = |rounding| places.and_then(|places| Some(Term::Rounded(first()?, places, rounding, None)));
        Some(match kind {
            ScalarKind::NumericAdd => Term::Binary(Operator::Plus, both()?),
            ScalarKind::NumericSub => Term::Binary(Operator::Minus, both()?),
            ScalarKind::NumericMul => Term::Binary(Operator::Multiply, both()?),
            ScalarKind::NumericDiv => Term::Binary(Operator::Divide, both()?),
            ScalarKind::NumericNeg => {
                Term::Binary(Operator::Multiply, Box::new([*first()?, Term::Constant(Word { digits: -1, scale: 0 })]))
            }
            ScalarKind::GreatestNumber => Term::Extreme(Ordering::Greater, both()?),
            ScalarKind::LeastNumber => Term::Extreme(Ordering::Less, both()?),
            ScalarKind::Abs => Term::Absolute(first()?),
            ScalarKind::CastNumeric => *first()?,
            ScalarKind::CastDecimal
                if let Ok(DataType::Decimal128(precision, scale @ ..=18)) = expr.data_type(self.input) =>
            {
                Term::Rounded(first()?, scale as u16, Rounding::HalfAway, Some(precision))
            }
            ScalarKind::Round => rounded(Rounding::HalfAway)?,
            ScalarKind::Trunc => rounded(Rounding::Zero)?,
            ScalarKind::Ceil => rounded(Rounding::Up)?,
            ScalarKind::Floor => rounded(Rounding::Down)?,
            ScalarKind::RoundFloat => places.map(|places| Term::RoundedFloats(self.operands.of(args[0]), places))?,
            _ => below.choice(expr)?,
        })
    }

    fn choice(self, expr: &Expr) -> Option<Term> {
        Branches::of(expr, self.input, self.operands, |result| self.term(result)).map(Term::Choice)
    }
}

impl Term {
    /// Of an integer or a numeric.
    pub fn of(expr: &Expr, input: &Schema, operands: &Operands<'_>) -> Option<Term> {
        let reader = Reader::new(input, operands);
        (!is_volatile(expr)).then(|| reader.choice(expr).unwrap_or_else(|| reader.term(expr)))
    }

    /// Rows that are not `wanted` become NULL, so a zero among them is no divisor.
    pub fn evaluate(&self, batch: &RecordBatch, wanted: Option<&NullBuffer>) -> Option<Digits> {
        let of = |term: &Term| term.evaluate(batch, wanted);
        let divided = |left: Digits, right: &Term| match (left, right) {
            (Digits::Narrow(left), Term::Constant(divisor))
                if let Some((values, scales)) = by_constant(&left.values, left.scale, *divisor) =>
            {
                Wide::new(values, scales, left.nulls)
            }
            (left, right) => left.wide().combined(Operator::Divide, &of(right)?.wide()),
        };
        Some(match self {
            Term::Operand(operand) => Digits::of(&operand.column(batch)?, wanted)?,
            Term::Constant(word) => Digits::Narrow(Narrow::repeated(*word, batch.num_rows(), wanted.cloned())),
            Term::Binary(Operator::Divide, sides) => Digits::Wide(divided(of(&sides[0])?, &sides[1])?),
            Term::Binary(op, sides) => match (of(&sides[0])?, of(&sides[1])?) {
                (Digits::Narrow(left), Digits::Narrow(right)) if left.has_room(*op, &right) => {
                    Digits::Narrow(left.combined(*op, right))
                }
                (left, right) => Digits::Wide(left.wide().combined(*op, &right.wide())?),
            },
            Term::Extreme(better, sides) => {
                Digits::Wide(of(&sides[0])?.wide().extreme(*better, &of(&sides[1])?.wide())?)
            }
            Term::Absolute(term) => of(term)?.absolute(),
            Term::Rounded(term, places, rounding, precision) => {
                let fits = |digits: &Narrow| precision.is_none_or(|precision| digits.has_precision(precision));
                let rounded = match &**term {
                    Term::Binary(Operator::Divide, sides) => match (of(&sides[0])?, &sides[1]) {
                        (Digits::Narrow(left), Term::Constant(divisor))
                            if let Some(quotients) = rounded_quotients(&left, *divisor, *places, *rounding) =>
                        {
                            Some(quotients)
                        }
                        (left, right) => divided(left, right)?.rounded(*places, *rounding),
                    },
                    term => of(term)?.rounded(*places, *rounding),
                };
                Digits::Narrow(rounded.filter(fits)?)
            }
            Term::RoundedFloats(operand, places) => {
                Digits::Narrow(Narrow::of_floats(&operand.column(batch)?, *places, wanted)?)
            }
            Term::Choice(branches) => {
                let mut all = Wide::nulls(batch.num_rows());
                for (rows, term) in branches.chosen(batch, wanted)? {
                    let own = term.evaluate(batch, Some(&rows))?.wide();
                    all.replace(&own.valid(), &own);
                }
                Digits::Wide(all)
            }
        })
    }
}

/// A column of exact numbers. The digits of a NULL are arbitrary.
pub(crate) enum Digits {
    Narrow(Narrow),
    Wide(Wide),
}

impl Digits {
    fn of(column: &ArrayRef, wanted: Option<&NullBuffer>) -> Option<Digits> {
        let nulls = NullBuffer::union(column.logical_nulls().as_ref(), wanted).filter(|nulls| nulls.null_count() > 0);
        Narrow::of(column, nulls.clone()).map(Digits::Narrow).or_else(|| Wide::of(column, nulls).map(Digits::Wide))
    }

    pub(super) fn nulls(&self) -> Option<&NullBuffer> {
        let (Digits::Narrow(Narrow { nulls, .. }) | Digits::Wide(Wide { nulls, .. })) = self;
        nulls.as_ref()
    }

    pub fn narrow(self) -> Option<Narrow> {
        match self {
            Digits::Narrow(narrow) => Some(narrow),
            Digits::Wide(wide) => wide.narrow(),
        }
    }

    pub(super) fn wide(self) -> Wide {
        match self {
            Digits::Narrow(narrow) => Wide::from(narrow),
            Digits::Wide(wide) => wide,
        }
    }

    pub(super) fn rounded(self, places: u16, rounding: Rounding) -> Option<Narrow> {
        match self {
            Digits::Narrow(narrow) => narrow.rounded(places, rounding),
            Digits::Wide(wide) => wide.rounded(places, rounding),
        }
    }

    /// The rows that have this order to those of `other`.
    pub(super) fn compared(self, other: Digits, order: Ordering) -> Option<BooleanBuffer> {
        match (self, other) {
            (Digits::Narrow(left), Digits::Narrow(right)) if left.has_room(Operator::Minus, &right) => {
                Some(left.combined(Operator::Minus, right).with_sign(order))
            }
            (left, right) => left.wide().compared(&right.wide(), order),
        }
    }

    pub(super) fn floats(self) -> Vec<f64> {
        match self {
            Digits::Narrow(narrow) if let Some(floats) = narrow.floats() => floats,
            other => other.wide().floats(),
        }
    }

    fn absolute(self) -> Digits {
        match self {
            Digits::Narrow(narrow) if narrow.bits < 63 => Digits::Narrow(Narrow::new(
                narrow.values.into_iter().map(i64::abs).collect(),
                narrow.scale,
                narrow.nulls,
            )),
            other => {
                let wide = other.wide();
                Digits::Wide(Wide { values: wide.values.into_iter().map(i128::abs).collect(), ..wide })
            }
        }
    }
}
