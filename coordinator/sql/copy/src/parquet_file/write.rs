//! Rows as the bytes of a Parquet file.

use super::{Convert, internal};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, StringBuilder};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;
use proto::{Error, Result, SqlState};
use std::collections::HashSet;
use std::sync::Arc;
use types::{ColumnText, PgType, TimeContext};

/// A row group is held in memory until it is complete.
const ROW_GROUP_BYTES_MAX: usize = 8 << 20;

pub struct ParquetWriter {
    writer: ArrowWriter<Vec<u8>>,
    schema: SchemaRef,
    types: Vec<PgType>,
    convert: Convert,
}

impl ParquetWriter {
    /// # Errors
    /// `42701` for two columns of one name, `0A000` without any column.
    pub fn new(columns: Vec<(String, PgType)>, convert: Convert) -> Result<ParquetWriter> {
        let mut names = HashSet::new();
        if let Some((name, _)) = columns.iter().find(|(name, _)| !names.insert(name.clone())) {
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once"))
                .hint("The columns of a Parquet file need different names. Rename them with AS."));
        }
        if columns.is_empty() {
            return Err(Error::unsupported("a Parquet file without columns").hint("Select at least one column."));
        }
        let fields = columns.iter().map(|(name, ty)| Field::new(name, file_type(ty), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default())).build();
        let writer = ArrowWriter::try_new(Vec::new(), Arc::clone(&schema), Some(properties)).map_err(internal)?;
        Ok(ParquetWriter { writer, schema, types: columns.into_iter().map(|(_, ty)| ty).collect(), convert })
    }

    /// Returns the next bytes of the file, which are often none.
    pub fn write(&mut self, rows: &RecordBatch) -> Result<Vec<u8>> {
        let columns = rows.columns().iter().zip(&self.types).map(|(array, ty)| self.column(array, ty));
        let rows = RecordBatch::try_new(Arc::clone(&self.schema), columns.collect::<Result<_>>()?).map_err(internal)?;
        self.writer.write(&rows).map_err(internal)?;
        if self.writer.in_progress_size() >= ROW_GROUP_BYTES_MAX {
            self.writer.flush().map_err(internal)?;
        }
        Ok(std::mem::take(self.writer.inner_mut()))
    }

    /// Returns the rest of the file.
    pub fn finish(self) -> Result<Vec<u8>> {
        self.writer.into_inner().map_err(internal)
    }

    fn column(&self, array: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
        match (file_type(ty), ty, array.as_list_opt::<i32>()) {
            (DataType::List(item), PgType::Array(element), Some(lists)) => {
                let values = self.column(lists.values(), element)?;
                let lists = ListArray::try_new(item, lists.offsets().clone(), values, lists.nulls().cloned());
                Ok(Arc::new(lists.map_err(internal)?))
            }
            (DataType::Utf8, ..) => texts(array, ty),
            _ => (self.convert)(array, ty, &TimeContext::UTC),
        }
    }
}

fn file_type(ty: &PgType) -> DataType {
    match (ty.unlimited(), ty.arrow()) {
        (PgType::Array(element), _) => DataType::new_list(file_type(element), true),
        (PgType::Numeric(Some((precision, scale))), own @ DataType::Decimal128(..))
            if u16::try_from(*scale).is_ok_and(|scale| scale <= *precision) =>
        {
            own
        }
        (PgType::Bool | PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Float4 | PgType::Float8, own)
        | (PgType::Bytea | PgType::Date | PgType::Time | PgType::Timestamp | PgType::Timestamptz, own) => own,
        _ => DataType::Utf8,
    }
}

/// In UTC and with ISO styles, so that the file does not depend on the session.
fn texts(array: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    let formatter = TimeContext::UTC.formatter();
    let (texts, mut builder, mut bytes) = (ColumnText::new(array, ty, &formatter)?, StringBuilder::new(), Vec::new());
    for row in 0..array.len() {
        if texts.is_null(row) {
            builder.append_null();
        } else {
            bytes.clear();
            texts.write(row, &mut bytes);
            builder.append_value(std::str::from_utf8(&bytes).map_err(internal)?);
        }
    }
    Ok(Arc::new(builder.finish()))
}
