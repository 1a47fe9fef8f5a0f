//! Parquet files: their columns have types, and nothing is guessed.

use super::column::Profile;
use super::record::{Reader, Record};
use anyhow::{Context, anyhow, bail};
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::buffer::NullBuffer;
use arrow::datatypes::DataType;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use std::collections::VecDeque;
use std::fmt::Write;
use std::fs::File;
use std::path::Path;

const BATCH_ROWS: usize = 4096;

/// What a file says of itself.
pub struct Schema {
    pub names: Vec<String>,
    pub profiles: Vec<Profile>,
    pub rows: u64,
}

fn opened(path: &Path) -> anyhow::Result<ParquetRecordBatchReaderBuilder<File>> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    Ok(ParquetRecordBatchReaderBuilder::try_new(file)?.with_batch_size(BATCH_ROWS))
}

/// # Errors
/// For a damaged file, and for a column of a type that no table has; `skipped` ones are looked at no further.
pub fn schema(path: &Path, skipped: impl Fn(&str) -> bool) -> anyhow::Result<Schema> {
    let builder = opened(path)?;
    let (mut names, mut profiles) = (Vec::new(), Vec::new());
    for field in builder.schema().fields() {
        let (name, ty) = (field.name(), field.data_type());
        let typed = sql_type(ty);
        if typed.is_none() && !skipped(name) {
            bail!("column \"{name}\" is of type {ty}, which no table here has; --skip {name} leaves it out");
        }
        names.push(name.clone());
        profiles.push(Profile::of_type(typed.unwrap_or("text")));
    }
    let rows = builder.metadata().file_metadata().num_rows();
    Ok(Schema { names, profiles, rows: u64::try_from(rows).context("it says that it has fewer rows than none")? })
}

/// Times without a zone are the clocks of `--time-zone`, as in other files.
fn sql_type(ty: &DataType) -> Option<&'static str> {
    Some(match ty {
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
        DataType::Dictionary(_, values) => sql_type(values)?,
        DataType::List(field) | DataType::LargeList(field) => match sql_type(field.data_type())? {
            "boolean" => "boolean[]",
            "smallint" => "smallint[]",
            "integer" => "integer[]",
            "bigint" => "bigint[]",
            "real" => "real[]",
            "double precision" => "double precision[]",
            "text" => "text[]",
            _ => return None,
        },
        _ => return None,
    })
}

/// Reads rows one after the other; their lines are numbers of rows.
pub struct Rows {
    batches: ParquetRecordBatchReader,
    ready: VecDeque<Record>,
    read: u64,
}

impl Rows {
    /// # Errors
    /// Of opening the file.
    pub fn new(path: &Path) -> anyhow::Result<Rows> {
        Ok(Rows { batches: opened(path)?.build()?, ready: VecDeque::new(), read: 0 })
    }
}

impl Reader for Rows {
    fn read(&mut self) -> anyhow::Result<Option<Record>> {
        while self.ready.is_empty() {
            let Some(batch) = self.batches.next() else { return Ok(None) };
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
    /// Of a type that was skipped.
    Unknown,
}

impl<'a> Values<'a> {
    fn of(column: &'a dyn Array) -> anyhow::Result<Values<'a>> {
        const OPTIONS: FormatOptions<'_> = FormatOptions::new().with_display_error(false);
        let formatter = || ArrayFormatter::try_new(column, &OPTIONS).map_err(|error| anyhow!("{error}"));
        let form = match sql_type(column.data_type()) {
            None => Form::Unknown,
            Some("bytea") => Form::Bytes(formatter()?),
            Some(ty) if ty.ends_with("[]") => Form::List,
            Some(_) => Form::Plain(formatter()?),
        };
        Ok(Values { column, nulls: column.logical_nulls(), form })
    }

    /// Returns whether there is a value.
    fn write(&self, row: usize, text: &mut String) -> anyhow::Result<bool> {
        if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            return Ok(false);
        }
        match &self.form {
            Form::Unknown => return Ok(false),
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
