//! `x op ANY (array)` and `x op ALL (array)`, with SQL's three values: an element that is NULL may be the one.
//!
//! Values that Arrow compares differently from PostgreSQL arrive here as keys (`comparison::Key`).

use crate::internal::in_set::{LIST_ITEMS_MAX, in_set};
use crate::keys::canonical::canonical;
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{Class, class, wider_integer};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array};
use arrow::compute::kernels::cmp;
use arrow::compute::{self, take};
use arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, lit};
use proto::Error;
use std::sync::Arc;

pub const ANY: &str = "compare_any";
pub const ALL: &str = "compare_all";

/// `(x, array, operator)`.
pub fn functions() -> Vec<Function> {
    vec![
        Function::new(ANY, types, |call| compare(call, Quantifier::Any))
            .simplify(|args, _: &SimplifyContext| as_list(args, "=", Quantifier::Any)),
        Function::new(ALL, types, |call| compare(call, Quantifier::All))
            .simplify(|args, _: &SimplifyContext| as_list(args, "<>", Quantifier::All)),
    ]
}

#[derive(Clone, Copy, PartialEq)]
enum Quantifier {
    Any,
    All,
}

/// Both sides in the type that holds both.
fn types(types: &[DataType]) -> Option<Overload> {
    let [value, list, _] = types else { return None };
    let DataType::List(item) = list else { return None };
    let element = item.data_type();
    let number = |class| matches!(class, Class::Integer | Class::Numeric | Class::Float);
    let common = match (class(value), class(element)) {
        (Class::Integer, Class::Integer) => wider_integer(value, element),
        (Class::Float, other) | (other, Class::Float) if number(other) => DataType::Float64,
        (Class::Numeric, Class::Integer) => value.clone(),
        (Class::List, _) => return None,
        (_, Class::Unknown) => value.clone(),
        (Class::Unknown, _) => element.clone(),
        (a, b) if a == b || (number(a) && number(b)) => element.clone(),
        _ => return None,
    };
    let list = DataType::List(Arc::new(Field::new("item", common.clone(), true)));
    Some(Overload::new([common, list, DataType::Utf8], DataType::Boolean))
}

/// `x = ANY` of a constant array is `x IN (…)`, which scans know how to use; `x <> ALL` is `x NOT IN (…)`.
fn as_list(args: &[Expr], operator: &str, quantifier: Quantifier) -> Result<Option<Expr>> {
    let [value, Expr::Literal(ScalarValue::List(list), _), Expr::Literal(ScalarValue::Utf8(Some(written)), _)] = args
    else {
        return Ok(None);
    };
    if written != operator || list.is_null(0) {
        return Ok(None);
    }
    let (elements, negated) = (list.value(0), quantifier == Quantifier::All);
    if elements.len() > LIST_ITEMS_MAX {
        return in_set(value.clone(), elements, negated).map(Some);
    }
    let elements = (0..elements.len()).map(|at| Ok(lit(ScalarValue::try_from_array(&elements, at)?)));
    let list = elements.collect::<Result<Vec<Expr>>>()?;
    Ok(Some(match list.is_empty() {
        true => lit(negated),
        false => Expr::InList(InList { expr: Box::new(value.clone()), list, negated }),
    }))
}

fn compare(call: &Call, quantifier: Quantifier) -> Result<ArrayRef> {
    let (values, lists) = (call.array(0)?, call.array(1)?);
    let lists = lists.as_list::<i32>();
    let Some(ScalarValue::Utf8(Some(operator))) = call.scalar(2) else {
        return Err(raise(Error::internal("a comparison without an operator")));
    };
    let offsets = lists.value_offsets();
    let rows: UInt32Array = (0..call.rows)
        .flat_map(|row| (offsets[row]..offsets[row + 1]).map(move |_| row as u32))
        .collect::<Vec<_>>()
        .into();
    let elements = lists.values().slice(offsets[0] as usize, rows.len());
    let compared = test_pairs(operator, &take(&canonical(&values), &rows, None)?, &canonical(&elements))?;
    let decisive = quantifier == Quantifier::Any;
    let result = |row: usize| {
        if lists.is_null(row) {
            return None;
        }
        let mut result = Some(!decisive);
        for at in offsets[row]..offsets[row + 1] {
            let at = (at - offsets[0]) as usize;
            match compared.is_valid(at).then(|| compared.value(at)) {
                Some(value) if value == decisive => return Some(decisive),
                Some(_) => {}
                None => result = None,
            }
        }
        result
    };
    Ok(Arc::new((0..call.rows).map(result).collect::<BooleanArray>()))
}

fn test_pairs(operator: &str, left: &ArrayRef, right: &ArrayRef) -> Result<BooleanArray> {
    let kernel = match operator {
        "=" => cmp::eq,
        "<>" => cmp::neq,
        "<" => cmp::lt,
        "<=" => cmp::lt_eq,
        ">" => cmp::gt,
        ">=" => cmp::gt_eq,
        "~~" => compute::like,
        "!~~" => compute::nlike,
        "~~*" | "!~~*" => {
            let lower = |texts: &ArrayRef| {
                compute::cast(texts, &DataType::Utf8).map(|texts| crate::text::letter_case::lower(&texts))
            };
            return test_pairs(operator.trim_end_matches('*'), &lower(left)?, &lower(right)?);
        }
        "@>" => return containing(left, right),
        "<@" => return containing(right, left),
        other => {
            return Err(raise(
                Error::unsupported(format_args!("{other} before ANY or ALL"))
                    .hint("Write EXISTS (SELECT FROM unnest(array) AS element WHERE …), or NOT EXISTS for ALL."),
            ));
        }
    };
    if operator.contains("~~") {
        crate::text::like_pattern::check(right)?;
    }
    Ok(kernel(left, right)?)
}

/// Both sides are `jsonb`.
fn containing(outer: &ArrayRef, inner: &ArrayRef) -> Result<BooleanArray> {
    let (outer, inner) = (compute::cast(outer, &DataType::Utf8)?, compute::cast(inner, &DataType::Utf8)?);
    let pairs = outer.as_string::<i32>().iter().zip(inner.as_string::<i32>());
    Ok(pairs.map(|(outer, inner)| Some(types::JsonbPart::new(inner?).is_in(outer?))).collect())
}
