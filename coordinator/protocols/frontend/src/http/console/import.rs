//! Hands a file that was dropped on the console to the importer, together with the request's session.

use crate::http::answer::in_json;
use crate::http::client::{Client, RowSink};
use crate::http::request::Request;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow_clients::incoming;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use datafusion::scalar::ScalarValue;
use futures::future::BoxFuture;
use proto::{Error, Result, boxed};
use serde_json::json;
use service::{Outcome, OutputColumn};
use types::{PgType, TimeContext};

/// Imports files as `seriatim import` does, and reads them where a hostile one cannot harm the server.
pub trait Importer: Send + Sync + 'static {
    fn import<'a>(&'a self, upload: Upload, session: UploadSession<'a>) -> BoxFuture<'a, Result<Imported>>;
}

pub struct Upload {
    pub name: String,
    pub contents: Vec<u8>,
    pub table: String,
    /// Those of `seriatim import` that say how to read a file, and what to do with duplicates.
    pub flags: String,
    pub is_preview: bool,
}

pub struct Imported {
    pub report: String,
    /// Names and types.
    pub columns: Vec<(String, String)>,
    pub first_rows: Vec<Vec<Option<String>>>,
    pub loaded: u64,
    pub replaced: u64,
}

/// Each call is a transaction, unless `BEGIN` has opened one. That is rolled back if it is still open when the request ends.
pub struct UploadSession<'a>(&'a mut Client);

/// Takes rows as texts.
type TextReader<'a> = &'a mut (dyn FnMut(&[Option<&str>]) -> Result<()> + Send);

struct Texts<'a>(TextReader<'a>);

pub async fn import(
    client: &mut Client,
    request: &Request,
    contents: Vec<u8>,
    importer: &dyn Importer,
) -> Result<Response> {
    let [name, table, flags, dry_run] =
        ["name", "table", "options", "dry_run"].map(|key| request.parameter(key).unwrap_or_default());
    let upload = Upload { name, contents, table, flags, is_preview: !dry_run.is_empty() };
    let Imported { report, columns, first_rows, loaded, replaced } =
        importer.import(upload, UploadSession(client)).await?;
    let columns = columns.into_iter().map(|(name, ty)| json!({"name": name, "type": ty})).collect::<Vec<_>>();
    let answer =
        json!({"report": report, "columns": columns, "rows": first_rows, "loaded": loaded, "replaced": replaced});
    Ok(in_json(StatusCode::OK, &answer))
}

impl UploadSession<'_> {
    /// Runs statements whose parameters are texts. Returns the number of rows in the last one's command tag.
    pub async fn run(&mut self, sql: &str, parameters: Vec<String>, reader: TextReader<'_>) -> Result<u64> {
        let parameters = parameters.into_iter().map(ScalarValue::from).collect::<Vec<_>>();
        let work = async {
            let (mut tag, mut sink) = (String::new(), Texts(reader));
            for statement in self.0.worker.sql_session().parse(sql)? {
                tag = self.0.execute(&statement, parameters.clone(), &mut sink).await?.0;
            }
            Ok(tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0))
        };
        let done = work.await;
        self.0.end(done).await
    }

    /// Runs a `COPY … FROM STDIN`.
    #[boxed]
    pub async fn copy(&mut self, sql: &str, text: Bytes) -> Result<u64> {
        let (mut watch, sql_session) = (self.0.worker.watch(&self.0.gone), self.0.worker.sql_session());
        let work = async {
            let no_copy = || Error::internal("an upload has no COPY");
            let statement = sql_session.parse(sql)?.into_iter().next().ok_or_else(no_copy)?;
            let prepared = sql_session.prepare(&statement, &[]).await?;
            sql_session.announce_pipelined();
            let Outcome::CopyIn(mut sink) = sql_session.execute(&prepared, Vec::new()).await? else {
                return Err(no_copy());
            };
            sink.write(text).await?;
            let rows_count = sink.finish().await?;
            sql_session.end_copy().await.map(|()| rows_count)
        };
        let done = watch.guard(work).await;
        self.0.end(done).await
    }
}

impl RowSink for Texts<'_> {
    async fn take(&mut self, rows: &RecordBatch, _: &[OutputColumn], context: &TimeContext) -> Result<bool> {
        let columns = rows.columns().iter().map(|column| incoming(column, &PgType::Text, context));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        for row in 0..rows.num_rows() {
            let values =
                columns.iter().map(|column| column.is_valid(row).then(|| column.as_string::<i32>().value(row)));
            (self.0)(&values.collect::<Vec<_>>())?;
        }
        Ok(true)
    }
}
