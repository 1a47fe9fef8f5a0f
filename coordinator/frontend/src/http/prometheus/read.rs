//! Remote read, answered with samples. The nodes see to times and equal labels; patterns are not PostgreSQL's, and are held against
//! each series here.

use super::pattern::Pattern;
use super::{NAME, STALE_BITS, TIMES_MS, decoded, table};
use crate::http::answer::{invalid, too_large};
use crate::http::client::Client;
use crate::http::points::{literal, qualified};
use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{Float64Type, TimestampMicrosecondType};
use axum::response::{IntoResponse, Response};
use datafusion::scalar::ScalarValue;
use exec::client::incoming;
use proto::wire::prometheus::{
    Comparison, Label, Matcher, Message, Query, QueryResult, ReadRequest, ReadResponse, Sample, Series,
};
use proto::{Error, Result, SqlState};
use std::collections::{BTreeMap, HashMap};
use types::{PgType, TimeContext};

const MATCHERS_MAX: usize = 100;
/// Of the compiled patterns of one query; each has an equal share.
const PATTERNS_BYTES_MAX: usize = MATCHERS_MAX * (2 << 20);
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
    let table = table::find(client).await?;
    let (mut results, mut bytes) = (Vec::new(), 0);
    for query in &queries {
        let matchers = tokio::task::block_in_place(|| matchers(query))?;
        let (mut found, (sql, times)) = (Found { matchers, series: HashMap::new(), bytes }, statement(table, query));
        let done = client.query(&sql, times, &mut |rows, _, context| found.add(rows, context).map(|()| true)).await;
        // Nothing has been written yet.
        client
            .end(done)
            .await
            .or_else(|error| if error.code == SqlState::UNDEFINED_TABLE { Ok(()) } else { Err(error) })?;
        let mut series = found.series.into_values().flatten().collect::<Vec<_>>();
        series.sort_by_cached_key(|series| {
            series.labels.iter().map(|label| (label.name.clone(), label.value.clone())).collect::<Vec<_>>()
        });
        series.iter_mut().for_each(|series| series.samples.sort_by_key(|sample| sample.time_ms));
        results.push(QueryResult { series });
        bytes = found.bytes;
    }
    let packed = tokio::task::block_in_place(|| {
        snap::raw::Encoder::new().compress_vec(&ReadResponse { results }.encode_to_vec())
    });
    let headers = [("content-type", "application/x-protobuf"), ("content-encoding", "snappy")];
    Ok((headers, packed.map_err(|error| Error::internal(error.to_string()))?).into_response())
}

fn statement(table: &str, query: &Query) -> (String, Vec<ScalarValue>) {
    // Rows without a metric came by line protocol, for a measurement of the table's name.
    let mut sql = format!(
        "SELECT metric, labels, time, value FROM {} WHERE time >= $1 AND time <= $2 AND metric IS NOT NULL",
        qualified(table)
    );
    for matcher in
        query.matchers.iter().filter(|matcher| matcher.comparison() == Comparison::Equal && !matcher.value.is_empty())
    {
        let label =
            if matcher.name == NAME { "metric".to_owned() } else { format!("labels ->> {}", literal(&matcher.name)) };
        sql += &format!(" AND {label} = {}", literal(&matcher.value));
    }
    let zone =
        if let arrow::datatypes::DataType::Timestamp(_, zone) = PgType::Timestamptz.arrow() { zone } else { None };
    let time = |ms: i64| {
        ScalarValue::TimestampMicrosecond(Some(ms.clamp(TIMES_MS.start() - 1, TIMES_MS.end() + 1) * 1000), zone.clone())
    };
    (sql, vec![time(query.start_ms), time(query.end_ms)])
}

fn matchers(query: &Query) -> Result<Vec<(&Matcher, Pattern)>> {
    let bytes_max = PATTERNS_BYTES_MAX / query.matchers.len().max(1);
    query.matchers.iter().map(|matcher| Ok((matcher, pattern(matcher, bytes_max)?))).collect()
}

fn pattern(matcher: &Matcher, bytes_max: usize) -> Result<Pattern> {
    match Comparison::try_from(matcher.comparison).map_err(|_| invalid("unknown kind of matcher"))? {
        Comparison::Equal | Comparison::Unequal => Ok(Pattern::equal_to(&matcher.value)),
        Comparison::Matching | Comparison::NotMatching => Pattern::parse(&matcher.value, bytes_max)
            .map_err(|why| invalid(format!("invalid pattern for label \"{}\": {why}", matcher.name))),
    }
}

struct Found<'a> {
    matchers: Vec<(&'a Matcher, Pattern)>,
    /// By metric and labels; `None` for those that do not match.
    series: HashMap<(String, String), Option<Series>>,
    bytes: usize,
}

impl Found<'_> {
    fn add(&mut self, rows: &RecordBatch, context: &TimeContext) -> Result<()> {
        let column = |at, ty| incoming(rows.column(at), &ty, context);
        let [metrics, labels, times, values] = [
            column(0, PgType::Text)?,
            column(1, PgType::Text)?,
            column(2, PgType::Timestamptz)?,
            column(3, PgType::Float8)?,
        ];
        let samples =
            times.as_primitive::<TimestampMicrosecondType>().values().iter().zip(values.as_primitive::<Float64Type>());
        let rows = metrics.as_string::<i32>().iter().zip(labels.as_string::<i32>()).zip(samples).collect::<Vec<_>>();
        for run in rows.chunk_by(|a, b| a.0 == b.0) {
            let (metric, labels) = (run[0].0.0.unwrap_or_default(), run[0].0.1.unwrap_or("{}"));
            let key = (metric.to_owned(), labels.to_owned());
            if !self.series.contains_key(&key) {
                self.bytes += size_of::<Series>() + 4 * (metric.len() + labels.len());
                self.series.insert(key.clone(), self.matching(metric, labels)?);
            }
            if let Some(Some(series)) = self.series.get_mut(&key) {
                let sample = |(time, value): (&i64, Option<f64>)| Sample {
                    value: value.or(Some(f64::from_bits(STALE_BITS))),
                    time_ms: time.div_euclid(1000),
                };
                series.samples.extend(run.iter().map(|row| sample(row.1)));
                self.bytes += run.len() * size_of::<Sample>();
            }
        }
        if self.bytes > ANSWER_BYTES_MAX {
            Err(too_large(ANSWER_BYTES_MAX, "bytes of series and samples in its answer"))
        } else {
            Ok(())
        }
    }

    /// A label that is not there is an empty one.
    fn matching(&self, metric: &str, labels: &str) -> Result<Option<Series>> {
        let mut labels: BTreeMap<String, String> =
            serde_json::from_str(labels).map_err(|_| invalid("stored labels are not an object of strings"))?;
        labels.insert(NAME.to_owned(), metric.to_owned());
        let matches = self.matchers.iter().all(|(matcher, pattern)| {
            pattern.matches(labels.get(&matcher.name).map_or("", String::as_str))
                == matches!(matcher.comparison(), Comparison::Equal | Comparison::Matching)
        });
        Ok(matches.then(|| Series {
            labels: labels.into_iter().map(|(name, value)| Label { name, value }).collect(),
            ..Series::default()
        }))
    }
}
