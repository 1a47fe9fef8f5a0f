//! What a statement gives back: a tag, rows, or the two directions of COPY.

use super::OutputColumn;
use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use proto::Result;
use std::borrow::Cow;
use std::sync::Arc;

/// A command tag, completed by the number of rows where PostgreSQL does so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tag {
    /// `CREATE TABLE`, `SHOW`, `UPDATE 3`.
    Bare(Cow<'static, str>),
    /// `SELECT`, `FETCH`, `INSERT 0`, `COPY`: a blank and the rows sent are added.
    Counted(Cow<'static, str>),
}

impl Tag {
    pub fn with_count(&self, rows_count: u64) -> String {
        match self {
            Tag::Bare(tag) => tag.clone().into_owned(),
            Tag::Counted(tag) => format!("{tag} {rows_count}"),
        }
    }
}

pub type RowStream = BoxStream<'static, Result<RecordBatch>>;
pub type CopyStream = BoxStream<'static, Result<CopyBlock>>;

pub enum Outcome {
    Done {
        tag: String,
    },
    /// `stream` is polled only as fast as the client reads.
    Rows {
        columns: Arc<[OutputColumn]>,
        stream: RowStream,
        tag: Tag,
    },
    CopyIn(Box<dyn CopySink>),
    CopyOut {
        columns_count: usize,
        format: CopyFormat,
        stream: CopyStream,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyFormat {
    /// Text and CSV.
    Text,
    Binary,
}

/// Encoded COPY output. Each message goes to the client as one CopyData; PostgreSQL sends one per row.
#[derive(Debug, Clone)]
pub struct CopyBlock {
    pub bytes: Bytes,
    /// End offsets into `bytes`, ascending; the last one is its length.
    pub message_ends: Vec<usize>,
    /// Rows among the messages: a header or a trailer is none.
    pub rows_count: u64,
}

/// Takes the rows of COPY FROM STDIN. Dropped without `finish` (a cancel, CopyFail, a lost client), it leaves nothing
/// behind once `fail` was called.
pub trait CopySink: Send + 'static {
    fn columns_count(&self) -> usize;

    fn format(&self) -> CopyFormat;

    /// The next bytes, cut anywhere.
    fn write(&mut self, bytes: Bytes) -> BoxFuture<'_, Result<()>>;

    /// The client sent everything. Returns the number of rows.
    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>>;
}

/// Takes columns for a table, as [`CopySink`] takes text, and leaves as little behind when it is dropped without `finish`.
pub trait BatchSink: Send + 'static {
    /// What every batch must have, in this order, each column as its type's own Arrow type.
    fn columns(&self) -> &[OutputColumn];

    /// # Errors
    /// Of a value that does not fit its column, and of the nodes.
    fn write(&mut self, batch: RecordBatch) -> BoxFuture<'_, Result<()>>;

    /// Returns the number of rows.
    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>>;
}
