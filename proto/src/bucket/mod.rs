//! The bucket that holds tiered chunks, as the leader ([`Bucket`]) and a store ([`Objects`]) see it. The crate `tier` implements both.
//!
//! Keys are relative to the prefix of `--tier-to`. A call fails with `58030` if the bucket is absent or refuses it.

mod memory;

pub use memory::MemoryBucket;

use crate::{Error, Result, ScanTally, SqlState};
use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all};
use std::fmt::{Debug, Display};
use std::ops::Range;
use std::sync::Arc;

const UNAVAILABLE_HINT: &str = "Check the bucket, and --tier-to and the AWS_* variables of that process.";
const DAMAGED_HINT: &str =
    "All replicas share this object. Put it back, or drop the chunk and restore the table from a backup with --chunks.";

#[async_trait]
pub trait Bucket: Debug + Send + Sync {
    /// Such as `s3://BUCKET/PREFIX`, without a slash at the end.
    fn url(&self) -> &str;

    /// The URL under which other programs find the objects. Some characters of the prefix are escaped in it.
    fn objects_url(&self) -> String {
        self.url().to_owned()
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<()>;

    async fn get(&self, key: &str) -> Result<Option<Bytes>>;

    /// The whole keys and the sizes of all objects below the folder, sorted.
    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>>;

    /// The objects need not exist. After an error, any of them may be gone.
    async fn delete(&self, keys: &[String]) -> Result<()>;
}

/// Its calls block until the bucket has answered.
pub trait Objects: Debug + Send + Sync {
    /// As `Bucket::url`.
    fn bucket_url(&self) -> &str;

    fn upload(&self, key: &str, bytes: Bytes) -> Result<()>;

    /// Bypasses the cache.
    fn download(&self, key: &str) -> Result<Option<Bytes>>;

    fn size(&self, key: &str) -> Result<Option<u64>>;

    /// A reader of an object that must have so many `bytes`. This makes no request.
    fn open(&self, key: &str, bytes: u64, uses_cache: bool) -> Arc<dyn ObjectReader>;

    /// Why the latest read has failed, if it has.
    fn failure(&self) -> Option<String> {
        None
    }

    fn cached_bytes(&self) -> u64 {
        0
    }

    /// Removes all other objects from the cache.
    fn retain_cached(&self, _keys: &[String]) {}
}

/// The defaults are for a reader without a cache.
pub trait ObjectReader: Send + Sync {
    /// Fills `buf`, and blocks if the bytes are not cached. The caller verifies them.
    ///
    /// # Errors
    /// Also `XX001` if the object is missing or has another size.
    fn read(&self, offset: u64, buf: &mut [u8]) -> Result<()>;

    /// Discards the cached copy of these bytes, and reads them from the bucket.
    fn reread(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        self.read(offset, buf)
    }

    /// Begins to bring these ranges into the cache. `None`: there is nothing to wait for. Metadata is evicted last.
    fn fetch(&self, _ranges: &[Range<u64>], _is_metadata: bool, _tally: &ScanTally) -> Option<Fetch> {
        None
    }

    fn is_cached(&self, _range: Range<u64>) -> bool {
        false
    }
}

/// Bytes on their way into the cache. A fetch reports no failure, because only the read knows whether it needs the bytes.
/// Dropping it cancels the requests that have not begun.
#[derive(Clone)]
pub struct Fetch {
    pub bytes: u64,
    pub ended: Shared<BoxFuture<'static, ()>>,
}

impl Fetch {
    pub fn new(bytes: u64, ended: impl Future + Send + 'static) -> Fetch {
        Fetch { bytes, ended: ended.map(drop).boxed().shared() }
    }

    /// `None` if there are none.
    pub fn all(fetches: impl Iterator<Item = Fetch>) -> Option<Fetch> {
        let (sizes, ends): (Vec<u64>, Vec<_>) = fetches.map(|fetch| (fetch.bytes, fetch.ended)).unzip();
        (!ends.is_empty()).then(|| Fetch::new(sizes.iter().sum(), join_all(ends)))
    }

    /// Itself, unless it has ended.
    pub fn pending(&self) -> Option<Fetch> {
        self.ended.clone().now_or_never().is_none().then(|| self.clone())
    }
}

pub fn unavailable(reason: impl Display) -> Error {
    let message = format!("the bucket of tiered chunks is not available: {reason}");
    Error::new(SqlState::IO_ERROR, message).hint(UNAVAILABLE_HINT)
}

pub fn damaged(key: &str, reason: impl Display) -> Error {
    let message = format!("damaged object \"{key}\" of a tiered chunk: {reason}");
    Error::new(SqlState::DATA_CORRUPTED, message).hint(DAMAGED_HINT)
}

pub fn missing(key: &str) -> Error {
    damaged(key, "it is missing")
}

pub fn wrong_size(key: &str, expected_bytes: u64) -> Error {
    damaged(key, format_args!("it should have {expected_bytes} bytes"))
}

/// Whether the error is one of this module's, and so says nothing about the node that reports it.
pub fn is_bucket_failure(error: &Error) -> bool {
    matches!(error.hint.as_deref(), Some(UNAVAILABLE_HINT | DAMAGED_HINT))
}
