//! Predicates held against values: what `prune` cannot tell from statistics. They are hints, so that whatever is not
//! certain counts as a match.

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{
    DataType, Date32Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType,
    TimeUnit, TimestampMicrosecondType, UInt32Type,
};
use proto::{PredicateKind, Scalar};

/// Integers that lie within such a span are looked up by their place in it.
const DENSE_SPAN_MAX: i64 = 64 << 10;

/// The rows that may match; `None` when nothing can be said about values of the type.
pub(crate) fn matches(kind: &PredicateKind, values: &ArrayRef) -> Option<BooleanArray> {
    match values.data_type() {
        DataType::Int8 => integers(kind, values.as_primitive::<Int8Type>()),
        DataType::Int16 => integers(kind, values.as_primitive::<Int16Type>()),
        DataType::Int32 => integers(kind, values.as_primitive::<Int32Type>()),
        DataType::Int64 => integers(kind, values.as_primitive::<Int64Type>()),
        DataType::Date32 => integers(kind, values.as_primitive::<Date32Type>()),
        DataType::Time64(TimeUnit::Microsecond) => integers(kind, values.as_primitive::<Time64MicrosecondType>()),
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            integers(kind, values.as_primitive::<TimestampMicrosecondType>())
        }
        DataType::Float32 => floats(kind, values.as_primitive::<Float32Type>()),
        DataType::Float64 => floats(kind, values.as_primitive::<Float64Type>()),
        DataType::Utf8 => texts(kind, values),
        DataType::Dictionary(..) => {
            let codes = values.as_dictionary_opt::<UInt32Type>()?;
            let entries = matches(kind, codes.values())?;
            let found = |at| codes.is_valid(at) && entries.value(codes.keys().value(at) as usize);
            Some(BooleanArray::new(BooleanBuffer::collect_bool(codes.len(), found), None))
        }
        _ => None,
    }
}

fn integers<T: ArrowPrimitiveType<Native: Into<i64>>>(
    kind: &PredicateKind,
    values: &PrimitiveArray<T>,
) -> Option<BooleanArray> {
    let integer = |scalar: &Scalar| if let Scalar::Int(value) = scalar { Some(*value) } else { None };
    let bound = |scalar: &Option<Scalar>, open: i64| scalar.as_ref().map_or(Some(open), integer);
    match kind {
        PredicateKind::Range { min, max } => {
            let (min, max) = (bound(min, i64::MIN)?, bound(max, i64::MAX)?);
            Some(each(values, |value| (min..=max).contains(&value.into())))
        }
        PredicateKind::Within(ranges) => {
            let mut contains = ranges.lookup();
            Some(each(values, |value| contains(value.into())))
        }
        PredicateKind::OneOf(wanted) => {
            let mut wanted = wanted.iter().map(integer).collect::<Option<Vec<_>>>()?;
            wanted.sort_unstable();
            let span = wanted.first().zip(wanted.last()).map(|(low, high)| (*low, high.wrapping_sub(*low)));
            // The keys of a join are many, and mostly close together.
            if let Some((low, span)) = span.filter(|(_, span)| (0..DENSE_SPAN_MAX).contains(span)) {
                let mut found = vec![false; span as usize + 1];
                wanted.iter().for_each(|value| found[(value - low) as usize] = true);
                let place = |value: T::Native| usize::try_from(value.into().wrapping_sub(low)).ok();
                return Some(each(values, |value| place(value).is_some_and(|at| found.get(at) == Some(&true))));
            }
            Some(each(values, |value| wanted.binary_search(&value.into()).is_ok()))
        }
    }
}

fn floats<T: ArrowPrimitiveType<Native: Into<f64>>>(
    kind: &PredicateKind,
    values: &PrimitiveArray<T>,
) -> Option<BooleanArray> {
    let float = |scalar: &Scalar| if let Scalar::Float(value) = scalar { Some(*value) } else { None };
    let bound = |scalar: &Option<Scalar>, open: f64| scalar.as_ref().map_or(Some(open), float);
    // NaN is above all in SQL and compares to nothing here: as a value and as a bound it leaves the row in.
    match kind {
        PredicateKind::Range { min, max } => {
            let (min, max) = (bound(min, f64::NEG_INFINITY)?, bound(max, f64::INFINITY)?);
            Some(each(values, |value| {
                let value = value.into();
                !(value < min || value > max)
            }))
        }
        PredicateKind::Within(_) => None,
        PredicateKind::OneOf(wanted) => {
            let wanted = wanted.iter().map(float).collect::<Option<Vec<_>>>()?;
            Some(each(values, |value| {
                let value = value.into();
                value.is_nan() || wanted.iter().any(|wanted| *wanted == value || wanted.is_nan())
            }))
        }
    }
}

fn texts(kind: &PredicateKind, values: &ArrayRef) -> Option<BooleanArray> {
    let values = values.as_string::<i32>();
    let text = |scalar: &Scalar| match scalar {
        Scalar::Text(text) => Some(text.clone().into_bytes()),
        Scalar::Bytes(bytes) => Some(bytes.clone()),
        _ => None,
    };
    let bytes = |at: usize| values.value(at).as_bytes();
    let found = match kind {
        PredicateKind::Range { min, max } => {
            let (min, max) = (min.as_ref().map(text), max.as_ref().map(text));
            let (min, max) =
                (min.map_or(Some(None), |min| min.map(Some))?, max.map_or(Some(None), |max| max.map(Some))?);
            let within = |value: &[u8]| {
                min.as_ref().is_none_or(|min| min.as_slice() <= value)
                    && max.as_ref().is_none_or(|max| value <= max.as_slice())
            };
            BooleanBuffer::collect_bool(values.len(), |at| within(bytes(at)))
        }
        PredicateKind::Within(_) => return None,
        PredicateKind::OneOf(wanted) => {
            let mut wanted = wanted.iter().map(text).collect::<Option<Vec<_>>>()?;
            wanted.sort_unstable();
            let found = |value: &[u8]| wanted.binary_search_by(|wanted| wanted.as_slice().cmp(value)).is_ok();
            BooleanBuffer::collect_bool(values.len(), |at| found(bytes(at)))
        }
    };
    Some(without_nulls(found, values))
}

fn each<T: ArrowPrimitiveType>(values: &PrimitiveArray<T>, mut matches: impl FnMut(T::Native) -> bool) -> BooleanArray {
    let found = BooleanBuffer::collect_bool(values.len(), |at| matches(values.values()[at]));
    without_nulls(found, values)
}

/// NULL never qualifies.
fn without_nulls(found: BooleanBuffer, values: &dyn Array) -> BooleanArray {
    BooleanArray::new(values.nulls().map_or_else(|| found.clone(), |nulls| &found & nulls.inner()), None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Float64Array, Int32Array, StringArray};
    use std::sync::Arc;

    fn matching(kind: PredicateKind, values: impl Array + 'static) -> Vec<bool> {
        let found = matches(&kind, &(Arc::new(values) as ArrayRef)).unwrap();
        found.iter().map(|row| row.unwrap()).collect()
    }

    fn range(min: Option<Scalar>, max: Option<Scalar>) -> PredicateKind {
        PredicateKind::Range { min, max }
    }

    #[test]
    fn both_ends_belong_to_a_range_and_null_to_none() {
        let values = Int32Array::from(vec![Some(1), Some(2), None, Some(5), Some(6)]);
        let found = matching(range(Some(Scalar::Int(2)), Some(Scalar::Int(5))), values.clone());
        assert_eq!(found, [false, true, false, true, false]);
        assert_eq!(matching(range(None, None), values.clone()), [true, true, false, true, true]);
        let one_of = PredicateKind::OneOf(vec![Scalar::Int(6), Scalar::Int(1)]);
        assert_eq!(matching(one_of, values), [true, false, false, false, true]);
    }

    #[test]
    fn integers_are_found_among_near_and_far_ones() {
        let values = vec![i64::MIN, -7, -6, 0, 3, 70_000, i64::MAX];
        for wanted in
            [vec![], vec![3], vec![-7, 3, 0], vec![i64::MIN, i64::MAX], vec![i64::MAX, i64::MAX - 5], vec![-6, 70_000]]
        {
            let kind = PredicateKind::OneOf(wanted.iter().copied().map(Scalar::Int).collect());
            let expected = values.iter().map(|value| wanted.contains(value)).collect::<Vec<_>>();
            assert_eq!(matching(kind, arrow::array::Int64Array::from(values.clone())), expected, "{wanted:?}");
        }
    }

    #[test]
    fn what_compares_to_nothing_stays() {
        let values = Float64Array::from(vec![1.0, f64::NAN, -0.0, f64::INFINITY]);
        let found = matching(range(Some(Scalar::Float(0.0)), Some(Scalar::Float(1.0))), values.clone());
        assert_eq!(found, [true, true, true, false]);
        assert_eq!(
            matching(PredicateKind::OneOf(vec![Scalar::Float(0.0)]), values.clone()),
            [false, true, true, false]
        );
        assert!(matches(&range(Some(Scalar::Int(1)), None), &(Arc::new(values) as ArrayRef)).is_none());
    }

    #[test]
    fn texts_compare_as_bytes() {
        let values = StringArray::from(vec![Some("b"), None, Some("ä"), Some("a")]);
        let text = |text: &str| Scalar::Text(text.to_owned());
        assert_eq!(matching(range(Some(text("b")), None), values.clone()), [true, false, true, false]);
        assert_eq!(matching(PredicateKind::OneOf(vec![text("a"), text("x")]), values), [false, false, false, true]);
    }
}
