//! OTLP metrics over HTTP. `message` reads both encodings, and `translate` makes the samples that Prometheus 3 makes by default,
//! with its `names` and with `attributes` as labels. An `exponential` histogram becomes a native one.

mod attributes;
mod exponential;
mod message;
mod names;
mod translate;

use crate::http::answer::{failure, in_json};
use crate::http::client::Client;
use crate::http::memory::Memory;
use crate::http::points::WriteContext;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use message::Node;
use proto::protobuf::{Value, push_bytes, push_varint};
use proto::{Error, Result, SqlState};
use serde_json::json;
use translate::Translation;

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

pub async fn export(client: &mut Client, context: &WriteContext<'_>, body: &[u8]) -> Result<Response> {
    let media = media_type(&context.request.0.headers);
    let is_json = media.eq_ignore_ascii_case(JSON);
    if !is_json && !media.eq_ignore_ascii_case(PROTOBUF) {
        let text = format!("content type \"{media}\" is not supported: use {PROTOBUF} or {JSON}");
        return Err(Error::new(SqlState::UNSUPPORTED_MEDIA_TYPE, text));
    }
    let memory = client.memory.take();
    let Translation { samples, point_rows, mut rejected_count, mut reasons, .. } =
        tokio::task::block_in_place(|| translated(body, is_json, memory))?;
    let stored = samples.store(client, context).await?;
    if let Some(kept) = stored.kept {
        rejected_count += point_rows.into_iter().filter(|rows| rows.clone().any(|row| !kept.value(row))).count();
        reasons.extend(stored.left_out.into_iter().map(|(_, reason)| reason));
    }
    Ok(answer(rejected_count, &reasons.join("; "), is_json))
}

fn media_type(headers: &HeaderMap) -> &str {
    let header = headers.get("content-type").and_then(|header| header.to_str().ok()).unwrap_or_default();
    header.split(';').next().unwrap_or_default().trim()
}

/// In either encoding, bytes that are not UTF-8 become the replacement character.
fn translated(body: &[u8], is_json: bool, mut memory: Memory) -> Result<Translation> {
    if !is_json {
        return Translation::of(Node::Protobuf(Value::Bytes(body)), memory);
    }
    if str::from_utf8(body).is_err() {
        memory.grow(body.len() * char::REPLACEMENT_CHARACTER.len_utf8())?;
    }
    let text = String::from_utf8_lossy(body);
    types::check_json(&text)?;
    Translation::of(Node::Json(text.trim()), memory)
}

/// An error is a `google.rpc.Status`, in the encoding of the request with these headers.
pub fn export_failure(headers: &HeaderMap) -> fn(&Error) -> Response {
    if media_type(headers).eq_ignore_ascii_case(PROTOBUF) { failure_in_protobuf } else { failure_in_json }
}

fn failure_in_protobuf(error: &Error) -> Response {
    let mut response = failure(error);
    let mut body = vec![1 << 3, rpc_code(response.status())];
    push_bytes(&mut body, 2, status_message(error).as_bytes());
    response.headers_mut().insert("content-type", HeaderValue::from_static(PROTOBUF));
    *response.body_mut() = body.into();
    response
}

fn failure_in_json(error: &Error) -> Response {
    let mut response = failure(error);
    let status = json!({"code": rpc_code(response.status()), "message": status_message(error)});
    *response.body_mut() = status.to_string().into();
    response
}

/// By `google.rpc.Code`.
fn rpc_code(status: StatusCode) -> u8 {
    match status {
        StatusCode::BAD_REQUEST | StatusCode::UNSUPPORTED_MEDIA_TYPE => 3,
        StatusCode::NOT_FOUND => 5,
        StatusCode::FORBIDDEN => 7,
        StatusCode::PAYLOAD_TOO_LARGE => 8,
        StatusCode::SERVICE_UNAVAILABLE => 14,
        StatusCode::UNAUTHORIZED => 16,
        _ => 13,
    }
}

/// Senders log nothing but this text.
fn status_message(error: &Error) -> String {
    let is_too_large = error.code == SqlState::PROGRAM_LIMIT_EXCEEDED;
    let remedy = is_too_large.then_some("In a Collector, set send_batch_max_size of the batch processor.");
    let parts = [Some(&*error.message), error.detail.as_deref(), error.hint.as_deref(), remedy];
    parts.into_iter().flatten().collect::<Vec<_>>().join("\n")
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
