//! The session of one request.

use super::memory::Memory;
use crate::worker::Worker;
use arrow::array::{AsArray, RecordBatch};
use arrow_clients::incoming;
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use proto::{Error, Result, SqlState, boxed};
use service::{Outcome, OutputColumn, Statement};
use std::borrow::Cow;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use types::{PgType, TimeContext};

pub struct Client {
    pub worker: Worker,
    /// The sender has hung up.
    pub gone: CancellationToken,
    /// All that the request holds outside of its statements, beginning with its body.
    pub memory: Memory,
    /// The schema of the tables that take the request's points.
    pub schema: Cow<'static, str>,
}

/// Takes rows; says whether it wants more.
pub type Reader<'a> = &'a mut (dyn FnMut(&RecordBatch, &[OutputColumn], &TimeContext) -> Result<bool> + Send);

/// A [`Reader`] that may wait.
pub trait RowSink: Send {
    fn take(
        &mut self,
        rows: &RecordBatch,
        columns: &[OutputColumn],
        context: &TimeContext,
    ) -> impl Future<Output = Result<bool>> + Send;
}

struct Immediate<'a>(Reader<'a>);

impl RowSink for Immediate<'_> {
    async fn take(&mut self, rows: &RecordBatch, columns: &[OutputColumn], context: &TimeContext) -> Result<bool> {
        (self.0)(rows, columns, context)
    }
}

impl Client {
    /// Statements of our own, in the transaction that `end` ends.
    pub async fn query(&mut self, sql: &str, parameters: Vec<ScalarValue>, reader: Reader<'_>) -> Result<()> {
        for statement in self.worker.sql_session().parse(sql)? {
            self.execute(&statement, parameters.clone(), &mut Immediate(&mut *reader)).await?;
        }
        Ok(())
    }

    /// As `query` for one statement, which monitoring shows as `shown`.
    pub async fn query_shown_as(
        &mut self,
        sql: &str,
        shown: String,
        parameters: Vec<ScalarValue>,
        reader: Reader<'_>,
    ) -> Result<()> {
        let parsed = self.worker.sql_session().parse(sql)?.pop().expect("the text is one statement");
        let statement = Statement { request: Some(shown.into()), ..parsed };
        self.execute(&statement, parameters, &mut Immediate(&mut *reader)).await.map(drop)
    }

    /// As `query` for one statement, whose parameters have the types with these oids. Returns its columns.
    pub async fn query_typed(
        &mut self,
        sql: &str,
        types: &[u32],
        parameters: Vec<ScalarValue>,
        reader: Reader<'_>,
    ) -> Result<Arc<[OutputColumn]>> {
        let statement = self.worker.sql_session().parse(sql)?.pop().unwrap_or_else(Statement::empty);
        Ok(self.execute_typed(&statement, types, parameters, &mut Immediate(&mut *reader)).await?.1)
    }

    #[boxed]
    pub async fn run(&mut self, sql: &str, parameters: Vec<ScalarValue>) -> Result<()> {
        self.query(sql, parameters, &mut |_, _, _| Ok(true)).await
    }

    /// The first column of a query of our own, as text, in a transaction of its own.
    pub async fn texts(&mut self, sql: &str) -> Result<Vec<String>> {
        let mut texts = Vec::new();
        let done = self
            .query(sql, Vec::new(), &mut |rows, _, context| {
                let column = incoming(rows.column(0), &PgType::Text, context)?;
                texts.extend(column.as_string::<i32>().iter().flatten().map(str::to_owned));
                Ok(true)
            })
            .await;
        self.end(done).await.map(|()| texts)
    }

    /// Returns the command's tag and columns.
    pub async fn execute(
        &mut self,
        statement: &Statement,
        parameters: Vec<ScalarValue>,
        sink: &mut impl RowSink,
    ) -> Result<(String, Arc<[OutputColumn]>)> {
        self.execute_typed(statement, &[], parameters, sink).await
    }

    async fn execute_typed(
        &mut self,
        statement: &Statement,
        types: &[u32],
        parameters: Vec<ScalarValue>,
        sink: &mut impl RowSink,
    ) -> Result<(String, Arc<[OutputColumn]>)> {
        let (mut watch, sql_session) = (self.worker.watch(&self.gone), self.worker.sql_session());
        let work = async {
            let prepared = sql_session.prepare(statement, types).await?;
            if prepared.params.len() != parameters.len() {
                return Err(Error::new(
                    SqlState::UNDEFINED_PARAMETER,
                    "the statement has parameters: write values in their places",
                ));
            }
            sql_session.announce_pipelined();
            match sql_session.execute(&prepared, parameters).await? {
                Outcome::Done { tag } => Ok((tag, [].into())),
                Outcome::Rows { columns, mut stream, tag } => {
                    let (context, mut rows_count) = (sql_session.time_context(), 0);
                    while let Some(batch) = stream.try_next().await? {
                        rows_count += batch.num_rows() as u64;
                        // What writes runs to its end.
                        if !sink.take(&batch, &columns, &context).await? && tag.with_count(0).starts_with("SELECT") {
                            break;
                        }
                    }
                    Ok((tag.with_count(rows_count), columns))
                }
                Outcome::CopyIn(_) | Outcome::CopyOut { .. } => Err(Error::unsupported("COPY over HTTP")
                    .hint("Use INSERT or SELECT, or run COPY from a PostgreSQL client such as psql.")),
            }
        };
        if statement.interruptible { watch.guard(work).await } else { work.await }
    }

    /// Commits what was `done`, unless that has failed.
    pub async fn end<T>(&mut self, done: Result<T>) -> Result<T> {
        let done = match done {
            Ok(value) => self.worker.sql_session().sync().await.map(|()| value),
            failed => failed,
        };
        if done.is_err() {
            self.worker.sql_session().fail().await;
        }
        done
    }
}
