//! The values of a column that can satisfy the inequalities of a join, given all rows of its other side.

use crate::fragment::shards::copied;
use crate::joins::definition::Expr;
use crate::joins::range::Inequality;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::compute::{SortOptions, cast, concat, sort_limit};
use arrow::datatypes::{DataType, Int64Type, Schema, TimeUnit};
use datafusion::common::ScalarValue;
use functions::keys::canonical::canonical;
use proto::{PredicateKind, Scalar, TimeRange, TimeRanges};
use std::collections::BTreeMap;

/// Beyond this, the shortest gaps are read too.
const RANGES_MAX: usize = 4_096;
/// Gaps of up to this part of their neighbours exclude too few rows to pay for a search in the scan.
const NARROW_GAP_PART: u64 = 8;

/// The inequalities between one column and the rows of the other side.
#[derive(Debug, Clone)]
pub struct ColumnBounds {
    pub column: usize,
    inequalities: Vec<Inequality>,
    /// Of those rows.
    side: usize,
}

impl ColumnBounds {
    /// What the rows of `side` say about the columns of the other side, which are `columns`.
    pub fn all(inequalities: &[Inequality], side: usize, columns: &Schema) -> Vec<ColumnBounds> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for inequality in inequalities {
            if let Some(column) = copied(&inequality.operands[1 - side], columns) {
                found.entry(column).or_default().push(inequality.clone());
            }
        }
        found.into_iter().map(|(column, inequalities)| ColumnBounds { column, inequalities, side }).collect()
    }

    /// `None` if nothing is known.
    pub fn matching(&self, rows: &[RecordBatch]) -> Option<PredicateKind> {
        let side = self.side;
        let ends = self.inequalities.iter().filter_map(|it| Some((it, hinted_values(&it.operands[side], rows)?)));
        let ends = ends.collect::<Vec<_>>();
        let ty = ends.first()?.1.data_type();
        if !ty.is_signed_integer() && !matches!(ty, DataType::Date32 | DataType::Timestamp(TimeUnit::Microsecond, _)) {
            let [min, max] = [side, 1 - side].map(|lesser| {
                let mut own = ends.iter().filter(|(inequality, _)| inequality.lesser == lesser);
                own.find_map(|(inequality, values)| extreme(values, lesser != side, inequality.conjunct.is_none()))
            });
            return (min.is_some() || max.is_some()).then_some(PredicateKind::Range { min, max });
        }
        let mut ranges = vec![(i64::MIN, i64::MAX); ends[0].1.len()];
        for (inequality, values) in &ends {
            let (values, step) = (cast(values, &DataType::Int64).ok()?, i64::from(inequality.is_strict));
            for ((min, max), value) in ranges.iter_mut().zip(values.as_primitive::<Int64Type>()) {
                match value {
                    None if inequality.conjunct.is_none() => {}
                    None => (*min, *max) = (i64::MAX, i64::MIN),
                    Some(value) if inequality.lesser == side => *min = value.saturating_add(step).max(*min),
                    Some(value) => *max = value.saturating_sub(step).min(*max),
                }
            }
        }
        // Such a row may even match NULL.
        if ranges.contains(&(i64::MIN, i64::MAX)) {
            return None;
        }
        let ranges =
            ranges.into_iter().filter_map(|(min, max)| TimeRange::new(min.min(i64::MAX - 1), max.saturating_add(1)));
        let ranges = ranges.collect::<TimeRanges>();
        let count = if has_wide_gap(&ranges) { RANGES_MAX } else { 1 };
        Some(PredicateKind::Within(ranges.coarsened(count)))
    }
}

fn has_wide_gap(ranges: &TimeRanges) -> bool {
    ranges.iter().zip(ranges.iter().skip(1)).any(|(a, b)| {
        let shorter = a.end().abs_diff(a.start()).min(b.end().abs_diff(b.start()));
        b.start().abs_diff(a.end()) > shorter / NARROW_GAP_PART
    })
}

/// The values of `expr`, to tell a scan. `None` if it fails, perhaps for a row that the join rules out first.
pub fn hinted_values(expr: &Expr, rows: &[RecordBatch]) -> Option<ArrayRef> {
    let parts = rows.iter().map(|rows| expr.evaluate(rows).ok()?.into_array(rows.num_rows()).ok());
    let parts = parts.collect::<Option<Vec<_>>>()?;
    concat(&parts.iter().map(|part| &**part).collect::<Vec<_>>()).ok()
}

fn extreme(values: &ArrayRef, is_greatest: bool, is_null_unbounded: bool) -> Option<Scalar> {
    let order = SortOptions { descending: is_greatest, nulls_first: is_null_unbounded };
    let first = sort_limit(&canonical(values), Some(order), Some(1)).ok().filter(|first| !first.is_empty())?;
    let end = crate::parameter::scalar(&ScalarValue::try_from_array(&first, 0).ok()?);
    end.filter(|end| !matches!(end, Scalar::Float(end) if end.is_nan()))
}
