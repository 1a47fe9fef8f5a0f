//! The answers and errors of the query API, in Prometheus' JSON. A large answer is sent while it is written.

use crate::http::answer::{self, Lines, headers};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use promql::{Answer, Histogram, Labels, Samples, Value, decimal, write_value};
use proto::{Error, Result, SqlState};
use serde_json::json;

const PIECE_BYTES: usize = 256 << 10;

/// What a request has found.
pub(super) enum Found {
    Answer(Answer),
    Series(Vec<Labels>),
    Texts(Vec<String>),
    Other(serde_json::Value),
}

/// Lists end after `limit` entries. All but the last piece of the answer go to `ahead`.
pub(super) async fn success(found: Found, limit: usize, ahead: Lines) -> Result<Response> {
    let out = br#"{"status":"success","data":"#.to_vec();
    let mut writer = Writer { out, limit, ahead, warnings: Vec::new(), infos: Vec::new() };
    match found {
        Found::Answer(answer) => writer.answer(answer).await?,
        Found::Series(series) => writer.list(series, write_labels).await?,
        Found::Texts(texts) => writer.list(texts, |text, out| write_text(text, out)).await?,
        Found::Other(data) => writer.out.extend_from_slice(data.to_string().as_bytes()),
    }
    let Writer { mut out, warnings, infos, .. } = writer;
    for (name, messages) in [("warnings", warnings), ("infos", infos)] {
        if !messages.is_empty() {
            out.extend_from_slice(format!(",\"{name}\":{}", json!(messages)).as_bytes());
        }
    }
    out.push(b'}');
    Ok((headers("application/json"), out).into_response())
}

/// Errors that Prometheus does not have, such as a wrong password, keep the status that they have at other endpoints.
pub fn failure(error: &Error) -> Response {
    let mut response = answer::failure(error);
    let (status, kind) = match (error.code, response.status()) {
        (SqlState::INVALID_TEXT_REPRESENTATION, status) => (status, "bad_data"),
        (SqlState::QUERY_CANCELED, status) => {
            (status, if error.message.contains("time") { "timeout" } else { "canceled" })
        }
        (SqlState::OUT_OF_MEMORY | SqlState::PROGRAM_LIMIT_EXCEEDED, _) | (_, StatusCode::BAD_REQUEST) => {
            (StatusCode::UNPROCESSABLE_ENTITY, "execution")
        }
        (_, status @ StatusCode::UNAUTHORIZED) => (status, "unauthorized"),
        (_, status @ StatusCode::FORBIDDEN) => (status, "forbidden"),
        (_, status @ StatusCode::NOT_FOUND) => (status, "not_found"),
        (_, status @ StatusCode::SERVICE_UNAVAILABLE) => (status, "unavailable"),
        (_, status) => (status, if status.is_client_error() { "bad_data" } else { "internal" }),
    };
    *response.status_mut() = status;
    // Grafana shows nothing but this text.
    let text = [Some(&*error.message), error.detail.as_deref(), error.hint.as_deref()].into_iter().flatten();
    let text = text.collect::<Vec<_>>().join("\n");
    *response.body_mut() = json!({"status": "error", "errorType": kind, "error": text}).to_string().into();
    response
}

struct Writer {
    out: Vec<u8>,
    limit: usize,
    ahead: Lines,
    warnings: Vec<String>,
    infos: Vec<String>,
}

impl Writer {
    async fn answer(&mut self, answer: Answer) -> Result<()> {
        (self.warnings, self.infos) = (answer.warnings, answer.infos);
        let kind = match answer.value {
            Value::Scalar(..) => "scalar",
            Value::Text(..) => "string",
            Value::Vector(_) => "vector",
            Value::Matrix(_) => "matrix",
        };
        self.out.extend_from_slice(format!(r#"{{"resultType":"{kind}","result":"#).as_bytes());
        match answer.value {
            Value::Scalar(time_ms, value) => write_single(time_ms, &decimal(value), &mut self.out),
            Value::Text(time_ms, text) => write_single(time_ms, &text, &mut self.out),
            Value::Vector(all) => self.series(all, false).await?,
            Value::Matrix(all) => self.series(all, true).await?,
        }
        self.out.push(b'}');
        Ok(())
    }

    async fn list<T: Send>(&mut self, entries: Vec<T>, write: fn(&T, &mut Vec<u8>)) -> Result<()> {
        self.open_list(entries.len());
        for (at, entry) in entries.into_iter().take(self.limit).enumerate() {
            separate(at, &mut self.out);
            write(&entry, &mut self.out);
            self.send_if_full().await?;
        }
        self.out.push(b']');
        Ok(())
    }

    /// A series of a matrix has a list of floats, a list of histograms, or both. One of a vector has a single sample.
    async fn series(&mut self, all: Vec<Samples>, is_matrix: bool) -> Result<()> {
        let [open, close] = if is_matrix { ["s\":[", "]"] } else { ["\":", ""] }.map(str::as_bytes);
        self.open_list(all.len());
        for (at, series) in all.into_iter().take(self.limit).enumerate() {
            separate(at, &mut self.out);
            self.out.extend_from_slice(b"{\"metric\":");
            write_labels(&series.labels, &mut self.out);
            if !series.values.is_empty() {
                self.out.extend_from_slice(b",\"value");
                self.out.extend_from_slice(open);
                write_floats(&series, &mut self.out);
                self.out.extend_from_slice(close);
            }
            if !series.histograms.is_empty() {
                self.out.extend_from_slice(b",\"histogram");
                self.out.extend_from_slice(open);
                for (at, (time_ms, histogram)) in series.histograms.into_iter().enumerate() {
                    separate(at, &mut self.out);
                    write_histogram(time_ms, &histogram, &mut self.out);
                    self.send_if_full().await?;
                }
                self.out.extend_from_slice(close);
            }
            self.out.push(b'}');
            self.send_if_full().await?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn open_list(&mut self, entries_count: usize) {
        if entries_count > self.limit {
            self.warnings.push("results truncated due to limit".to_owned());
        }
        self.out.push(b'[');
    }

    async fn send_if_full(&mut self) -> Result<()> {
        if self.out.len() >= PIECE_BYTES {
            let piece = std::mem::replace(&mut self.out, Vec::with_capacity(2 * PIECE_BYTES));
            self.ahead.send_bytes(piece.into()).await?;
        }
        Ok(())
    }
}

fn write_single(time_ms: i64, text: &str, out: &mut Vec<u8>) {
    out.push(b'[');
    write_time(time_ms, out);
    out.push(b',');
    write_text(text, out);
    out.push(b']');
}

fn write_floats(series: &Samples, out: &mut Vec<u8>) {
    for (at, (time_ms, value)) in series.times_ms.iter().zip(&series.values).enumerate() {
        separate(at, out);
        out.push(b'[');
        write_time(*time_ms, out);
        out.extend_from_slice(b",\"");
        write_value(*value, out);
        out.extend_from_slice(b"\"]");
    }
}

/// A bucket is a list of which bounds it includes, its bounds and its count.
fn write_histogram(time_ms: i64, histogram: &Histogram, out: &mut Vec<u8>) {
    let write_number = |before: &[u8], value: f64, out: &mut Vec<u8>| {
        out.extend_from_slice(before);
        out.push(b'"');
        write_value(value, out);
        out.push(b'"');
    };
    out.push(b'[');
    write_time(time_ms, out);
    write_number(b",{\"count\":", histogram.count, out);
    write_number(b",\"sum\":", histogram.sum, out);
    let mut has_buckets = false;
    for bucket in histogram.buckets() {
        out.extend_from_slice(if has_buckets { ",[" } else { ",\"buckets\":[[" }.as_bytes());
        out.push(match (bucket.includes_lower, bucket.includes_upper) {
            (false, true) => b'0',
            (true, false) => b'1',
            (false, false) => b'2',
            (true, true) => b'3',
        });
        [bucket.lower, bucket.upper, bucket.count].into_iter().for_each(|value| write_number(b",", value, out));
        out.push(b']');
        has_buckets = true;
    }
    out.extend_from_slice(if has_buckets { "]}]" } else { "}]" }.as_bytes());
}

fn write_labels(labels: &Labels, out: &mut Vec<u8>) {
    out.push(b'{');
    for (at, (name, value)) in labels.iter().enumerate() {
        separate(at, out);
        write_text(name, out);
        out.push(b':');
        write_text(value, out);
    }
    out.push(b'}');
}

/// Seconds, with three decimals or none.
fn write_time(time_ms: i64, out: &mut Vec<u8>) {
    if time_ms < 0 {
        out.push(b'-');
    }
    let (seconds, ms) = (time_ms.unsigned_abs() / 1000, time_ms.unsigned_abs() % 1000);
    serde_json::to_writer(&mut *out, &seconds).expect("writing to memory cannot fail");
    if ms != 0 {
        out.push(b'.');
        out.extend([ms / 100, ms / 10 % 10, ms % 10].map(|digit| b'0' + digit as u8));
    }
}

fn write_text(text: &str, out: &mut Vec<u8>) {
    serde_json::to_writer(out, text).expect("writing to memory cannot fail");
}

fn separate(position: usize, out: &mut Vec<u8>) {
    if position > 0 {
        out.push(b',');
    }
}
