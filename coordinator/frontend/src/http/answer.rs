//! Answers in JSON, and errors as the statuses by which agents decide whether to send again.

use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use proto::{Error, SqlState};
use serde_json::{Value, json};
use service::NO_USAGE_ON_NODES;

/// Of a body in a form that is not known. It never reaches a client of SQL.
pub const UNKNOWN_MEDIA: SqlState = SqlState::new("0AH15");

pub fn invalid(text: impl Into<String>) -> Error {
    Error::new(SqlState::new("22P02"), text)
}

pub fn too_large(limit: usize, of: &str) -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("a request cannot have more than {limit} {of}"))
}

pub fn in_json(status: StatusCode, body: &Value) -> Response {
    let headers =
        [("content-type", "application/json"), ("x-content-type-options", "nosniff"), ("cache-control", "no-store")];
    (status, headers, format!("{body}\n")).into_response()
}

/// Clients of InfluxDB 1 look at `error`, those of InfluxDB 2 at `code` and `message`.
pub fn failure(error: &Error) -> Response {
    let (status, code) = match (error.code.as_str(), &error.code.as_str()[..2]) {
        _ if error.code == UNKNOWN_MEDIA => (StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported media type"),
        (_, "28") => (StatusCode::UNAUTHORIZED, "unauthorized"),
        ("42501", _) => (StatusCode::FORBIDDEN, "forbidden"),
        ("TS170", _) if error.detail.as_deref() == Some(NO_USAGE_ON_NODES) => (StatusCode::FORBIDDEN, "forbidden"),
        ("TS170", _) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        ("3D000", _) => (StatusCode::NOT_FOUND, "not found"),
        ("54000", _) => (StatusCode::PAYLOAD_TOO_LARGE, "request too large"),
        (_, "08" | "25" | "40" | "53" | "55" | "57" | "58") => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        (_, "0A" | "21" | "22" | "23" | "2B" | "3F" | "42" | "54" | "P0") => (StatusCode::BAD_REQUEST, "invalid"),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "internal error"),
    };
    let Error { message, detail, hint, .. } = error;
    let body = json!({"code": code, "message": message, "error": message, "sqlstate": error.code.as_str(), "detail": detail, "hint": hint});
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
