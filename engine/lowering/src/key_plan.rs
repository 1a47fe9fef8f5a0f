//! The values that are stored with each row for a unique index that is partial or over expressions.

use crate::{Evaluator, Surroundings, key_array};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::Field;
use definitions::computed_key::ComputedKey;
use definitions::{ColumnDef, DateParsingContext, Settings, TableDef};
use proto::Result;
use proto::data_node::KEY_LABEL;
use tree::{Column, ColumnRef};
use types::PgType;

/// Computes the stored columns of one key.
pub struct KeyPlan {
    evaluator: Evaluator,
    surroundings: Surroundings,
    fields: Vec<Field>,
    types: Vec<PgType>,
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
        let evaluator = Evaluator::new(&key.values(&read)?, &inputs, &settings)?;
        let name = |id| table.column_by_id(id).map(|column| column.name.clone());
        let labels = key.expressions().map(|stored| tree::print::over_columns(stored, &name)).chain([String::new()]);
        let fields = key.columns().zip(labels).map(|(column, label)| {
            let field = column.field().with_name(format!("_seriatim_key_{}", column.id));
            let mut metadata = field.metadata().clone();
            metadata.insert(KEY_LABEL.to_owned(), label);
            field.with_metadata(metadata)
        });
        let types = key.columns().map(|column| column.ty.clone()).collect();
        Ok(KeyPlan { evaluator, surroundings: Surroundings::alone(&settings), fields: fields.collect(), types })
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
        self.types.iter().zip(&values).map(|(ty, values)| key_array(ty, values)).collect()
    }
}
