//! The rows of a Parquet file, as columns of a table. Columns are matched by name.

use super::{Convert, ParquetLimits, internal, invalid};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{cast, concat_batches};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Field, Fields, Schema, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType,
};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::basic::Type as PhysicalType;
use parquet::file::reader::ChunkReader;
use proto::footprint::{bytes_of, slices};
use proto::{Error, Result, SqlState};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use types::calendar::{DATE_MAX, DATE_MIN, TIMESTAMP_MIN, US_PER_DAY};
use types::{ColumnBuilder, PgType, TimeContext};

/// Of the rows that are converted at once.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// Fewer rows are joined with the next ones.
const BATCH_ROWS_MIN: usize = 1024;

/// What a file is read for.
#[derive(Clone)]
pub struct ParquetTarget {
    pub table: String,
    pub columns: Vec<(String, PgType)>,
    /// The statement lists its columns, so the file may have others too.
    pub is_listed: bool,
    pub context: TimeContext,
    pub convert: Convert,
}

pub struct ParquetReader {
    target: ParquetTarget,
    batches: ParquetRecordBatchReader,
    /// Where each column of the target is in a batch.
    positions: Vec<usize>,
    ready: VecDeque<RecordBatch>,
    /// According to the footer.
    rows_left: i128,
}

impl ParquetReader {
    /// Blocks while it reads, as does [`ParquetReader::next_batch`].
    ///
    /// # Errors
    /// `22P04` for a damaged file or one with other columns, `53200` or `54000` for one that needs too much memory.
    pub fn open(
        file: impl ChunkReader + 'static,
        target: ParquetTarget,
        limits: &ParquetLimits<'_>,
    ) -> Result<ParquetReader> {
        without_panic(|| {
            limits.admit_footer(&file)?;
            let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
            let found = ArrowReaderMetadata::load(&file, options).map_err(invalid)?;
            let roots = target.find_in(found.schema().fields())?;
            let mask = ProjectionMask::roots(found.parquet_schema(), roots.iter().copied());
            let file = Arc::new(file);
            let batch_rows = limits.admit_pages(&file, found.metadata(), &mask)?;
            let file = Arc::into_inner(file).expect("the pages have been checked");
            let rows_left =
                found.metadata().row_groups().iter().map(|group| i128::from(group.num_rows())).sum::<i128>();
            let options = ArrowReaderOptions::new().with_schema(Arc::new(read_schema(&found)));
            let metadata = ArrowReaderMetadata::try_new(Arc::clone(found.metadata()), options).map_err(invalid)?;
            let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(file, metadata);
            let batches = builder.with_projection(mask).with_batch_size(batch_rows).build().map_err(invalid)?;
            let positions = roots.iter().map(|root| roots.iter().filter(|other| *other < root).count()).collect();
            Ok(ParquetReader { target, batches, positions, ready: VecDeque::new(), rows_left })
        })
    }

    /// # Errors
    /// Also `42804` for a column of the wrong type, and those of a value that does not fit.
    pub fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let (mut parts, mut rows_count, mut bytes) = (Vec::new(), 0, 0);
        while rows_count < BATCH_ROWS_MIN
            && bytes < BATCH_BYTES_MAX
            && let Some(part) = self.next_part()?
        {
            rows_count += part.num_rows();
            bytes += bytes_of(&part);
            parts.push(part);
        }
        parts.first().map(|first| concat_batches(first.schema_ref(), &parts).map_err(internal)).transpose()
    }

    fn next_part(&mut self) -> Result<Option<RecordBatch>> {
        let rows = loop {
            if let Some(rows) = self.ready.pop_front() {
                break rows;
            }
            let Some(batch) = without_panic(|| self.batches.next().transpose().map_err(invalid))? else {
                return if self.rows_left == 0 {
                    Ok(None)
                } else {
                    Err(invalid("its pages and its footer count different rows"))
                };
            };
            self.rows_left -= batch.num_rows() as i128;
            self.ready = slices(batch, BATCH_BYTES_MAX).into();
        };
        if bytes_of(&rows) > crate::RECORD_BYTES_MAX {
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a row of the Parquet file is too big"));
        }
        let mut columns = Vec::new();
        for ((name, ty), at) in self.target.columns.iter().zip(&self.positions) {
            let placed = |error: Error| error.context(format!("COPY {}, column {name}", self.target.table));
            columns.push((name, self.target.column(rows.column(*at), ty).map_err(placed)?, true));
        }
        RecordBatch::try_from_iter_with_nullable(columns).map(Some).map_err(internal)
    }
}

impl ParquetTarget {
    /// The position of each column among the file's. Case counts only where it tells names apart.
    fn find_in(&self, fields: &Fields) -> Result<Vec<usize>> {
        let mismatch = |text: String| {
            Error::new(SqlState::BAD_COPY_FILE_FORMAT, text)
                .hint("Columns are matched by name. List those to load, as in COPY t (a, b) FROM ….")
        };
        let mut roots = Vec::new();
        for (name, _) in &self.columns {
            let mut found =
                (0..fields.len()).filter(|at| fields[*at].name().eq_ignore_ascii_case(name)).collect::<Vec<_>>();
            if found.len() > 1 {
                found.retain(|at| fields[*at].name() == name);
            }
            match found[..] {
                [at] if !roots.contains(&at) => roots.push(at),
                _ => return Err(mismatch(format!("the Parquet file must have exactly one column \"{name}\""))),
            }
        }
        match (0..fields.len()).find(|at| !self.is_listed && !roots.contains(at)) {
            Some(at) => Err(mismatch(format!("the Parquet file has an extra column \"{}\"", fields[at].name()))),
            None => Ok(roots),
        }
    }

    fn column(&self, array: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
        match (array.data_type(), ty, ty.arrow()) {
            (DataType::Null, _, wanted) => Ok(new_null_array(&wanted, array.len())),
            (DataType::List(_), PgType::Array(element), DataType::List(item)) => {
                let lists = array.as_list::<i32>();
                let (start, end) = (lists.value_offsets()[0] as usize, lists.value_offsets()[lists.len()] as usize);
                let values = self.column(&lists.values().slice(start, end - start), element)?;
                let offsets = OffsetBuffer::<i32>::from_lengths(lists.offsets().lengths());
                let lists = ListArray::try_new(item, offsets, values, lists.nulls().cloned()).map_err(internal)?;
                if matches!(lists.value_type(), DataType::List(_))
                    && !lists.iter().flatten().all(|row| is_rectangular(&row))
                {
                    let text = "multidimensional arrays must have sub-arrays with matching dimensions";
                    return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, text));
                }
                Ok(Arc::new(lists))
            }
            (DataType::Utf8View, ..) => self.parsed(array.as_string_view().iter(), ty),
            (DataType::BinaryView, PgType::Bytea, wanted) => cast(array, &wanted).map_err(internal),
            // GeoParquet has WKB, and embeddings come as lists.
            (DataType::BinaryView, PgType::Geometry(_) | PgType::Geography(_), _)
            | (DataType::List(_), PgType::Vector(_), _) => (self.convert)(array, ty, &self.context),
            // Early writers did not mark their texts.
            (DataType::BinaryView, ..) => self.parsed(array.as_binary_view().iter(), ty),
            (DataType::FixedSizeBinary(16), PgType::Uuid, _) => {
                let digits =
                    |bytes: &[u8]| format!("{:032x}", bytes.iter().fold(0, |all, byte| all << 8 | u128::from(*byte)));
                self.parsed(array.as_fixed_size_binary().iter().map(|uuid| uuid.map(digits)), ty)
            }
            // Arrow's reader drops the months of an interval.
            (given, ..) if given.is_nested() || matches!(given, DataType::Interval(_)) => {
                Err(Error::new(SqlState::DATATYPE_MISMATCH, format!("cannot convert Parquet's {given} to {ty}"))
                    .hint("Write the column as text, or load the file with seriatim import."))
            }
            (given, ..) => {
                if let DataType::Decimal128(precision, _) = given {
                    array.as_primitive::<Decimal128Type>().validate_decimal_precision(*precision).map_err(invalid)?;
                }
                let values = (self.convert)(array, ty, &self.context)?;
                match has_valid_times(&values) {
                    true => Ok(values),
                    false => Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{ty} out of range"))),
                }
            }
        }
    }

    /// As the fields of a COPY in text.
    fn parsed<T: AsRef<[u8]>>(&self, texts: impl Iterator<Item = Option<T>>, ty: &PgType) -> Result<ArrayRef> {
        let mut builder = ColumnBuilder::new(ty, self.context, texts.size_hint().0);
        for text in texts {
            match text {
                Some(text) => builder.append_text(text.as_ref())?,
                None => builder.append_null(),
            }
        }
        Ok(builder.finish())
    }
}

/// Parquet's lists within a list may be null, or differ in length.
fn is_rectangular(elements: &ArrayRef) -> bool {
    let Some(lists) = elements.as_list_opt::<i32>().filter(|lists| !lists.is_empty()) else { return true };
    let (start, length) = (lists.value_offsets()[0] as usize, lists.value_length(0) as usize);
    lists.null_count() == 0
        && lists.offsets().lengths().all(|other| other == length)
        && is_rectangular(&lists.values().slice(start, length * lists.len()))
}

/// Parquet allows any integer. The smallest and the largest stand for infinity.
fn has_valid_times(values: &ArrayRef) -> bool {
    if let Some(days) = values.as_primitive_opt::<Date32Type>() {
        days.iter().flatten().all(|day| matches!(day, i32::MIN | DATE_MIN..=DATE_MAX | i32::MAX))
    } else if let Some(times) = values.as_primitive_opt::<Time64MicrosecondType>() {
        times.iter().flatten().all(|us| (0..=US_PER_DAY).contains(&us))
    } else if let Some(times) = values.as_primitive_opt::<TimestampMicrosecondType>() {
        times.iter().flatten().all(|us| us >= TIMESTAMP_MIN || us == i64::MIN)
    } else {
        true
    }
}

fn read_schema(found: &ArrowReaderMetadata) -> Schema {
    let leaves = found.parquet_schema();
    let is_int96 = |leaf: &usize| leaves.column(*leaf).physical_type() == PhysicalType::INT96;
    let of_int96 =
        (0..leaves.num_columns()).filter(is_int96).map(|leaf| leaves.get_column_root_idx(leaf)).collect::<Vec<_>>();
    let fields =
        found.schema().fields().iter().enumerate().map(|(at, field)| read_field(field, of_int96.contains(&at)));
    Schema::new(fields.collect::<Vec<_>>())
}

/// Views do not repeat the values of a dictionary. Spark's INT96 is an instant, and may not fit into 64 bits of nanoseconds.
fn read_field(field: &Field, is_int96: bool) -> Field {
    field.clone().with_data_type(match field.data_type() {
        DataType::Utf8 => DataType::Utf8View,
        DataType::Binary => DataType::BinaryView,
        DataType::Timestamp(..) if is_int96 => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        DataType::List(item) => DataType::List(Arc::new(read_field(item, is_int96))),
        other => other.clone(),
    })
}

/// The decoders assert some of what a damaged file breaks.
fn without_panic<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(invalid("it cannot be decoded")))
}
