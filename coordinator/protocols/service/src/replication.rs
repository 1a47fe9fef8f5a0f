//! What a connection with `replication=database` can do beyond SQL.

use crate::{CopyBlock, Outcome};
use bytes::Bytes;
use futures::future::BoxFuture;
use proto::{Error, Result};
use tokio::sync::mpsc;

/// [`Startup::options`](crate::Startup::options) has this name only for such a connection.
pub const REPLICATION: &str = "replication";

pub trait ReplicationSession: Send {
    /// Gets each query string first. As after a statement, `sync` or `fail` follows a command.
    fn command<'a>(&'a mut self, text: &'a str) -> BoxFuture<'a, Result<Reply<'a>>>;
}

pub enum Reply<'a> {
    /// The text is no replication command.
    Sql,
    Outcome(Outcome),
    Stream(CopyBoth<'a>),
}

/// An exchange of CopyData messages in both directions.
pub struct CopyBoth<'a> {
    /// Takes the client's messages. Dropping it lets `work` end, after those that are queued.
    pub input: mpsc::Sender<Bytes>,
    pub output: mpsc::Receiver<CopyBlock>,
    /// Must be polled all the time. Its errors of class `08`, and `57P01`, end the connection.
    pub work: BoxFuture<'a, Result<()>>,
}

pub fn physical_replication() -> Error {
    Error::unsupported("physical replication")
        .hint("Connect with replication=database and use a logical slot, or run seriatim backup.")
}
