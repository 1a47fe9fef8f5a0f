//! Remote read, answered with samples. The data nodes apply all matchers, and return the samples of a series in one or more parts.

use super::{decoded, source};
use crate::http::answer::{invalid, too_large};
use crate::http::client::Client;
use axum::response::{IntoResponse, Response};
use promql::Labels;
use proto::wire::prometheus::{
    Comparison, Label, Matcher, Message, QueryResult, ReadRequest, ReadResponse, Sample, Series,
};
use proto::{Error, Result};
use samples::{Part, Request};
use std::collections::BTreeMap;

const MATCHERS_MAX: usize = 100;
/// Of an answer while it is made: about five million samples.
const ANSWER_BYTES_MAX: usize = 128 << 20;

pub async fn read(client: &mut Client, body: &[u8]) -> Result<Response> {
    let ReadRequest { queries, accepted_forms } = decoded(body)?;
    if !accepted_forms.is_empty() && !accepted_forms.contains(&0) {
        return Err(Error::unsupported("remote read as streamed chunks")
            .hint("Let the client accept the response type SAMPLES."));
    }
    if queries.iter().map(|query| query.matchers.len().max(1)).sum::<usize>() > MATCHERS_MAX {
        return Err(too_large(MATCHERS_MAX, "matchers"));
    }
    let (mut results, mut found) = (Vec::new(), Found::default());
    for query in queries {
        let matchers = query.matchers.into_iter().map(matcher).collect::<Result<_>>()?;
        let request = Request::Read { matchers, times_ms: query.start_ms..=query.end_ms };
        source::ask(client, request, |part| found.add(part)).await?;
        results.push(QueryResult { series: std::mem::take(&mut found.series).into_iter().map(series).collect() });
    }
    let packed = tokio::task::block_in_place(|| {
        snap::raw::Encoder::new().compress_vec(&ReadResponse { results }.encode_to_vec())
    });
    let headers = [("content-type", "application/x-protobuf"), ("content-encoding", "snappy")];
    Ok((headers, packed.map_err(|error| Error::internal(error.to_string()))?).into_response())
}

fn matcher(sent: Matcher) -> Result<promql::Matcher> {
    let comparison = match Comparison::try_from(sent.comparison).map_err(|_| invalid("unknown kind of matcher"))? {
        Comparison::Equal => promql::Comparison::Equal,
        Comparison::Unequal => promql::Comparison::Unequal,
        Comparison::Matching => promql::Comparison::Matching,
        Comparison::NotMatching => promql::Comparison::NotMatching,
    };
    Ok(promql::Matcher { name: sent.name, comparison, value: sent.value })
}

fn series((labels, mut samples): (Labels, Vec<Sample>)) -> Series {
    samples.sort_by_key(|sample| sample.time_ms);
    let labels = labels.iter().map(|(name, value)| Label { name: name.to_owned(), value: value.to_owned() }).collect();
    Series { labels, samples }
}

#[derive(Default)]
struct Found {
    /// The series of the current query.
    series: BTreeMap<Labels, Vec<Sample>>,
    /// The size of the results of all queries.
    bytes: usize,
}

impl Found {
    fn add(&mut self, part: Part) -> Result<()> {
        let Part::Samples { labels, times_us, values } = part else {
            return Err(Error::internal("a remote read has got something other than samples"));
        };
        let samples = self.series.entry(Labels::from_encoded(&labels)?).or_default();
        if samples.is_empty() {
            self.bytes += size_of::<Series>() + 4 * labels.len();
        }
        self.bytes += values.len() * size_of::<Sample>();
        if self.bytes > ANSWER_BYTES_MAX {
            return Err(too_large(ANSWER_BYTES_MAX, "bytes of series and samples in its answer"));
        }
        let sample = |(time_us, value): (i64, f64)| Sample { value: Some(value), time_ms: time_us.div_euclid(1000) };
        samples.extend(times_us.into_iter().zip(values).map(sample));
        Ok(())
    }
}
