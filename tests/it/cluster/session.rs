//! A client connection: tokio-postgres with its notices and notifications kept, and results as the text a user would see.

use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Mutex as AsyncMutex;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinHandle;
use tokio_postgres::error::DbError;
use tokio_postgres::{AsyncMessage, Client, Config, Error, NoTls, Notification, SimpleQueryMessage};

pub struct Session {
    pub client: Client,
    notices: Arc<Mutex<Vec<DbError>>>,
    notifications: AsyncMutex<UnboundedReceiver<Notification>>,
    driver: JoinHandle<()>,
}

/// # Errors
/// When the server cannot be reached or refuses the login.
pub async fn connect(config: &Config) -> Result<Session, Error> {
    let (client, mut connection) = config.connect(NoTls).await?;
    let notices = Arc::new(Mutex::new(Vec::new()));
    let kept = notices.clone();
    let (notified, notifications) = unbounded_channel();
    let driver = tokio::spawn(async move {
        // An error ends the connection; the call that was under way reports it.
        while let Some(Ok(message)) = futures::future::poll_fn(|cx| connection.poll_message(cx)).await {
            match message {
                AsyncMessage::Notice(notice) => kept.lock().unwrap().push(notice),
                // Nobody may listen any more.
                AsyncMessage::Notification(notification) => drop(notified.send(notification)),
                _ => {}
            }
        }
    });
    Ok(Session { client, notices, notifications: AsyncMutex::new(notifications), driver })
}

impl Session {
    /// Runs statements by the simple protocol; the row count of the last.
    pub async fn run(&self, sql: &str) -> u64 {
        let messages = self.client.simple_query(sql).await.unwrap_or_else(|e| panic!("{sql}\n{}", describe(&e)));
        messages
            .iter()
            .rev()
            .find_map(|m| if let SimpleQueryMessage::CommandComplete(n) = m { Some(*n) } else { None })
            .unwrap_or(0)
    }

    /// All rows of all statements; `None` is NULL.
    pub async fn rows(&self, sql: &str) -> Vec<Vec<Option<String>>> {
        self.try_rows(sql).await.unwrap_or_else(|e| panic!("{sql}\n{}", describe(&e)))
    }

    pub async fn try_rows(&self, sql: &str) -> Result<Vec<Vec<Option<String>>>, Error> {
        let messages = self.client.simple_query(sql).await?;
        let rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|i| row.get(i).map(str::to_owned)).collect()),
            _ => None,
        });
        Ok(rows.collect())
    }

    /// One row as psql would align it: values parted by `|`, NULL as nothing.
    pub async fn lines(&self, sql: &str) -> Vec<String> {
        let rows = self.rows(sql).await;
        rows.into_iter()
            .map(|row| row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|"))
            .collect()
    }

    /// The only value of the only row.
    pub async fn value(&self, sql: &str) -> String {
        let lines = self.lines(sql).await;
        assert_eq!(lines.len(), 1, "{sql}");
        lines.into_iter().next().expect("one line")
    }

    /// The only value of the only row, a `bigint`.
    pub async fn number(&self, sql: &str) -> i64 {
        self.client.query_one(sql, &[]).await.unwrap().get(0)
    }

    /// The SQLSTATE the statement ends with; empty when it succeeds.
    pub async fn code(&self, sql: &str) -> String {
        match self.client.batch_execute(sql).await {
            Ok(()) => String::new(),
            Err(error) => error.code().map_or_else(|| error.to_string(), |code| code.code().to_owned()),
        }
    }

    /// The error the statement must end with.
    pub async fn error(&self, sql: &str) -> DbError {
        match self.client.simple_query(sql).await {
            Ok(_) => panic!("{sql}\nsucceeded"),
            Err(e) => error_of(&e),
        }
    }

    /// Runs a `COPY … FROM STDIN` with this input, and returns its row count.
    pub async fn copy_in(&self, sql: &str, input: impl AsRef<[u8]>) -> Result<u64, Error> {
        let mut sink = pin!(self.client.copy_in::<_, Bytes>(sql).await?);
        sink.send(Bytes::copy_from_slice(input.as_ref())).await?;
        sink.finish().await
    }

    /// The whole output of a `COPY … TO STDOUT`.
    pub async fn copy_out(&self, sql: &str) -> Vec<u8> {
        let stream = self.client.copy_out(sql).await.unwrap_or_else(|e| panic!("{sql}\n{}", describe(&e)));
        stream.try_collect::<Vec<Bytes>>().await.unwrap().concat()
    }

    /// The notices since the last call.
    pub fn take_notices(&self) -> Vec<DbError> {
        std::mem::take(&mut *self.notices.lock().unwrap())
    }

    /// The next notification, which comes within seconds.
    pub async fn notification(&self) -> Notification {
        let mut notifications = self.notifications.lock().await;
        let next = tokio::time::timeout(Duration::from_secs(20), notifications.recv()).await;
        next.expect("a notification in time").expect("an open connection")
    }

    pub async fn was_notified(&self) -> bool {
        !self.notifications.lock().await.is_empty()
    }

    /// Cuts the connection without a word, as a client that vanishes does.
    pub async fn vanish(self) {
        self.driver.abort();
        let _ = self.driver.await;
    }
}

/// What the server said; panics when the error is not the server's.
pub fn error_of(error: &Error) -> DbError {
    error.as_db_error().unwrap_or_else(|| panic!("not an answer of the server: {}", describe(error))).clone()
}

fn describe(error: &Error) -> String {
    match error.as_db_error() {
        Some(e) => format!("{}: {}", e.code().code(), e.message()),
        None => format!("{error:?}"),
    }
}
