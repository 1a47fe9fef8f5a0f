//! What the planner expects of an operator's rows. A scan carries its estimate on the coordinator; estimates never travel.

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Schema};
use proto::PredicateKind;

/// A key list of this length costs too little to doubt it.
pub const FEW_KEYS: usize = 1_000;
/// Sorting a key and passing it to a scan costs as much as joining so many rows.
pub const KEY_ROWS: usize = 64;
/// A list with a larger share of a column's values excludes too little.
const KEYS_SHARE_MAX: f64 = 0.25;
/// Keys that are expected to match so many rows, and this share of all, gain nothing from an index.
const RANGE_ROWS_MIN: f64 = 50_000.0;
const RANGE_SHARE_MIN: f64 = 1.0 / 32.0;

/// What a value of variable length is taken to need when nothing is known about it.
const VALUE_BYTES: usize = 32;

#[derive(Debug, Clone)]
pub struct Estimate {
    /// At least 1.
    pub rows: f64,
    /// The work of the operator and its inputs, in rows handled.
    pub cost: f64,
    pub confidence: Confidence,
    /// Whether the rows may be on several nodes, as those of a hypertable or a partitioned table are.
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
    /// How many values the rows draw from; at least 1. A condition on an unrelated column does not lower it, so it may exceed the rows.
    pub distinct: f64,
    /// The mean size of a value.
    pub bytes: f64,
    /// The least and the greatest value. Dates and times are in microseconds.
    pub range: Option<(f64, f64)>,
    /// The values are spread evenly over that range.
    pub is_even: bool,
    /// It grows along with the other rising columns of its origin, as the key, the date and the year of a calendar do.
    pub is_rising: bool,
    pub origin: Origin,
    /// Segments are sorted by it, so equal values follow each other.
    pub is_clustered: bool,
}

/// The table or the aggregation that a column comes from.
#[derive(Debug, Clone, Copy)]
pub struct Origin {
    /// Tells the origins of one operator's columns apart.
    pub number: u32,
    /// Before any condition.
    pub rows: f64,
    /// Whether it is a hypertable.
    pub has_events: bool,
}

impl Origin {
    pub fn of(rows: f64) -> Origin {
        Origin { number: 0, rows, has_events: false }
    }
}

impl Estimate {
    /// Rows of which only the number is known.
    pub fn of_rows(rows: f64, schema: &Schema, confidence: Confidence) -> Estimate {
        let rows = rows.max(1.0);
        let columns = schema.fields().iter().map(|field| ColumnEstimate::of_type(field.data_type(), rows)).collect();
        Estimate { rows, cost: rows, confidence, is_spread: false, columns }
    }

    /// What a scan with this estimate is told of the `keys` for its column at `at`: a list if that saves more than it costs, or else
    /// their range. A range is also quicker to test, and mostly decides whole pages.
    pub fn covering(&self, at: usize, keys: &ArrayRef) -> Option<PredicateKind> {
        let Some(column) = self.columns.get(at) else { return PredicateKind::covering(keys, usize::MAX) };
        let keys_max = (column.distinct * KEYS_SHARE_MAX).min(self.rows / KEY_ROWS as f64) as usize;
        let kind = PredicateKind::covering(keys, keys_max.max(FEW_KEYS))?;
        let share = (kind.keys().map_or(0, |keys| keys.len()) as f64 / column.distinct).min(1.0);
        let is_broad = !self.is_guessed() && share >= RANGE_SHARE_MIN && self.rows * share >= RANGE_ROWS_MIN;
        Some(equal_range(&kind).filter(|_| is_broad && !column.is_clustered).unwrap_or(kind))
    }

    pub fn is_guessed(&self) -> bool {
        self.confidence == Confidence::Guessed
    }

    pub fn row_bytes(&self) -> f64 {
        self.columns.iter().map(|column| column.bytes).sum()
    }
}

/// The range that says the same as a list of consecutive integers.
pub(crate) fn equal_range(list: &PredicateKind) -> Option<PredicateKind> {
    let keys = list.keys()?;
    let keys = keys.as_ints()?;
    (keys.last()?.abs_diff(keys[0]) < keys.len() as u64).then(|| list.without_list())
}

impl ColumnEstimate {
    pub fn of_type(ty: &DataType, distinct: f64) -> ColumnEstimate {
        let (distinct, bytes) = match ty {
            DataType::Boolean => (distinct.min(2.0), 1),
            _ => (distinct, ty.primitive_width().unwrap_or(VALUE_BYTES)),
        };
        let (bytes, origin) = (bytes as f64, Origin::of(distinct));
        ColumnEstimate { distinct, bytes, range: None, is_even: false, is_rising: false, origin, is_clustered: false }
    }

    /// Leaves this share of the values, in an unknown part of their range.
    pub fn narrow(&mut self, share: f64) {
        self.distinct = (self.distinct * share).max(1.0);
        self.is_even &= share > 0.5;
    }
}
