//! The files of the server that COPY may read and write. The binary has them; without it there are none.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use proto::Result;

/// The bytes of a file, cut anywhere.
pub type FileContent = BoxStream<'static, Result<Bytes>>;

/// A `name` is what the statement says: whether it may be used is decided here.
pub trait CopyFiles: std::fmt::Debug + Send + Sync {
    fn read<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<FileContent>>;

    /// Replaces the file, durably and at once. After an error, or when the future is dropped, it is what it was.
    fn write<'a>(&'a self, name: &'a str, content: FileContent) -> BoxFuture<'a, Result<()>>;
}
