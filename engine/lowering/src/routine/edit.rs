//! Expressions that give a variable's value with a small change: `a[i] = x`, `array_append(a, x)`, `a || x` and `s || x`.
//!
//! Where one is assigned to that same variable, the slot is changed in place. An edit reports no error. If anything is out of the
//! ordinary it changes nothing, and the evaluator computes the new value from the same operands.

use super::formula::operand;
use super::part::{builtin_call, element_type, integer};
use super::slot::Slot;
use arrow::array::Array;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use functions::arrays::ELEMENTS_MAX;
use proto::budget::allowance::{self, Allowance};
use proto::footprint::array_bytes;
use proto::{Error, Result, SqlState};
use tree::{Call, Coercion, Expr, ExprKind};
use types::PgType;

/// A longer array is appended sooner by a copy than element by element.
const APPENDED_ELEMENTS_MAX: usize = 256;
/// PostgreSQL's limits for an array.
const ARRAY_LENGTH_MAX: usize = (1 << 27) - 1;
const ARRAY_BYTES_MAX: usize = (1 << 30) - 1;

#[derive(Debug, Clone, Copy)]
pub(super) struct Edit {
    pub slot: usize,
    kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    /// The operands are a subscript and an element.
    Put,
    /// Each operand is an element or an array.
    Append,
    /// The operands are texts.
    Concat,
}

impl Edit {
    /// The edit, its operands, and the expression as it reads them.
    pub fn of(expr: &Expr) -> Option<(Edit, Vec<Expr>, Expr)> {
        let (mut rest, mut operands) = (expr.clone(), Vec::new());
        // The binder widens a variable to the type that the function takes, and converts the result back.
        let (calls, coercion) = match &mut rest.kind {
            ExprKind::Cast(inner, coercion) => (inner.as_mut(), *coercion),
            _ => (&mut rest, Coercion::Implicit),
        };
        let kind = Kind::of(calls)?;
        let is_kept = match (element_type(&expr.ty), element_type(&calls.ty)) {
            (Some(own), Some(wide)) => kind != Kind::Concat && keeps_values(own, wide),
            _ => kind == Kind::Concat && matches!(expr.ty, PgType::Text | PgType::Varchar(None)),
        };
        is_kept.then_some(())?;
        let slot = Operands { kind, ty: &expr.ty, coercion, taken: &mut operands }.take(calls)?;
        Some((Edit { slot, kind }, operands, rest))
    }

    /// Tells whether it has changed the slot.
    pub fn apply(self, slots: &mut [Slot], operands: &[ScalarValue]) -> bool {
        let slot = &mut slots[self.slot];
        match (self.kind, operands) {
            (Kind::Put, [subscript, element]) => {
                let (Some(length), Some(Some(subscript @ 1..))) = (slot.length(), integer(subscript)) else {
                    return false;
                };
                // The first element of an empty array decides its lower bound.
                let subscript_max = if length == 0 { 1 } else { ELEMENTS_MAX.max(length as i64) };
                subscript <= subscript_max && slot.put(subscript as usize - 1, std::slice::from_ref(element))
            }
            (Kind::Put, _) => false,
            (Kind::Append, _) => {
                slot.length().zip(elements_of(operands)).is_some_and(|(length, elements)| slot.put(length, &elements))
            }
            (Kind::Concat, _) => {
                let pieces = operands.iter().map(|piece| piece.try_as_str().flatten()).collect::<Option<Vec<_>>>();
                pieces.is_some_and(|pieces| slot.push(&pieces))
            }
        }
    }
}

impl Kind {
    fn of(expr: &Expr) -> Option<Kind> {
        match builtin_call(expr)? {
            ("array_put", [_, _, _]) => Some(Kind::Put),
            ("array_append" | "array_concat", [_, _]) => Some(Kind::Append),
            ("text_concat", [_, _]) if expr.ty == PgType::Text => Some(Kind::Concat),
            _ => None,
        }
    }
}

/// Takes the operands out of the calls of an edit.
struct Operands<'a> {
    kind: Kind,
    /// That of the variable.
    ty: &'a PgType,
    /// How the result is converted to that type.
    coercion: Coercion,
    taken: &'a mut Vec<Expr>,
}

impl Operands<'_> {
    /// Gives the slot that the innermost call begins with.
    fn take(&mut self, calls: &mut Expr) -> Option<usize> {
        let wide = calls.ty.clone();
        let ExprKind::Call(call) = &mut calls.kind else { return None };
        let first = &call.args[0];
        let slot = match &first.kind {
            ExprKind::Parameter(slot) if first.ty == *self.ty => *slot,
            ExprKind::Cast(inner, _) if inner.ty == *self.ty && first.ty == wide => match inner.kind {
                ExprKind::Parameter(slot) => slot,
                _ => return None,
            },
            _ if self.kind != Kind::Put && Kind::of(first) == Some(self.kind) && first.ty == wide => {
                self.take(&mut call.args[0])?
            }
            _ => return None,
        };
        for position in 1..call.args.len() {
            let given = call.args[position].clone();
            let (value, wanted) = match self.kind {
                Kind::Put if position == 1 => (given, None),
                Kind::Concat if given.ty == PgType::Text => (given, None),
                // Only the operator knows how it prints other types.
                Kind::Concat => {
                    let args = vec![Expr::constant(PgType::Text, ""), given];
                    let printed = Call { function: call.function.clone(), args, variadic: false };
                    (Expr::new(PgType::Text, ExprKind::Call(printed)), None)
                }
                _ if given.ty.without_modifiers() == wide.without_modifiers() && self.kind == Kind::Append => {
                    (converted(given, self.ty, self.coercion), Some(&wide))
                }
                _ if given.ty.without_modifiers() == element_type(&wide)?.without_modifiers() => {
                    (converted(given, element_type(self.ty)?, self.coercion), element_type(&wide))
                }
                _ => return None,
            };
            let read = operand(self.taken.len(), &value.ty);
            call.args[position] = converted(read, wanted.unwrap_or(&value.ty), Coercion::Implicit);
            self.taken.push(value);
        }
        Some(slot)
    }
}

/// Checks the value that the evaluator has made for an edit. Functions limit only how much one call adds to an array.
///
/// # Errors
/// `54000` for an array that PostgreSQL would not hold, and `53200` if there is no memory for it and its next copy.
pub(super) fn check_size(value: &ColumnarValue, allowed: Allowance) -> Result<()> {
    let ColumnarValue::Scalar(ScalarValue::List(list)) = value else { return Ok(()) };
    let bytes = array_bytes(list.as_ref());
    if bytes > ARRAY_BYTES_MAX || list.value_length(0) as usize > ARRAY_LENGTH_MAX {
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "array size exceeds the maximum allowed"));
    }
    allowed.run(|| allowance::require(2 * bytes))
}

/// Whether each value of the type `own` stays as it is if it is converted to `wide` and back.
fn keeps_values(own: &PgType, wide: &PgType) -> bool {
    own == wide
        || own.without_modifiers() == *wide
        || matches!(
            (own, wide),
            (PgType::Varchar(_), PgType::Text)
                | (PgType::Text, PgType::Varchar(None))
                | (PgType::Int2, PgType::Int4)
                | (PgType::Int2 | PgType::Int4, PgType::Int8)
        )
}

fn converted(value: Expr, ty: &PgType, coercion: Coercion) -> Expr {
    if value.ty == *ty { value } else { Expr::new(ty.clone(), ExprKind::Cast(Box::new(value), coercion)) }
}

/// An array that is NULL adds nothing.
fn elements_of(operands: &[ScalarValue]) -> Option<Vec<ScalarValue>> {
    let mut elements = Vec::with_capacity(operands.len());
    for value in operands {
        match value {
            ScalarValue::List(list) if list.is_null(0) => {}
            ScalarValue::List(list) => {
                let own = Some(list.value(0)).filter(|own| own.len() <= APPENDED_ELEMENTS_MAX)?;
                for position in 0..own.len() {
                    elements.push(ScalarValue::try_from_array(&own, position).ok()?);
                }
            }
            element => elements.push(element.clone()),
        }
    }
    Some(elements)
}
