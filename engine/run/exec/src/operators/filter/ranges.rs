//! The ranges that a filter's comparisons with constants require of the columns of a scan. Unlike predicates they are exact, so the
//! store need not decode a column that is only compared.

use crate::store::ScanColumn;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use proto::NumberBounds::{Floats, Integers};
use proto::{FilterRange, NumberBounds};
use std::sync::Arc;

/// The filter passes the columns at `output` on, or all.
pub(crate) fn filter_ranges(
    condition: &Arc<dyn PhysicalExpr>,
    columns: &[ScanColumn],
    output: Option<&[usize]>,
) -> Vec<FilterRange> {
    let (mut ranges, mut used) = (Vec::<FilterRange>::new(), Vec::new());
    for part in split_conjunction(condition) {
        let Some((at, bounds)) = compared(part, columns) else {
            used.extend(collect_columns(part).iter().map(|column| columns[column.index()].id));
            continue;
        };
        let (column, is_only_use) = (columns[at].id, output.is_some_and(|output| !output.contains(&at)));
        match ranges.iter_mut().find(|known| known.column == column).map(|known| (&mut known.bounds, bounds)) {
            Some((Integers(min, max), Integers(low, high))) => (*min, *max) = (low.max(*min), high.min(*max)),
            Some((Floats(min, max), Floats(low, high))) => (*min, *max) = (low.max(*min), high.min(*max)),
            Some(_) => used.push(column),
            None => ranges.push(FilterRange { column, bounds, is_only_use }),
        }
    }
    ranges.iter_mut().for_each(|range| range.is_only_use &= !used.contains(&range.column));
    ranges
}

/// The position of the column that `part` compares with a constant, and the values that pass.
fn compared(part: &Arc<dyn PhysicalExpr>, columns: &[ScanColumn]) -> Option<(usize, NumberBounds)> {
    let part = part.downcast_ref::<BinaryExpr>()?;
    let (column, operator, constant) = match part.left().downcast_ref::<Literal>() {
        Some(constant) => (part.right(), part.op().swap()?, constant.value()),
        None => (part.left(), *part.op(), part.right().downcast_ref::<Literal>()?.value()),
    };
    let at = column.downcast_ref::<Column>()?.index();
    let bounds = match *constant {
        _ if *columns[at].field.data_type() != constant.data_type() => None,
        ScalarValue::Int16(value) => integers(operator, value?.into()),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => integers(operator, value?.into()),
        ScalarValue::Int64(value) | ScalarValue::TimestampMicrosecond(value, _) => integers(operator, value?),
        ScalarValue::Decimal128(digits, ..=18, _) => integers(operator, digits?.try_into().ok()?),
        ScalarValue::Float64(value) => floats(operator, value.filter(|value| value.is_finite())?),
        _ => None,
    };
    Some((at, bounds?))
}

fn integers(operator: Operator, value: i64) -> Option<NumberBounds> {
    Some(match operator {
        Operator::Eq => Integers(value, value),
        Operator::Gt => Integers(value.checked_add(1)?, i64::MAX),
        Operator::GtEq => Integers(value, i64::MAX),
        Operator::Lt => Integers(i64::MIN, value.checked_sub(1)?),
        Operator::LtEq => Integers(i64::MIN, value),
        _ => return None,
    })
}

fn floats(operator: Operator, value: f64) -> Option<NumberBounds> {
    Some(match operator {
        Operator::Gt => Floats(value.next_up(), f64::INFINITY),
        Operator::GtEq => Floats(value, f64::INFINITY),
        Operator::Lt => Floats(f64::NEG_INFINITY, value.next_down()),
        Operator::LtEq => Floats(f64::NEG_INFINITY, value),
        _ => return None,
    })
}
