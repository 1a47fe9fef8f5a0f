//! What an import needs of a session. The command has connections, and the console has the session of its request.

use async_trait::async_trait;
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use proto::{Error, SqlState};
use std::fmt;
use std::pin::pin;
use tokio_postgres::{Client, SimpleQueryMessage};

/// Takes the rows of a query, one at a time.
pub type RowReader<'a> = &'a mut (dyn FnMut(&[Option<&str>]) -> anyhow::Result<()> + Send);

/// The server's errors are [`SqlError`]s.
#[async_trait]
pub trait Connection: Send {
    /// Runs statements, and returns how many rows the last one has written.
    async fn run(&mut self, sql: &str) -> anyhow::Result<u64>;

    /// Runs a query whose parameters and columns are all of type `text`.
    async fn read(&mut self, sql: &str, parameters: Vec<String>, reader: RowReader<'_>) -> anyhow::Result<()>;

    /// Runs a `COPY … FROM STDIN`, and returns how many rows it has written.
    async fn copy(&mut self, sql: &str, text: Bytes) -> anyhow::Result<u64>;
}

/// The rows of a small result. NULL becomes an empty text.
pub async fn texts<const N: usize>(connection: &mut dyn Connection, sql: &str) -> anyhow::Result<Vec<[String; N]>> {
    let mut rows = Vec::new();
    let mut keep = |row: &[Option<&str>]| {
        rows.push(std::array::from_fn(|at| row[at].unwrap_or_default().to_owned()));
        Ok(())
    };
    // The console leaves queries with this mark out of its list of slow ones.
    let marked = sql.strip_prefix("SELECT ").map(|rest| format!("SELECT /* import */ {rest}"));
    connection.read(marked.as_deref().unwrap_or(sql), Vec::new(), &mut keep).await?;
    Ok(rows)
}

/// An error with a SQLSTATE.
#[derive(Debug)]
pub struct SqlError(pub Error);

impl SqlError {
    pub(super) fn new(code: SqlState, message: impl Into<String>) -> SqlError {
        SqlError(Error::new(code, message))
    }

    pub(super) fn code_of(error: &anyhow::Error) -> Option<SqlState> {
        error.downcast_ref::<SqlError>().map(|error| error.0.code)
    }

    /// Whether the error's SQLSTATE begins with one of these classes.
    pub(super) fn is_among(error: &anyhow::Error, classes: &[&str]) -> bool {
        SqlError::code_of(error).is_some_and(|code| classes.iter().any(|class| code.to_string().starts_with(class)))
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let detail = self.0.detail.as_ref().map(|detail| format!(" ({detail})")).unwrap_or_default();
        write!(f, "{}{detail} [{}]", self.0.message, self.0.code)
    }
}

impl std::error::Error for SqlError {}

/// What the server said.
pub fn server_error(error: &tokio_postgres::Error) -> anyhow::Error {
    let Some(db) = error.as_db_error() else { return anyhow::anyhow!("{error}") };
    let (detail, context) = (db.detail().map(str::to_owned), db.where_().map(Box::from));
    SqlError(Error { detail, context, ..Error::new(SqlState::parse(db.code().code()), db.message()) }).into()
}

#[async_trait]
impl Connection for &Client {
    async fn run(&mut self, sql: &str) -> anyhow::Result<u64> {
        match self.simple_query(sql).await.map_err(|error| server_error(&error))?.pop() {
            Some(SimpleQueryMessage::CommandComplete(count)) => Ok(count),
            _ => Ok(0),
        }
    }

    async fn read(&mut self, sql: &str, parameters: Vec<String>, reader: RowReader<'_>) -> anyhow::Result<()> {
        let mut rows = pin!(self.query_raw(sql, parameters).await.map_err(|error| server_error(&error))?);
        while let Some(row) = rows.try_next().await.map_err(|error| server_error(&error))? {
            reader(&(0..row.len()).map(|at| row.try_get(at)).collect::<Result<Vec<_>, _>>()?)?;
        }
        Ok(())
    }

    async fn copy(&mut self, sql: &str, text: Bytes) -> anyhow::Result<u64> {
        let copied = async {
            let mut sink = pin!(self.copy_in(sql).await?);
            sink.send(text).await?;
            sink.finish().await
        };
        copied.await.map_err(|error| server_error(&error))
    }
}
