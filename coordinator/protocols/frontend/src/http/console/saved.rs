//! A role's saved queries.

use crate::http::answer::{in_json, invalid, too_large};
use crate::http::client::Client;
use crate::http::request::Request;
use axum::http::StatusCode;
use axum::response::Response;
use proto::Result;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const NAME_CHARACTERS_MAX: usize = 100;
const DEFINITION_BYTES_MAX: usize = 64 << 10;

/// Answers with all definitions by name. Before that, it deletes the query that the parameter `delete` names, and stores the body
/// under the name in `save`.
pub async fn saved(client: &mut Client, request: &Request, body: &[u8]) -> Result<Response> {
    let session = client.worker.sql_session().console()?;
    let done = async {
        if let Some(name) = request.parameter("delete") {
            session.save_query(checked_name(name)?, None).await?;
        }
        if let Some(name) = request.parameter("save") {
            session.save_query(checked_name(name)?, Some(definition(body)?)).await?;
        }
        session.saved_queries().await
    };
    let done = done.await;
    let queries = client.end(done).await?.into_iter();
    let queries = queries.map(|(name, definition)| (name, definition.parse::<Value>().unwrap_or_default()));
    Ok(in_json(StatusCode::OK, &queries.collect()))
}

fn checked_name(name: String) -> Result<String> {
    if name.chars().count() > NAME_CHARACTERS_MAX || name.contains(char::is_control) {
        return Err(invalid(format!("the name of a query must be one line of up to {NAME_CHARACTERS_MAX} characters")));
    }
    Ok(name)
}

/// Any other field says how the page shows the result.
fn definition(body: &[u8]) -> Result<String> {
    if body.len() > DEFINITION_BYTES_MAX {
        return Err(too_large(DEFINITION_BYTES_MAX, "bytes in a saved query"));
    }
    let fields = serde_json::from_slice::<BTreeMap<String, String>>(body).unwrap_or_default();
    match (fields.get("language").map(String::as_str), fields.get("text")) {
        (Some("sql"), Some(text)) if syntax::without_passwords(text) != text.as_str() => {
            Err(invalid("a statement with a password cannot be saved"))
        }
        (Some("sql" | "promql"), Some(text)) if !text.trim().is_empty() => Ok(json!(fields).to_string()),
        _ => Err(invalid("a saved query needs a text in SQL or PromQL")),
    }
}
