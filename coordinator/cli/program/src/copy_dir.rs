//! `--copy-dir`: the one folder whose files COPY reads and writes. No name, `..` or symbolic link leads out of it.

use anyhow::{Context, ensure};
use bytes::BytesMut;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use proto::{Error, Result, SqlState};
use service::{CopyFiles, FileContent};
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};
use tokio::fs::{self, File};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const READ_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub struct CopyDir {
    /// As the operator wrote it, made absolute.
    given: PathBuf,
    /// Without symbolic links.
    real: PathBuf,
}

impl CopyDir {
    /// # Errors
    /// When it is no folder, or COPY could reach the database's own files.
    pub fn open(dir: &Path, data_dir: &Path) -> anyhow::Result<CopyDir> {
        let real = dir.canonicalize().with_context(|| format!("cannot use --copy-dir {}", dir.display()))?;
        ensure!(real.is_dir(), "--copy-dir {} is not a folder", dir.display());
        let data_dir = data_dir.canonicalize()?;
        let is_apart = !data_dir.starts_with(&real) && !real.starts_with(&data_dir);
        ensure!(is_apart, "--copy-dir and --data-dir must not lie in each other");
        Ok(CopyDir { given: std::path::absolute(dir)?, real })
    }

    /// By the name alone, so that no error tells what there is outside.
    fn path(&self, name: &str) -> Result<PathBuf> {
        let name = Path::new(name);
        let inner = name.strip_prefix(&self.given).or_else(|_| name.strip_prefix(&self.real)).unwrap_or(name);
        let descends = |part| matches!(part, Component::Normal(_) | Component::CurDir);
        match inner.file_name().is_some() && inner.components().all(descends) {
            true => Ok(self.real.join(inner)),
            false => Err(self.outside(name)),
        }
    }

    /// Where something that exists really is.
    async fn resolved(&self, path: &Path, failed: impl Fn(io::Error) -> Error) -> Result<PathBuf> {
        let real = fs::canonicalize(path).await.map_err(failed)?;
        if real.starts_with(&self.real) { Ok(real) } else { Err(self.outside(path)) }
    }

    fn outside(&self, name: &Path) -> Error {
        let text = format!("\"{}\" is not a file in the server's folder for COPY", name.display());
        Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text).detail(format!("--copy-dir is {}.", self.given.display()))
    }
}

impl CopyFiles for CopyDir {
    fn read<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<FileContent>> {
        Box::pin(async move {
            let failed = |error| failure(&format!("could not open file \"{name}\" for reading"), &error);
            let path = self.resolved(&self.path(name)?, failed).await?;
            // Opening a pipe would wait for its writer, without an end.
            if !fs::metadata(&path).await.map_err(failed)?.is_file() {
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a regular file")));
            }
            let pieces = stream::try_unfold(File::open(path).await.map_err(failed)?, |mut file| async move {
                let mut bytes = BytesMut::with_capacity(READ_BYTES);
                let count = file.read_buf(&mut bytes).await?;
                Ok((count > 0).then(|| (bytes.freeze(), file)))
            });
            Ok(pieces.map_err(|error| failure("could not read from COPY file", &error)).boxed())
        })
    }

    fn write<'a>(&'a self, name: &'a str, mut content: FileContent) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let failed = |error| failure(&format!("could not write to file \"{name}\""), &error);
            let path = self.path(name)?;
            let (Some(folder), Some(file_name)) = (path.parent(), path.file_name()) else {
                return Err(self.outside(&path));
            };
            let folder = self.resolved(folder, failed).await?;
            let unfinished = tempfile::Builder::new().prefix(".copy-").tempfile_in(&folder);
            let (file, unfinished) = unfinished.map_err(failed)?.into_parts();
            let mut file = File::from_std(file);
            while let Some(bytes) = content.try_next().await? {
                file.write_all(&bytes).await.map_err(failed)?;
            }
            file.flush().await.map_err(failed)?;
            file.sync_all().await.map_err(failed)?;
            unfinished.persist(folder.join(file_name)).map_err(|refused| failed(refused.error))?;
            File::open(folder).await.map_err(failed)?.sync_all().await.map_err(failed)
        })
    }
}

/// With PostgreSQL's codes.
fn failure(what: &str, error: &io::Error) -> Error {
    let code = match error.kind() {
        ErrorKind::NotFound => SqlState::UNDEFINED_FILE,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => SqlState::INSUFFICIENT_PRIVILEGE,
        ErrorKind::IsADirectory | ErrorKind::NotADirectory => SqlState::WRONG_OBJECT_TYPE,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => SqlState::DISK_FULL,
        _ => SqlState::IO_ERROR,
    };
    Error::new(code, format!("{what}: {error}"))
}
