//! The trailing blanks of a `bpchar` do not count, but nodes compare the bytes of unique keys. So keys are stored without them.

use arrow::array::{AsArray, RecordBatch, StringArray};
use definitions::TableDef;
use std::sync::Arc;
use types::PgType;

/// `rows` have the table's schema.
pub(crate) fn without_key_blanks(table: &TableDef, mut rows: RecordBatch) -> RecordBatch {
    for (at, column) in table.columns.iter().enumerate().filter(|(_, column)| column.ty == PgType::Bpchar(None)) {
        if table.keys.iter().any(|key| key.columns.contains(&column.id)) {
            let (schema, mut columns, _) = rows.into_parts();
            let texts = columns[at].as_string::<i32>().iter().map(|text| Some(text?.trim_end_matches(' ')));
            columns[at] = Arc::new(texts.collect::<StringArray>());
            rows = RecordBatch::try_new(schema, columns).expect("types and NULLs are unchanged");
        }
    }
    rows
}
