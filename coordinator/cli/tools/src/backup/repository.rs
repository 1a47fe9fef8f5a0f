//! Where backups are kept: a folder, or a prefix in an S3 bucket. No file is ever changed, and a backup's manifest is written
//! last: one that was cut short is not there.
//!
//! ```text
//! backups/<time in microseconds>-<generation>-<snapshot>-<cluster>-<id>.json.gz    a `Manifest`
//! chunks/<cluster>/<chunk>-<after>-<until>-<id>                                    a layer, written by the worker with this id
//! running/<cluster>/<id>                                                           empty; see `prune`
//! ```
//!
//! Backups of format 15 and before have `backups/<time in microseconds>.json.gz`, and no id in the names of their layers.

use super::groups;
use super::key::{Key, decrypt_manifest, encrypt_manifest};
use super::layer::{Damaged, Digest, LayerReader, LayerWriter};
use super::manifest::{Entry, Manifest};
use anyhow::{Context, ensure};
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use futures::TryStreamExt;
use futures::future::try_join_all;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};
use proto::ClusterId;
use std::collections::BTreeMap;
use std::fs::{DirBuilder, Permissions};
use std::io::Read;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;

/// No request is tried again after this long. A server that refuses connections uses up the retries within seconds.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Clone)]
pub struct Repository {
    store: Arc<dyn ObjectStore>,
    /// `None` for a bucket.
    folder: Option<PathBuf>,
    key: Option<Key>,
}

impl Repository {
    /// Makes the folders that a backup of this cluster needs, for their owner alone: a backup has every row and the verifiers
    /// of all passwords.
    pub fn create(place: &str, key: Option<Key>, cluster: ClusterId) -> anyhow::Result<Repository> {
        if place.contains("://") {
            return Repository::open(place, key);
        }
        let root = PathBuf::from(place);
        for name in ["backups", "chunks", &format!("chunks/{cluster}"), "running", &format!("running/{cluster}")] {
            let folder = root.join(name);
            let made = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
            made.with_context(|| format!("cannot make {}", folder.display()))?;
            // Earlier releases left it open. Some file systems have no modes.
            if let Err(error) = std::fs::set_permissions(&folder, Permissions::from_mode(0o700)) {
                tracing::warn!(%error, folder = %folder.display(), "cannot close a folder of the backup to other users");
            }
        }
        Repository::open(place, key)
    }

    pub fn open(place: &str, key: Option<Key>) -> anyhow::Result<Repository> {
        let Some((scheme, rest)) = place.split_once("://") else {
            ensure!(std::path::Path::new(place).is_dir(), "there is no folder {place}");
            let store = Arc::new(LocalFileSystem::new_with_prefix(place)?.with_fsync(true));
            return Ok(Repository { store, folder: Some(PathBuf::from(place)), key });
        };
        ensure!(scheme == "s3", "{place} is neither a folder nor s3://BUCKET/PREFIX");
        let store = tier::open_s3(rest, RetryConfig { retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() })?;
        Ok(Repository { store, folder: None, key })
    }

    /// The paths of the files below this folder, with their sizes.
    pub async fn files(&self, folder: &str) -> anyhow::Result<BTreeMap<String, u64>> {
        let files = self.store.list(Some(&Path::from(folder)));
        Ok(files.map_ok(|file| (file.location.to_string(), file.size)).try_collect().await?)
    }

    pub async fn has(&self, path: &str) -> anyhow::Result<bool> {
        match self.store.head(&Path::from(path)).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// All backups, the oldest first.
    pub async fn entries(&self) -> anyhow::Result<Vec<Entry>> {
        let files = self.files("backups").await?;
        let mut entries = files.keys().filter_map(|path| Entry::of_path(path)).collect::<Vec<_>>();
        entries.sort();
        Ok(entries)
    }

    /// # Errors
    /// `Damaged` when the file is gone, or is no manifest. Another error when the key is missing or wrong.
    pub async fn manifest(&self, entry: &Entry) -> anyhow::Result<Manifest> {
        let (path, mut json) = (entry.path(), Vec::new());
        let file = match self.store.get(&Path::from(path.as_str())).await {
            Err(object_store::Error::NotFound { .. }) => return Err(Damaged::missing(&path).into()),
            found => found?.bytes().await?,
        };
        block_in_place(|| -> anyhow::Result<Manifest> {
            let compressed = decrypt_manifest(self.key.as_ref(), &path, &file)?;
            GzDecoder::new(&compressed[..]).read_to_end(&mut json).map_err(|error| Damaged::file(&path, error))?;
            Ok(serde_json::from_slice(&json).map_err(|error| Damaged::file(&path, error))?)
        })
    }

    /// # Errors
    /// When the newest sound one of these backups has another key, or only one of the two has a key.
    pub async fn check_key(&self, entries: &[Entry]) -> anyhow::Result<()> {
        for entry in entries.iter().rev() {
            if Damaged::apart(self.manifest(entry).await)?.is_ok() {
                break;
            }
        }
        Ok(())
    }

    pub async fn put_manifest(&self, entry: &Entry, manifest: &Manifest) -> anyhow::Result<()> {
        let path = entry.path();
        let file = block_in_place(|| {
            let mut compressed = Vec::new();
            GzEncoder::new(&serde_json::to_vec(manifest)?[..], Compression::fast()).read_to_end(&mut compressed)?;
            anyhow::Ok(encrypt_manifest(self.key.as_ref(), &path, compressed))
        })?;
        self.put(&path, file).await
    }

    pub async fn put(&self, path: &str, bytes: Vec<u8>) -> anyhow::Result<()> {
        self.store.put(&Path::from(path), bytes.into()).await?;
        self.make_private(path);
        Ok(())
    }

    /// Keeps a copy of the file private too; the file itself is protected by its folder.
    pub fn make_private(&self, path: &str) {
        if let Some(folder) = &self.folder {
            // `create` has warned of a file system without modes.
            let _ = block_in_place(|| std::fs::set_permissions(folder.join(path), Permissions::from_mode(0o600)));
        }
    }

    /// The file need not be there.
    pub async fn remove(&self, path: &str) -> anyhow::Result<()> {
        match self.store.delete(&Path::from(path)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// As `remove`, in any order.
    pub async fn remove_all(&self, paths: &[String]) -> anyhow::Result<()> {
        for group in paths.chunks(groups::COUNT_MAX) {
            try_join_all(group.iter().map(|path| self.remove(path))).await?;
        }
        Ok(())
    }

    /// The files that were being written below this folder when a backup was killed, or are being written now. They are named
    /// `<path>#<number>`, and `files` hides them. The open uploads of a bucket cannot be listed.
    pub fn unfinished_files(&self, folder: &str) -> anyhow::Result<Vec<PathBuf>> {
        let Some(root) = &self.folder else { return Ok(Vec::new()) };
        let mut unfinished = Vec::new();
        for file in std::fs::read_dir(root.join(folder))? {
            let file = file?;
            if file.file_name().to_string_lossy().contains('#') {
                unfinished.push(file.path());
            }
        }
        Ok(unfinished)
    }

    pub fn write_layer(&self, path: &str) -> LayerWriter {
        LayerWriter::new(Arc::clone(&self.store), path, self.key.as_ref())
    }

    pub async fn read_layer(&self, path: &str, expected: Option<Digest>) -> anyhow::Result<LayerReader> {
        LayerReader::open(Arc::clone(&self.store), path, expected, self.key.as_ref()).await
    }
}
