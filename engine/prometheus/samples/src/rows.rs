//! An answer as the rows of the SQL function `promql_samples`: one for each point. `promql` has all columns but the last.

use crate::key::write_object;
use crate::{HISTOGRAM, LABELS, TIME, VALUE};
use arrow::array::{ArrayRef, BinaryBuilder, Float64Builder, RecordBatch, StringBuilder, TimestampMicrosecondArray};
use arrow::datatypes::{Schema, SchemaRef};
use promql::{Labels, Samples, Value};
use proto::{Error, Result, SqlState};
use std::collections::VecDeque;
use std::sync::Arc;
use types::{PgType, normalize_jsonb};

const BATCH_ROWS: usize = 8192;
/// A batch ends when its labels and histograms take this much.
const BATCH_BYTES: usize = 1 << 20;

pub fn points_schema() -> SchemaRef {
    let columns =
        [(TIME, PgType::Timestamptz), (LABELS, PgType::Jsonb), (VALUE, PgType::Float8), (HISTOGRAM, PgType::Bytea)];
    Arc::new(Schema::new(columns.map(|(name, ty)| ty.field(name, true)).to_vec()))
}

pub struct PointRows {
    series: VecDeque<Samples>,
    /// How many floats and histograms of the first series have been returned.
    floats_count: usize,
    histograms_count: usize,
}

impl PointRows {
    /// # Errors
    /// `42804` for a string.
    pub fn new(value: Value) -> Result<PointRows> {
        let series = match value {
            Value::Scalar(time_ms, value) => {
                vec![Samples {
                    labels: Labels::default(),
                    times_ms: vec![time_ms],
                    values: vec![value],
                    histograms: Vec::new(),
                }]
            }
            Value::Vector(series) | Value::Matrix(series) => series,
            Value::Text(..) => {
                return Err(Error::new(SqlState::DATATYPE_MISMATCH, "the PromQL query returns a string, not numbers"));
            }
        };
        Ok(PointRows { series: series.into(), floats_count: 0, histograms_count: 0 })
    }

    fn batch(&mut self) -> Result<RecordBatch> {
        let (mut times_us, mut labels) = (Vec::new(), StringBuilder::new());
        let (mut values, mut histograms) = (Float64Builder::new(), BinaryBuilder::new());
        let (mut json, mut bytes) = (String::new(), 0);
        while times_us.len() < BATCH_ROWS
            && bytes < BATCH_BYTES
            && let Some(series) = self.series.front()
        {
            if json.is_empty() {
                write_object(series.labels.iter(), &mut json);
                json = normalize_jsonb(&json)?;
            }
            let float_ms = series.times_ms.get(self.floats_count).copied().unwrap_or(i64::MAX);
            if let Some((time_ms, histogram)) =
                series.histograms.get(self.histograms_count).filter(|it| it.0 < float_ms)
            {
                let stored = histogram.to_bytes();
                times_us.push(time_ms * 1000);
                values.append_null();
                histograms.append_value(&stored);
                bytes += stored.len();
                self.histograms_count += 1;
            } else {
                // Arithmetic makes NaNs with either sign, and Arrow sorts the negative one first.
                let value = series.values[self.floats_count];
                times_us.push(float_ms * 1000);
                values.append_value(if value.is_nan() { f64::NAN } else { value });
                histograms.append_null();
                self.floats_count += 1;
            }
            labels.append_value(&json);
            bytes += json.len();
            if self.floats_count == series.values.len() && self.histograms_count == series.histograms.len() {
                self.series.pop_front();
                (self.floats_count, self.histograms_count) = (0, 0);
                json.clear();
            }
        }
        let columns: Vec<ArrayRef> = vec![
            Arc::new(TimestampMicrosecondArray::from(times_us).with_data_type(PgType::Timestamptz.arrow())),
            Arc::new(labels.finish()),
            Arc::new(values.finish()),
            Arc::new(histograms.finish()),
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
