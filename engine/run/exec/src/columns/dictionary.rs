//! Texts that are dictionary-encoded.

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray};
use arrow::datatypes::{DataType, UInt32Type};
use datafusion::common::Result;
use functions::scalar::copies::Copies;
use std::sync::Arc;

pub fn is_coded(ty: &DataType) -> bool {
    matches!(ty, DataType::Dictionary(code, text) if **code == DataType::UInt32 && **text == DataType::Utf8)
}

/// The texts themselves, when `array` has codes of them.
pub fn texts(array: &ArrayRef) -> Result<ArrayRef> {
    let Some(codes) = array.as_dictionary_opt::<UInt32Type>() else { return Ok(Arc::clone(array)) };
    if is_each_once(codes) {
        return Ok(Arc::clone(codes.values()));
    }
    Copies::default().take(codes.values(), codes.keys())
}

/// Whether the dictionary is the column itself: it had none.
pub fn is_each_once(codes: &DictionaryArray<UInt32Type>) -> bool {
    let keys = codes.keys();
    keys.len() == codes.values().len()
        && keys.null_count() == 0
        && keys.values().iter().zip(0..).fold(true, |same, (key, at)| same & (*key == at))
}

/// Whether these are the same dictionary, not only equal ones.
pub fn is_same(a: &ArrayRef, b: &ArrayRef) -> bool {
    Arc::ptr_eq(a, b)
}
