//! Remote write, 1.0 and 2.0. Samples are stored; exemplars and metadata are not.

use super::{NAME, STALE_BITS, TIMES_MS, decoded, table};
use crate::http::answer::{UNKNOWN_MEDIA, failure, invalid, too_large};
use crate::http::client::Client;
use crate::http::points;
use crate::http::points::{Points, SERIES, TIME};
use crate::http::request::Request;
use arrow::array::{ArrayRef, Float64Array, StringArray, TimestampMicrosecondArray};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::wire::prometheus::{Sample, WriteRequest, WriteRequestV2};
use proto::{Error, Result, SqlState};
use service::OutputColumn;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::PgType;

const COLUMNS: [(&str, PgType); 5] = [
    (TIME, PgType::Timestamptz),
    ("metric", PgType::Text),
    ("labels", PgType::Jsonb),
    ("value", PgType::Float8),
    (SERIES, PgType::Text),
];
/// Each sample counts the labels of its series.
const LABEL_BYTES_MAX: usize = 50_000_000;

#[derive(Default)]
struct Samples {
    /// By metric and other labels, and by time.
    series: BTreeMap<(String, String), BTreeMap<i64, f64>>,
    label_bytes: usize,
    count: usize,
    /// How many were left out, by the reason.
    rejected: BTreeMap<&'static str, usize>,
}

pub async fn write(client: &mut Client, request: &Request, body: &[u8]) -> Result<Response> {
    let message = request
        .header("content-type")
        .unwrap_or_default()
        .split(';')
        .find_map(|part| part.trim().strip_prefix("proto="));
    let samples = tokio::task::block_in_place(|| Samples::of(message, body))?;
    if samples.count > 0 {
        let name = table::find_for_writing(client).await?;
        if table::holds_lines(&points::defined(client, name, &COLUMNS).await?) {
            // It was made since the look above, and the next try will pass it over.
            let text = format!("table \"{name}\" holds points of line protocol");
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
        }
        points::store(client, &[samples.points(name)], request.header("idempotency-key")).await?;
    }
    let reasons = samples.rejected.iter().map(|(why, count)| format!("{count} {why}")).collect::<Vec<_>>().join(", ");
    let status = match reasons.is_empty() {
        true => StatusCode::NO_CONTENT.into_response(),
        false => {
            failure(&invalid(format!("partial write: {} samples were stored; left out: {reasons}", samples.count)))
        }
    };
    let written = [("samples", samples.count), ("histograms", 0), ("exemplars", 0)];
    Ok((written.map(|(kind, count)| (format!("x-prometheus-remote-write-{kind}-written"), count)), status)
        .into_response())
}

impl Samples {
    fn of(message: Option<&str>, body: &[u8]) -> Result<Samples> {
        let mut all = Samples::default();
        match message {
            None | Some("prometheus.WriteRequest") => {
                for series in decoded::<WriteRequest>(body)?.series {
                    let labels = series.labels.iter().map(|label| (label.name.as_str(), label.value.as_str()));
                    all.add(labels.collect(), &series.samples, series.histograms.len())?;
                }
            }
            Some("io.prometheus.write.v2.Request") => {
                let WriteRequestV2 { symbols, series } = decoded(body)?;
                let symbol = |at: Option<&u32>| symbols.get(*at? as usize).map(String::as_str);
                for series in series {
                    let labels = series
                        .labels
                        .chunks(2)
                        .map(|pair| symbol(pair.first()).zip(symbol(pair.get(1))))
                        .collect::<Option<_>>();
                    all.add(
                        labels.ok_or_else(|| invalid("a label is not among the symbols"))?,
                        &series.samples,
                        series.histograms.len(),
                    )?;
                }
            }
            Some(other) => return Err(Error::new(UNKNOWN_MEDIA, format!("message \"{other}\" is not supported"))),
        }
        Ok(all)
    }

    fn add(&mut self, mut labels: Vec<(&str, &str)>, samples: &[Sample], histograms_count: usize) -> Result<()> {
        self.label_bytes +=
            labels.iter().map(|(name, value)| name.len() + value.len() + 6).sum::<usize>() * samples.len().max(1);
        if self.label_bytes > LABEL_BYTES_MAX {
            return Err(too_large(LABEL_BYTES_MAX, "bytes of labels, counted for each sample"));
        }
        let mut reject = |why, count| {
            if count > 0 {
                *self.rejected.entry(why).or_default() += count;
            }
        };
        reject("native histograms, which are not supported", histograms_count);
        labels.retain(|(_, value)| !value.is_empty());
        let is_text = |(name, value): &(&str, &str)| !name.contains('\0') && !value.contains('\0');
        let mut by_name = labels.iter().copied().filter(is_text).collect::<BTreeMap<_, _>>();
        let Some(metric) = by_name.remove(NAME).filter(|_| by_name.len() + 1 == labels.len()) else {
            reject("without a name, with a label twice or with a NUL character", samples.len());
            return Ok(());
        };
        let others = serde_json::to_string(&by_name).map_err(|error| Error::internal(error.to_string()))?;
        let values = self.series.entry((metric.to_owned(), others)).or_default();
        for sample in samples {
            if TIMES_MS.contains(&sample.time_ms) {
                values.insert(sample.time_ms * 1000, sample.value());
                self.count += 1;
            } else {
                reject("outside the years 1 to 9999", 1);
            }
        }
        Ok(())
    }

    fn points(&self, table: &str) -> Points {
        let rows = self
            .series
            .iter()
            .flat_map(|(series, values)| values.iter().map(move |(time, value)| (series, *time, *value)))
            .collect::<Vec<_>>();
        let arrays: [ArrayRef; 5] = [
            Arc::new(
                TimestampMicrosecondArray::from_iter_values(rows.iter().map(|(_, time, _)| *time))
                    .with_data_type(PgType::Timestamptz.arrow()),
            ),
            Arc::new(StringArray::from_iter_values(rows.iter().map(|((metric, _), ..)| metric))),
            Arc::new(StringArray::from_iter_values(rows.iter().map(|((_, labels), ..)| labels))),
            Arc::new(
                rows.iter()
                    .map(|(.., value)| Some(*value).filter(|value| value.to_bits() != STALE_BITS))
                    .collect::<Float64Array>(),
            ),
            // Stored rows depend on this form.
            Arc::new(StringArray::from_iter_values(
                rows.iter().map(|((metric, labels), ..)| format!("{metric}{labels}")),
            )),
        ];
        Points {
            table: table.to_owned(),
            columns: COLUMNS.map(|(name, ty)| OutputColumn::computed(name, ty)).into_iter().zip(arrays).collect(),
        }
    }
}
