//! The limit on patterns of LIKE and ILIKE. Arrow's kernels compile most of them to regular expressions, and count no memory.
//!
//! A kernel frees its expression before it returns, so each thread has at most one. It is enough to check that this one fits.

use super::scalar::{Call, Function, Overload, raise};
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use proto::budget::PATTERNS;
use std::sync::Arc;

/// A pattern of up to this size needs no check.
pub const SHORT_PATTERN_BYTES_MAX: usize = 1024;
/// What the trees of a regular expression take for a byte of the pattern.
const COMPILED_BYTES: usize = 512;

/// It returns its argument, once that has passed the check.
pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new("like_pattern", one_text, checked).udf()]
}

fn one_text(_: &[DataType]) -> Option<Overload> {
    Some(Overload::new([DataType::Utf8], DataType::Utf8))
}

fn checked(call: &Call) -> Result<ArrayRef> {
    let patterns = call.array(0)?;
    check(&patterns).map(|()| patterns)
}

/// # Errors
/// Those of [`PATTERNS`].
pub(crate) fn check(patterns: &ArrayRef) -> Result<()> {
    let patterns = patterns.as_string_opt::<i32>().into_iter().flatten().flatten();
    for pattern in patterns.filter(|pattern| pattern.len() > SHORT_PATTERN_BYTES_MAX) {
        let inner = pattern.strip_prefix('%').unwrap_or(pattern);
        if inner.strip_suffix('%').unwrap_or(inner).contains(['%', '_', '\\']) {
            PATTERNS.charge(pattern.len() * COMPILED_BYTES).map_err(raise)?;
        }
    }
    Ok(())
}
