//! Calls with long constants. Most kernels copy a constant into each row, so one of 200 kB would take gigabytes for a batch.
//! Such a call is computed for a few rows at a time.

use crate::options::allowance_of;
use crate::raise;
use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::concat;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::ColumnarValue;
use proto::budget::allowance;
use proto::footprint::{array_bytes, detached};
use std::sync::Arc;

/// What the copies of the constants may take for one slice.
pub(super) const SLICE_BYTES_MAX: usize = 2 << 20;

/// The size of a value of varying length, without other values in the same buffers. It is zero for a fixed length.
pub fn value_bytes(value: &ScalarValue) -> usize {
    match value {
        ScalarValue::List(list) => array_bytes(&**list),
        ScalarValue::Struct(row) => array_bytes(&**row),
        ScalarValue::Binary(Some(bytes)) | ScalarValue::BinaryView(Some(bytes)) => bytes.len(),
        other => other.try_as_str().flatten().map_or(0, str::len),
    }
}

/// How many rows a slice has.
pub(crate) fn slice_rows(args: &[ColumnarValue]) -> usize {
    let bytes = args.iter().map(|arg| if let ColumnarValue::Scalar(value) = arg { value_bytes(value) } else { 0 });
    (SLICE_BYTES_MAX / bytes.sum::<usize>().max(1)).max(1)
}

/// `compute` gets the arguments of each slice, and its number of rows. There must be at least one row.
///
/// # Errors
/// Those of `compute`, and those of the allowance, against which the results count.
pub(crate) fn in_slices(
    args: &[ColumnarValue],
    rows: usize,
    config: &ConfigOptions,
    compute: impl Fn(Vec<ColumnarValue>, usize) -> Result<ArrayRef>,
) -> Result<ArrayRef> {
    let work = || -> Result<ArrayRef> {
        let (step, mut parts) = (slice_rows(args), Vec::<ArrayRef>::new());
        for start in (0..rows).step_by(step) {
            let count = step.min(rows - start);
            let sliced = args.iter().map(|arg| match arg {
                ColumnarValue::Array(array) => ColumnarValue::Array(array.slice(start, count)),
                constant => constant.clone(),
            });
            let part = allowance::nested(|| compute(sliced.collect(), count))?;
            allowance::count(array_bytes(part.as_ref()));
            // A result may refer to the copies of a constant.
            let part = detached(&RecordBatch::try_from_iter([("part", part)])?).map_err(raise)?;
            parts.push(Arc::clone(part.column(0)));
        }
        Ok(concat(&parts.iter().map(|part| part.as_ref()).collect::<Vec<&dyn Array>>())?)
    };
    allowance_of(config).run(work).map_err(raise)?
}
