//! A data point of an exponential histogram, as the native histogram that Prometheus makes of it.

use super::message::{Field, Node};
use crate::http::prometheus::histogram::{INDEX_OUT_OF_RANGE, push, refusal, stored_form};
use promql::Histogram;
use proto::Result;
use proto::protobuf::Value;

/// Prometheus ignores the threshold of a data point, and gives all histograms this one.
const ZERO_THRESHOLD: f64 = 1e-128;

/// Its stored form.
///
/// # Errors
/// `22P02` if it is malformed, or no valid histogram.
pub fn histogram(point: Node<'_>) -> Result<Vec<u8>> {
    let mut histogram = Histogram {
        schema: point.read((6, "scale"), Node::signed)?,
        count: point.read((4, "count"), Node::integer)? as f64,
        sum: point.read((5, "sum"), Node::double)?,
        zero_threshold: ZERO_THRESHOLD,
        zero_count: point.read((7, "zeroCount"), Node::integer)? as f64,
        positive: buckets(point, (8, "positive"))?,
        negative: buckets(point, (9, "negative"))?,
        ..Histogram::default()
    };
    histogram.reduce_resolution(*Histogram::SCHEMAS.end());
    stored_form(&histogram, false)
}

/// Those that are not empty.
fn buckets(point: Node<'_>, side: Field) -> Result<Vec<(i32, f64)>> {
    let Some(side) = point.get(side)? else { return Ok(Vec::new()) };
    let mut counts = Vec::<u64>::new();
    side.each((2, "bucketCounts"), |value| {
        let added = match value {
            Node::Protobuf(packed @ Value::Bytes(_)) => packed.each_varint(|count| push(&mut counts, count)),
            _ => push(&mut counts, value.integer()?),
        };
        added.map_err(refusal)
    })?;
    // OpenTelemetry numbers a bucket by its lower bound, and Prometheus by its upper one.
    let first = i64::from(side.read((1, "offset"), Node::signed)?) + 1;
    let filled = (first..).zip(counts).filter(|(_, count)| *count > 0);
    let bucket = |(index, count): (i64, u64)| i32::try_from(index).map(|index| (index, count as f64));
    filled.map(bucket).collect::<Result<_, _>>().map_err(|_| refusal(INDEX_OUT_OF_RANGE))
}
