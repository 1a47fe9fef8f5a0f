//! What a comparison tells a scan about a column. The other operand is a constant, or the result of a subquery once that is known.

use super::shards::column;
use arrow::array::Array;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Literal};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use functions::{ScalarKind, physical_call};
use proto::{PredicateKind, Scalar};
use semantics::plans::TreeWalk;
use std::cmp::Ordering;
use std::sync::Arc;

pub fn compared(op: Operator, value: Scalar) -> Option<PredicateKind> {
    let step = |by: i64| match &value {
        Scalar::Int(v) => Scalar::Int(v.saturating_add(by)),
        Scalar::Float(v) => Scalar::Float(if by > 0 { v.next_up() } else { v.next_down() }),
        other => other.clone(),
    };
    Some(match op {
        Operator::Eq => PredicateKind::one_of([value]),
        Operator::Gt => PredicateKind::Range { min: Some(step(1)), max: None },
        Operator::GtEq => PredicateKind::Range { min: Some(value), max: None },
        Operator::Lt => PredicateKind::Range { min: None, max: Some(step(-1)) },
        Operator::LtEq => PredicateKind::Range { min: None, max: Some(value) },
        _ => return None,
    })
}

/// What the terms of an `OR` have in common, given what each says about one value: a key list if all have one, and else the ends of a
/// range that all have.
pub fn united(terms: &[Vec<&PredicateKind>]) -> Option<PredicateKind> {
    let kinds = || terms.iter().map(|term| term.iter().copied());
    if let Some(lists) = kinds().map(|mut own| own.find_map(PredicateKind::keys)).collect::<Option<Vec<_>>>() {
        return Some(PredicateKind::one_of(lists.iter().flat_map(|keys| keys.iter())));
    }
    let [min, max] = [Ordering::Less, Ordering::Greater].map(|outwards| {
        let end = |kind: &PredicateKind| {
            let PredicateKind::Range { min, max } = kind.without_list() else { return None };
            if outwards.is_lt() { min } else { max }
        };
        let ends = kinds().map(|mut own| own.find_map(end)).collect::<Option<Vec<_>>>()?;
        ends.into_iter().reduce(|a, b| if a.partial_cmp(&b) == Some(outwards) { a } else { b })
    });
    (min.is_some() || max.is_some()).then_some(PredicateKind::Range { min, max })
}

/// A literal of exactly the column's type. NULL and NaN say nothing here; a list of nothing but NULL is empty.
pub fn scalar(value: &ScalarValue, ty: &DataType) -> Option<Scalar> {
    let is_nan = |scalar: &Scalar| matches!(scalar, Scalar::Float(v) if v.is_nan());
    is_same_kind(ty, &value.data_type()).then(|| crate::parameter::scalar(value))?.filter(|scalar| !is_nan(scalar))
}

/// Whether values of the second type are compared as those of the column are.
pub fn is_same_kind(column: &DataType, value: &DataType) -> bool {
    match (column, value) {
        (DataType::Timestamp(unit, zone), DataType::Timestamp(other_unit, other_zone)) => {
            unit == other_unit && zone.is_some() == other_zone.is_some()
        }
        (DataType::Utf8, _) => matches!(value, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View),
        _ => column == value,
    }
}

/// The column of `column > (SELECT …)` or `column = ANY (ARRAY(SELECT …))`, and its predicate. `None` also before the subquery has run.
pub fn of_subquery(term: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<(usize, PredicateKind)> {
    if let Some((ScalarKind::CompareAny, args)) = physical_call(term) {
        let [value, array, operator] = args else { return None };
        let is_equality = operator.downcast_ref::<Literal>()?.value().try_as_str()?? == "=";
        let (at, ScalarValue::List(array)) = (column(value).filter(|_| is_equality)?, subquery_value(array)?) else {
            return None;
        };
        let keys = Some(array.value(0)).filter(|keys| is_same_kind(schema.field(at).data_type(), keys.data_type()))?;
        return Some((at, PredicateKind::covering(&keys, usize::MAX)?));
    }
    let comparison = term.downcast_ref::<BinaryExpr>()?;
    let (at, op, value) = match (column(comparison.left()), column(comparison.right())) {
        (Some(at), None) => (at, *comparison.op(), comparison.right()),
        (None, Some(at)) => (at, comparison.op().swap()?, comparison.left()),
        _ => return None,
    };
    Some((at, compared(op, scalar(&subquery_value(value)?, schema.field(at).data_type())?)?))
}

pub(crate) fn has_subquery(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.exists(|part| Ok(part.is::<ScalarSubqueryExpr>())).unwrap_or(false)
}

/// The value of an expression that uses results and no column.
pub(crate) fn subquery_value(expr: &Arc<dyn PhysicalExpr>) -> Option<ScalarValue> {
    if has_subquery(expr) { constant(expr) } else { None }
}

/// The value of an expression that is the same for all rows.
pub(crate) fn constant(expr: &Arc<dyn PhysicalExpr>) -> Option<ScalarValue> {
    if is_volatile(expr) || !collect_columns(expr).is_empty() {
        return None;
    }
    let row = proto::batch_of(Arc::new(Schema::empty()), vec![], 1).ok()?;
    ScalarValue::try_from_array(&expr.evaluate(&row).ok()?.into_array(1).ok()?, 0).ok()
}
