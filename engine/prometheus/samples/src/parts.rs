//! Results on their way from a node to the planner, and from there to the HTTP API: one `bytea` column, with a [`Part`] in each row.

use arrow::array::{ArrayBuilder, ArrayRef, AsArray, BinaryBuilder, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use promql::{Annotations, Answer, Histogram, HistogramSum, Labels, Partial, Samples, Value};
use proto::{Error, Result};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, LazyLock};

const BATCH_BYTES: usize = 256 << 10;
/// A series with fewer samples is mostly labels, which are much like those of its neighbours.
const SHORT_SERIES_SAMPLES: usize = 32;
/// A batch is compressed if it has so many short series, and nothing else.
const PACKED_SERIES_MIN: usize = 16;

/// Label sets are in their encoded form.
#[derive(Debug, Serialize, Deserialize)]
pub enum Part {
    /// A row of a leaf's partial result.
    State { labels: String, state: Vec<f64> },
    /// Some stored samples of a series, in any order.
    Samples { labels: String, times_us: Vec<i64>, values: Vec<f64> },
    /// An item of a listing.
    Item(String),
    /// A key had another form than ours, so the other parts of this scan are of no use.
    OpaqueKey,
    /// The first part of an answer.
    Head { kind: Kind, warnings: Vec<String>, infos: Vec<String> },
    /// A series of an answer.
    Points { labels: String, times_ms: Vec<i64>, values: Vec<f64> },
    /// Some native histograms of the series in the `Points` before it, with their times in milliseconds.
    HistogramPoints(Vec<(i64, Histogram)>),
    /// Some steps of a row of native histograms in a leaf's partial result.
    HistogramState { labels: String, steps: Vec<(usize, HistogramSum)> },
    /// The warnings and infos of a leaf's partial result.
    Annotations(Annotations),
    /// Some stored native histograms of a series, in any order: times in microseconds, and bytes that are not checked yet.
    Histograms { labels: String, samples: Vec<(i64, Vec<u8>)> },
    /// A row of a measurement lacked a field. If only the last rows were listed, earlier ones may have further items.
    Gap,
    /// Other parts, one after the other and compressed. [`read_parts`] gives those instead.
    Packed(Vec<u8>),
}

impl Part {
    /// The memory of the histograms of an answer, which can be many times that of their bytes.
    pub fn histogram_bytes(&self) -> usize {
        if let Part::HistogramPoints(points) = self { points.iter().map(|point| point.1.bytes()).sum() } else { 0 }
    }
}

/// The value of an answer, without its series.
#[derive(Debug, Serialize, Deserialize)]
pub enum Kind {
    Scalar(i64, f64),
    Text(i64, String),
    Vector,
    Matrix,
}

pub fn parts_schema() -> SchemaRef {
    static SCHEMA: LazyLock<SchemaRef> =
        LazyLock::new(|| Arc::new(Schema::new(vec![Field::new("part", DataType::Binary, true)])));
    Arc::clone(&SCHEMA)
}

/// Encodes parts as batches of a moderate size, as these are asked for.
pub struct PartWriter<I>(pub I);

impl<I: Iterator<Item = Part>> Iterator for PartWriter<I> {
    type Item = RecordBatch;

    fn next(&mut self) -> Option<RecordBatch> {
        let (mut column, mut bytes, mut are_short) = (BinaryBuilder::with_capacity(0, 0), Vec::new(), true);
        while column.values_slice().len() < BATCH_BYTES
            && let Some(part) = self.0.next()
        {
            are_short &= matches!(&part, Part::Samples { values, .. } if values.len() < SHORT_SERIES_SAMPLES);
            bytes = encoded(&part, bytes);
            column.append_value(&bytes);
        }
        if are_short && column.len() >= PACKED_SERIES_MIN {
            let packed = zstd::bulk::compress(column.finish().values(), 1).expect("bytes in memory always compress");
            column.append_value(encoded(&Part::Packed(packed), bytes));
        }
        let column = (!column.is_empty()).then(|| Arc::new(column.finish()) as ArrayRef)?;
        Some(RecordBatch::try_new(parts_schema(), vec![column]).expect("the column has the schema's type"))
    }
}

fn encoded(part: &Part, mut buffer: Vec<u8>) -> Vec<u8> {
    buffer.clear();
    postcard::to_extend(part, buffer).expect("numbers and strings always encode")
}

/// # Errors
/// The batch was not made by a [`PartWriter`].
pub fn read_parts(batch: &RecordBatch) -> Result<Vec<Part>> {
    let column = batch.columns().first().and_then(|column| column.as_binary_opt::<i32>()).ok_or_else(malformed)?;
    let mut parts = Vec::with_capacity(column.iter().len());
    for bytes in column {
        match postcard::from_bytes(bytes.unwrap_or_default()).map_err(|_| malformed())? {
            Part::Packed(packed) => {
                let unpacked = zstd::decode_all(&packed[..]).map_err(|_| malformed())?;
                let mut rest = &unpacked[..];
                while !rest.is_empty() {
                    let part;
                    (part, rest) = postcard::take_from_bytes(rest).map_err(|_| malformed())?;
                    parts.push(part);
                }
            }
            part => parts.push(part),
        }
    }
    Ok(parts)
}

/// Cuts a list into pieces that each fit into a message.
pub(crate) fn in_pieces<T: Send>(items: Vec<T>, bytes_of: fn(&T) -> usize) -> impl Iterator<Item = Vec<T>> + Send {
    let mut items = items.into_iter();
    std::iter::from_fn(move || {
        let (mut piece, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(item) = items.next()
        {
            bytes += bytes_of(&item);
            piece.push(item);
        }
        (!piece.is_empty()).then_some(piece)
    })
}

pub(crate) fn parts_of(mut partial: Partial) -> impl Iterator<Item = Part> + Send {
    let annotations = Some(partial.take_annotations()).filter(|it| !it.is_empty()).map(Part::Annotations);
    let histograms = partial.take_histograms().into_iter().flat_map(|(labels, steps)| {
        let pieces = in_pieces(steps, |step| step.1.bytes());
        pieces.map(move |steps| Part::HistogramState { labels: labels.encoded().to_owned(), steps })
    });
    let floats = partial.into_rows().into_iter();
    let floats = floats.map(|(labels, state)| Part::State { labels: labels.encoded().to_owned(), state });
    floats.chain(histograms).chain(annotations)
}

pub fn write_answer(Answer { value, warnings, infos }: Answer) -> impl Iterator<Item = RecordBatch> + Send {
    let (kind, series) = match value {
        Value::Scalar(time_ms, value) => (Kind::Scalar(time_ms, value), Vec::new()),
        Value::Text(time_ms, text) => (Kind::Text(time_ms, text), Vec::new()),
        Value::Vector(series) => (Kind::Vector, series),
        Value::Matrix(series) => (Kind::Matrix, series),
    };
    let series = series.into_iter().flat_map(|Samples { labels, times_ms, values, histograms }| {
        let floats = Part::Points { labels: labels.encoded().to_owned(), times_ms, values };
        std::iter::once(floats).chain(in_pieces(histograms, |point| point.1.bytes()).map(Part::HistogramPoints))
    });
    PartWriter([Part::Head { kind, warnings, infos }].into_iter().chain(series))
}

/// # Errors
/// The parts were not made by [`write_answer`].
pub fn answer_of(parts: Vec<Part>) -> Result<Answer> {
    let mut parts = parts.into_iter();
    let Some(Part::Head { kind, warnings, infos }) = parts.next() else { return Err(malformed()) };
    let mut series = Vec::<Samples>::with_capacity(parts.len());
    for part in parts {
        match part {
            Part::Points { labels, times_ms, values } => {
                series.push(Samples {
                    labels: Labels::from_encoded(&labels)?,
                    times_ms,
                    values,
                    histograms: Vec::new(),
                });
            }
            Part::HistogramPoints(points) => series.last_mut().ok_or_else(malformed)?.histograms.extend(points),
            _ => return Err(malformed()),
        }
    }
    let value = match kind {
        Kind::Scalar(time_ms, value) => Value::Scalar(time_ms, value),
        Kind::Text(time_ms, text) => Value::Text(time_ms, text),
        Kind::Vector => Value::Vector(series),
        Kind::Matrix => Value::Matrix(series),
    };
    Ok(Answer { value, warnings, infos })
}

fn malformed() -> Error {
    Error::internal("a part of a PromQL result is malformed")
}
