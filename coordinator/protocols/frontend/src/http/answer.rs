//! Answers in JSON, and errors as the statuses by which agents decide whether to send again.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use proto::{Error, Result, SqlState};
use serde_json::{Value, json};
use service::NO_USAGE_ON_NODES;
use std::time::Duration;
use tokio::sync::mpsc;

/// How long a client may leave a line of an answer unread.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

pub fn invalid(text: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_TEXT_REPRESENTATION, text)
}

pub fn too_large(limit: usize, of: &str) -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("a request cannot have more than {limit} {of}"))
}

pub fn in_json(status: StatusCode, body: &Value) -> Response {
    (status, headers("application/json"), format!("{body}\n")).into_response()
}

pub fn headers(kind: &'static str) -> [(&'static str, &'static str); 3] {
    [("content-type", kind), ("x-content-type-options", "nosniff"), ("cache-control", "no-store")]
}

/// What a request sends ahead of its answer: lines of JSON, or the first pieces of one document.
pub struct Lines(mpsc::Sender<Bytes>);

impl Lines {
    pub fn channel() -> (Lines, mpsc::Receiver<Bytes>) {
        let (sender, receiver) = mpsc::channel(1);
        (Lines(sender), receiver)
    }

    /// # Errors
    /// `08006` if the client has gone or does not read.
    pub async fn send(&self, line: &Value) -> Result<()> {
        self.send_bytes(format!("{line}\n").into()).await
    }

    pub async fn send_bytes(&self, piece: Bytes) -> Result<()> {
        let sent = self.0.send_timeout(piece, READ_TIMEOUT).await;
        sent.map_err(|_| Error::new(SqlState::CONNECTION_FAILURE, "the client has stopped reading the result"))
    }
}

/// The answer of a request that another task runs. If that sends lines, the status is 200, and the answer or the error follows
/// as the last line.
pub async fn after_lines(
    mut lines: mpsc::Receiver<Bytes>,
    content_type: &'static str,
    answer: impl Future<Output = Result<Response>> + Send + 'static,
) -> Result<Response> {
    let Some(first) = lines.recv().await else { return answer.await };
    let lines = stream::iter([first]).chain(stream::poll_fn(move |context| lines.poll_recv(context)));
    let last = answer.map(|answer| answer.unwrap_or_else(|error| failure(&error)).into_body().into_data_stream());
    Ok((headers(content_type), Body::from_stream(lines.map(Ok).chain(last.flatten_stream()))).into_response())
}

/// Clients of InfluxDB 1 look at `error`, those of InfluxDB 2 at `code` and `message`.
pub fn failure(error: &Error) -> Response {
    failure_after(error, None)
}

/// `committed` describes what the request has changed in spite of its error.
pub fn failure_after(error: &Error, committed: Option<String>) -> Response {
    let (status, code) = match (error.code, error.code.class()) {
        _ if error.code == SqlState::UNSUPPORTED_MEDIA_TYPE => {
            (StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported media type")
        }
        (_, "28") => (StatusCode::UNAUTHORIZED, "unauthorized"),
        (SqlState::INSUFFICIENT_PRIVILEGE, _) => (StatusCode::FORBIDDEN, "forbidden"),
        (SqlState::INSUFFICIENT_DATA_NODES, _) if error.detail.as_deref() == Some(NO_USAGE_ON_NODES) => {
            (StatusCode::FORBIDDEN, "forbidden")
        }
        (SqlState::INSUFFICIENT_DATA_NODES, _) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        (SqlState::INVALID_CATALOG_NAME, _) => (StatusCode::NOT_FOUND, "not found"),
        (SqlState::PROGRAM_LIMIT_EXCEEDED, _) => (StatusCode::PAYLOAD_TOO_LARGE, "request too large"),
        (_, "08" | "25" | "40" | "53" | "55" | "57" | "58") => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        (_, "0A" | "21" | "22" | "23" | "2B" | "3F" | "42" | "54" | "P0") => (StatusCode::BAD_REQUEST, "invalid"),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "internal error"),
    };
    let Error { message, detail, hint, position, .. } = error;
    let mut body = json!({
        "code": code, "message": message, "error": message,
        "sqlstate": error.code.as_str(), "detail": detail, "hint": hint, "position": position,
    });
    if let Some(committed) = committed {
        body["committed"] = committed.into();
    }
    let mut response = in_json(status, &body);
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert("retry-after", HeaderValue::from_static("1"));
    }
    response
}

/// Tells a client that got 401 how to log in; some send their password only then. A browser is not offered `Basic`: it would
/// ask for a password in a dialog of its own, and then send it with the requests of any page.
pub fn with_challenge(mut response: Response, is_browser: bool) -> Response {
    if response.status() == StatusCode::UNAUTHORIZED {
        let challenge =
            if is_browser { "Token realm=\"seriatim\"" } else { "Basic realm=\"seriatim\", charset=\"UTF-8\"" };
        response.headers_mut().insert("www-authenticate", HeaderValue::from_static(challenge));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_few_data_nodes_are_worth_a_retry_unless_a_privilege_is_missing() {
        let error = Error::new(SqlState::INSUFFICIENT_DATA_NODES, "no data nodes can be assigned to the hypertable");
        assert_eq!(failure(&error).status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(failure(&error.detail(NO_USAGE_ON_NODES)).status(), StatusCode::FORBIDDEN);
    }
}
