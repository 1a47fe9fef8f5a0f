//! The file of a layer: the frames of an export, each after its length as a little-endian u32. A frame has its own checksum; the
//! manifest has the size and checksum of the whole file. `key` describes the frames of an encrypted one.

use super::key::{Cipher, Key, TAG_BYTES};
use anyhow::ensure;
use bytes::{Bytes, BytesMut};
use object_store::buffered::BufReader;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt};
use proto::MESSAGE_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;
use xxhash_rust::xxh3::Xxh3;

const READ_BYTES: usize = 8 << 20;
const LENGTH_BYTES: u64 = 4;
/// Parts that are being uploaded share the uplink and the memory. A larger part goes alone.
const UPLOADING_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    pub bytes: u64,
    pub xxh3: u64,
}

/// A file of a backup is missing or has the wrong contents. Unlike a failure to reach it, this will not pass.
#[derive(Debug)]
pub struct Damaged(pub String);

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Damaged {}

impl Damaged {
    pub fn file(path: &str, reason: impl fmt::Display) -> Damaged {
        Damaged(format!("{path} is damaged: {reason}"))
    }

    pub fn missing(path: &str) -> Damaged {
        Damaged(format!("{path} is missing"))
    }

    /// Separates damage, which the caller can work around, from other failures.
    pub fn apart<T>(outcome: anyhow::Result<T>) -> anyhow::Result<Result<T, Damaged>> {
        outcome.map(Ok).or_else(|error| error.downcast::<Damaged>().map(Err))
    }
}

/// The size of an upload's part, counted from 0. S3 takes 10,000 parts of up to 5 GiB, and some other stores want all but the
/// last to be equal. So parts are equal for the first 100 GiB and then grow, which is enough for 2 TiB.
fn part_bytes(part: usize) -> usize {
    (16_usize << 20) << part.saturating_sub(5900).div_euclid(500).min(8)
}

/// Nobody sees the layer before `finish`. Otherwise `abort` must be called: S3 keeps, and bills, the parts of an open upload.
pub struct LayerWriter {
    store: Arc<dyn ObjectStore>,
    path: Path,
    cipher: Option<Cipher>,
    buffer: BytesMut,
    hash: Xxh3,
    bytes: u64,
    /// `None` until there is more than one part.
    upload: Option<Box<dyn MultipartUpload>>,
    parts_count: usize,
    uploading: JoinSet<object_store::Result<()>>,
}

impl LayerWriter {
    pub fn new(store: Arc<dyn ObjectStore>, path: &str, key: Option<&Key>) -> LayerWriter {
        let (salt, cipher) = key.map(|key| key.new_cipher(path)).unzip();
        let mut writer = LayerWriter {
            cipher,
            store,
            path: path.into(),
            buffer: BytesMut::new(),
            hash: Xxh3::new(),
            bytes: 0,
            upload: None,
            parts_count: 0,
            uploading: JoinSet::new(),
        };
        if let Some(salt) = salt {
            writer.append(&salt);
        }
        writer
    }

    fn append(&mut self, frame: &[u8]) {
        let length = (frame.len() as u32).to_le_bytes();
        for bytes in [&length[..], frame] {
            self.buffer.extend_from_slice(bytes);
            self.hash.update(bytes);
            self.bytes += bytes.len() as u64;
        }
    }

    pub async fn push(&mut self, frame: &[u8]) -> anyhow::Result<()> {
        let encrypted = self.cipher.as_mut().map(|cipher| cipher.encrypt(frame.to_vec()));
        self.append(encrypted.as_deref().unwrap_or(frame));
        while self.buffer.len() > part_bytes(self.parts_count) {
            let part = self.buffer.split_to(part_bytes(self.parts_count)).freeze();
            self.put_part(part).await?;
        }
        Ok(())
    }

    /// Of the frames so far.
    pub fn digest(&self) -> Digest {
        Digest { bytes: self.bytes, xxh3: self.hash.digest() }
    }

    /// The layer is durable on return.
    pub async fn finish(&mut self) -> anyhow::Result<()> {
        let rest = self.buffer.split().freeze();
        if self.upload.is_none() {
            self.store.put(&self.path, rest.into()).await?;
        } else {
            self.put_part(rest).await?;
            self.wait_for_parts(0).await?;
        }
        if let Some(upload) = &mut self.upload {
            upload.complete().await?;
        }
        self.upload = None;
        Ok(())
    }

    pub async fn abort(&mut self) -> anyhow::Result<()> {
        self.uploading.shutdown().await;
        if let Some(mut upload) = self.upload.take() {
            upload.abort().await?;
        }
        Ok(())
    }

    async fn put_part(&mut self, part: Bytes) -> anyhow::Result<()> {
        self.wait_for_parts((UPLOADING_BYTES_MAX / part_bytes(self.parts_count)).saturating_sub(1)).await?;
        let upload = match self.upload.take() {
            Some(upload) => upload,
            None => self.store.put_multipart(&self.path).await?,
        };
        let sending = self.upload.insert(upload).put_part(part.into());
        self.uploading.spawn(sending);
        self.parts_count += 1;
        Ok(())
    }

    /// Waits until at most so many parts are still being uploaded.
    async fn wait_for_parts(&mut self, count_max: usize) -> anyhow::Result<()> {
        while self.uploading.len() > count_max
            && let Some(sent) = self.uploading.join_next().await
        {
            sent??;
        }
        Ok(())
    }
}

pub struct LayerReader {
    path: String,
    file: BufReader,
    cipher: Option<Cipher>,
    unread_bytes: u64,
    hash: Xxh3,
    expected: Option<Digest>,
}

impl LayerReader {
    /// # Errors
    /// `Damaged` when the file is missing or has another size than expected.
    pub async fn open(
        store: Arc<dyn ObjectStore>,
        path: &str,
        expected: Option<Digest>,
        key: Option<&Key>,
    ) -> anyhow::Result<LayerReader> {
        let found = match store.head(&Path::from(path)).await {
            Err(object_store::Error::NotFound { .. }) => return Err(Damaged::missing(path).into()),
            found => found?,
        };
        check_size(path, found.size, expected)?;
        let file = BufReader::with_capacity(store, &found, READ_BYTES);
        let (unread_bytes, hash) = (found.size, Xxh3::new());
        let mut reader = LayerReader { path: path.to_owned(), file, cipher: None, unread_bytes, hash, expected };
        if let Some(key) = key {
            let salt = reader.next_frame().await?.unwrap_or_default();
            reader.cipher = Some(key.cipher(&salt, path));
        }
        Ok(reader)
    }

    /// # Errors
    /// `Damaged` for an impossible length, a frame that fails authentication, and at the end of a file with the wrong checksum.
    pub async fn next_frame(&mut self) -> anyhow::Result<Option<Bytes>> {
        if self.unread_bytes == 0 {
            let is_sound = self.expected.is_none_or(|expected| expected.xxh3 == self.hash.digest());
            ensure!(is_sound, Damaged::file(&self.path, "it has a wrong checksum"));
            return Ok(None);
        }
        ensure!(self.unread_bytes >= LENGTH_BYTES, Damaged::file(&self.path, "it is cut short"));
        let length = self.file.read_u32_le().await?;
        self.unread_bytes -= LENGTH_BYTES;
        let fits = length as usize <= MESSAGE_BYTES_MAX + TAG_BYTES && u64::from(length) <= self.unread_bytes;
        ensure!(fits, Damaged::file(&self.path, "a frame is cut short or has a wrong length"));
        let mut frame = vec![0; length as usize];
        self.file.read_exact(&mut frame).await?;
        self.unread_bytes -= u64::from(length);
        self.hash.update(&length.to_le_bytes());
        self.hash.update(&frame);
        if let Some(cipher) = &mut self.cipher {
            frame = cipher.decrypt(&self.path, frame)?;
        }
        Ok(Some(frame.into()))
    }
}

pub fn check_size(path: &str, bytes: u64, expected: Option<Digest>) -> Result<(), Damaged> {
    match expected {
        Some(expected) if expected.bytes != bytes => {
            Err(Damaged::file(path, format!("it has {bytes} bytes instead of {}", expected.bytes)))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_that_s3_allows_hold_two_tebibytes() {
        assert_eq!(part_bytes(6399), part_bytes(0));
        assert!(part_bytes(9999) <= 5 << 30);
        assert!((0..10_000).map(part_bytes).sum::<usize>() >= 2 << 40);
    }
}
