//! An answer as the rows of the SQL function `promql`: one for each point.

use crate::key::write_object;
use crate::{LABELS, TIME, VALUE};
use arrow::array::{ArrayRef, Float64Array, RecordBatch, StringBuilder, TimestampMicrosecondArray};
use arrow::datatypes::{Schema, SchemaRef};
use promql::{Labels, Samples, Value};
use proto::{Error, Result, SqlState};
use std::collections::VecDeque;
use std::sync::Arc;
use types::{PgType, normalize_jsonb};

const BATCH_ROWS: usize = 8192;
const BATCH_LABEL_BYTES: usize = 1 << 20;

pub fn points_schema() -> SchemaRef {
    let columns = [(TIME, PgType::Timestamptz), (LABELS, PgType::Jsonb), (VALUE, PgType::Float8)];
    Arc::new(Schema::new(columns.map(|(name, ty)| ty.field(name, true)).to_vec()))
}

pub struct PointRows {
    series: VecDeque<Samples>,
    /// How many points of the first series have been returned.
    done_count: usize,
}

impl PointRows {
    /// # Errors
    /// `42804` for a string.
    pub fn new(value: Value) -> Result<PointRows> {
        let series = match value {
            Value::Scalar(time_ms, value) => {
                vec![Samples { labels: Labels::default(), times_ms: vec![time_ms], values: vec![value] }]
            }
            Value::Vector(series) | Value::Matrix(series) => series,
            Value::Text(..) => {
                return Err(Error::new(SqlState::DATATYPE_MISMATCH, "the PromQL query returns a string, not numbers"));
            }
        };
        Ok(PointRows { series: series.into(), done_count: 0 })
    }

    fn batch(&mut self) -> Result<RecordBatch> {
        let (mut times_us, mut labels, mut values) = (Vec::new(), StringBuilder::new(), Vec::new());
        while values.len() < BATCH_ROWS
            && labels.values_slice().len() < BATCH_LABEL_BYTES
            && let Some(series) = self.series.front()
        {
            let mut json = String::new();
            write_object(series.labels.iter(), &mut json);
            let json = normalize_jsonb(&json)?;
            let room = (BATCH_ROWS - values.len()).min(BATCH_LABEL_BYTES.div_ceil(json.len()));
            let end = series.values.len().min(self.done_count + room);
            for point in self.done_count..end {
                times_us.push(series.times_ms[point] * 1000);
                labels.append_value(&json);
                values.push(series.values[point]);
            }
            self.done_count = end;
            if end == series.values.len() {
                self.series.pop_front();
                self.done_count = 0;
            }
        }
        // Arithmetic makes NaNs with either sign, and Arrow sorts the negative one first.
        let values = values.into_iter().map(|value| if value.is_nan() { f64::NAN } else { value });
        let columns: Vec<ArrayRef> = vec![
            Arc::new(TimestampMicrosecondArray::from(times_us).with_data_type(PgType::Timestamptz.arrow())),
            Arc::new(labels.finish()),
            Arc::new(Float64Array::from_iter_values(values)),
        ];
        Ok(RecordBatch::try_new(points_schema(), columns).expect("the columns have the schema's types"))
    }
}

impl Iterator for PointRows {
    type Item = Result<RecordBatch>;

    fn next(&mut self) -> Option<Result<RecordBatch>> {
        (!self.series.is_empty()).then(|| self.batch())
    }
}
