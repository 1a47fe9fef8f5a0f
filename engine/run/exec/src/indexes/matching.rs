//! Finds the expression of an index in a plan. Both were lowered by the same code, so they are compared step by step. A step that
//! is not known here equals nothing.

use crate::conditions::Expr;
use crate::store::ScanColumn;
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, IsNotNullExpr, IsNullExpr, LikeExpr, Literal, NegativeExpr, NotExpr,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::{ScalarKind, physical_call};
use lowering::lazy::original;
use proto::ColumnId;
use types::PG_TYPE;

/// What the columns of an expression stand for.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub columns: &'a [ScanColumn],
    /// The types that the expression expects, even if the scan has since been asked for dictionaries.
    pub schema: &'a Schema,
}

impl<'a> Inputs<'a> {
    /// `None` unless `expr` is a column.
    pub(super) fn column(self, expr: &Expr) -> Option<(ColumnId, &'a Field)> {
        let at = expr.downcast_ref::<Column>()?.index();
        Some((self.columns.get(at)?.id, self.schema.fields().get(at)?.as_ref()))
    }

    /// `value` without the outer steps that change no value.
    pub(super) fn bare(self, value: &Expr) -> &Expr {
        use ScalarKind::{CanonicalForm, ColumnType, Identity, NumericKey};
        let value = original(value);
        if let Some((CanonicalForm | ColumnType | Identity | NumericKey, [inner, ..])) = physical_call(value) {
            return self.bare(inner);
        }
        let widens = |cast: &&CastExpr| cast.expr().data_type(self.schema).is_ok_and(|ty| holds(cast.cast_type(), &ty));
        value.downcast_ref::<CastExpr>().filter(widens).map_or(value, |cast| self.bare(cast.expr()))
    }

    /// Whether `own`, which reads these inputs, has the value of `other` in each row of a scan.
    pub(super) fn is_same(self, own: &Expr, other: &Expr, scanned: Inputs<'_>) -> bool {
        let (own, other) = (original(own), original(other));
        if let Some((id, field)) = scanned.column(other) {
            // The optimizer drops the `coalesce` around a column without NULLs.
            let own = coalesced(own).filter(|_| !field.is_nullable()).map_or(own, |(first, _)| first);
            return self.column(own).is_some_and(|(own_id, own_field)| own_id == id && is_same_type(own_field, field));
        }
        let (own_operands, operands) = (own.children(), other.children());
        is_same_step(own, other)
            && own_operands.len() == operands.len()
            && own_operands.into_iter().zip(operands).all(|(own, other)| self.is_same(own, other, scanned))
    }
}

/// The operands of `coalesce(column, default)`, which has become a `CASE`.
pub(super) fn coalesced(expr: &Expr) -> Option<(&Expr, &Expr)> {
    let case = original(expr).downcast_ref::<CaseExpr>().filter(|case| case.expr().is_none())?;
    let [(test, known)] = case.when_then_expr() else { return None };
    let tested = test.downcast_ref::<IsNotNullExpr>()?.arg();
    (tested == known).then_some((known, case.else_expr()?))
}

/// Whether constants of the second type can be looked up among values of the first.
pub(super) fn are_alike(values: &DataType, constant: &DataType) -> bool {
    crate::fragment::comparisons::is_same_kind(values, constant)
        || [DataType::is_signed_integer, DataType::is_floating, is_numeric].iter().any(|is| is(values) && is(constant))
}

pub(super) fn is_numeric(ty: &DataType) -> bool {
    matches!(ty, DataType::Decimal128(..) | DataType::Decimal256(..) | DataType::BinaryView)
}

/// Whether a cast to `wide` changes no value of the type `narrow`, and keeps its kind.
fn holds(wide: &DataType, narrow: &DataType) -> bool {
    use DataType::{Decimal128, Decimal256, Float32, Float64, Int16, Int32, Int64};
    match (narrow, wide) {
        (Decimal128(_, scale), Decimal128(_, more) | Decimal256(_, more)) => scale <= more,
        (Int16, Int32) | (Int16 | Int32, Int64) | (Float32, Float64) => true,
        _ => narrow == wide,
    }
}

fn is_same_type(a: &Field, b: &Field) -> bool {
    a.data_type().equals_datatype(b.data_type()) && a.metadata().get(PG_TYPE) == b.metadata().get(PG_TYPE)
}

/// Whether two expressions do the same with their operands.
fn is_same_step(a: &Expr, b: &Expr) -> bool {
    fn both<T: PhysicalExpr>(a: &Expr, b: &Expr, agree: impl Fn(&T, &T) -> bool) -> bool {
        a.downcast_ref::<T>().zip(b.downcast_ref::<T>()).is_some_and(|(a, b)| agree(a, b))
    }
    let field = |constant: &Literal| constant.return_field(&Schema::empty()).ok();
    let shape = |case: &CaseExpr| (case.expr().is_some(), case.else_expr().is_some());
    both::<ScalarFunctionExpr>(a, b, |a, b| a.fun() == b.fun() && a.return_type() == b.return_type())
        || both::<Literal>(a, b, |a, b| {
            a.value() == b.value() && field(a).zip(field(b)).is_some_and(|(a, b)| is_same_type(&a, &b))
        })
        || both::<BinaryExpr>(a, b, |a, b| a.op() == b.op())
        || both::<CastExpr>(a, b, |a, b| a.cast_type() == b.cast_type())
        || both::<CaseExpr>(a, b, |a, b| shape(a) == shape(b))
        || both::<LikeExpr>(a, b, |a, b| (a.negated(), a.case_insensitive()) == (b.negated(), b.case_insensitive()))
        || both::<IsNullExpr>(a, b, |_, _| true)
        || both::<IsNotNullExpr>(a, b, |_, _| true)
        || both::<NotExpr>(a, b, |_, _| true)
        || both::<NegativeExpr>(a, b, |_, _| true)
}
