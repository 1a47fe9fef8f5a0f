//! Where backups are kept: a folder, or a prefix in an S3 bucket. No file is ever changed, and a backup's manifest is written
//! last: one that was cut short is not there.
//!
//! ```text
//! backups/<time in microseconds>.json.gz      a `Manifest`
//! chunks/<cluster>/<chunk>-<after>-<until>    a layer: frames of an export, each behind its length, u32 little-endian
//! ```

use anyhow::{Context, ensure};
use bytes::Bytes;
use coordinator::cluster::txn::CatalogBackup;
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use futures::{Stream, TryStreamExt};
use object_store::aws::AmazonS3Builder;
use object_store::buffered::{BufReader, BufWriter};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt};
use proto::{ChunkId, MESSAGE_BYTES_MAX};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::os::unix::fs::DirBuilderExt;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt};

const READ_BYTES: usize = 8 << 20;

#[derive(Serialize, Deserialize)]
pub struct Manifest {
    /// A `CatalogBackup`, as the server gave it. Its format version is the backup's.
    pub catalog: String,
    /// What each chunk is made of: all its commits up to some backup, then those from backup to backup.
    pub layers: BTreeMap<ChunkId, Vec<String>>,
}

impl Manifest {
    pub fn decoded(&self) -> anyhow::Result<CatalogBackup> {
        Ok(CatalogBackup::decode(self.catalog.as_bytes())?)
    }
}

/// What people call the backup of this time.
pub fn name(time_us: i64) -> String {
    humantime::format_rfc3339_micros(UNIX_EPOCH + Duration::from_micros(time_us.unsigned_abs())).to_string()
}

pub struct Repository(Arc<dyn ObjectStore>);

impl Repository {
    /// Makes a folder that is not there, for its owner alone: a backup has every row and the verifiers of all passwords.
    pub fn create(place: &str) -> anyhow::Result<Repository> {
        if !place.contains("://") {
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(place)
                .with_context(|| format!("cannot make {place}"))?;
        }
        Repository::open(place)
    }

    pub fn open(place: &str) -> anyhow::Result<Repository> {
        let Some((scheme, rest)) = place.split_once("://") else {
            ensure!(std::path::Path::new(place).is_dir(), "there is no folder {place}");
            return Ok(Repository(Arc::new(LocalFileSystem::new_with_prefix(place)?.with_fsync(true))));
        };
        ensure!(scheme == "s3", "{place} is neither a folder nor s3://BUCKET/PREFIX");
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        // It fails only when there is one already.
        let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
        Ok(Repository(Arc::new(PrefixStore::new(
            AmazonS3Builder::from_env().with_bucket_name(bucket).build()?,
            prefix,
        ))))
    }

    pub async fn files(&self, folder: &str) -> anyhow::Result<BTreeSet<String>> {
        Ok(self.0.list(Some(&folder.into())).map_ok(|file| file.location.to_string()).try_collect().await?)
    }

    /// Of all backups.
    pub async fn times(&self) -> anyhow::Result<BTreeSet<i64>> {
        let time = |file: &String| file.strip_prefix("backups/")?.strip_suffix(".json.gz")?.parse().ok();
        Ok(self.files("backups").await?.iter().filter_map(time).collect())
    }

    pub async fn manifest(&self, time_us: i64) -> anyhow::Result<Manifest> {
        let (path, mut json) = (manifest_path(time_us), Vec::new());
        let packed = self.0.get(&path).await?.bytes().await?;
        GzDecoder::new(&packed[..]).read_to_end(&mut json).with_context(|| format!("{path} is damaged"))?;
        serde_json::from_slice(&json).with_context(|| format!("{path} is no manifest of a backup"))
    }

    pub async fn put_manifest(&self, time_us: i64, manifest: &Manifest) -> anyhow::Result<()> {
        let mut packed = Vec::new();
        GzEncoder::new(&serde_json::to_vec(manifest)?[..], Compression::fast()).read_to_end(&mut packed)?;
        self.0.put(&manifest_path(time_us), packed.into()).await?;
        Ok(())
    }

    pub async fn remove_manifest(&self, time_us: i64) -> anyhow::Result<()> {
        Ok(self.0.delete(&manifest_path(time_us)).await?)
    }

    pub async fn remove_layer(&self, layer: &str) -> anyhow::Result<()> {
        Ok(self.0.delete(&layer.into()).await?)
    }

    /// All or nothing. Gives its bytes.
    pub async fn put_layer(
        &self,
        layer: &str,
        frames: impl Stream<Item = anyhow::Result<Bytes>>,
    ) -> anyhow::Result<u64> {
        let (mut file, mut frames, mut bytes) = (BufWriter::new(Arc::clone(&self.0), layer.into()), pin!(frames), 0);
        let written = async {
            while let Some(frame) = frames.try_next().await? {
                bytes += frame.len() as u64;
                file.put(Bytes::copy_from_slice(&(frame.len() as u32).to_le_bytes())).await?;
                file.put(frame).await?;
            }
            anyhow::Ok(())
        };
        if let Err(error) = written.await {
            // The first failure is the one to tell.
            let _ = file.abort().await;
            return Err(error);
        }
        file.shutdown().await?;
        Ok(bytes)
    }

    pub async fn layer(&self, layer: &str) -> anyhow::Result<Layer> {
        Ok(Layer(BufReader::with_capacity(Arc::clone(&self.0), &self.0.head(&layer.into()).await?, READ_BYTES)))
    }
}

fn manifest_path(time_us: i64) -> Path {
    format!("backups/{time_us}.json.gz").into()
}

pub struct Layer(BufReader);

impl Layer {
    pub async fn next_frame(&mut self) -> anyhow::Result<Option<Bytes>> {
        if self.0.fill_buf().await?.is_empty() {
            return Ok(None);
        }
        let length = self.0.read_u32_le().await? as usize;
        ensure!(length <= MESSAGE_BYTES_MAX, "the length of a frame is damaged");
        let mut frame = vec![0; length];
        self.0.read_exact(&mut frame).await?;
        Ok(Some(frame.into()))
    }
}
