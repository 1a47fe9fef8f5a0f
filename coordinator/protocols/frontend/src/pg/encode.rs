//! Values on the wire: result columns in text or binary, parameters in both. The forms themselves are `types`'.

use arrow::array::ArrayRef;
use arrow::datatypes::Field;
use datafusion::scalar::ScalarValue;
use functions::scalar_value::{parse_scalar, scalar_from_binary};
use proto::{Error, Result, SqlState};
use std::ops::Range;
use types::{Cells, ColumnBinary, ColumnText, PgType, TimeContext, record_fields, utf8, write_record_binary};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    Binary,
}

impl Format {
    pub(super) fn code(self) -> i16 {
        match self {
            Format::Text => 0,
            Format::Binary => 1,
        }
    }

    fn from_code(code: i16) -> Result<Format> {
        match code {
            0 => Ok(Format::Text),
            1 => Ok(Format::Binary),
            other => {
                let message = format!("unsupported format code: {other}");
                Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
            }
        }
    }

    /// One format per value from the codes of a Bind: none is text for all, one is for all, else one each. `None` when
    /// the number of codes does not fit.
    pub(super) fn spread(codes: &[i16], values_count: usize) -> Result<Option<Vec<Format>>> {
        match codes {
            [] => Ok(Some(vec![Format::Text; values_count])),
            [code] => Ok(Some(vec![Format::from_code(*code)?; values_count])),
            _ if codes.len() == values_count => {
                codes.iter().map(|code| Format::from_code(*code)).collect::<Result<_>>().map(Some)
            }
            _ => Ok(None),
        }
    }
}

/// Writes the values of one column of one batch.
pub(super) enum ColumnWriter {
    Text(ColumnText),
    Binary(ColumnBinary),
    /// In binary: their texts, and the types of their fields.
    Records(Box<(ColumnText, Vec<PgType>, TimeContext)>),
}

impl ColumnWriter {
    pub(super) fn new(
        ty: &PgType,
        field: &Field,
        array: &ArrayRef,
        format: Format,
        context: &TimeContext,
    ) -> Result<ColumnWriter> {
        match format {
            Format::Text => ColumnText::new(array, ty, &context.formatter()).map(ColumnWriter::Text),
            Format::Binary if let Some(types) = record_fields(field) => {
                let texts = ColumnText::new(array, ty, &context.formatter())?;
                Ok(ColumnWriter::Records(Box::new((texts, types, *context))))
            }
            Format::Binary => ColumnBinary::new(array, ty).map(ColumnWriter::Binary),
        }
    }

    /// Puts the first of these rows into `cells`, and as many more as fit.
    pub(super) fn fill(&self, rows: Range<usize>, cells: &mut Cells) -> Result<()> {
        match self {
            ColumnWriter::Text(column) => cells.fill_text(column, rows),
            ColumnWriter::Binary(column) => cells.fill_binary(column, rows),
            ColumnWriter::Records(records) => {
                let (texts, types, context) = &**records;
                cells.fill_converted(texts, rows, |text, out| write_record_binary(utf8(text)?, types, context, out))
            }
        }
    }
}

/// The value of one parameter of a Bind; `None` is NULL.
pub(super) fn read_param(
    ty: &PgType,
    format: Format,
    value: Option<&[u8]>,
    context: &TimeContext,
) -> Result<ScalarValue> {
    match (value, format) {
        (None, _) => ScalarValue::try_from(ty.arrow()).map_err(|error| Error::internal(error.to_string())),
        (Some(bytes), Format::Text) => parse_scalar(ty, utf8(bytes)?, context),
        (Some(bytes), Format::Binary) => scalar_from_binary(ty, bytes),
    }
}
