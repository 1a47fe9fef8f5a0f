//! Calls that read joined tables, taken apart so that partials store only what is about the source.
//!
//! All rows of a partial meet the same joined rows. So over one such pair, `sum(kwh * price)` is `sum(kwh) * price`, and `sum(price)`
//! is `count(*) * price`. These are states like any others, and merge as those do.

use super::grouping::{inputs, is_of_source, reads_source};
use aggregates::{Kind, Property};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::DFSchema;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, lit, when};
use functions::ScalarKind;
use functions::scalar::cast_to;
use functions::types::NUMERIC;
use semantics::continuous::States;

/// The FILTER of a call.
pub(super) struct SplitFilter {
    of_source: Option<Expr>,
    /// The conditions that need the joins.
    pub rest: Vec<Expr>,
}

impl SplitFilter {
    pub fn of(call: &AggregateFunction) -> SplitFilter {
        let conditions = call.params.filter.as_deref().map(split_conjunction).unwrap_or_default();
        let (of_source, rest): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().cloned().partition(is_of_source);
        SplitFilter { of_source: conjunction(of_source), rest }
    }

    /// A call over the source's rows that may pass the filter.
    pub fn stored(&self, kind: Kind, argument: Expr) -> Expr {
        let function = kind.function();
        let filter = self.of_source.clone().map(Box::new);
        Expr::AggregateFunction(AggregateFunction::new_udf(function, vec![argument], false, filter, Vec::new(), None))
    }

    fn rows_count(&self) -> Expr {
        self.stored(Kind::Count, lit(1_i64))
    }

    /// Whether any row of a joined partial passes.
    fn has_rows(&self) -> Expr {
        self.rest.iter().cloned().fold(self.rows_count().gt(lit(0_i64)), Expr::and)
    }
}

/// As `StoredCall::Nested`. `None` if the call needs single rows.
pub(super) fn over_partials(call: &AggregateFunction, schema: &DFSchema) -> Option<AggregateFunction> {
    let filter = SplitFilter::of(call);
    if filter.rest.iter().any(reads_source) {
        return None;
    }
    if (call.params.distinct || Kind::of(&call.func).has(Property::Idempotent)) && !inputs(call).any(reads_source) {
        let mut once = call.clone();
        once.params.filter = Some(Box::new(filter.has_rows()));
        return Some(once);
    }
    let states = States::of(&Expr::AggregateFunction(call.clone()), schema).ok()?;
    let derived = states.calls.iter().map(|state| when(filter.has_rows(), of_pair(state, &filter, schema)?).end().ok());
    match states.merged(derived.collect::<Option<_>>()?, false) {
        Expr::AggregateFunction(merging) => Some(merging),
        _ => None,
    }
}

/// The value of a state over the rows of one partial, joined with one row.
fn of_pair(state: &Expr, filter: &SplitFilter, schema: &DFSchema) -> Option<Expr> {
    let Expr::AggregateFunction(call) = state else { return None };
    let argument = call.params.args.first()?;
    match Kind::of(&call.func) {
        kind @ (Kind::Min | Kind::Max) if is_of_source(argument) => Some(filter.stored(kind, argument.clone())),
        Kind::First | Kind::Last if !reads_source(argument) => Some(argument.clone()),
        Kind::Count => {
            let Product { of_source, others } = Product::of(argument, schema)?;
            let count = filter.stored(Kind::Count, of_source.unwrap_or_else(|| lit(1_i64)));
            match conjunction(others.into_iter().map(Expr::is_not_null)) {
                Some(are_known) => when(are_known, count).end().ok(),
                None => Some(count),
            }
        }
        Kind::Sum => {
            let Product { of_source, others } = Product::of(argument, schema)?;
            let total = match of_source {
                Some(factor) => {
                    let own = factor.get_type(schema).ok()?;
                    let wide = if own.is_floating() { DataType::Float64 } else { own.clone() };
                    filter.stored(Kind::Sum, cast_to(factor, &own, call.func.coerce_types(&[wide]).ok()?.first()?))
                }
                None => filter.rows_count(),
            };
            let ty = state.get_type(schema).ok().filter(|ty| ty.is_numeric() || *ty == NUMERIC)?;
            let product = others.into_iter().try_fold(total, |product, factor| times(product, factor, &ty, schema))?;
            converted(product, &ty, schema)
        }
        _ => None,
    }
}

/// An expression as its factors, of which at most one reads the source.
struct Product {
    of_source: Option<Expr>,
    others: Vec<Expr>,
}

impl Product {
    fn of(expr: &Expr, schema: &DFSchema) -> Option<Product> {
        let of_both = |left: &Expr, right: &Expr| {
            let (left, right) = (Product::of(left, schema)?, Product::of(right, schema)?);
            if left.of_source.is_some() && right.of_source.is_some() {
                return None;
            }
            Some(Product {
                of_source: left.of_source.or(right.of_source),
                others: [left.others, right.others].concat(),
            })
        };
        let of_widened = |inner: &Expr| {
            let (from, to) = (inner.get_type(schema).ok()?, expr.get_type(schema).ok()?);
            if is_widening(&from, &to) { Product::of(inner, schema) } else { None }
        };
        match expr {
            _ if !reads_source(expr) => Some(Product { of_source: None, others: vec![expr.clone()] }),
            _ if is_of_source(expr) => Some(Product { of_source: Some(expr.clone()), others: Vec::new() }),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Multiply, right }) => of_both(left, right),
            Expr::Cast(cast) => of_widened(&cast.expr),
            Expr::ScalarFunction(call) => match (ScalarKind::of(&call.func), &call.args[..]) {
                (ScalarKind::IntMul | ScalarKind::FloatMul | ScalarKind::NumericMul, [left, right]) => {
                    of_both(left, right)
                }
                (
                    ScalarKind::CastInt8 | ScalarKind::CastFloat8 | ScalarKind::CastDecimal | ScalarKind::CastNumeric,
                    [inner, ..],
                ) => of_widened(inner),
                _ => None,
            },
            _ => None,
        }
    }
}

/// Whether a cast keeps the value and the scale of a number.
fn is_widening(from: &DataType, to: &DataType) -> bool {
    match to {
        DataType::Float64 => from.is_integer() || from.is_floating(),
        DataType::Int32 => *from == DataType::Int16,
        DataType::Int64 | DataType::Decimal128(_, 0) => from.is_integer(),
        _ => *to == NUMERIC && (from.is_integer() || matches!(from, DataType::Decimal128(..))),
    }
}

/// A product with room for a sum of the type `ty`.
fn times(left: Expr, right: Expr, ty: &DataType, schema: &DFSchema) -> Option<Expr> {
    let function = match ty {
        DataType::Int64 => "int_mul",
        DataType::Float64 => "float_mul",
        DataType::Decimal128(..) => {
            let widest = |factor: Expr| {
                let scale = if let DataType::Decimal128(_, scale) = factor.get_type(schema).ok()? { scale } else { 0 };
                converted(factor, &DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale), schema)
            };
            return Some(widest(left)? * widest(right)?);
        }
        _ => return Some(functions::call("numeric_mul", vec![left, right])),
    };
    Some(functions::call(function, vec![converted(left, ty, schema)?, converted(right, ty, schema)?]))
}

fn converted(number: Expr, to: &DataType, schema: &DFSchema) -> Option<Expr> {
    let from = number.get_type(schema).ok()?;
    Some(cast_to(number, &from, to))
}
