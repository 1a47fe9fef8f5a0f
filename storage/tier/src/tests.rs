//! The cache and the readers over a folder. `tests/it/tiers` has S3 and its faults.

use crate::client::retried;
use crate::reader::PIECE_BYTES as MIB;
use crate::s3::{Failure, stored_place};
use crate::{Client, NodeObjects};
use bytes::Bytes;
use proto::bucket::{Bucket, MemoryBucket, ObjectReader, Objects, is_bucket_failure};
use proto::{Result, ScanTally, SqlState};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use tempfile::TempDir;
use vfs::RealVfs;

const KEY: &str = "0.parquet";

/// A bucket with one object, and the folder of a cache.
struct Folders {
    bucket: TempDir,
    cache: TempDir,
    object: Vec<u8>,
}

impl Folders {
    fn new(bytes: u64) -> Folders {
        // The period is a prime, so that no two pieces are alike.
        let mut object = (0..251).collect::<Vec<u8>>().repeat(bytes as usize / 251 + 1);
        object.truncate(bytes as usize);
        let folders = Folders { bucket: TempDir::new().unwrap(), cache: TempDir::new().unwrap(), object };
        std::fs::write(folders.path(), &folders.object).unwrap();
        folders
    }

    fn path(&self) -> PathBuf {
        self.bucket.path().join(KEY)
    }

    fn client(&self) -> Client {
        Client::open(&format!("file://{}", self.bucket.path().display())).unwrap()
    }

    fn start(&self, cache_bytes: u64, uses_cache: bool) -> (NodeObjects, Arc<dyn ObjectReader>) {
        let node = NodeObjects::new(self.client(), Arc::new(RealVfs), self.cache.path(), Some(cache_bytes), 1).unwrap();
        let reader = node.open(KEY, self.object.len() as u64, uses_cache);
        (node, reader)
    }

    fn check(&self, reader: &dyn ObjectReader, range: Range<u64>) -> Result<()> {
        let mut buf = vec![0; (range.end - range.start) as usize];
        reader.read(range.start, &mut buf)?;
        assert!(buf == self.object[range.start as usize..range.end as usize], "{range:?}");
        Ok(())
    }

    fn cached_files(&self) -> Vec<PathBuf> {
        std::fs::read_dir(self.cache.path()).unwrap().map(|entry| entry.unwrap().path()).collect()
    }
}

#[test]
fn any_range_has_its_bytes_and_the_cache_keeps_its_bound() {
    let size = 9 * MIB + 77;
    let offsets = [0, 76, 77, 78, MIB + 77, 8 * MIB - 1, 8 * MIB + 1, size];
    for (cache_bytes, uses_cache) in [(0, true), (3 * MIB, true), (16 * MIB, true), (16 * MIB, false)] {
        let folders = Folders::new(size);
        let (_node, reader) = folders.start(cache_bytes, uses_cache);
        for window in offsets.windows(2).chain(offsets.windows(4)) {
            folders.check(&*reader, window[0]..window[window.len() - 1]).unwrap();
            let on_disk = folders.cached_files().iter().map(|path| path.metadata().unwrap().len()).sum::<u64>();
            assert!(on_disk <= if uses_cache { cache_bytes } else { 0 });
        }
    }
}

#[tokio::test]
async fn neighbours_share_a_request_and_so_do_readers() {
    let (folders, tally) = (Folders::new(20 * MIB), ScanTally::default());
    let (_node, reader) = folders.start(32 * MIB, true);
    let wanted = [0..1, 5 * MIB..5 * MIB + 1, 12 * MIB..20 * MIB];
    let (first, _second) = (reader.fetch(&wanted, false, &tally), reader.fetch(&wanted, false, &tally));
    first.unwrap().ended.await;
    assert!(reader.fetch(&wanted, false, &tally).is_none());
    assert_eq!((tally.totals().tier_requests, tally.totals().tier_bytes), (2, 14 * MIB));
    std::fs::remove_file(folders.path()).unwrap();
    for range in wanted {
        folders.check(&*reader, range).unwrap();
    }
}

#[test]
fn a_tail_outlasts_a_scan_and_a_restart() {
    let folders = Folders::new(12 * MIB);
    let (node, reader) = folders.start(4 * MIB, true);
    for piece in (0..12).rev() {
        folders.check(&*reader, piece * MIB..piece * MIB + 1).unwrap();
    }
    let cached = (0..12).filter(|piece| reader.is_cached(piece * MIB..piece * MIB + 1));
    assert_eq!(cached.collect::<Vec<u64>>(), [0, 1, 2, 11]);
    drop(node);
    std::fs::remove_file(folders.path()).unwrap();
    let (node, reader) = folders.start(2 * MIB, true);
    assert_eq!((node.cached_bytes(), folders.cached_files().len()), (2 * MIB, 2));
    folders.check(&*reader, 11 * MIB..12 * MIB).unwrap();
}

#[test]
fn lost_and_torn_pieces_are_fetched_again() {
    let folders = Folders::new(2 * MIB);
    let (_node, reader) = folders.start(4 * MIB, true);
    folders.check(&*reader, 0..2 * MIB).unwrap();
    let files = folders.cached_files();
    std::fs::remove_file(&files[0]).unwrap();
    std::fs::write(&files[1], "torn").unwrap();
    folders.check(&*reader, 0..2 * MIB).unwrap();
}

#[test]
fn an_object_that_is_missing_or_has_another_size_is_damage() {
    let folders = Folders::new(3 * MIB);
    for size in [Some(0), Some(3 * MIB - 1), Some(3 * MIB + 1), None] {
        let write = |size: u64| std::fs::write(folders.path(), vec![0; size as usize]);
        size.map_or_else(|| std::fs::remove_file(folders.path()), write).unwrap();
        for uses_cache in [true, false] {
            let (node, reader) = folders.start(4 * MIB, uses_cache);
            let error = folders.check(&*reader, MIB..MIB + 1).unwrap_err();
            assert!(error.code == SqlState::DATA_CORRUPTED && is_bucket_failure(&error), "{error}");
            assert_eq!((node.failure(), node.size(KEY).unwrap()), (None, size));
        }
    }
}

#[tokio::test]
async fn the_bucket_in_memory_behaves_like_the_client() {
    let folders = Folders::new(0);
    for bucket in [&folders.client() as &dyn Bucket, &MemoryBucket::default()] {
        for key in ["a/b/2", "a/b/1/x", "a/bc/1", "a/b/3"] {
            bucket.put(key, Bytes::from(key)).await.unwrap();
        }
        bucket.delete(&["a/b/0".to_owned(), "a/b/3".to_owned()]).await.unwrap();
        assert_eq!(bucket.list("a/b").await.unwrap(), [("a/b/1/x".to_owned(), 7), ("a/b/2".to_owned(), 5)]);
        assert!(bucket.list("c").await.unwrap().is_empty());
        assert_eq!(bucket.get("a/b/2").await.unwrap().unwrap(), "a/b/2");
        assert!(bucket.get("a/b/3").await.unwrap().is_none());
    }
}

#[test]
fn a_missing_bucket_is_not_a_missing_object() {
    let answer = |code: &str| {
        let text = format!("Server returned non-2xx status code: 404 Not Found: <Error><Code>{code}</Code></Error>");
        Failure::from(object_store::Error::NotFound { path: KEY.to_owned(), source: text.into() })
    };
    assert_eq!(answer("NoSuchKey"), Failure::Missing);
    assert_eq!(answer("NoSuchBucket"), Failure::Refused("it answers 404 NoSuchBucket".to_owned()));
    assert_eq!(answer(""), Failure::Transient("it answers 404".to_owned()), "a proxy has answered");
}

#[tokio::test]
async fn a_throttled_request_gets_more_than_three_tries() {
    let tries_count = std::cell::Cell::new(0);
    let request = || {
        tries_count.set(tries_count.get() + 1);
        let source = "Server returned non-2xx status code: 503 Service Unavailable: <Code>SlowDown</Code>".into();
        let refusal = Failure::from(object_store::Error::Generic { store: "S3", source });
        std::future::ready(if tries_count.get() <= 3 { Err(refusal) } else { Ok(()) })
    };
    assert_eq!(retried(request).await, Ok(()));
}

#[test]
fn the_stored_place_has_the_keys_of_the_previous_release() {
    let stored = ["b", "b/", "b/lab/rows", "b/lab~1", "b//50%/ü"].map(stored_place);
    assert_eq!(stored, ["b", "b", "b/lab/rows", "b/lab%7E1", "b/50%25/%C3%BC"]);
}

#[test]
fn an_address_with_credentials_is_refused_without_them() {
    for url in ["s3://key:hush/hush@bucket/prefix", "s3://bucket?key=hush", "https://key:hush@127.0.0.1"] {
        assert!(!format!("{:#}", Client::open(url).unwrap_err()).contains("hush"));
    }
}
