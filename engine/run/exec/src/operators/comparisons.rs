//! Comparisons of a column with a constant, in vector instructions. Arrow's own are compiled for the oldest processors.

use arrow::array::{Array, AsArray, BinaryViewArray, BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, LikeExpr, Literal};
use functions::{ScalarKind, physical_call};
use kernels::{Kernels, texts};
use lowering::lazy;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// Replaces the comparisons that `AND` and `OR` combine into `condition`.
pub(super) fn vectorized(condition: &Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr> {
    match lazy::original(condition).downcast_ref::<BinaryExpr>() {
        Some(both) if matches!(both.op(), Operator::And | Operator::Or) => {
            let sides = vec![vectorized(both.left()), vectorized(both.right())];
            Arc::clone(condition).with_new_children(sides).expect("it has two sides")
        }
        Some(one) if (one.left().is::<Column>() || below_key(one.left()).is_some()) && one.right().is::<Literal>() => {
            Arc::new(Comparison(Arc::clone(lazy::original(condition))))
        }
        None if condition.is::<LikeExpr>() => Arc::new(Comparison(Arc::clone(condition))),
        _ => Arc::clone(condition),
    }
}

/// It holds a binary operator or a `LIKE`.
#[derive(Debug)]
struct Comparison(Arc<dyn PhysicalExpr>);

functions::identified_by!(Comparison, |it| &it.0);

/// `None` if there is no kernel for it.
fn compare(column: &dyn Array, operator: Operator, constant: &ScalarValue) -> Option<BooleanArray> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    // A NaN is above all numbers, and lies in every range of a kernel. So the kernels only look upwards.
    let (is_strict, is_negated) = match operator {
        _ if *column.data_type() != constant.data_type() => return None,
        Eq | GtEq => (false, false),
        NotEq | Lt => (false, true),
        Gt => (true, false),
        LtEq => (true, true),
        _ => return None,
    };
    let (is_point, data, rows) = (matches!(operator, Eq | NotEq), column.to_data(), column.len());
    let words = match *constant {
        ScalarValue::Utf8(Some(ref value)) if is_point => texts::equal(column.as_string(), value),
        ScalarValue::Int16(Some(value)) => {
            let (min, max) = (value.checked_add(is_strict.into())?, if is_point { value } else { i16::MAX });
            Kernels::best().between_i16(&data.buffer(0)[..rows], min, max)
        }
        ScalarValue::Int32(Some(value)) | ScalarValue::Date32(Some(value)) => {
            let (min, max) = (value.checked_add(is_strict.into())?, if is_point { value } else { i32::MAX });
            Kernels::best().between_i32(&data.buffer(0)[..rows], min, max)
        }
        ScalarValue::Int64(Some(value)) | ScalarValue::TimestampMicrosecond(Some(value), _) => {
            let (min, max) = (value.checked_add(is_strict.into())?, if is_point { value } else { i64::MAX });
            Kernels::best().between_i64(&data.buffer(0)[..rows], min, max)
        }
        ScalarValue::Float64(Some(value)) if value.is_finite() && !is_point => {
            let min = if is_strict { value.next_up() } else { value };
            Kernels::best().between_f64(&data.buffer(0)[..rows], min, f64::INFINITY)
        }
        _ => return None,
    };
    let within = BooleanBuffer::new(words.into(), 0, rows);
    Some(BooleanArray::new(if is_negated { !&within } else { within }, column.nulls().cloned()))
}

/// The column of which `expr` is the numeric key.
pub(super) fn below_key(expr: &Arc<dyn PhysicalExpr>) -> Option<&Column> {
    let (ScalarKind::NumericKey, [value, ..]) = physical_call(expr)? else { return None };
    value.downcast_ref::<Column>()
}

/// Numerics need no key here: those that equal the constant lie between its bytes with the least and with the greatest scale.
pub(super) fn compare_numerics(
    column: &BinaryViewArray,
    operator: Operator,
    constant: &ScalarValue,
) -> Option<BooleanArray> {
    let ScalarValue::BinaryView(Some(bytes)) = constant else { return None };
    let (value, _) = bytes.split_last_chunk::<2>()?;
    if bytes.len() > 12 || !column.data_buffers().is_empty() {
        return compare_long_numerics(column, operator, value);
    }
    let padded = |rest: u8| u128::from_be_bytes(std::array::from_fn(|at| value.get(at).copied().unwrap_or(rest)));
    let (min, max) = match operator {
        Operator::Eq | Operator::NotEq => (padded(0), padded(0xff)),
        Operator::GtEq | Operator::Lt => (padded(0), u128::MAX),
        Operator::LtEq | Operator::Gt => (0, padded(0xff)),
        _ => return None,
    };
    let is_within = |view: &u128| (view >> 32_u32).swap_bytes().wrapping_sub(min) <= max - min;
    let words = column.views().chunks(64).map(|views| {
        let word: u64 = views.iter().fold(0, |word: u64, view| 2 * word + u64::from(is_within(view)));
        word.reverse_bits() >> (64 - views.len())
    });
    let within = BooleanBuffer::new(words.collect::<Vec<u64>>().into(), 0, column.len());
    let is_negated = matches!(operator, Operator::NotEq | Operator::Lt | Operator::Gt);
    Some(BooleanArray::new(if is_negated { !&within } else { within }, column.nulls().cloned()))
}

/// `value` has the bytes of the constant without its scale.
fn compare_long_numerics(column: &BinaryViewArray, operator: Operator, value: &[u8]) -> Option<BooleanArray> {
    let holds: fn(Ordering) -> bool = match operator {
        Operator::Eq => Ordering::is_eq,
        Operator::NotEq => Ordering::is_ne,
        Operator::Lt => Ordering::is_lt,
        Operator::LtEq => Ordering::is_le,
        Operator::Gt => Ordering::is_gt,
        Operator::GtEq => Ordering::is_ge,
        _ => return None,
    };
    Some(BooleanArray::from_unary(column, |own: &[u8]| holds(own[..own.len().saturating_sub(2)].cmp(value))))
}

impl Comparison {
    fn answers(&self, batch: &RecordBatch) -> Option<BooleanArray> {
        let values = |column: &Column| batch.columns().get(column.index());
        if let Some(like) = self.0.downcast_ref::<LikeExpr>().filter(|like| !like.case_insensitive()) {
            let pattern = like.pattern().downcast_ref::<Literal>()?.value().try_as_str()??;
            let column = values(like.expr().downcast_ref::<Column>()?)?;
            let found = texts::like(column.as_string_opt()?, pattern)?;
            return Some(BooleanArray::new(if like.negated() { !&found } else { found }, column.nulls().cloned()));
        }
        let both = self.0.downcast_ref::<BinaryExpr>()?;
        let (operator, constant) = (*both.op(), both.right().downcast_ref::<Literal>()?.value());
        match below_key(both.left()) {
            Some(column) => compare_numerics(values(column)?.as_binary_view_opt()?, operator, constant),
            None => compare(values(both.left().downcast_ref::<Column>()?)?, operator, constant),
        }
    }
}

impl PhysicalExpr for Comparison {
    fn data_type(&self, input: &Schema) -> Result<DataType> {
        self.0.data_type(input)
    }

    fn nullable(&self, input: &Schema) -> Result<bool> {
        self.0.nullable(input)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        match self.answers(batch) {
            Some(answers) => Ok(ColumnarValue::Array(Arc::new(answers))),
            None => self.0.evaluate(batch),
        }
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        self.0.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(vectorized(&Arc::clone(&self.0).with_new_children(children)?))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_sql(f)
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::physical_expr::expressions::lit;

    /// DataFusion's comparison is the twin.
    #[test]
    fn kernels_compare_as_datafusion_does() {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let floats = [f64::NEG_INFINITY, -1.5, -5e-324, -0.0, 0.0, 5e-324, f64::MAX, f64::INFINITY, f64::NAN];
        for mut values in [
            ["", "a", "b", "ab", "12345678", "123456789", "123456780"].map(ScalarValue::from).to_vec(),
            [i16::MIN, -1, 0, 1, i16::MAX].map(ScalarValue::from).to_vec(),
            [i32::MIN, -1, 0, 1, i32::MAX].map(ScalarValue::from).to_vec(),
            [i64::MIN, -1, 0, 1, i64::MAX].map(ScalarValue::from).to_vec(),
            floats.map(ScalarValue::from).to_vec(),
        ] {
            values.push(ScalarValue::try_from(values[0].data_type()).unwrap());
            let column = ScalarValue::iter_to_array(values.iter().cycle().take(150).cloned()).unwrap().slice(3, 140);
            let batch = RecordBatch::try_from_iter([("x", column)]).unwrap();
            let answers = |expr: &Arc<dyn PhysicalExpr>| expr.evaluate(&batch).unwrap().into_array(140).unwrap();
            for (value, operator) in values.iter().flat_map(|it| [Eq, NotEq, Lt, LtEq, Gt, GtEq].map(|op| (it, op))) {
                let plain: Arc<dyn PhysicalExpr> =
                    Arc::new(BinaryExpr::new(Arc::new(Column::new("x", 0)), operator, lit(value.clone())));
                assert_eq!(&answers(&vectorized(&plain)), &answers(&plain), "{plain}");
            }
        }
    }
}
