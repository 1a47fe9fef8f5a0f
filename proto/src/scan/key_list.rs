//! A key list: the values that a scan is to find in one column, as a sorted Arrow array of any length. Each part of a chunk cuts it
//! to its own minimum and maximum.
//!
//! On the wire and in backups it is a list of [`Scalar`]s, in any order.

use super::scalar::{Scalar, ScalarRef};
use arrow::array::{Array, ArrayRef, AsArray, LargeBinaryArray, LargeStringArray};
use arrow::buffer::ScalarBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type, TimeUnit};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, Serializer};
use std::any::Any;
use std::fmt;
use std::hash::Hash;
use std::ops::Range;
use std::sync::Arc;

/// The keys are of one kind, distinct and ascending. Clones share them.
#[derive(Clone, Deserialize)]
#[serde(try_from = "Vec<Scalar>")]
pub struct KeyList(Arc<Shared>);

struct Shared {
    keys: Keys,
    derived: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

enum Keys {
    Ints(ScalarBuffer<i64>),
    /// In their total order, which has NaN at its ends.
    Floats(ScalarBuffer<f64>),
    Texts(LargeStringArray),
    Bytes(LargeBinaryArray),
}

impl KeyList {
    /// The values other than NULL, and `true`. With more than `keys_max`, it has only the least and the greatest, and `false`. `None` for
    /// a type that has no [`Scalar`].
    pub(super) fn of_array(values: &ArrayRef, keys_max: usize) -> Option<(KeyList, bool)> {
        use DataType::*;
        use TimeUnit::Microsecond;
        let as_type = |ty: DataType| cast(values, &ty).ok();
        Some(match values.data_type() {
            _ if values.null_count() == values.len() => (KeyList::from_iter([]), true),
            Boolean
            | Int8
            | Int16
            | Int32
            | Int64
            | UInt32
            | Date32
            | Time64(Microsecond)
            | Timestamp(Microsecond, _) => {
                sorted(as_type(Int64)?.as_primitive::<Int64Type>().iter().flatten().collect(), keys_max, ints)
            }
            Float32 | Float64 => sorted(
                as_type(Float64)?.as_primitive::<Float64Type>().iter().flatten().map(rank).collect(),
                keys_max,
                floats,
            ),
            Utf8 | LargeUtf8 | Utf8View => {
                sorted(as_type(Utf8)?.as_string::<i32>().iter().flatten().collect(), keys_max, texts)
            }
            Binary | BinaryView => {
                sorted(as_type(Binary)?.as_binary::<i32>().iter().flatten().collect(), keys_max, bytes)
            }
            _ => return None,
        })
    }

    pub fn len(&self) -> usize {
        match &self.0.keys {
            Keys::Ints(keys) => keys.len(),
            Keys::Floats(keys) => keys.len(),
            Keys::Texts(keys) => keys.len(),
            Keys::Bytes(keys) => keys.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub fn get(&self, at: usize) -> ScalarRef<'_> {
        match &self.0.keys {
            Keys::Ints(keys) => ScalarRef::Int(keys[at]),
            Keys::Floats(keys) => ScalarRef::Float(keys[at]),
            Keys::Texts(keys) => ScalarRef::Bytes(keys.value(at).as_bytes()),
            Keys::Bytes(keys) => ScalarRef::Bytes(keys.value(at)),
        }
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Scalar> + ExactSizeIterator {
        (0..self.len()).map(|at| match &self.0.keys {
            Keys::Ints(keys) => Scalar::Int(keys[at]),
            Keys::Floats(keys) => Scalar::Float(keys[at]),
            Keys::Texts(keys) => Scalar::Text(keys.value(at).to_owned()),
            Keys::Bytes(keys) => Scalar::Bytes(keys.value(at).to_vec()),
        })
    }

    pub fn as_ints(&self) -> Option<&ScalarBuffer<i64>> {
        if let Keys::Ints(keys) = &self.0.keys { Some(keys) } else { None }
    }

    pub fn as_texts(&self) -> Option<&LargeStringArray> {
        if let Keys::Texts(keys) = &self.0.keys { Some(keys) } else { None }
    }

    /// Whether the value has an order with every key.
    pub fn compares_with(&self, value: ScalarRef<'_>) -> bool {
        self.is_empty() || [0, self.len() - 1].iter().all(|at| self.get(*at).partial_cmp(&value).is_some())
    }

    /// The positions of the keys that may lie in `low..=high`. That is all of them if they cannot be compared.
    pub fn between(&self, low: ScalarRef<'_>, high: ScalarRef<'_>) -> Range<usize> {
        if !self.compares_with(low) || !self.compares_with(high) {
            return 0..self.len();
        }
        let start = partition_point(0..self.len() as u32, |at| self.get(at as usize) < low);
        start as usize..partition_point(start..self.len() as u32, |at| self.get(at as usize) <= high) as usize
    }

    /// Another form of the keys, such as their hashes. Each type is made once, however many parts are read. `make` must not ask for
    /// another one.
    pub fn derived<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> Arc<T> {
        let mut all = self.0.derived.lock();
        let known = all.iter().find_map(|form| Arc::clone(form).downcast::<T>().ok());
        known.unwrap_or_else(|| {
            let form = Arc::new(make());
            all.push(form.clone());
            form
        })
    }
}

/// The first position that is not before what is sought, by bisection.
pub fn partition_point(mut range: Range<u32>, is_before: impl Fn(u32) -> bool) -> u32 {
    while range.start < range.end {
        let middle = range.start.midpoint(range.end);
        if is_before(middle) { range.start = middle + 1 } else { range.end = middle }
    }
    range.start
}

/// As [`KeyList::of_array`].
fn sorted<T: Copy + Ord + Hash>(mut values: Vec<T>, keys_max: usize, array: fn(Vec<T>) -> Keys) -> (KeyList, bool) {
    values.dedup();
    if !values.is_sorted() {
        let mut seen = foldhash::HashSet::default();
        values.retain(|value| seen.len() > keys_max || seen.insert(*value));
    }
    let is_complete = values.len() <= keys_max;
    if !is_complete {
        values = values.iter().min().into_iter().chain(values.iter().max()).copied().collect();
        values.dedup();
    }
    values.sort_unstable();
    (KeyList(Arc::new(Shared { keys: array(values), derived: Mutex::default() })), is_complete)
}

fn ints(keys: Vec<i64>) -> Keys {
    Keys::Ints(keys.into())
}

fn floats(ranks: Vec<i64>) -> Keys {
    Keys::Floats(ranks.into_iter().map(|rank| f64::from_bits(flipped(rank) as u64)).collect())
}

fn texts(keys: Vec<&str>) -> Keys {
    Keys::Texts(LargeStringArray::from_iter_values(keys))
}

fn bytes(keys: Vec<&[u8]>) -> Keys {
    Keys::Bytes(LargeBinaryArray::from_iter_values(keys))
}

/// An integer that sorts as the float does.
fn rank(value: f64) -> i64 {
    flipped(value.to_bits() as i64)
}

/// It is its own inverse.
fn flipped(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

impl TryFrom<Vec<Scalar>> for KeyList {
    type Error = &'static str;

    fn try_from(values: Vec<Scalar>) -> Result<KeyList, Self::Error> {
        let (mut integers, mut ranks, mut strings, mut binaries) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for value in &values {
            match value {
                Scalar::Int(value) => integers.push(*value),
                Scalar::Float(value) => ranks.push(rank(*value)),
                Scalar::Text(value) => strings.push(value.as_str()),
                Scalar::Bytes(value) => binaries.push(value.as_slice()),
            }
        }
        match values.len() {
            count if count == integers.len() => Ok(sorted(integers, count, ints).0),
            count if count == ranks.len() => Ok(sorted(ranks, count, floats).0),
            count if count == strings.len() => Ok(sorted(strings, count, texts).0),
            count if count == binaries.len() => Ok(sorted(binaries, count, bytes).0),
            _ => Err("keys of several kinds"),
        }
    }
}

impl FromIterator<Scalar> for KeyList {
    fn from_iter<I: IntoIterator<Item = Scalar>>(values: I) -> KeyList {
        KeyList::try_from(Vec::from_iter(values)).expect("the values of a column are of one kind")
    }
}

impl Serialize for KeyList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl PartialEq for KeyList {
    fn eq(&self, other: &KeyList) -> bool {
        self.iter().eq(other.iter())
    }
}

impl fmt::Debug for KeyList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_in_any_order_and_written_as_earlier_releases_read_it() {
        let list: KeyList = serde_json::from_str(r#"[{"Text":"b"},{"Text":"a"},{"Text":"b"}]"#).unwrap();
        assert_eq!(serde_json::to_string(&list).unwrap(), r#"[{"Text":"a"},{"Text":"b"}]"#);
        assert!(serde_json::from_str::<KeyList>(r#"[{"Text":"b"},{"Int":1}]"#).is_err());
    }

    #[test]
    fn a_cut_keeps_both_zeros_and_what_it_cannot_compare() {
        let zero = ScalarRef::Float(0.0);
        let list = KeyList::from_iter([2.0, 0.0, -1.0, -0.0, -3.0].map(Scalar::Float));
        assert_eq!(list.between(zero, zero), 2..4);
        assert_eq!(list.between(ScalarRef::Float(-2.0), zero), 1..4);
        assert_eq!(list.between(ScalarRef::Int(7), ScalarRef::Int(7)), 0..5);
        assert_eq!(KeyList::from_iter([-f64::NAN, 1.0].map(Scalar::Float)).between(zero, zero), 0..2);
    }
}
