//! OTLP metrics over HTTP. `message` reads both encodings, and `translate` makes the samples that Prometheus 3 makes by default,
//! with its `names` and with `attributes` as labels.

mod attributes;
mod message;
mod names;
mod translate;

use super::protobuf::{Malformed, Value, push_bytes, push_varint};
use super::samples::Limited;
use crate::http::answer::{UNKNOWN_MEDIA, in_json};
use crate::http::client::Client;
use crate::http::points::WriteContext;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use message::Node;
use proto::{Error, Result};
use serde_json::json;
use translate::Translation;

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

pub async fn export(client: &mut Client, context: &WriteContext<'_>, body: &[u8]) -> Result<Response> {
    let media = context.request.header("content-type").unwrap_or_default().split(';').next().unwrap_or_default().trim();
    let is_json = media.eq_ignore_ascii_case(JSON);
    if !is_json && !media.eq_ignore_ascii_case(PROTOBUF) {
        let text = format!("content type \"{media}\" is not supported: use {PROTOBUF} or {JSON}");
        return Err(Error::new(UNKNOWN_MEDIA, text));
    }
    let Translation { samples, point_rows, mut rejected_count, mut reasons, .. } =
        tokio::task::block_in_place(|| translated(body, is_json))?;
    if let Some(Limited { kept, reason }) = samples.store(client, context).await? {
        rejected_count += point_rows.into_iter().filter(|rows| rows.clone().any(|row| !kept.value(row))).count();
        reasons.push(reason);
    }
    Ok(answer(rejected_count, &reasons.join("; "), is_json))
}

fn translated(body: &[u8], is_json: bool) -> Result<Translation> {
    if !is_json {
        return Translation::of(Node::Protobuf(Value::Bytes(body)));
    }
    let text = str::from_utf8(body).map_err(|_| Malformed("it is not UTF-8"))?;
    types::check_json(text)?;
    Translation::of(Node::Json(text.trim()))
}

/// An `ExportMetricsServiceResponse`, which is empty if nothing was left out.
fn answer(rejected_count: usize, message: &str, is_json: bool) -> Response {
    if is_json {
        let partial = json!({"rejectedDataPoints": rejected_count.to_string(), "errorMessage": message});
        return in_json(
            StatusCode::OK,
            &if message.is_empty() { json!({}) } else { json!({"partialSuccess": partial}) },
        );
    }
    let mut body = Vec::<u8>::new();
    if !message.is_empty() {
        let mut partial = vec![1 << 3];
        push_varint(&mut partial, rejected_count as u64);
        push_bytes(&mut partial, 2, message.as_bytes());
        push_bytes(&mut body, 1, &partial);
    }
    ([("content-type", PROTOBUF)], body).into_response()
}
