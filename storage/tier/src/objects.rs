//! A node's requests: how many run at once, who may block on them, and when they fail without being made.
//!
//! They run on threads of their own, so that neither transfers nor waiting readers hold up commits and queries.

use crate::cache::{Cache, Piece, object_hash};
use crate::client::Client;
use crate::reader::{CachedReader, DirectReader, Object, Span};
use crate::s3::Failure;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::WeakShared;
use parking_lot::Mutex;
use proto::bucket::{Bucket, ObjectReader, Objects, unavailable};
use proto::{Result, in_place, shutdown};
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::sync::{Semaphore, SemaphorePermit};
use vfs::Vfs;

const THREADS: usize = 2;
const REQUESTS_MAX: usize = 32;
/// A request counts once for each of these that it reads, which bounds the memory of all answers.
const REQUEST_BYTES: u64 = 2 << 20;
/// So many blocked threads are served at a time.
const SERVED_THREADS_MAX: usize = 4;
/// Half of the threads that a runtime may block. Commits need the others.
const BLOCKED_THREADS_MAX: usize = 256;
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// No object has this key. The probe needs only an answer.
const PROBE_KEY: &str = "probe";

/// Dropping it ends all requests.
pub struct NodeObjects {
    shared: Arc<Requests>,
    runtime: Option<Runtime>,
}

pub(crate) struct Requests {
    client: Client,
    pub cache: Cache,
    pub runtime: Handle,
    /// The pieces that are on their way into the cache.
    pub coming: Mutex<HashMap<Piece, WeakShared<oneshot::Receiver<Result<()>>>>>,
    /// What readers without the cache have read last, the oldest first.
    pub spans: Mutex<VecDeque<Span>>,
    running: Semaphore,
    served_threads: Semaphore,
    blocked_threads: Semaphore,
    health: Mutex<Health>,
}

enum Health {
    Sound,
    /// Reads are still made: a refusal comes quickly, and may be about one object.
    Refusing(String),
    /// Reads fail at once, until the probe gets an answer.
    Absent(String),
}

impl NodeObjects {
    /// The cache is in `dir`. All `nodes_count` nodes of the process together have `cache_bytes`, by default a tenth of the disk.
    ///
    /// # Errors
    /// When the folder cannot be made or listed, or the system gives no threads.
    pub fn new(
        client: Client,
        vfs: Arc<dyn Vfs>,
        dir: &Path,
        cache_bytes: Option<u64>,
        nodes_count: usize,
    ) -> io::Result<NodeObjects> {
        let cache = Cache::open(vfs, dir, cache_bytes, nodes_count as u64)?;
        let runtime = Builder::new_multi_thread().worker_threads(THREADS).thread_name("tier").enable_all().build()?;
        let shared = Arc::new(Requests {
            client,
            cache,
            runtime: runtime.handle().clone(),
            coming: Mutex::default(),
            spans: Mutex::default(),
            running: Semaphore::new(REQUESTS_MAX),
            served_threads: Semaphore::new(SERVED_THREADS_MAX),
            blocked_threads: Semaphore::new(BLOCKED_THREADS_MAX),
            health: Mutex::new(Health::Sound),
        });
        Ok(NodeObjects { shared, runtime: Some(runtime) })
    }

    /// `None` if the object is missing.
    fn read(&self, key: &str, range: Option<Range<u64>>) -> Result<Option<(Bytes, u64)>> {
        let (shared, key) = (Arc::clone(&self.shared), key.to_owned());
        self.shared.block_on(async move {
            match shared.read(&key, range).await {
                Err(Failure::Missing) => Ok(None),
                Err(Failure::TooShort) => Ok(Some((Bytes::new(), 0))),
                read => Ok(Some(read?)),
            }
        })
    }
}

impl Objects for NodeObjects {
    fn bucket_url(&self) -> &str {
        self.shared.client.url()
    }

    fn upload(&self, key: &str, bytes: Bytes) -> Result<()> {
        let (shared, key) = (Arc::clone(&self.shared), key.to_owned());
        self.shared.block_on(async move { shared.client.put(&key, bytes).await })
    }

    fn download(&self, key: &str) -> Result<Option<Bytes>> {
        Ok(self.read(key, None)?.map(|(bytes, _)| bytes))
    }

    /// The answer to `HEAD` has no body, and so does not tell a missing object from a missing bucket.
    fn size(&self, key: &str) -> Result<Option<u64>> {
        Ok(self.read(key, Some(0..1))?.map(|(_, size)| size))
    }

    fn open(&self, key: &str, bytes: u64, uses_cache: bool) -> Arc<dyn ObjectReader> {
        let object = Object::new(Arc::clone(&self.shared), key, bytes);
        if uses_cache { Arc::new(CachedReader(object)) } else { Arc::new(DirectReader(object)) }
    }

    fn failure(&self) -> Option<String> {
        match &*self.shared.health.lock() {
            Health::Sound => None,
            Health::Refusing(reason) | Health::Absent(reason) => Some(reason.clone()),
        }
    }

    fn cached_bytes(&self) -> u64 {
        self.shared.cache.bytes()
    }

    fn retain_cached(&self, keys: &[String]) {
        self.shared.cache.retain(&keys.iter().map(|key| object_hash(key)).collect());
    }
}

impl fmt::Debug for NodeObjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.shared.client.url())
    }
}

impl Drop for NodeObjects {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            shutdown::in_background(runtime);
        }
    }
}

impl Requests {
    /// Waits until a request for so many bytes may begin.
    pub async fn admit(&self, bytes: u64) -> SemaphorePermit<'_> {
        let count = bytes.div_ceil(REQUEST_BYTES).clamp(1, REQUESTS_MAX as u64);
        self.running.acquire_many(count as u32).await.expect("it is never closed")
    }

    pub fn check_present(&self) -> Result<(), Failure> {
        match &*self.health.lock() {
            Health::Absent(reason) => Err(Failure::Transient(reason.clone())),
            _ => Ok(()),
        }
    }

    /// As `Client::read`, unless the bucket is known to be absent.
    pub async fn read(self: &Arc<Self>, key: &str, range: Option<Range<u64>>) -> Result<(Bytes, u64), Failure> {
        self.check_present()?;
        let outcome = self.client.read(key, range).await;
        let mut health = self.health.lock();
        match &outcome {
            _ if matches!(*health, Health::Absent(_)) => {}
            Err(Failure::Transient(reason) | Failure::Throttled(reason)) => {
                tracing::warn!(%reason, "the bucket is not available; reads that miss the cache fail until it answers");
                *health = Health::Absent(reason.clone());
                self.runtime.spawn(Arc::clone(self).probe());
            }
            Err(Failure::Refused(reason)) => *health = Health::Refusing(reason.clone()),
            _ => *health = Health::Sound,
        }
        outcome
    }

    async fn probe(self: Arc<Self>) {
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let answer = self.client.read_once(PROBE_KEY, Some(0..1)).await;
            if !matches!(answer, Err(Failure::Transient(_) | Failure::Throttled(_))) {
                break;
            }
        }
        *self.health.lock() = Health::Sound;
        tracing::info!("the bucket answers again");
    }

    /// Blocks the thread. If that belongs to a runtime, another one takes over its tasks.
    pub fn block_on<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        in_place::blocking(|| {
            let _blocked = self.blocked_threads.try_acquire().map_err(|_| unavailable("too many reads wait for it"))?;
            let (shared, (sender, outcome)) = (Arc::clone(self), std::sync::mpsc::sync_channel(1));
            self.runtime.spawn(async move {
                let _served = shared.served_threads.acquire().await;
                sender.send(work.await).ok();
            });
            let has_tasks = Handle::try_current().is_ok_and(|own| own.runtime_flavor() == RuntimeFlavor::MultiThread);
            let outcome = if has_tasks { tokio::task::block_in_place(|| outcome.recv()) } else { outcome.recv() };
            outcome.map_err(|_| unavailable("the node is stopping"))?
        })
    }
}
