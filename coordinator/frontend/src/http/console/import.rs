//! Loads a file that was dropped on the console, in one transaction of the request's session.

use crate::http::answer::in_json;
use crate::http::client::Client;
use crate::http::request::Request;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use proto::{Error, Result};
use serde_json::json;
use service::Outcome;

/// Reads files as `seriatim import` does, where a hostile one cannot harm the server.
pub trait UploadReader: Send + Sync + 'static {
    /// The query for `Upload::existing`.
    fn columns_query(&self, table: &str) -> Result<String>;

    /// The query for `Upload::notes`.
    fn notes_query(&self, table: &str) -> Result<String>;

    fn read(&self, upload: Upload) -> BoxFuture<'_, Result<ReadUpload>>;
}

pub struct Upload {
    pub name: String,
    pub contents: Vec<u8>,
    pub table: String,
    pub existing: Vec<String>,
    /// The tables in which the import could note what it has loaded.
    pub notes: Vec<String>,
    /// Those of `seriatim import` that say how to read a file.
    pub flags: String,
    pub is_preview: bool,
}

pub struct ReadUpload {
    pub report: String,
    /// Names and types.
    pub columns: Vec<(String, String)>,
    pub first_rows: Vec<Vec<Option<String>>>,
    /// The statements that create what is missing.
    pub setup: String,
    pub loads: Vec<UploadedRows>,
}

pub struct UploadedRows {
    /// Notes them as loaded, and gives no row if they were before.
    pub claim: String,
    pub copy: String,
    pub text: BoxStream<'static, Result<Bytes>>,
}

pub async fn import(
    client: &mut Client,
    request: &Request,
    contents: Vec<u8>,
    reader: &dyn UploadReader,
) -> Result<Response> {
    let [name, table, flags, dry_run] =
        ["name", "table", "options", "dry_run"].map(|key| request.parameter(key).unwrap_or_default());
    let (existing, is_preview) = (client.texts(&reader.columns_query(&table)?).await?, !dry_run.is_empty());
    let notes = client.texts(&reader.notes_query(&table)?).await?;
    let ReadUpload { mut report, columns, first_rows, setup, loads } =
        reader.read(Upload { name, contents, table, existing, notes, flags, is_preview }).await?;
    let mut loaded = 0;
    if !is_preview {
        let done = load(client, &setup, loads, &mut report).await;
        loaded = client.end(done).await?;
    }
    let columns = columns.into_iter().map(|(name, ty)| json!({"name": name, "type": ty})).collect::<Vec<_>>();
    Ok(in_json(StatusCode::OK, &json!({"report": report, "columns": columns, "rows": first_rows, "loaded": loaded})))
}

async fn load(client: &mut Client, setup: &str, loads: Vec<UploadedRows>, report: &mut String) -> Result<u64> {
    client.run(setup, Vec::new()).await?;
    let mut loaded = 0;
    for rows in loads {
        let mut is_new = false;
        client
            .query(&rows.claim, Vec::new(), &mut |claimed, _, _| {
                is_new |= claimed.num_rows() > 0;
                Ok(true)
            })
            .await?;
        match is_new {
            true => loaded += copy(client, rows).await?,
            false => report.push_str("It was loaded before, at least in part; --again loads it once more.\n"),
        }
    }
    Ok(loaded)
}

async fn copy(client: &mut Client, UploadedRows { copy, mut text, .. }: UploadedRows) -> Result<u64> {
    let (mut watch, sql_session) = (client.worker.watch(&client.gone), client.worker.sql_session());
    let work = async {
        let no_copy = || Error::internal("an upload has no COPY");
        let statement = sql_session.parse(&copy)?.into_iter().next().ok_or_else(no_copy)?;
        let prepared = sql_session.prepare(&statement, &[]).await?;
        sql_session.announce_pipelined();
        let Outcome::CopyIn(mut sink) = sql_session.execute(&prepared, Vec::new()).await? else {
            return Err(no_copy());
        };
        while let Some(bytes) = text.try_next().await? {
            sink.write(bytes).await?;
        }
        sink.finish().await
    };
    watch.guard(work).await
}
