//! Whether a segment's Parquet statistics tell the truth: `prune` believes them without looking at a value, and so does
//! every other reader. For `verify`; reads the whole segment, one column of one row group at a time.
//!
//! Compared are, for row groups and pages: the number of NULLs, whether all are, and the smallest and largest value. Those
//! of text and bytes may be shortened, so they have to enclose the values only. NaN is outside of all statistics, unless
//! there is nothing else; columns of arrays have none.
//!
//! `ranks` orders pages by their statistics.

mod ranks;
#[cfg(test)]
mod tests;

use super::blocks::BlockReader;
use super::{OpenSegment, ROW_GROUP_ROWS};
use crate::error::{Result, StorageError};
use arrow::array::{Array, ArrayRef, AsArray, make_comparator, new_empty_array};
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use parquet::file::metadata::SortingColumn;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// # Errors
/// `Damaged`, with the column and the row group or page whose statistics are wrong; the disk's.
pub fn check_statistics(segment: &Arc<OpenSegment>) -> Result<()> {
    crate::footer::check_index(segment.parquet()).map_err(|reason| wrong(segment, reason))?;
    for group in 0..segment.parquet().num_row_groups() {
        check_sorting(segment, group).map_err(|reason| wrong(segment, reason))?;
        for column in 0..segment.columns.len() {
            let field = segment.metadata.schema().field(column);
            if !field.data_type().is_nested() {
                let values = read(segment, group, column)?;
                let truth = Truth { segment, group, column, values: &values };
                truth.check().map_err(|reason| match reason {
                    Lie::Told(reason) => wrong(segment, format!("column \"{}\", {reason}", field.name())),
                    Lie::Unreadable(error) => error,
                })?;
            }
        }
    }
    Ok(())
}

fn wrong(segment: &OpenSegment, reason: String) -> StorageError {
    StorageError::damaged(segment.path(), segment.record.tail_offset, format!("wrong statistics: {reason}"))
}

/// Whether the row group says of itself what the manifest says of the segment.
fn check_sorting(segment: &OpenSegment, group: usize) -> Result<(), String> {
    let place = |id| segment.columns.iter().position(|column| column.id == Some(id));
    let sorted = segment.record.sort.iter().map(|id| {
        let column_idx = place(*id).map_or(-1, |at| at as i32);
        SortingColumn { column_idx, descending: false, nulls_first: false }
    });
    let has_digits = |at: usize| crate::columns::has_digits(segment.metadata.schema().field(at));
    let sorted = sorted.take_while(|column| !usize::try_from(column.column_idx).is_ok_and(has_digits));
    let (listed, told) = (sorted.collect::<Vec<_>>(), segment.parquet().row_group(group).sorting_columns());
    match told.map_or(&[][..], |told| told) == listed {
        true => Ok(()),
        false => Err(format!("row group {group} is sorted by {told:?}, not by the listed {:?}", segment.record.sort)),
    }
}

/// All values of a column in a row group, as they are stored; read by the parquet crate, which knows nothing of ours.
fn read(segment: &Arc<OpenSegment>, group: usize, column: usize) -> Result<ArrayRef> {
    let input = BlockReader::new(Arc::clone(segment), Arc::default());
    let mask = ProjectionMask::roots(segment.metadata.parquet_schema(), [column]);
    let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(input.another(), segment.metadata.clone())
        .with_batch_size(ROW_GROUP_ROWS)
        .with_projection(mask)
        .with_row_groups(vec![group])
        .build()
        .map_err(|error| input.failure(error))?;
    let mut parts = Vec::new();
    for batch in reader {
        let batch = batch.map_err(|error| input.failure(error.into()))?;
        parts.push(Arc::clone(batch.column(0)));
    }
    let parts = parts.iter().map(|part| part.as_ref()).collect::<Vec<_>>();
    let data_type = segment.metadata.schema().field(column).data_type();
    Ok(if parts.is_empty() { new_empty_array(data_type) } else { arrow::compute::concat(&parts)? })
}

enum Lie {
    Told(String),
    Unreadable(StorageError),
}

impl From<StorageError> for Lie {
    fn from(error: StorageError) -> Lie {
        Lie::Unreadable(error)
    }
}

impl From<arrow::error::ArrowError> for Lie {
    fn from(error: arrow::error::ArrowError) -> Lie {
        Lie::Unreadable(error.into())
    }
}

/// One column of one row group.
struct Truth<'a> {
    segment: &'a OpenSegment,
    group: usize,
    column: usize,
    values: &'a ArrayRef,
}

/// What is told of some rows.
struct Told {
    rows: Range<usize>,
    nulls: Option<u64>,
    /// All are said to be NULL.
    null: bool,
    /// Both of one element.
    min: ArrayRef,
    max: ArrayRef,
    exact: bool,
}

impl Truth<'_> {
    fn check(&self) -> Result<(), Lie> {
        let (group, metadata) = (self.group, &self.segment.metadata);
        let parquet = self.segment.parquet();
        let rows = parquet.row_group(group).num_rows() as usize;
        if self.values.len() != rows {
            return Err(Lie::Told(format!("row group {group}: {} rows instead of {rows}", self.values.len())));
        }
        let failed = |error| Lie::Unreadable(super::parquet_error(self.segment.path(), error));
        let field = metadata.schema().field(self.column);
        let told = StatisticsConverter::try_new(field.name(), metadata.schema(), metadata.parquet_schema());
        let told = told.map_err(failed)?;
        let whole = [parquet.row_group(group)];
        let exact = |flags: arrow::array::BooleanArray| flags.is_valid(0) && flags.value(0);
        let nulls = told.row_group_null_counts(whole).map_err(failed)?;
        let of_group = Told {
            rows: 0..rows,
            nulls: nulls.is_valid(0).then(|| nulls.value(0)),
            null: false,
            min: told.row_group_mins(whole).map_err(failed)?,
            max: told.row_group_maxes(whole).map_err(failed)?,
            exact: exact(told.row_group_is_min_value_exact(whole).map_err(failed)?)
                && exact(told.row_group_is_max_value_exact(whole).map_err(failed)?),
        };
        self.compare(of_group).map_err(|lie| lie.of(format!("row group {group}")))?;

        let (Some(index), Some(leaf)) = (parquet.page_index(), told.parquet_column_index()) else { return Ok(()) };
        let (Some(pages), Some(locations)) = (index.column_index(group, leaf), index.page_locations(group, leaf))
        else {
            return Ok(());
        };
        let nulls = told.data_page_null_counts(index.as_ref(), &[group]).map_err(failed)?;
        let mins = told.data_page_mins(index.as_ref(), &[group]).map_err(failed)?;
        let maxes = told.data_page_maxes(index.as_ref(), &[group]).map_err(failed)?;
        let starts = locations.iter().map(|page| page.first_row_index as usize);
        let starts = starts.chain([rows]).collect::<Vec<_>>();
        for (page, bounds) in starts.windows(2).enumerate() {
            if bounds[0] > bounds[1] || bounds[1] > rows {
                return Err(Lie::Told(format!("row group {group}, page {page}: rows {bounds:?} of {rows}")));
            }
            let of_page = Told {
                rows: bounds[0]..bounds[1],
                nulls: nulls.is_valid(page).then(|| nulls.value(page)),
                null: pages.is_null_page(page),
                min: mins.slice(page, 1),
                max: maxes.slice(page, 1),
                exact: !shortened(field.data_type()),
            };
            self.compare(of_page).map_err(|lie| lie.of(format!("row group {group}, page {page}")))?;
        }
        Ok(())
    }

    fn compare(&self, told: Told) -> Result<(), Lie> {
        let values = self.values.slice(told.rows.start, told.rows.len());
        let nulls = values.logical_null_count() as u64;
        if told.nulls.is_some_and(|told| told != nulls) || told.null && nulls < values.len() as u64 {
            let told = if told.null { "all".to_owned() } else { format!("{:?}", told.nulls.unwrap_or(0)) };
            return Err(Lie::Told(format!("{nulls} of {} rows are NULL, not {told}", values.len())));
        }
        for (name, bound, outside) in [("min", &told.min, Ordering::Less), ("max", &told.max, Ordering::Greater)] {
            if bound.is_null(0) {
                continue;
            }
            let (values, bound) = (plain(&cast(&values, bound.data_type())?), plain(bound));
            if is_nan(&bound, 0) {
                match (0..values.len()).find(|row| values.is_valid(*row) && !is_nan(&values, *row)) {
                    None => continue,
                    Some(row) => {
                        let row = told.rows.start + row;
                        return Err(Lie::Told(format!("the {name} is NaN, the value of row {row} is not")));
                    }
                }
            }
            let against = make_comparator(&values, &bound, SortOptions::default())?;
            let mut reached = false;
            for row in (0..values.len()).filter(|row| values.is_valid(*row) && !is_nan(&values, *row)) {
                match against(row, 0) {
                    Ordering::Equal => reached = true,
                    order if order == outside => {
                        let row = told.rows.start + row;
                        return Err(Lie::Told(format!("the value of row {row} is outside of the {name}")));
                    }
                    _ => {}
                }
            }
            if told.exact && !reached {
                return Err(Lie::Told(format!("no row has the {name}")));
            }
        }
        Ok(())
    }
}

impl Lie {
    fn of(self, place: String) -> Lie {
        match self {
            Lie::Told(reason) => Lie::Told(format!("{place}: {reason}")),
            unreadable => unreadable,
        }
    }
}

/// Page bounds of these types may be shortened, and do not say so.
fn shortened(data_type: &DataType) -> bool {
    use DataType::*;
    match data_type {
        Dictionary(_, value) => shortened(value),
        other => matches!(other, Utf8 | LargeUtf8 | Utf8View | Binary | LargeBinary | BinaryView | FixedSizeBinary(_)),
    }
}

/// With one zero: Parquet's statistics have -0.0 below and 0.0 above, whichever there was.
fn plain(values: &ArrayRef) -> ArrayRef {
    match values.data_type() {
        DataType::Float32 => Arc::new(values.as_primitive::<Float32Type>().unary::<_, Float32Type>(|v| v + 0.0)),
        DataType::Float64 => Arc::new(values.as_primitive::<Float64Type>().unary::<_, Float64Type>(|v| v + 0.0)),
        _ => Arc::clone(values),
    }
}

fn is_nan(values: &ArrayRef, row: usize) -> bool {
    match values.data_type() {
        DataType::Float32 => values.as_primitive::<Float32Type>().value(row).is_nan(),
        DataType::Float64 => values.as_primitive::<Float64Type>().value(row).is_nan(),
        _ => false,
    }
}
