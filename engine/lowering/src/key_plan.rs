//! The values that are stored with each row for a unique index that is partial or over expressions.

use crate::{Evaluator, Surroundings, key_array};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, StringArray};
use arrow::datatypes::Field;
use definitions::computed_key::ComputedKey;
use definitions::{ColumnDef, DateParsingContext, Settings, TableDef};
use functions::keys::canonical::canonical;
use proto::Result;
use proto::data_node::KEY_LABEL;
use std::sync::Arc;
use tree::{Column, ColumnRef};
use types::range::RangeType;
use types::{Formatter, PgType};

/// Computes the stored columns of one key.
pub struct KeyPlan {
    evaluator: Evaluator,
    surroundings: Surroundings,
    fields: Vec<Field>,
    types: Vec<PgType>,
    has_equal_nulls: bool,
}

impl KeyPlan {
    /// # Errors
    /// For a key that is not bound, or that the engine cannot compute.
    pub fn new(table: &TableDef, key: &ComputedKey) -> Result<KeyPlan> {
        let input = |own: &ColumnDef| Column { id: ColumnRef(own.id.0), name: own.name.clone(), ty: own.ty.clone() };
        let inputs = table.columns.iter().map(input).collect::<Vec<_>>();
        let read = |column: tree::StoredColumn| {
            input(table.column_by_id(column.id).expect("a key is dropped with its columns")).read()
        };
        let settings = key.former_reading.as_ref().map_or_else(Settings::default, DateParsingContext::settings);
        let values = key.values(&read)?;
        let evaluator = Evaluator::new(&values, &inputs, &settings)?;
        let name = |id| table.column_by_id(id).map(|column| column.name.clone());
        let labels = key.expressions().map(|stored| tree::print::over_columns(stored, &name));
        let labels = labels
            .chain(key.condition.iter().map(|_| String::new()))
            .chain(key.folded.iter().filter_map(|id| name(*id)));
        let fields = key.columns().zip(labels).map(|(column, label)| {
            let field = column.field().with_name(format!("_seriatim_key_{}", column.id));
            let mut metadata = field.metadata().clone();
            metadata.insert(KEY_LABEL.to_owned(), label);
            field.with_metadata(metadata)
        });
        let types = values.into_iter().map(|value| value.ty).collect();
        Ok(KeyPlan {
            evaluator,
            surroundings: Surroundings::alone(&settings),
            fields: fields.collect(),
            types,
            has_equal_nulls: key.has_equal_nulls,
        })
    }

    /// The stored columns, as they are sent to the nodes.
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// `rows` have the table's schema.
    ///
    /// # Errors
    /// Of evaluating the expressions.
    pub fn values(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let values = self.evaluator.evaluate(rows, &self.surroundings)?;
        let stored = self.types.iter().zip(&values).zip(&self.fields).map(|((ty, values), field)| {
            match (self.has_equal_nulls || ty.has_key_text()) && field.data_type().is_string() {
                true if self.has_equal_nulls => key_texts(ty, values).map(|texts| with_null_as_text(&texts)),
                true => key_texts(ty, values),
                false => key_array(ty, &ty.folded(values)),
            }
        });
        stored.collect()
    }
}

/// Texts that are equal exactly if the values are. They are part of the stored format.
fn key_texts(ty: &PgType, values: &ArrayRef) -> Result<ArrayRef> {
    let (values, shown_as) = match ty {
        PgType::Array(element) => {
            let (_, offsets, elements, nulls) = values.as_list::<i32>().clone().into_parts();
            let item = Arc::new(PgType::Text.field("item", true));
            let lists: ArrayRef = Arc::new(ListArray::new(item, offsets, key_texts(element, &elements)?, nulls));
            (lists, PgType::Array(Box::new(PgType::Text)))
        }
        PgType::Row(own) => {
            let columns = own.unpack(values.as_string(), 0..own.attributes().len())?;
            let fields = own
                .attributes()
                .iter()
                .zip(&columns)
                .map(|((_, ty), column)| key_texts(ty, column))
                .collect::<Result<Vec<_>>>()?;
            // NULLs at the end are left out, so that the text stays the same when the type gains a field.
            let text = |row: usize| {
                let count = fields.iter().rposition(|field| field.is_valid(row)).map_or(0, |last| last + 1);
                types::record_text(
                    fields[..count]
                        .iter()
                        .map(|field| field.is_valid(row).then(|| field.as_string::<i32>().value(row))),
                )
            };
            return Ok(Arc::new(
                (0..values.len()).map(|row| values.is_valid(row).then(|| text(row))).collect::<StringArray>(),
            ));
        }
        _ if ty.is_object() => (Arc::clone(values), PgType::Oid),
        _ => (canonical(&key_array(ty, &ty.folded(values))?), ty.unlimited().clone()),
    };
    let has_scales = matches!(ty, PgType::Jsonb | PgType::Numeric(_)) || ty.ranges() == Some(RangeType::Numeric);
    let text = |row: usize| -> Result<String> {
        let mut text = Vec::new();
        Formatter::UTC.format(&values, row, &shown_as, &mut text)?;
        let text = String::from_utf8_lossy(&text);
        Ok(match ty {
            PgType::Vector(_) => text.replace("-0,", "0,").replace("-0]", "0]"),
            _ if has_scales => without_scales(&text),
            _ => text.into_owned(),
        })
    };
    let texts = (0..values.len()).map(|row| values.is_valid(row).then(|| text(row)).transpose());
    Ok(Arc::new(texts.collect::<Result<StringArray>>()?))
}

/// Errors show these texts. They are part of the stored format too.
fn with_null_as_text(texts: &ArrayRef) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(texts.as_string::<i32>().iter().map(|text| match text {
        None => "null".to_owned(),
        Some(text) if text.trim_start_matches('\\') == "null" => format!("\\{text}"),
        Some(text) => text.to_owned(),
    })))
}

/// Removes the trailing zeros of each fraction that is not within a JSON string.
fn without_scales(text: &str) -> String {
    let (mut result, mut rest, mut is_quoted) = (String::with_capacity(text.len()), text.chars().peekable(), false);
    while let Some(next) = rest.next() {
        result.push(next);
        match next {
            '"' => is_quoted = !is_quoted,
            '\\' => result.extend(rest.next()),
            '.' if !is_quoted => {
                result.extend(std::iter::from_fn(|| rest.next_if(char::is_ascii_digit)));
                result.truncate(result.trim_end_matches('0').trim_end_matches('.').len());
            }
            _ => {}
        }
    }
    result
}
