//! Predicates held against values: what `prune` cannot tell from statistics. They are hints, so that whatever is not
//! certain counts as a match.

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, Decimal128Array, PrimitiveArray, UInt32Array,
};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::{
    DataType, Date32Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type, Time64MicrosecondType,
    TimeUnit, TimestampMicrosecondType, UInt32Type,
};
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use kernels::Kernels;
use proto::{KeyList, PredicateKind, Scalar, ScalarRef};
use std::hash::BuildHasher;

/// Values are first looked for in a bitmap with so many bits for each key of a list, and at least the second number.
const BITS_PER_KEY: usize = 32;
const BITS_MIN: usize = 1 << 16;

/// The rows that may match; `None` when nothing can be said about values of the type.
pub fn matches(kind: &PredicateKind, values: &ArrayRef) -> Option<BooleanArray> {
    match values.data_type() {
        _ if matches!(kind, PredicateKind::OneOf(keys) if keys.is_empty()) => {
            Some(BooleanArray::new(BooleanBuffer::new_unset(values.len()), None))
        }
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
        PredicateKind::Test(_) | PredicateKind::AnyOf(_) | PredicateKind::Indexed(_) => None,
        PredicateKind::Within(ranges) => {
            let mut contains = ranges.lookup();
            Some(each(values, |value| contains(value.into())))
        }
        PredicateKind::OneOf(keys) => {
            let wanted = &keys.as_ints()?[..];
            let (low, high) = (*wanted.first()?, *wanted.last()?);
            let span = high.abs_diff(low);
            if span < wanted.len() as u64 {
                return Some(between(values, low, high));
            }
            // The keys of a join are many, and mostly close together: then the bitmap is exact.
            if span < Bitmap::bits_for(wanted.len()) as u64 {
                let bitmap = keys.derived(|| Bitmap::of(wanted.iter().map(|key| *key as usize)));
                let passes = |value: i64| (low <= value) & (value <= high) & bitmap.has(value as usize);
                return Some(each(values, |value| passes(value.into())));
            }
            let bitmap = keys.derived(|| Bitmap::of(wanted.iter().map(|key| mixed(*key as u64))));
            let passes = |value: i64| bitmap.has(mixed(value as u64)) && wanted.binary_search(&value).is_ok();
            Some(each(values, |value| passes(value.into())))
        }
    }
}

/// A set of numbers, of which only the lowest bits count.
struct Bitmap(Vec<u64>);

impl Bitmap {
    fn bits_for(keys_count: usize) -> usize {
        (keys_count * BITS_PER_KEY).next_power_of_two().max(BITS_MIN)
    }

    fn of(numbers: impl ExactSizeIterator<Item = usize>) -> Bitmap {
        let words_count = Bitmap::bits_for(numbers.len()) / 64;
        let mut words = vec![0; words_count];
        numbers.for_each(|number| words[number / 64 % words_count] |= 1 << (number % 64));
        Bitmap(words)
    }

    fn has(&self, number: usize) -> bool {
        self.0[(number / 64) & (self.0.len() - 1)] & (1 << (number % 64)) != 0
    }
}

/// The texts of a key list, by their positions in it.
struct TextSet {
    fingerprints: Bitmap,
    positions: HashTable<u32>,
    hasher: RandomState,
}

impl TextSet {
    fn of(keys: &KeyList) -> Option<TextSet> {
        let texts = keys.as_texts()?;
        let (mut positions, hasher) = (HashTable::with_capacity(keys.len()), RandomState::default());
        let hash = |at: &u32| hasher.hash_one(texts.value(*at as usize).as_bytes());
        for at in 0..keys.len() as u32 {
            positions.insert_unique(hash(&at), at, hash);
        }
        let fingerprints = Bitmap::of((0..keys.len()).map(|at| fingerprint(texts.value(at).as_bytes())));
        Some(TextSet { fingerprints, positions, hasher })
    }

    fn has(&self, keys: &KeyList, text: &[u8]) -> bool {
        let is_it = |at: &u32| keys.get(*at as usize) == ScalarRef::Bytes(text);
        self.positions.find(self.hasher.hash_one(text), is_it).is_some()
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

/// The decimals whose digits, which fit into 64 bits, are neither below `min` nor above `max`.
pub(super) fn of_decimals(values: &Decimal128Array, min: i64, max: i64) -> BooleanArray {
    each(values, |digits| (min <= digits as i64) & (digits as i64 <= max))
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
        PredicateKind::Within(_) | PredicateKind::Test(_) | PredicateKind::AnyOf(_) | PredicateKind::Indexed(_) => None,
        PredicateKind::OneOf(keys) => {
            let wanted = keys
                .derived(|| keys.iter().map(|key| float(&key).filter(|key| !key.is_nan())).collect::<Option<Vec<_>>>());
            let wanted = wanted.as_deref()?;
            Some(each(values, |value| {
                let value: f64 = value.into();
                value.is_nan() || wanted.get(wanted.partition_point(|key| *key < value)) == Some(&value)
            }))
        }
    }
}

fn bytes_of(scalar: &Scalar) -> Option<&[u8]> {
    match scalar {
        Scalar::Text(text) => Some(text.as_bytes()),
        Scalar::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

/// A cheap hash. Most texts differ in their length, their first eight bytes or their last eight.
fn fingerprint(text: &[u8]) -> usize {
    let ends = match (text.first_chunk::<8>(), text.last_chunk::<8>()) {
        (Some(first), Some(last)) => u64::from_le_bytes(*first).wrapping_add(u64::from_be_bytes(*last)),
        _ => text.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte)),
    };
    mixed(ends ^ text.len() as u64)
}

/// The high bits of the product depend on all bits of the word, and become the low ones.
fn mixed(word: u64) -> usize {
    word.wrapping_mul(0x9e37_79b9_7f4a_7c15).swap_bytes() as usize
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
        PredicateKind::Within(_) | PredicateKind::Test(_) | PredicateKind::AnyOf(_) | PredicateKind::Indexed(_) => {
            return None;
        }
        PredicateKind::OneOf(keys) => {
            let set = keys.derived(|| TextSet::of(keys));
            let set = Option::as_ref(&set)?;
            BooleanBuffer::collect_bool(values.len(), |at| {
                set.fingerprints.has(fingerprint(bytes(at))) && set.has(keys, bytes(at))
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
        let one_of = PredicateKind::one_of([Scalar::Int(6), Scalar::Int(1)]);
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
        assert_eq!(matching(PredicateKind::one_of([Scalar::Float(0.0)]), values.clone()), [false, true, true, false]);
        assert!(matches(&range(Some(Scalar::Int(1)), None), &(Arc::new(values) as ArrayRef)).is_none());
    }

    #[test]
    fn texts_compare_as_bytes() {
        let values = StringArray::from(vec![Some("b"), None, Some("ä"), Some("a")]);
        let text = |text: &str| Scalar::Text(text.to_owned());
        assert_eq!(matching(range(Some(text("b")), None), values.clone()), [true, false, true, false]);
        assert_eq!(matching(PredicateKind::one_of([text("a"), text("x")]), values), [false, false, false, true]);
    }
}
