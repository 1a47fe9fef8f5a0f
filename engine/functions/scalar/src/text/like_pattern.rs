//! The limit on patterns of LIKE and ILIKE. Arrow's kernels compile most of them to regular expressions, and count no memory.
//!
//! A kernel frees its expression before it returns, so each thread has at most one. It is enough to check that this one fits.

use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::TEXT;
use arrow::array::{ArrayRef, AsArray};
use datafusion::common::Result;
use proto::budget::PATTERNS;

/// A pattern of up to this size needs no check.
pub const SHORT_PATTERN_BYTES_MAX: usize = 1024;
/// What the trees of a regular expression take for a byte of the pattern.
const COMPILED_BYTES: usize = 512;

/// It returns its argument, once that has passed the check.
pub fn functions() -> Vec<Function> {
    vec![Function::fixed("like_pattern", [TEXT], TEXT, checked)]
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
