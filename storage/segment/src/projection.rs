//! From the columns that are stored to the columns a reader wants: matched by `ColumnId`, cast to the wanted type,
//! filled in where the stored rows are older than the column.

use crate::address::{Ctids, is_address};
use crate::decimals;
use crate::error::Result;
use arrow::array::{Array, ArrayRef, DictionaryArray, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use proto::ColumnId;
use std::sync::Arc;

/// A column a scan returns.
#[derive(Debug, Clone)]
pub struct ScanColumn {
    pub id: ColumnId,
    /// Wanted name and type.
    pub field: Field,
    /// One value, of the wanted type, for rows written before the column was added; NULL when `None`.
    pub missing: Option<ArrayRef>,
}

impl ScanColumn {
    /// The wanted type without its dictionary.
    pub fn value_type(&self) -> &DataType {
        match self.field.data_type() {
            DataType::Dictionary(_, values) => values,
            ty => ty,
        }
    }

    /// The same column, dictionary-encoded if it has texts.
    pub fn encoded(mut self) -> ScanColumn {
        if *self.field.data_type() == DataType::Utf8 {
            self.field.set_data_type(DataType::Dictionary(Box::new(DataType::UInt32), Box::new(DataType::Utf8)));
        }
        self
    }
}

/// Whether texts are wanted as places in a dictionary. A column that has none is its own dictionary.
pub fn is_coded(wanted: &DataType) -> bool {
    matches!(wanted, DataType::Dictionary(..))
}

#[derive(Clone)]
pub struct Projection {
    pub schema: SchemaRef,
    pub columns: Arc<Vec<ScanColumn>>,
    /// Those of all parts that are read, if `ColumnId::CTID` is among the columns.
    pub ctids: Ctids,
}

impl Projection {
    pub fn new(columns: Vec<ScanColumn>) -> Projection {
        let fields = columns.iter().map(|column| column.field.clone()).collect::<Vec<_>>();
        Projection { schema: Arc::new(Schema::new(fields)), columns: Arc::new(columns), ctids: Ctids::default() }
    }

    /// Whether a column is part of the rows' addresses.
    pub fn addresses(&self) -> bool {
        self.columns.iter().any(|column| is_address(column.id))
    }

    /// `stored` gives the stored array of the n-th wanted column, if there is one.
    pub fn batch(&self, rows: usize, stored: impl Fn(usize) -> Option<ArrayRef>) -> Result<RecordBatch> {
        let arrays = self.columns.iter().enumerate().map(|(at, column)| -> Result<ArrayRef> {
            let wanted = column.field.data_type();
            match (stored(at), &column.missing) {
                (Some(array), _) if array.data_type() == wanted => Ok(array),
                (Some(array), _) if is_coded(wanted) && *array.data_type() == DataType::Utf8 => {
                    let places = UInt32Array::from_iter_values(0..array.len() as u32);
                    Ok(Arc::new(DictionaryArray::try_new(places, array)?))
                }
                (Some(array), _) => decimals::cast(&array, wanted),
                (None, None) => Ok(new_null_array(wanted, rows)),
                (None, Some(value)) => {
                    assert_eq!(value.len(), 1, "the value of missing rows is one value");
                    Ok(take(&cast(value, wanted)?, &UInt32Array::from(vec![0; rows]), None)?)
                }
            }
        });
        let arrays = arrays.collect::<Result<Vec<_>>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options)?)
    }
}
