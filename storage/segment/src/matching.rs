//! Predicates held against values: what `prune` cannot tell from statistics. They are hints, so that whatever is not
//! certain counts as a match.

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::{
    DataType, Date32Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType,
    TimeUnit, TimestampMicrosecondType, UInt32Type,
};
use kernels::Kernels;
use proto::{PredicateKind, Scalar};

/// Integers are first looked for by their lowest 16 bits, in so many words.
const FILTER_WORDS: usize = 1 << 10;

/// The rows that may match; `None` when nothing can be said about values of the type.
pub fn matches(kind: &PredicateKind, values: &ArrayRef) -> Option<BooleanArray> {
    match values.data_type() {
        DataType::Dictionary(..) => {
            let codes = values.as_dictionary_opt::<UInt32Type>()?;
            Some(by_code(codes.keys(), matches(kind, codes.values())?.values()))
        }
        _ if let PredicateKind::Test(test) = kind => Some(without_nulls(test.matches(values)?, values)),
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
        _ => None,
    }
}

/// As `matches`, for a value of each row rather than of each series or dictionary entry. A test that leaves most rows is not
/// applied.
pub fn matches_rows(kind: &PredicateKind, values: &ArrayRef) -> Option<BooleanArray> {
    match (kind, values.as_dictionary_opt::<UInt32Type>()) {
        (_, Some(codes)) if codes.values().len() > codes.len() => {
            matches_rows(kind, &take(codes.values(), codes.keys(), None).ok()?)
        }
        (_, Some(codes)) => Some(by_code(codes.keys(), matches_rows(kind, codes.values())?.values())),
        (PredicateKind::Test(test), None) => Some(without_nulls(test.matches_rows(values)?, values)),
        (_, None) => matches(kind, values),
    }
}

/// The rows whose entry of a dictionary matches.
pub fn by_code(codes: &UInt32Array, entries: &BooleanBuffer) -> BooleanArray {
    if entries.len() <= 64 {
        let members = entries.bit_chunks().iter_padded().next().unwrap_or(0);
        return of_mask(Kernels::best().among(codes.values(), members), codes);
    }
    // What lies under a NULL may be no entry.
    each(codes, |code| (code as usize) < entries.len() && entries.value(code as usize))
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
            Some(between(values, min, max))
        }
        PredicateKind::Test(_) => None,
        PredicateKind::Within(ranges) => {
            let mut contains = ranges.lookup();
            Some(each(values, |value| contains(value.into())))
        }
        PredicateKind::OneOf(wanted) => {
            let mut wanted = wanted.iter().map(integer).collect::<Option<Vec<_>>>()?;
            wanted.sort_unstable();
            if let [only] = wanted[..] {
                return Some(between(values, only, only));
            }
            // The keys of a join are many, and mostly close together: then the filter is exact.
            let place = |value: i64| (value as u16 as usize / 64, 1u64 << (value as u64 % 64));
            let mut filter = [0u64; FILTER_WORDS];
            wanted.iter().map(|value| place(*value)).for_each(|(word, bit)| filter[word] |= bit);
            let (low, high) = (wanted.first().copied().unwrap_or(0), wanted.last().copied().unwrap_or(0));
            let passes = |value: i64| (low <= value) & (value <= high) & (filter[place(value).0] & place(value).1 != 0);
            Some(match high.abs_diff(low) < 64 * FILTER_WORDS as u64 {
                true => each(values, |value| passes(value.into())),
                false => each(values, |value| passes(value.into()) && wanted.binary_search(&value.into()).is_ok()),
            })
        }
    }
}

fn between<T: ArrowPrimitiveType<Native: Into<i64>>>(values: &PrimitiveArray<T>, min: i64, max: i64) -> BooleanArray {
    let buffer = values.values().inner();
    let narrow = (i32::try_from(min.max(i32::MIN.into())), i32::try_from(max.min(i32::MAX.into())));
    match (size_of::<T::Native>(), narrow) {
        (8, _) => of_mask(Kernels::best().between_i64(buffer.typed_data(), min, max), values),
        (4, (Ok(min), Ok(max))) if T::DATA_TYPE != DataType::UInt32 => {
            of_mask(Kernels::best().between_i32(buffer.typed_data(), min, max), values)
        }
        _ => each(values, |value| (min <= value.into()) & (value.into() <= max)),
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
            if T::DATA_TYPE == DataType::Float64 {
                return Some(of_mask(
                    Kernels::best().between_f64(values.values().inner().typed_data(), min, max),
                    values,
                ));
            }
            Some(each(values, |value| {
                let value = value.into();
                !((value < min) | (value > max))
            }))
        }
        PredicateKind::Within(_) | PredicateKind::Test(_) => None,
        PredicateKind::OneOf(wanted) => {
            let wanted = wanted.iter().map(float).collect::<Option<Vec<_>>>()?;
            Some(each(values, |value| {
                let value = value.into();
                value.is_nan() || wanted.iter().any(|wanted| *wanted == value || wanted.is_nan())
            }))
        }
    }
}

pub(super) fn bytes_of(scalar: &Scalar) -> Option<&[u8]> {
    match scalar {
        Scalar::Text(text) => Some(text.as_bytes()),
        Scalar::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

/// A cheap hash of 16 bits. Most texts differ in their length, their first eight bytes or their last eight.
fn fingerprint(text: &[u8]) -> usize {
    let ends = match (text.first_chunk::<8>(), text.last_chunk::<8>()) {
        (Some(first), Some(last)) => u64::from_le_bytes(*first).wrapping_add(u64::from_be_bytes(*last)),
        _ => text.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte)),
    };
    ((ends ^ text.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48) as usize
}

fn texts(kind: &PredicateKind, values: &ArrayRef) -> Option<BooleanArray> {
    let values = values.as_string::<i32>();
    let bytes = |at: usize| values.value(at).as_bytes();
    let found = match kind {
        PredicateKind::Range { min, max } => {
            let (min, max) = (min.as_ref().and_then(bytes_of), max.as_ref().and_then(bytes_of));
            let within = |value: &[u8]| min.is_none_or(|min| min <= value) && max.is_none_or(|max| value <= max);
            BooleanBuffer::collect_bool(values.len(), |at| within(bytes(at)))
        }
        PredicateKind::Within(_) | PredicateKind::Test(_) => return None,
        PredicateKind::OneOf(wanted) => {
            let (mut set, mut filter) = (foldhash::HashSet::<&[u8]>::default(), [0u64; 1 << 10]);
            set.reserve(wanted.len());
            for text in wanted {
                let text = bytes_of(text)?;
                set.insert(text);
                filter[fingerprint(text) / 64] |= 1 << (fingerprint(text) % 64);
            }
            BooleanBuffer::collect_bool(values.len(), |at| {
                let bit = fingerprint(bytes(at));
                filter[bit / 64] & (1 << (bit % 64)) != 0 && set.contains(bytes(at))
            })
        }
    };
    Some(without_nulls(found, values))
}

fn each<T: ArrowPrimitiveType>(values: &PrimitiveArray<T>, mut matches: impl FnMut(T::Native) -> bool) -> BooleanArray {
    // A byte for each value first, which the compiler computes side by side; then eight bytes become bits at once.
    let words = values.values().chunks(64).map(|values| {
        let mut found = [0u8; 64];
        found.iter_mut().zip(values).for_each(|(found, value)| *found = u8::from(matches(*value)));
        let bits = |bytes: &[u8; 8]| (u64::from_le_bytes(*bytes).wrapping_mul(0x0102_0408_1020_4080) >> 56) as u8;
        u64::from_ne_bytes(std::array::from_fn(|at| bits(&found.as_chunks().0[at])))
    });
    of_mask(words.collect(), values)
}

fn of_mask(mask: Vec<u64>, values: &dyn Array) -> BooleanArray {
    without_nulls(BooleanBuffer::new(mask.into(), 0, values.len()), values)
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
        let values = [i64::MIN, -7, -6, 0, 3, 3 + (1 << 16), 70_000 - (1 << 16), 70_000, i64::MAX].repeat(15);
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
