//! Requests with their time limits and retries. Each of them may be repeated, because an object is written with the same bytes.

use crate::s3::{Failure, open_s3, stored_place};
use anyhow::{Context, bail, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetOptions, GetResultPayload, ObjectStore, ObjectStoreExt, RetryConfig};
use proto::bucket::{Bucket, unavailable};
use proto::metrics::METRICS;
use proto::{Error, Result};
use std::fmt;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A try ends after this long without a byte. With `RETRY_TIME_MAX`, that is less than 30 s.
const SILENCE_MAX: Duration = Duration::from_secs(9);
const PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
/// While the bucket throttles, the pause doubles up to this.
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// No request is tried again after this long.
const RETRY_TIME_MAX: Duration = Duration::from_secs(20);
/// A transfer that is slower than this fails even if it is never silent.
const BYTES_PER_SECOND_MIN: u64 = 128 << 10;
/// S3 takes 1,000 keys at once, but may need longer than `SILENCE_MAX` for them.
const DELETED_KEYS_MAX: usize = 100;

/// Its requests run on the caller's runtime, and end when their future is dropped.
pub struct Client {
    pub(crate) url: String,
    pub(crate) store: Arc<dyn ObjectStore>,
}

impl Client {
    /// # Errors
    /// Unless `url` is `s3://BUCKET/PREFIX`, or `file:///DIR` with an existing folder.
    pub fn open(url: &str) -> anyhow::Result<Client> {
        let store: Arc<dyn ObjectStore> = match url.split_once("://") {
            Some(("s3", place)) => {
                ensure!(!place.contains(['@', '?']), "credentials and options belong in the AWS_* variables");
                open_s3(place, RetryConfig { max_retries: 0, ..RetryConfig::default() })?
            }
            Some(("file", dir)) if dir.starts_with('/') => {
                let folder = LocalFileSystem::new_with_prefix(dir).ok();
                let folder = folder.with_context(|| format!("there is no folder {dir}"))?;
                Arc::new(folder.with_fsync(true).with_automatic_cleanup(true))
            }
            _ => bail!("the address is neither s3://BUCKET/PREFIX nor file:///DIR"),
        };
        let client = Client { url: url.trim_end_matches('/').to_owned(), store };
        if client.objects_url() != client.url {
            tracing::warn!(objects = %client.objects_url(), "the prefix of --tier-to is escaped in the keys of objects");
        }
        Ok(client)
    }

    /// The bytes, and the size of the whole object.
    pub(crate) async fn read(&self, key: &str, range: Option<Range<u64>>) -> Result<(Bytes, u64), Failure> {
        retried(|| self.read_once(key, range.clone())).await
    }

    pub(crate) async fn read_once(&self, key: &str, range: Option<Range<u64>>) -> Result<(Bytes, u64), Failure> {
        let answer = in_time(0, self.store.get_opts(&Path::from(key), GetOptions::default().with_range(range))).await?;
        let (size, length) = (answer.meta.size, answer.range.end - answer.range.start);
        let bytes = if matches!(answer.payload, GetResultPayload::Stream(_)) {
            let mut parts = answer.into_stream();
            let whole = async move {
                let mut bytes = Vec::new();
                while let Some(part) = in_time(0, parts.try_next()).await? {
                    bytes.extend_from_slice(&part);
                }
                Ok::<_, Failure>(Bytes::from(bytes))
            };
            in_time(length, whole).await?
        } else {
            in_time(length, answer.bytes()).await?
        };
        METRICS.tier_read_bytes.add(bytes.len() as u64);
        match bytes.len() as u64 == length {
            true => Ok((bytes, size)),
            false => Err(Failure::Transient("its answer was cut short".to_owned())),
        }
    }

    async fn list_once(&self, folder: &str) -> Result<Vec<(String, u64)>, Failure> {
        let (mut listing, mut all) = (self.store.list(Some(&Path::from(folder))), Vec::new());
        while let Some(object) = in_time(0, listing.try_next()).await? {
            all.push((object.location.to_string(), object.size));
        }
        // Consoles and tools mark a folder with an empty object, which is listed under the name of the folder itself.
        all.retain(|(key, _)| key != folder);
        all.sort_unstable();
        Ok(all)
    }

    async fn delete_once(&self, keys: &[String]) -> Result<(), Failure> {
        let paths = keys.iter().map(|key| Ok(Path::from(key.as_str()))).collect::<Vec<_>>();
        let mut deleted = self.store.delete_stream(stream::iter(paths).boxed());
        loop {
            match in_time(0, deleted.try_next()).await {
                Ok(Some(_)) | Err(Failure::Missing) => {}
                ended => return ended.map(drop),
            }
        }
    }
}

#[async_trait]
impl Bucket for Client {
    fn url(&self) -> &str {
        &self.url
    }

    fn objects_url(&self) -> String {
        self.url.strip_prefix("s3://").map_or_else(|| self.url.clone(), |place| format!("s3://{}", stored_place(place)))
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        let (path, length) = (Path::from(key), bytes.len() as u64);
        retried(|| in_time(length, self.store.put(&path, bytes.clone().into()))).await?;
        METRICS.tier_written_bytes.add(length);
        Ok(())
    }

    async fn get(&self, key: &str) -> Result<Option<Bytes>> {
        match self.read(key, None).await {
            Err(Failure::Missing) => Ok(None),
            read => Ok(Some(read?.0)),
        }
    }

    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        Ok(retried(|| self.list_once(folder)).await?)
    }

    async fn delete(&self, keys: &[String]) -> Result<()> {
        for keys in keys.chunks(DELETED_KEYS_MAX) {
            retried(|| self.delete_once(keys)).await?;
        }
        Ok(())
    }
}

/// The store's own text would show the id of its key.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        match failure {
            Failure::Missing => unavailable("it answers 404"),
            Failure::TooShort => unavailable("it answers 416"),
            Failure::Refused(reason) | Failure::Transient(reason) | Failure::Throttled(reason) => unavailable(reason),
        }
    }
}

pub(crate) async fn retried<T, F: Future<Output = Result<T, Failure>>>(request: impl Fn() -> F) -> Result<T, Failure> {
    let (mut too_late, mut pauses) = (pin!(sleep(RETRY_TIME_MAX)), PAUSES.into_iter());
    let mut backoff = std::iter::successors(Some(PAUSES[0]), |pause| Some(BACKOFF_MAX.min(*pause * 2)));
    loop {
        METRICS.tier_requests.add(1);
        let failure = match request().await {
            Ok(answer) => return Ok(answer),
            Err(failure) => failure,
        };
        METRICS.tier_failures.add(u64::from(failure != Failure::Missing));
        let pause = match failure {
            Failure::Transient(_) => pauses.next(),
            Failure::Throttled(_) => backoff.next(),
            _ => None,
        };
        let Some(pause) = pause else { return Err(failure) };
        proto::mark!("retry: a request to the bucket has failed");
        if timeout(pause, too_late.as_mut()).await.is_ok() {
            return Err(failure);
        }
    }
}

/// Limits a step that transfers so many bytes.
async fn in_time<T, E: Into<Failure>>(bytes: u64, step: impl Future<Output = Result<T, E>>) -> Result<T, Failure> {
    match timeout(SILENCE_MAX + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN), step).await {
        Ok(outcome) => outcome.map_err(Into::into),
        Err(_) => Err(Failure::Transient("it does not answer in time".to_owned())),
    }
}
