//! How far back the commits of tables can be listed and reverted.

use crate::http::answer::in_json;
use crate::http::client::Client;
use axum::http::StatusCode;
use axum::response::Response;
use proto::Result;
use serde_json::json;

pub async fn history(client: &mut Client) -> Result<Response> {
    let seconds = client.worker.sql_session().console()?.history_seconds().await?;
    Ok(in_json(StatusCode::OK, &json!({"seconds": seconds})))
}
