//! Remote read, answered with samples and native histograms. The data nodes apply all matchers, and return a series in one or more parts.
//!
//! ```text
//! request  1 query, 2 accepted form      query  1 start, 2 end, 3 matcher      matcher  1 comparison, 2 name, 3 value
//! ```

use super::{QUERY_BYTES_PER_BYTE, histogram, source};
use crate::http::answer::{invalid, too_large};
use crate::http::client::Client;
use crate::http::memory::Memory;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use network::wire::prometheus::{Label, Message, QueryResult, ReadResponse, Sample, Series};
use promql::{Comparison, Histogram, Labels, Matcher};
use proto::protobuf::{Fields, Value};
use proto::{Error, Result};
use samples::{Part, Request};
use std::collections::BTreeMap;

const MATCHERS_MAX: usize = 100;
/// Of an answer while it is made: about five million samples.
const ANSWER_BYTES_MAX: usize = 128 << 20;

pub async fn read(client: &mut Client, body: &[u8]) -> Result<Response> {
    client.memory.grow(body.len() * QUERY_BYTES_PER_BYTE)?;
    let (mut results, mut found) = (Vec::new(), Found::default());
    for request in requests(body)? {
        source::ask(client, request, |part| found.add(part)).await?;
        results.push(QueryResult { series: std::mem::take(&mut found.series).into_iter().map(series).collect() });
    }
    // For the message, and for its compressed form.
    client.memory.grow(found.bytes)?;
    let packed = tokio::task::block_in_place(|| {
        snap::raw::Encoder::new().compress_vec(&ReadResponse { results }.encode_to_vec())
    });
    let headers = [("content-type", "application/x-protobuf"), ("content-encoding", "snappy")];
    let bytes = packed.map_err(|error| Error::internal(error.to_string()))?;
    Ok((headers, Bytes::from_owner(Answer { bytes, _memory: client.memory.take() })).into_response())
}

/// An answer counts until its client has read it.
struct Answer {
    bytes: Vec<u8>,
    _memory: Memory,
}

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The matchers are counted while they are read. A query without any counts as one.
fn requests(body: &[u8]) -> Result<Vec<Request>> {
    let (mut fields, mut requests, mut matchers_count) = (Fields(body), Vec::new(), 0);
    let mut accepts_samples = None;
    let mut accept = |form: u64| *accepts_samples.get_or_insert(false) |= form == 0;
    while let Some(field) = fields.read()? {
        match field {
            (1, query) => requests.push(request(query.fields()?, &mut matchers_count)?),
            (2, Value::Bytes(packed)) => {
                let mut packed = Fields(packed);
                while !packed.0.is_empty() {
                    accept(packed.varint()?);
                }
            }
            (2, form) => accept(form.varint()?),
            _ => {}
        }
    }
    if accepts_samples == Some(false) {
        return Err(Error::unsupported("remote read as streamed chunks")
            .hint("Let the client accept the response type SAMPLES."));
    }
    Ok(requests)
}

fn request(mut query: Fields<'_>, matchers_count: &mut usize) -> Result<Request> {
    let (mut matchers, mut start_ms, mut end_ms) = (Vec::new(), 0, 0);
    while let Some((number, value)) = query.read()? {
        match number {
            1 => start_ms = value.varint()?.cast_signed(),
            2 => end_ms = value.varint()?.cast_signed(),
            3 if matchers.len() <= MATCHERS_MAX => matchers.push(matcher(value.fields()?)?),
            _ => {}
        }
    }
    *matchers_count += matchers.len().max(1);
    if *matchers_count > MATCHERS_MAX {
        return Err(too_large(MATCHERS_MAX, "matchers"));
    }
    Ok(Request::Read { matchers, times_ms: start_ms..=end_ms })
}

fn matcher(mut fields: Fields<'_>) -> Result<Matcher> {
    let (mut kind, mut name, mut value) = (0, "", "");
    while let Some((number, field)) = fields.read()? {
        match number {
            1 => kind = field.varint()?,
            2 => name = field.text()?,
            3 => value = field.text()?,
            _ => {}
        }
    }
    let comparison = match kind {
        0 => Comparison::Equal,
        1 => Comparison::Unequal,
        2 => Comparison::Matching,
        3 => Comparison::NotMatching,
        _ => return Err(invalid("unknown kind of matcher")),
    };
    Ok(Matcher { name: name.to_owned(), comparison, value: value.to_owned() })
}

fn series((labels, mut series): (Labels, Series)) -> Series {
    series.samples.sort_by_key(|sample| sample.time_ms);
    series.histograms.sort_by_key(|histogram| histogram.time_ms);
    let labels = labels.iter().map(|(name, value)| Label { name: name.to_owned(), value: value.to_owned() }).collect();
    Series { labels, ..series }
}

#[derive(Default)]
struct Found {
    /// The series of the current query, without their labels.
    series: BTreeMap<Labels, Series>,
    /// The size of the results of all queries.
    bytes: usize,
}

impl Found {
    fn add(&mut self, part: Part) -> Result<()> {
        match part {
            Part::Samples { labels, times_us, values } => {
                let sample =
                    |(time_us, value): (i64, f64)| Sample { value: Some(value), time_ms: time_us.div_euclid(1000) };
                let series = self.growing(&labels, values.len() * size_of::<Sample>())?;
                series.samples.extend(times_us.into_iter().zip(values).map(sample));
            }
            Part::Histograms { labels, samples } => {
                let (mut messages, mut bytes) = (Vec::with_capacity(samples.len()), 0);
                for (time_us, stored) in samples {
                    let message = histogram::message(time_us.div_euclid(1000), Histogram::from_bytes(&stored)?);
                    bytes += size_of_val(&message) + message.encoded_len();
                    messages.push(message);
                }
                self.growing(&labels, bytes)?.histograms.extend(messages);
            }
            _ => return Err(Error::internal("a remote read has got something other than samples")),
        }
        Ok(())
    }

    /// The series with these encoded labels, which is about to grow by so many bytes.
    fn growing(&mut self, labels: &str, more_bytes: usize) -> Result<&mut Series> {
        let series = self.series.entry(Labels::from_encoded(labels)?).or_insert_with(|| {
            self.bytes += size_of::<Series>() + 4 * labels.len();
            Series::default()
        });
        self.bytes += more_bytes;
        if self.bytes > ANSWER_BYTES_MAX {
            return Err(too_large(ANSWER_BYTES_MAX, "bytes of series and samples in its answer"));
        }
        Ok(series)
    }
}
