//! A Bloom filter for a block's column of texts that do not repeat, such as ids. It is made when a value is looked up for the second
//! time, with or without an index, and takes 2.5 bytes a row until the block is sealed.

use super::column::{Column, Form};
use crate::delta::threshold;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use proto::{KeyList, PredicateKind, Scalar};
use segment::{ValueFilter, uuids};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// With fewer rows for each value, comparing them is quick enough.
const ROWS_PER_VALUE_MIN: usize = threshold(8, 2);

#[derive(Default)]
pub(super) struct IdFilter {
    was_wanted: AtomicBool,
    filter: OnceLock<Option<ValueFilter>>,
}

impl Column {
    /// `false` if no row has a value that the predicate lists.
    pub(super) fn may_have_id(&self, kind: &PredicateKind) -> bool {
        let PredicateKind::OneOf(values) = kind else { return true };
        let has_ids = self.form == Form::Uuid || *self.array.data_type() == DataType::Utf8;
        let pays = has_ids && values.len() * ROWS_PER_VALUE_MIN <= self.array.len();
        if !pays || !self.ids.was_wanted.swap(true, Ordering::Relaxed) {
            return true;
        }
        if self.form != Form::Uuid {
            return self
                .ids
                .filter
                .get_or_init(|| ValueFilter::of(&self.array))
                .as_ref()
                .is_none_or(|filter| filter.may_have_any(values));
        }
        let filter = self.ids.filter.get_or_init(|| ValueFilter::of(&self.folded_uuids()));
        let keys = folded_keys(values).and_then(|kind| kind.keys());
        filter.as_ref().zip(keys).is_none_or(|(filter, keys)| filter.may_have_any(&keys))
    }

    /// Of a column in `Form::Uuid`, as `bigint`. Few uuids fold to the same number.
    pub(super) fn folded_uuids(&self) -> ArrayRef {
        Arc::new(self.array.as_primitive::<Decimal128Type>().unary::<_, Int64Type>(folded))
    }
}

/// What the uuids among the keys fold to. `None` unless the keys are texts.
pub(super) fn folded_keys(keys: &KeyList) -> Option<PredicateKind> {
    struct Folded(KeyList);
    let numbers = keys.as_texts()?.iter().flatten().filter_map(uuids::parse).map(folded).map(Scalar::Int);
    Some(PredicateKind::OneOf(keys.derived(|| Folded(numbers.collect())).0.clone()))
}

fn folded(uuid: i128) -> i64 {
    (uuid as i64).wrapping_mul(0x2545_f491_4f6c_dd1d).rotate_left(32) ^ (uuid >> 64) as i64
}
