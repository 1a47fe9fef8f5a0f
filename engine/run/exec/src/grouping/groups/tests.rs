//! The twin is DataFusion's table, over plain texts.

use super::*;
use arrow::array::{
    Array, BinaryViewArray, BooleanArray, Decimal128Array, DictionaryArray, Float64Array, Int16Array, Int64Array,
    StringArray, TimestampMicrosecondArray, UInt8Array,
};
use proptest::prelude::*;
use std::collections::HashMap;

const KINDS: usize = 12;
const ENTRIES: u32 = 500;

/// A column of a kind out of these values.
fn column(kind: usize, values: &[Option<u32>], dictionary: &ArrayRef) -> ArrayRef {
    fn of<T, A: Array + FromIterator<Option<T>> + 'static>(
        values: &[Option<u32>],
        make: impl Fn(i64) -> T,
    ) -> ArrayRef {
        Arc::new(values.iter().map(|value| value.map(|value| make(value.into()))).collect::<A>())
    }
    match kind {
        0 => of::<_, Int64Array>(values, |value| 100 - value),
        1 => of::<_, Int64Array>(values, |value| value.wrapping_mul(0x1234_5678_9abc_def1)),
        2 => of::<_, Int64Array>(values, |value| if value % 2 == 0 { i64::MIN + value } else { i64::MIN + 1 }),
        3 => of::<_, TimestampMicrosecondArray>(values, |value| i64::MAX - value * 97),
        4 => of::<_, Int16Array>(values, |value| value as i16),
        5 => of::<_, UInt8Array>(values, |value| value as u8),
        6 => of::<_, BooleanArray>(values, |value| value % 3 == 0),
        7 => of::<_, Float64Array>(values, |value| [0.0, -0.0, f64::NAN, value as f64][value as usize % 4]),
        8 => of::<_, Decimal128Array>(values, i128::from),
        9 => of::<_, StringArray>(values, |value| if value == 0 { String::new() } else { format!("text ä{value}") }),
        10 => of::<_, BinaryViewArray>(values, |value| value.to_string().repeat(value as usize % 7).into_bytes()),
        _ => {
            let codes = values.iter().map(|value| value.map(|value| value % ENTRIES)).collect::<UInt32Array>();
            Arc::new(DictionaryArray::try_new(codes, Arc::clone(dictionary)).unwrap())
        }
    }
}

/// Entries repeat, and some are NULL.
fn dictionary(shift: u32) -> ArrayRef {
    let entry = |entry: u32| (entry % 50 != 7).then(|| format!("text {}", (entry + shift) % 300));
    Arc::new((0..ENTRIES).map(entry).collect::<StringArray>())
}

/// Batches of few values and of many, so that tables change their form.
fn batches() -> impl Strategy<Value = Vec<Vec<Option<u32>>>> {
    let batch = (0..23u32, prop::sample::select(vec![0.999_999, 0.8, 0.01]))
        .prop_flat_map(|(bits, there)| prop::collection::vec(prop::option::weighted(there, 0..1u32 << bits), 1..400));
    prop::collection::vec(batch, 1..8)
}

proptest! {
    #[test]
    fn groups_are_those_of_a_plain_hash_table(kinds in prop::collection::vec(0..KINDS, 1..PAIRED_KEYS_MAX + 2), batches in batches()) {
        let dictionaries = [dictionary(0), dictionary(11)];
        let types = kinds.iter().map(|kind| column(*kind, &[], &dictionaries[0]).data_type().clone());
        let mut ours = Groups::new(types.collect()).unwrap();
        let mut twin = theirs(&ours.types).unwrap();
        let (mut found, mut wanted, mut same) = (Vec::new(), Vec::new(), HashMap::new());
        for (number, values) in batches.iter().enumerate() {
            let keys = kinds.iter().enumerate().map(|(at, kind)| {
                let mut values = values.clone();
                let by = at % values.len();
                values.rotate_left(by);
                values.insert(0, None);
                column(*kind, &values, &dictionaries[number / 2 % 2]).slice(1, values.len() - 1)
            });
            let keys = keys.collect::<Vec<_>>();
            ours.find(&keys, &mut found).unwrap();
            twin.intern(&keys.iter().map(|key| dictionary::texts(key).unwrap()).collect::<Vec<_>>(), &mut wanted).unwrap();
            for (found, wanted) in found.iter().zip(&wanted) {
                prop_assert!(*found < ours.len());
                prop_assert_eq!(*same.entry(*found).or_insert(*wanted), *wanted);
            }
            prop_assert_eq!((found.len(), ours.len()), (wanted.len(), twin.len()));
        }
        let order = UInt32Array::from_iter_values((0..same.len()).map(|group| same[&group] as u32));
        let wanted = twin.emit(EmitTo::All).unwrap();
        let wanted = wanted.iter().map(|key| take(key, &order, None).unwrap()).collect::<Vec<_>>();
        prop_assert_eq!(ours.take_keys().unwrap(), wanted);
        prop_assert_eq!(ours.len(), 0);
    }
}
