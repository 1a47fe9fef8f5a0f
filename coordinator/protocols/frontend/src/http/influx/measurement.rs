//! The lines of one measurement on their way into columns. A column's type is the table's, or that of its first value.

use super::Rejected;
use crate::http::points::{NANOS, SERIES, TIME, with_key};
use crate::http::series_limit::{PointKey, Refusal};
use arrow::array::{
    ArrayRef, BooleanArray, Decimal128Array, Float64Array, Int16Array, Int64Array, StringArray,
    TimestampMicrosecondArray,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use foldhash::{HashMap, HashMapExt};
use lineprotocol::{KEY, KEYS_MAX, Line, Result, Value};
use proto::metrics::METRICS;
use service::{OutputColumn, Points};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use types::PgType;

const UNSIGNED: PgType = PgType::Numeric(Some((20, 0)));

#[derive(Default)]
pub struct Measurement<'a> {
    points: Vec<Point>,
    /// That of each point, one after the other.
    series: String,
    columns: Vec<Column<'a>>,
    positions: HashMap<Cow<'a, str>, usize>,
}

struct Point {
    line: usize,
    series: Range<usize>,
    time_ns: i64,
}

struct Column<'a> {
    name: Cow<'a, str>,
    /// Each with its point; never empty.
    values: Vec<(usize, Value<'a>)>,
}

impl<'a> Measurement<'a> {
    /// Returns how many columns are new.
    ///
    /// # Errors
    /// For names that cannot be columns.
    pub fn add(&mut self, line: &mut Line<'a>) -> Result<usize> {
        line.name_columns()?;
        let names = line.tags.iter().map(|(name, _)| name).chain(line.fields.iter().map(|(name, _)| name));
        let room = KEYS_MAX - self.columns.len();
        if names.clone().count() > room && names.filter(|name| !self.positions.contains_key(*name)).count() > room {
            return Err("the measurement has too many tags and fields");
        }
        if self.columns.is_empty() {
            self.columns.reserve(line.tags.len() + line.fields.len());
            self.positions.reserve(self.columns.capacity());
        }
        let start = self.series.len();
        line.push_series(&mut self.series);
        // Mostly the columns come as in the first line.
        let mut at = 0;
        for (name, value) in
            line.tags.drain(..).map(|(name, value)| (name, Value::Text(value))).chain(line.fields.drain(..))
        {
            if self.columns.get(at).is_none_or(|column| column.name != name) {
                at = *self.positions.entry(name.clone()).or_insert(self.columns.len());
                self.columns.extend((at == self.columns.len()).then(|| Column { name, values: Vec::new() }));
            }
            self.columns[at].values.push((self.points.len(), value));
            at += 1;
        }
        self.points.push(Point { line: line.number, series: start..self.series.len(), time_ns: line.time_ns });
        Ok(room - (KEYS_MAX - self.columns.len()))
    }

    pub fn lines(&self) -> impl Iterator<Item = usize> {
        self.points.iter().map(|point| point.line)
    }

    pub fn keys(&self) -> Vec<PointKey<'_>> {
        self.points.iter().map(|point| (&self.series[point.series.clone()], point.time_ns.div_euclid(1000))).collect()
    }

    pub fn cells_count(&self) -> usize {
        self.points.len() * self.columns.len()
    }

    /// The columns of a new table.
    pub fn wanted(&self) -> Vec<(&str, PgType)> {
        let own = self.columns.iter().map(|column| (&*column.name, type_of(&column.values[0].1)));
        [(TIME, PgType::Timestamptz)]
            .into_iter()
            .chain(own)
            .chain([(SERIES, PgType::Text), (NANOS, PgType::Int2)])
            .collect()
    }

    /// For a table with these columns. Lines of one series and time become one row, in which later values count.
    pub fn points(
        &self,
        table: &str,
        columns: Vec<OutputColumn>,
        refusal: Option<Refusal<'_>>,
        rejected: &mut Rejected,
    ) -> Option<Points> {
        let own = |column: &OutputColumn| self.positions.get(column.name.as_str()).map(|at| &self.columns[*at]);
        let mut fits = vec![true; self.points.len()];
        if let Some(Refusal { series, reason, .. }) = &refusal {
            for (point, fits) in self.points.iter().zip(&mut fits) {
                if series.contains(&self.series[point.series.clone()]) {
                    *fits = false;
                    rejected.add(point.line, reason);
                    METRICS.points_over_limit.add(1);
                }
            }
        }
        for (column, Column { name, values }) in columns.iter().filter_map(|column| Some((column, own(column)?))) {
            for (point, value) in values.iter().filter(|(_, value)| !is_of(value, &column.ty)) {
                if std::mem::take(&mut fits[*point]) {
                    let why = format!(
                        "field type conflict: \"{name}\" of \"{table}\" is {}, not {}",
                        column.ty,
                        type_of(value)
                    );
                    rejected.add(self.points[*point].line, why);
                }
            }
        }
        let (mut keys, mut known) = (Vec::new(), HashMap::with_capacity(self.points.len()));
        let mut row_of = |point: &Point| {
            *known.entry((&self.series[point.series.clone()], point.time_ns)).or_insert_with_key(|key| {
                keys.push(*key);
                keys.len() - 1
            })
        };
        let rows = self.points.iter().zip(fits).map(|(point, fits)| fits.then(|| row_of(point))).collect::<Vec<_>>();
        let array = |column: &OutputColumn| -> Option<ArrayRef> {
            Some(match column.name.as_str() {
                TIME => Arc::new(
                    TimestampMicrosecondArray::from_iter_values(keys.iter().map(|key| key.1.div_euclid(1000)))
                        .with_data_type(PgType::Timestamptz.arrow()),
                ),
                NANOS => Arc::new(Int16Array::from_iter_values(keys.iter().map(|key| key.1.rem_euclid(1000) as i16))),
                SERIES => texts(keys.iter().map(|key| key.0), None),
                _ => own(column)?.array(&rows, keys.len())?,
            })
        };
        let mut filled = Vec::with_capacity(self.columns.len() + KEY.len());
        filled.extend(columns.into_iter().filter_map(|column| array(&column).map(|array| (column, array))));
        (!keys.is_empty()).then(|| with_key(table, filled))
    }
}

impl Column<'_> {
    /// `rows` has that of each point that is stored; their values are of one kind. `None`: they have none here.
    fn array(&self, rows: &[Option<usize>], rows_count: usize) -> Option<ArrayRef> {
        let mut cells = vec![None; rows_count];
        self.values
            .iter()
            .filter_map(|(point, value)| Some((rows[*point]?, value)))
            .for_each(|(row, value)| cells[row] = Some(value));
        macro_rules! all {
            ($kind:ident) => {
                cells.iter().map(|cell| if let Some(Value::$kind(value)) = cell { Some(value) } else { None })
            };
        }
        // Arrow's builders allocate several times more.
        let nulls =
            cells.iter().any(Option::is_none).then(|| cells.iter().map(Option::is_some).collect::<NullBuffer>());
        Some(match cells.iter().flatten().next()? {
            Value::Float(_) => Arc::new(Float64Array::new(all!(Float).map(|it| *it.unwrap_or(&0.0)).collect(), nulls)),
            Value::Integer(_) => Arc::new(Int64Array::new(all!(Integer).map(|it| *it.unwrap_or(&0)).collect(), nulls)),
            Value::Boolean(_) => {
                Arc::new(BooleanArray::new(all!(Boolean).map(|it| it == Some(&true)).collect(), nulls))
            }
            Value::Text(_) => texts(all!(Text).map(|text| text.map_or("", |text| &**text)), nulls),
            Value::Unsigned(_) => {
                let numbers = all!(Unsigned).map(|value| value.copied().map(i128::from)).collect::<Decimal128Array>();
                Arc::new(numbers.with_data_type(arrow::datatypes::DataType::Decimal128(20, 0)))
            }
        })
    }
}

fn texts<'a>(all: impl Iterator<Item = &'a str> + Clone, nulls: Option<NullBuffer>) -> ArrayRef {
    let offsets = OffsetBuffer::<i32>::from_lengths(all.clone().map(str::len));
    let mut bytes = Vec::with_capacity(offsets[offsets.len() - 1] as usize);
    all.for_each(|text| bytes.extend_from_slice(text.as_bytes()));
    Arc::new(StringArray::new(offsets, bytes.into(), nulls))
}

fn type_of(value: &Value<'_>) -> PgType {
    match value {
        Value::Float(_) => PgType::Float8,
        Value::Integer(_) => PgType::Int8,
        Value::Unsigned(_) => UNSIGNED,
        Value::Boolean(_) => PgType::Bool,
        Value::Text(_) => PgType::Text,
    }
}

/// Each type takes one kind of values, within its range.
fn is_of(value: &Value<'_>, ty: &PgType) -> bool {
    match ty {
        PgType::Numeric(Some((20, 0))) => matches!(value, Value::Unsigned(_)),
        PgType::Float4 | PgType::Float8 | PgType::Numeric(_) => matches!(value, Value::Float(_)),
        PgType::Int2 => matches!(value, Value::Integer(number) if i16::try_from(*number).is_ok()),
        PgType::Int4 => matches!(value, Value::Integer(number) if i32::try_from(*number).is_ok()),
        PgType::Int8 => matches!(value, Value::Integer(_)),
        PgType::Bool => matches!(value, Value::Boolean(_)),
        _ => matches!(value, Value::Text(_)),
    }
}
