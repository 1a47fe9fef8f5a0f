//! What the planner expects of an operator's rows. A scan carries its estimate on the coordinator; estimates never travel.

use arrow::datatypes::{DataType, Schema};

/// A key list of this length costs too little to doubt it.
pub const FEW_KEYS: usize = 1_000;
/// Sorting a key and passing it to a scan costs as much as joining so many rows.
pub const KEY_ROWS: usize = 64;

/// What a value of variable length is taken to need when nothing is known about it.
const VALUE_BYTES: usize = 32;

#[derive(Debug, Clone)]
pub struct Estimate {
    /// At least 1.
    pub rows: f64,
    /// The work of the operator and its inputs, in rows handled.
    pub cost: f64,
    pub confidence: Confidence,
    /// Whether rows of a hypertable or a partitioned table are among its inputs. They may be on several nodes.
    pub is_spread: bool,
    /// One for each output column.
    pub columns: Vec<ColumnEstimate>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Confidence {
    /// An input has no statistics.
    Guessed,
    Estimated,
    /// The rows were counted, and no condition has been applied since.
    Counted,
}

#[derive(Debug, Clone, Copy)]
pub struct ColumnEstimate {
    /// How many values the rows draw from; at least 1. A condition on another column does not lower it, so it may exceed the rows.
    pub distinct: f64,
    /// The mean size of a value.
    pub bytes: f64,
    /// The greatest value minus the least, for times in microseconds.
    pub span: Option<f64>,
    /// Segments are sorted by it, so equal values follow each other.
    pub is_clustered: bool,
}

impl Estimate {
    /// Rows of which only the number is known.
    pub fn of_rows(rows: f64, schema: &Schema, confidence: Confidence) -> Estimate {
        let rows = rows.max(1.0);
        let columns = schema.fields().iter().map(|field| ColumnEstimate::of_type(field.data_type(), rows)).collect();
        Estimate { rows, cost: rows, confidence, is_spread: false, columns }
    }

    pub fn is_guessed(&self) -> bool {
        self.confidence == Confidence::Guessed
    }

    pub fn row_bytes(&self) -> f64 {
        self.columns.iter().map(|column| column.bytes).sum()
    }
}

impl ColumnEstimate {
    pub fn of_type(ty: &DataType, distinct: f64) -> ColumnEstimate {
        let (distinct, bytes) = match ty {
            DataType::Boolean => (distinct.min(2.0), 1),
            _ => (distinct, ty.primitive_width().unwrap_or(VALUE_BYTES)),
        };
        ColumnEstimate { distinct, bytes: bytes as f64, span: None, is_clustered: false }
    }
}
