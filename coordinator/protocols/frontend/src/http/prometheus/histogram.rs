//! The message of a native histogram, which both versions of remote write and remote read share.
//!
//! ```text
//! histogram  1 or 2 count, 3 sum, 4 schema, 5 zero threshold, 6 or 7 zero count, 14 reset hint, 15 milliseconds, 16 custom bound
//!            negative buckets: 8 span, 9 delta or 10 count      positive buckets: 11 span, 12 delta or 13 count
//! span       1 distance from the end of the span before, 2 length
//! ```
//!
//! Field 2 makes it a float histogram, which has the second of each pair of fields. In an integer histogram, each bucket has the
//! difference from the count of the one before.

use super::STALE_BITS;
use crate::http::answer::invalid;
use network::wire::prometheus as wire;
use promql::{Histogram, ResetHint};
use proto::protobuf::{Decoded, Malformed, Value, signed};
use proto::{Error, Result};

/// Of one histogram. The SDKs of OpenTelemetry make at most 320 by default.
const BUCKETS_MAX: usize = 10_000;
const TOO_MANY_BUCKETS: Malformed = Malformed("it has more than 10000 buckets");
pub const INDEX_OUT_OF_RANGE: Malformed = Malformed("the index of a bucket is out of range");
const UNEVEN_SPANS: Malformed = Malformed("its spans do not match the number of its buckets");
/// Higher schemas than ours are reduced. Those above this one are not defined.
const SENT_SCHEMA_MAX: i32 = 52;
/// By their numbers in the message.
const HINTS: [ResetHint; 4] = [ResetHint::Unknown, ResetHint::Reset, ResetHint::NoReset, ResetHint::Gauge];

/// Milliseconds since 1970, and the stored form of the histogram. `None` marks its series as stale.
pub type HistogramSample = (i64, Option<Vec<u8>>);

/// # Errors
/// The message is not that of a valid histogram. The error's text is one of a few.
pub fn read(message: Value<'_>) -> Result<HistogramSample> {
    let mut sent = Sent::read(message).map_err(refusal)?;
    if sent.histogram.sum.to_bits() == STALE_BITS {
        return Ok((sent.time_ms, None));
    }
    sent.histogram.negative = sent.negative.buckets(sent.is_float).map_err(refusal)?;
    sent.histogram.positive = sent.positive.buckets(sent.is_float).map_err(refusal)?;
    if sent.histogram.schema <= SENT_SCHEMA_MAX {
        sent.histogram.reduce_resolution(*Histogram::SCHEMAS.end());
    }
    Ok((sent.time_ms, Some(stored_form(&sent.histogram, sent.is_float)?)))
}

/// # Errors
/// As `read`.
pub fn stored_form(histogram: &Histogram, is_float: bool) -> Result<Vec<u8>> {
    histogram.validate().map_err(|error| invalid(error.message))?;
    let buckets = || histogram.positive.iter().chain(&histogram.negative).map(|bucket| bucket.1);
    if buckets().count() > BUCKETS_MAX {
        return Err(refusal(TOO_MANY_BUCKETS));
    }
    // Floats hold integers exactly up to this count. An observation of NaN is in no bucket, and makes the sum NaN.
    let (total, exact_max) = (buckets().sum::<f64>() + histogram.zero_count, 2_f64.powi(53));
    let adds_up = total == histogram.count
        || (histogram.sum.is_nan() && total < histogram.count)
        || total.min(histogram.count) >= exact_max;
    if !is_float && !adds_up {
        return Err(refusal(Malformed("its count is not the sum of its buckets")));
    }
    Ok(histogram.to_bytes())
}

pub fn refusal(Malformed(why): Malformed) -> Error {
    invalid(format!("invalid histogram: {why}"))
}

/// Always a float histogram, which is how it is stored.
pub fn message(time_ms: i64, histogram: Histogram) -> wire::Histogram {
    let counts = |buckets: &[(i32, f64)]| buckets.iter().map(|bucket| bucket.1).collect();
    wire::Histogram {
        count: Some(histogram.count),
        sum: Some(histogram.sum),
        schema: histogram.schema,
        zero_threshold: histogram.zero_threshold,
        zero_count: Some(histogram.zero_count),
        negative_spans: spans(&histogram.negative),
        negative_counts: counts(&histogram.negative),
        positive_spans: spans(&histogram.positive),
        positive_counts: counts(&histogram.positive),
        reset_hint: HINTS.iter().position(|hint| *hint == histogram.reset_hint).unwrap_or_default() as u32,
        time_ms,
        custom_bounds: histogram.custom_bounds,
    }
}

fn spans(buckets: &[(i32, f64)]) -> Vec<wire::Span> {
    let mut end = 0_i32;
    let span = |run: &[(i32, f64)]| {
        let offset = run[0].0.wrapping_sub(end);
        end = run[run.len() - 1].0.wrapping_add(1);
        wire::Span { offset, length: run.len() as u32 }
    };
    buckets.chunk_by(|a, b| a.0.checked_add(1) == Some(b.0)).map(span).collect()
}

/// The fields of a message.
#[derive(Default)]
struct Sent {
    /// Without its buckets.
    histogram: Histogram,
    is_float: bool,
    time_ms: i64,
    negative: Side,
    positive: Side,
}

impl Sent {
    fn read(message: Value<'_>) -> Decoded<Sent> {
        let (mut fields, mut sent) = (message.fields()?, Sent::default());
        let Sent { histogram, is_float, time_ms, negative, positive } = &mut sent;
        while let Some((number, value)) = fields.read()? {
            match number {
                1 => (histogram.count, *is_float) = (value.varint()? as f64, false),
                2 => (histogram.count, *is_float) = (value.double()?, true),
                3 => histogram.sum = value.double()?,
                4 => histogram.schema = signed(value.varint()?).try_into().unwrap_or(i32::MAX),
                5 => histogram.zero_threshold = value.double()?,
                6 => histogram.zero_count = value.varint()? as f64,
                7 => histogram.zero_count = value.double()?,
                8 => push(&mut negative.spans, span(value)?)?,
                9 => value.each_varint(|delta| push(&mut negative.deltas, signed(delta)))?,
                10 => value.each_double(|count| push(&mut negative.counts, count))?,
                11 => push(&mut positive.spans, span(value)?)?,
                12 => value.each_varint(|delta| push(&mut positive.deltas, signed(delta)))?,
                13 => value.each_double(|count| push(&mut positive.counts, count))?,
                14 => histogram.reset_hint = HINTS.get(value.varint()? as usize).copied().unwrap_or_default(),
                15 => *time_ms = value.varint()?.cast_signed(),
                16 => value.each_double(|bound| push(&mut histogram.custom_bounds, bound))?,
                _ => {}
            }
        }
        Ok(sent)
    }
}

/// The positive or the negative buckets.
#[derive(Default)]
struct Side {
    /// The distance and the length of each.
    spans: Vec<(i64, u64)>,
    deltas: Vec<i64>,
    counts: Vec<f64>,
}

impl Side {
    fn buckets(self, is_float: bool) -> Decoded<Vec<(i32, f64)>> {
        let mut count = 0_i128;
        let add = |delta: i64| {
            count += i128::from(delta);
            count as f64
        };
        let counts: Vec<f64> = if is_float { self.counts } else { self.deltas.into_iter().map(add).collect() };
        let (mut buckets, mut index) = (Vec::with_capacity(counts.len()), 0_i64);
        for (distance, length) in self.spans {
            index = index.checked_add(distance).ok_or(INDEX_OUT_OF_RANGE)?;
            for _ in 0..length {
                let count = *counts.get(buckets.len()).ok_or(UNEVEN_SPANS)?;
                buckets.push((i32::try_from(index).map_err(|_| INDEX_OUT_OF_RANGE)?, count));
                index += 1;
            }
        }
        if buckets.len() == counts.len() { Ok(buckets) } else { Err(UNEVEN_SPANS) }
    }
}

fn span(message: Value<'_>) -> Decoded<(i64, u64)> {
    let (mut fields, mut span) = (message.fields()?, (0, 0));
    while let Some((number, value)) = fields.read()? {
        match number {
            1 => span.0 = signed(value.varint()?),
            2 => span.1 = value.varint()?,
            _ => {}
        }
    }
    Ok(span)
}

/// Every list of a histogram is bounded while it is read, so a huge one costs neither time nor memory.
pub fn push<T>(list: &mut Vec<T>, item: T) -> Decoded<()> {
    if list.len() == BUCKETS_MAX {
        return Err(TOO_MANY_BUCKETS);
    }
    list.push(item);
    Ok(())
}
