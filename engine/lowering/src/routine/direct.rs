//! Arithmetic, comparisons and logic on single values, without Arrow's arrays. Loops spend their time here.
//!
//! It reports no errors. Where a result is out of the ordinary it gives up, and the evaluator decides. These operations have no
//! effects, so they may be computed twice.

use super::part::{Part, builtin_call, integer};
use super::slot::Slot;
use arrow::array::Array;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use tree::{Comparison, Constant, Expr, ExprKind, Test};
use types::PgType;

/// Deeper expressions are left to the evaluator, which makes room on the stack.
const DEPTH_MAX: usize = 50;

/// The most decimal places that 128 bits hold.
const SCALE_MAX: u16 = 38;

/// Longer texts are left to the evaluator, which applies the limits of memory.
const JOINED_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub(super) enum Direct {
    /// A slot of any type.
    Copy(usize),
    Text(String),
    /// Texts and integers, as one text.
    Joined(Vec<Direct>),
    /// A part of any type, with its keys.
    Part(Part, Vec<Direct>),
    Computed(Node, Kind),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Bool,
    Int2,
    Int4,
    Int8,
    Float8,
    /// Without modifiers.
    Numeric,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Value {
    Null,
    Bool(bool),
    Integer(i64),
    Float(f64),
    /// Digits and scale.
    Decimal(i128, u16),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

#[derive(Debug)]
pub(super) enum Node {
    Constant(Value),
    Slot(usize),
    /// A field of the record in a slot.
    Field(usize, usize),
    Part(Box<Direct>),
    /// The integer that a text spells.
    Parsed(Box<Direct>, Kind),
    /// Of an exact number, to another number.
    Cast(Box<Node>, Kind),
    Arithmetic(Box<[Node; 2]>, Operator, Kind),
    Compare(Box<[Node; 2]>, Comparison),
    /// AND or OR, with the value that decides it.
    Logic(Vec<Node>, bool),
    Not(Box<Node>),
    Is(Box<Node>, Value),
    /// Conditions with their results, and the result if none holds.
    Case(Vec<(Node, Node)>, Box<Node>),
    Coalesce(Vec<Node>),
    /// `greatest` or `least`, with how a value compares to one that it beats.
    Extreme(Vec<Node>, Comparison),
    Abs(Box<Node>, Kind),
}

impl Direct {
    pub fn of(expr: &Expr) -> Option<Direct> {
        Direct::at_depth(expr, 0)
    }

    fn at_depth(expr: &Expr, depth: usize) -> Option<Direct> {
        let joined = |pieces: &[Expr]| {
            let piece = |piece: &Expr| match piece.ty {
                PgType::Text | PgType::Varchar(_) | PgType::Int4 | PgType::Int8 => Direct::at_depth(piece, depth + 1),
                _ => None,
            };
            pieces.iter().map(piece).collect::<Option<Vec<_>>>().map(Direct::Joined)
        };
        let is_text = matches!(expr.ty, PgType::Text | PgType::Varchar(None));
        match (&expr.kind, Part::of(expr)) {
            _ if depth >= DEPTH_MAX => None,
            (ExprKind::Parameter(slot), _) => Some(Direct::Copy(*slot)),
            (ExprKind::Constant(Constant::Text(text)), _) if expr.ty == PgType::Text => {
                Some(Direct::Text(text.clone()))
            }
            (_, Some((part, keys))) => {
                let keys = keys.into_iter().map(|key| Direct::at_depth(key, depth + 1));
                Some(Direct::Part(part, keys.collect::<Option<_>>()?))
            }
            (ExprKind::Cast(value, _), _) if is_text => joined(std::slice::from_ref(value.as_ref())),
            _ if is_text => joined(builtin_call(expr).filter(|(name, _)| *name == "text_concat")?.1),
            _ => Some(Direct::Computed(Node::of(expr, depth)?, Kind::of(&expr.ty)?)),
        }
    }

    /// `None` if it gives up, or if a slot differs from row to row.
    pub fn value(&self, slots: &[Slot]) -> Option<ColumnarValue> {
        let (value, kind) = match self {
            Direct::Copy(slot) => return slots[*slot].whole().ok().cloned(),
            Direct::Text(text) => return Some(ColumnarValue::Scalar(ScalarValue::Utf8(Some(text.clone())))),
            Direct::Joined(pieces) => return joined(pieces, slots).map(ColumnarValue::Scalar),
            Direct::Part(part, keys) => {
                return part.read(slots, keys.iter().map(|key| scalar(key.value(slots)?))).map(ColumnarValue::Scalar);
            }
            Direct::Computed(node, kind) => (node.value(slots)?, kind),
        };
        let integer = if let Value::Integer(value) = value { Some(value) } else { None };
        Some(ColumnarValue::Scalar(match kind {
            Kind::Bool => ScalarValue::Boolean(if let Value::Bool(value) = value { Some(value) } else { None }),
            Kind::Int2 => ScalarValue::Int16(integer.map(|value| value as i16)),
            Kind::Int4 => ScalarValue::Int32(integer.map(|value| value as i32)),
            Kind::Int8 => ScalarValue::Int64(integer),
            Kind::Float8 => ScalarValue::Float64(if let Value::Float(value) = value { Some(value) } else { None }),
            Kind::Numeric => ScalarValue::BinaryView(match value {
                Value::Decimal(digits, scale) => {
                    let mut bytes = Vec::new();
                    numeric_bytes::write(digits, scale, &mut bytes);
                    Some(bytes)
                }
                _ => None,
            }),
        }))
    }
}

fn joined(pieces: &[Direct], slots: &[Slot]) -> Option<ScalarValue> {
    let mut whole = Some(String::new());
    for piece in pieces {
        let piece = match scalar(piece.value(slots)?)? {
            ScalarValue::Utf8(text) => text,
            other => integer(&other)?.map(|number| number.to_string()),
        };
        whole = match whole.zip(piece) {
            Some((text, piece)) if text.len() + piece.len() > JOINED_BYTES_MAX => return None,
            both => both.map(|(text, piece)| text + piece.as_str()),
        };
    }
    Some(ScalarValue::Utf8(whole))
}

/// The value, unless it differs from row to row.
pub(super) fn scalar(value: ColumnarValue) -> Option<ScalarValue> {
    if let ColumnarValue::Scalar(value) = value { Some(value) } else { None }
}

impl Kind {
    fn of(ty: &PgType) -> Option<Kind> {
        Some(match ty {
            PgType::Bool => Kind::Bool,
            PgType::Int2 => Kind::Int2,
            PgType::Int4 => Kind::Int4,
            PgType::Int8 => Kind::Int8,
            PgType::Float8 => Kind::Float8,
            PgType::Numeric(None) => Kind::Numeric,
            _ => return None,
        })
    }

    /// An integer as a value of this kind, if it fits.
    fn fitted(self, value: i64) -> Option<Value> {
        match self {
            Kind::Int2 => i16::try_from(value).ok().map(|_| Value::Integer(value)),
            Kind::Int4 => i32::try_from(value).ok().map(|_| Value::Integer(value)),
            Kind::Int8 => Some(Value::Integer(value)),
            Kind::Float8 => Some(Value::Float(value as f64)),
            Kind::Numeric => Some(Value::Decimal(value.into(), 0)),
            Kind::Bool => None,
        }
    }

    /// The same for a decimal.
    fn rounded(self, digits: i128, scale: u16) -> Option<Value> {
        let unit = 10_i128.checked_pow(scale.into())?;
        match self {
            Kind::Numeric => Some(Value::Decimal(digits, scale)),
            // The quotient of two exact floats is rounded correctly.
            Kind::Float8 => {
                (digits.unsigned_abs() < 1 << 53 && scale <= 22).then(|| Value::Float(digits as f64 / unit as f64))
            }
            _ => self.fitted(i64::try_from(digits.checked_add(digits.signum() * (unit / 2))? / unit).ok()?),
        }
    }
}

impl Value {
    fn of(value: &ScalarValue) -> Option<Value> {
        let value = match *value {
            ScalarValue::Boolean(value) => value.map(Value::Bool),
            ScalarValue::Int16(value) => value.map(|value| Value::Integer(value.into())),
            ScalarValue::Int32(value) => value.map(|value| Value::Integer(value.into())),
            ScalarValue::Int64(value) => value.map(Value::Integer),
            ScalarValue::Float64(value) => value.map(Value::Float),
            ScalarValue::BinaryView(None) => None,
            ScalarValue::BinaryView(Some(ref bytes)) => {
                let (digits, scale) = numeric_bytes::read(bytes)?;
                Some(Value::Decimal(digits, scale))
            }
            _ => return None,
        };
        Some(value.unwrap_or(Value::Null))
    }
}

impl Node {
    fn of(expr: &Expr, depth: usize) -> Option<Node> {
        let kind = Kind::of(&expr.ty).filter(|_| depth < DEPTH_MAX)?;
        let part = |part: &Expr| Node::of(part, depth + 1);
        let parts = |parts: &[Expr]| parts.iter().map(part).collect::<Option<Vec<_>>>();
        let result = |own: &Expr| part(own).filter(|_| own.ty == expr.ty);
        let results = |all: &[Expr]| all.iter().map(result).collect::<Option<Vec<_>>>();
        let is_integer = matches!(kind, Kind::Int2 | Kind::Int4 | Kind::Int8);
        match builtin_call(expr) {
            _ if Part::of(expr).is_some() => return Some(Node::Part(Box::new(Direct::at_depth(expr, depth)?))),
            Some(("coalesce", args)) => return results(args).map(Node::Coalesce),
            Some(("greatest", args)) => return Some(Node::Extreme(results(args)?, Comparison::Gt)),
            Some(("least", args)) => return Some(Node::Extreme(results(args)?, Comparison::Lt)),
            Some(("abs", [value])) => return Some(Node::Abs(Box::new(result(value)?), kind)),
            _ => {}
        }
        Some(match &expr.kind {
            ExprKind::Parameter(slot) => Node::Slot(*slot),
            ExprKind::Field(record, position) => match record.kind {
                ExprKind::Parameter(slot) => Node::Field(slot, *position),
                _ => return None,
            },
            ExprKind::Constant(Constant::Null) => Node::Constant(Value::Null),
            ExprKind::Constant(Constant::Bool(value)) => Node::Constant(Value::Bool(*value)),
            ExprKind::Constant(Constant::Integer(value)) => Node::Constant(kind.fitted(*value)?),
            ExprKind::Constant(Constant::Text(text)) if kind == Kind::Float8 => float(text)?,
            ExprKind::Constant(Constant::Text(text)) if kind == Kind::Numeric => decimal(text)?,
            ExprKind::Cast(value, _) => match (&value.ty, &value.kind) {
                (PgType::Numeric(_), ExprKind::Constant(Constant::Text(text))) if kind == Kind::Float8 => float(text)?,
                (PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Numeric(None), _) if kind != Kind::Bool => {
                    Node::Cast(Box::new(part(value)?), kind)
                }
                (PgType::Text, _) if is_integer => Node::Parsed(Box::new(Direct::at_depth(value, depth + 1)?), kind),
                _ => return None,
            },
            ExprKind::Call(call) => {
                let operator = match call.function.implementation {
                    "int_add" | "float_add" | "numeric_add" => Operator::Add,
                    "int_sub" | "float_sub" | "numeric_sub" => Operator::Subtract,
                    "int_mul" | "float_mul" | "numeric_mul" => Operator::Multiply,
                    "int_div" | "float_div" => Operator::Divide,
                    "int_mod" => Operator::Remainder,
                    _ => return None,
                };
                Node::Arithmetic(Box::new(parts(&call.args)?.try_into().ok()?), operator, kind)
            }
            ExprKind::Compare { left, op, right } => Node::Compare(Box::new([part(left)?, part(right)?]), *op),
            ExprKind::And(all) => Node::Logic(parts(all)?, false),
            ExprKind::Or(all) => Node::Logic(parts(all)?, true),
            ExprKind::Case(case) if case.operand.is_none() => {
                let branches = case.branches.iter().map(|(condition, then)| Some((part(condition)?, result(then)?)));
                let otherwise = case.otherwise.as_ref().map_or(Some(Node::Constant(Value::Null)), result)?;
                Node::Case(branches.collect::<Option<_>>()?, Box::new(otherwise))
            }
            ExprKind::Not(value) => Node::Not(Box::new(part(value)?)),
            ExprKind::Is { value, test, negated } => {
                let wanted = if *test == Test::Null { Value::Null } else { Value::Bool(*test == Test::True) };
                let test = Node::Is(Box::new(part(value)?), wanted);
                if *negated { Node::Not(Box::new(test)) } else { test }
            }
            _ => return None,
        })
    }

    fn value(&self, slots: &[Slot]) -> Option<Value> {
        match self {
            Node::Constant(value) => Some(*value),
            Node::Slot(slot) => Value::of(slots[*slot].scalar()?),
            Node::Field(slot, position) => match slots[*slot].scalar()? {
                ScalarValue::Struct(record) if record.is_null(0) => Some(Value::Null),
                ScalarValue::Struct(record) => {
                    Value::of(&ScalarValue::try_from_array(record.columns().get(*position)?, 0).ok()?)
                }
                _ => None,
            },
            Node::Part(part) => Value::of(&scalar(part.value(slots)?)?),
            Node::Parsed(text, kind) => match scalar(text.value(slots)?)?.try_as_str()? {
                Some(text) => kind.fitted(text.parse().ok()?),
                None => Some(Value::Null),
            },
            Node::Cast(value, kind) => match value.value(slots)? {
                Value::Integer(value) => kind.fitted(value),
                Value::Decimal(digits, scale) => kind.rounded(digits, scale),
                null => Some(null),
            },
            Node::Arithmetic(sides, operator, kind) => match (sides[0].value(slots)?, sides[1].value(slots)?) {
                (Value::Integer(left), Value::Integer(right)) => kind.fitted(integers(left, *operator, right)?),
                (Value::Float(left), Value::Float(right)) => floats(left, *operator, right).map(Value::Float),
                (Value::Decimal(a, a_scale), Value::Decimal(b, b_scale)) => {
                    decimals((a, a_scale), *operator, (b, b_scale))
                }
                (Value::Null, _) | (_, Value::Null) => Some(Value::Null),
                _ => None,
            },
            Node::Compare(sides, op) => compared(sides[0].value(slots)?, *op, sides[1].value(slots)?),
            Node::Logic(parts, decisive) => {
                let mut result = Value::Bool(!decisive);
                for part in parts {
                    match part.value(slots)? {
                        Value::Bool(value) if value == *decisive => return Some(Value::Bool(value)),
                        Value::Null => result = Value::Null,
                        _ => {}
                    }
                }
                Some(result)
            }
            Node::Not(value) => {
                Some(if let Value::Bool(value) = value.value(slots)? { Value::Bool(!value) } else { Value::Null })
            }
            Node::Is(value, wanted) => Some(Value::Bool(value.value(slots)? == *wanted)),
            Node::Case(branches, otherwise) => {
                for (condition, then) in branches {
                    if condition.value(slots)? == Value::Bool(true) {
                        return then.value(slots);
                    }
                }
                otherwise.value(slots)
            }
            Node::Coalesce(all) => all
                .iter()
                .map(|own| own.value(slots))
                .find(|own| *own != Some(Value::Null))
                .unwrap_or(Some(Value::Null)),
            Node::Extreme(all, beats) => {
                all.iter().try_fold(Value::Null, |best, own| extreme(best, own.value(slots)?, *beats))
            }
            Node::Abs(value, kind) => match value.value(slots)? {
                Value::Integer(value) => kind.fitted(value.checked_abs()?),
                Value::Float(value) => Some(Value::Float(value.abs())),
                Value::Decimal(digits, scale) => Some(Value::Decimal(digits.checked_abs()?, scale)),
                null => Some(null),
            },
        }
    }
}

fn float(text: &str) -> Option<Node> {
    let is_zero = text.bytes().all(|byte| matches!(byte, b'0' | b'.'));
    text.parse::<f64>()
        .ok()
        .filter(|value| is_zero || value.is_normal())
        .map(|value| Node::Constant(Value::Float(value)))
}

fn decimal(text: &str) -> Option<Node> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = format!("{whole}{fraction}").parse().ok()?;
    Some(Node::Constant(Value::Decimal(
        digits,
        u16::try_from(fraction.len()).ok().filter(|scale| *scale <= SCALE_MAX)?,
    )))
}

/// The digits of both at the larger scale, and that scale.
fn aligned(left: (i128, u16), right: (i128, u16)) -> Option<(i128, i128, u16)> {
    let scale = left.1.max(right.1);
    let digits = |(digits, own): (i128, u16)| digits.checked_mul(10_i128.checked_pow((scale - own).into())?);
    Some((digits(left)?, digits(right)?, scale))
}

fn decimals(left: (i128, u16), operator: Operator, right: (i128, u16)) -> Option<Value> {
    let (digits, scale) = match operator {
        Operator::Add => {
            aligned(left, right).and_then(|(left, right, scale)| Some((left.checked_add(right)?, scale)))?
        }
        Operator::Subtract => {
            aligned(left, right).and_then(|(left, right, scale)| Some((left.checked_sub(right)?, scale)))?
        }
        Operator::Multiply => (left.0.checked_mul(right.0)?, left.1.checked_add(right.1)?),
        Operator::Divide | Operator::Remainder => return None,
    };
    (scale <= SCALE_MAX).then_some(Value::Decimal(digits, scale))
}

fn integers(left: i64, operator: Operator, right: i64) -> Option<i64> {
    match operator {
        Operator::Add => left.checked_add(right),
        Operator::Subtract => left.checked_sub(right),
        Operator::Multiply => left.checked_mul(right),
        Operator::Divide => left.checked_div(right),
        Operator::Remainder => left.checked_rem(right),
    }
}

fn floats(left: f64, operator: Operator, right: f64) -> Option<f64> {
    let (result, may_underflow) = match operator {
        Operator::Add => (left + right, false),
        Operator::Subtract => (left - right, false),
        Operator::Multiply => (left * right, left != 0.0 && right != 0.0),
        Operator::Divide => (left / right, left != 0.0),
        Operator::Remainder => return None,
    };
    (result.is_finite() && (result != 0.0 || !may_underflow)).then_some(result)
}

/// Of equal values the first one counts.
fn extreme(best: Value, next: Value, beats: Comparison) -> Option<Value> {
    Some(if best == Value::Null || compared(next, beats, best)? == Value::Bool(true) { next } else { best })
}

fn compared(left: Value, op: Comparison, right: Value) -> Option<Value> {
    let order = match (left, right, op) {
        (Value::Integer(left), Value::Integer(right), _) => left.cmp(&right),
        (Value::Float(left), Value::Float(right), _) => left.partial_cmp(&right)?,
        (Value::Decimal(left, left_scale), Value::Decimal(right, right_scale), _) => {
            let (left, right, _) = aligned((left, left_scale), (right, right_scale))?;
            left.cmp(&right)
        }
        (Value::Bool(left), Value::Bool(right), _) => left.cmp(&right),
        (_, _, Comparison::Distinct | Comparison::NotDistinct) => (left == Value::Null).cmp(&(right == Value::Null)),
        _ => return Some(Value::Null),
    };
    Some(Value::Bool(match op {
        Comparison::Eq | Comparison::NotDistinct => order.is_eq(),
        Comparison::NotEq | Comparison::Distinct => order.is_ne(),
        Comparison::Lt => order.is_lt(),
        Comparison::LtEq => order.is_le(),
        Comparison::Gt => order.is_gt(),
        Comparison::GtEq => order.is_ge(),
    }))
}
