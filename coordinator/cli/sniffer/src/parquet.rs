//! Parquet files: their columns have types, and nothing is guessed.

use crate::precision::{Fractional, Precision};
use crate::profile::Profile;
use crate::record::{Reader, Record};
use anyhow::{Context, anyhow, ensure};
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Float64Type};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use std::collections::VecDeque;
use std::fmt::Write;
use std::fs::File;
use std::path::Path;

const BATCH_ROWS: usize = 4096;

fn opened(path: &Path) -> anyhow::Result<ParquetRecordBatchReaderBuilder<File>> {
    Ok(ParquetRecordBatchReaderBuilder::try_new(File::open(path)?)?.with_batch_size(BATCH_ROWS))
}

/// The names and the types of the columns, and what their values need of a type.
///
/// # Errors
/// For a damaged file.
pub fn schema(path: &Path) -> anyhow::Result<(Vec<String>, Vec<Profile>)> {
    let builder = opened(path)?;
    let fields = builder.schema().fields().iter();
    let (names, mut profiles): (Vec<_>, Vec<_>) =
        fields.map(|field| (field.name().clone(), Profile::of_type(sql_type(field.data_type())))).unzip();
    for batch in builder.build()? {
        for (profile, column) in profiles.iter_mut().zip(batch?.columns()) {
            profile.has_only_nulls &= column.logical_null_count() == column.len();
            let known = profile.typed_precision.unwrap_or_default();
            profile.typed_precision = precision(column.as_ref())?.map(|own| own.union(known));
        }
    }
    Ok((names, profiles))
}

/// `None` unless the values are numbers.
fn precision(column: &dyn Array) -> anyhow::Result<Option<Precision>> {
    Ok(Some(match sql_type(column.data_type()) {
        "real" => Precision::of_fractions(Fractional::Real),
        "double precision" => Precision::of_fractions(Fractional::Double),
        "numeric" if !column.data_type().is_integer() => Precision::of_fractions(Fractional::Numeric),
        "smallint" | "integer" | "bigint" | "numeric" => {
            let values = arrow::compute::cast(column, &DataType::Float64)?;
            let magnitudes = values.as_primitive::<Float64Type>().iter().flatten().map(f64::abs);
            Precision::of_integer(magnitudes.fold(0.0, f64::max))
        }
        _ => return Ok(None),
    }))
}

pub fn rows_count(path: &Path) -> anyhow::Result<u64> {
    let builder = opened(path)?;
    Ok(builder.metadata().row_groups().iter().map(|group| group.num_rows().unsigned_abs()).fold(0, u64::saturating_add))
}

/// Times without a zone are the clocks of `--time-zone`, as in other files.
fn sql_type(ty: &DataType) -> &'static str {
    match ty {
        DataType::Boolean => "boolean",
        DataType::Int8 | DataType::Int16 | DataType::UInt8 => "smallint",
        DataType::Int32 | DataType::UInt16 => "integer",
        DataType::Int64 | DataType::UInt32 => "bigint",
        DataType::UInt64 | DataType::Decimal32(..) | DataType::Decimal64(..) => "numeric",
        DataType::Decimal128(..) | DataType::Decimal256(..) => "numeric",
        DataType::Float16 | DataType::Float32 => "real",
        DataType::Float64 => "double precision",
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => "text",
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => "bytea",
        DataType::Date32 | DataType::Date64 => "date",
        DataType::Time32(_) | DataType::Time64(_) => "time",
        DataType::Timestamp(..) => "timestamptz",
        DataType::Duration(_) => "interval",
        DataType::Dictionary(_, values) => sql_type(values),
        DataType::List(field) | DataType::LargeList(field) => match sql_type(field.data_type()) {
            "boolean" => "boolean[]",
            "smallint" => "smallint[]",
            "integer" => "integer[]",
            "bigint" => "bigint[]",
            "real" => "real[]",
            "double precision" => "double precision[]",
            "text" => "text[]",
            _ => "jsonb",
        },
        DataType::Struct(_) | DataType::Map(..) | DataType::FixedSizeList(..) => "jsonb",
        _ => "text",
    }
}

/// Reads rows one after the other; their lines are numbers of rows.
pub struct Rows {
    batches: ParquetRecordBatchReader,
    ready: VecDeque<Record>,
    read: u64,
    announced: u64,
}

impl Rows {
    /// # Errors
    /// Of opening the file.
    pub fn new(path: &Path) -> anyhow::Result<Rows> {
        Ok(Rows { batches: opened(path)?.build()?, ready: VecDeque::new(), read: 0, announced: rows_count(path)? })
    }
}

impl Reader for Rows {
    fn read(&mut self) -> anyhow::Result<Option<Record>> {
        while self.ready.is_empty() {
            let Some(batch) = self.batches.next() else {
                ensure!(
                    self.read == self.announced,
                    "the file is damaged: it announces {} rows and gives {}",
                    self.announced,
                    self.read
                );
                return Ok(None);
            };
            let batch = batch.with_context(|| format!("behind row {}", self.read))?;
            self.ready = records(&batch, self.read)?;
            self.read += batch.num_rows() as u64;
        }
        Ok(self.ready.pop_front())
    }
}

fn records(batch: &RecordBatch, before: u64) -> anyhow::Result<VecDeque<Record>> {
    let columns =
        batch.columns().iter().map(|column| Values::of(column.as_ref())).collect::<anyhow::Result<Vec<_>>>()?;
    let mut text = String::new();
    let record = |row: usize| {
        let mut record = Record::at(before + row as u64 + 1);
        for column in &columns {
            text.clear();
            let is_value = column.write(row, &mut text)?;
            record.push_value(is_value.then_some(&text));
        }
        Ok(record)
    };
    (0..batch.num_rows()).map(record).collect()
}

/// Values of a column as SQL reads them.
struct Values<'a> {
    column: &'a dyn Array,
    /// Also those that a dictionary has among its values.
    nulls: Option<NullBuffer>,
    form: Form<'a>,
}

enum Form<'a> {
    Plain(ArrayFormatter<'a>),
    Bytes(ArrayFormatter<'a>),
    List,
    Json,
}

impl<'a> Values<'a> {
    fn of(column: &'a dyn Array) -> anyhow::Result<Values<'a>> {
        const OPTIONS: FormatOptions<'_> = FormatOptions::new().with_display_error(false);
        let formatter = || ArrayFormatter::try_new(column, &OPTIONS).map_err(|error| anyhow!("{error}"));
        let form = match sql_type(column.data_type()) {
            "jsonb" => Form::Json,
            "bytea" => Form::Bytes(formatter()?),
            ty if ty.ends_with("[]") => Form::List,
            _ => Form::Plain(formatter()?),
        };
        Ok(Values { column, nulls: column.logical_nulls(), form })
    }

    /// Returns whether there is a value.
    fn write(&self, row: usize, text: &mut String) -> anyhow::Result<bool> {
        if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            return Ok(false);
        }
        match &self.form {
            Form::Json => text.push_str(&json(self.column, row)?),
            Form::Plain(formatter) => write!(text, "{}", formatter.value(row))?,
            Form::Bytes(formatter) => write!(text, "\\x{}", formatter.value(row))?,
            Form::List => {
                let items = match self.column.data_type() {
                    DataType::List(_) => self.column.as_list::<i32>().value(row),
                    _ => self.column.as_list::<i64>().value(row),
                };
                let (values, mut item) = (Values::of(items.as_ref())?, String::new());
                text.push('{');
                for at in 0..items.len() {
                    item.clear();
                    text.push_str(if at > 0 { "," } else { "" });
                    match values.write(at, &mut item)? {
                        true => write!(text, "\"{}\"", item.replace('\\', "\\\\").replace('"', "\\\""))?,
                        false => text.push_str("NULL"),
                    }
                }
                text.push('}');
            }
        }
        Ok(true)
    }
}

/// Structs and maps become objects. A value that JSON has no form for becomes its text.
fn json(column: &dyn Array, row: usize) -> anyhow::Result<String> {
    let string = |text: &str| serde_json::Value::from(text).to_string();
    let all = |items: &dyn Array| (0..items.len()).map(|at| json(items, at)).collect::<anyhow::Result<Vec<_>>>();
    let array = |items: &dyn Array| all(items).map(|items| format!("[{}]", items.join(",")));
    let object = |keys: Vec<String>, values: Vec<String>| {
        let keys = keys.into_iter().map(|key| if key.starts_with('"') { key } else { string(&key) });
        format!("{{{}}}", keys.zip(values).map(|(key, value)| format!("{key}:{value}")).collect::<Vec<_>>().join(","))
    };
    match column.data_type() {
        _ if column.is_null(row) => Ok("null".to_owned()),
        DataType::List(_) => array(&column.as_list::<i32>().value(row)),
        DataType::LargeList(_) => array(&column.as_list::<i64>().value(row)),
        DataType::FixedSizeList(..) => array(&column.as_fixed_size_list().value(row)),
        DataType::Dictionary(_, values) => json(&arrow::compute::cast(&column.slice(row, 1), values)?, 0),
        DataType::Map(..) => {
            let entries = column.as_map().value(row);
            Ok(object(all(entries.column(0))?, all(entries.column(1))?))
        }
        DataType::Struct(fields) => {
            let values =
                column.as_struct().columns().iter().map(|member| json(member, row)).collect::<anyhow::Result<_>>()?;
            Ok(object(fields.iter().map(|field| string(field.name())).collect(), values))
        }
        ty => {
            let mut text = String::new();
            if !Values::of(column)?.write(row, &mut text)? {
                return Ok("null".to_owned());
            }
            let is_plain = *ty == DataType::Boolean || ty.is_numeric() && text.ends_with(|c: char| c.is_ascii_digit());
            Ok(if is_plain { text } else { string(&text) })
        }
    }
}
