//! A store in `TMPDIR`, in which the layers of one chunk, or of a few smaller ones, are put together.

use super::layer::Damaged;
use super::manifest::Manifest;
use super::repository::Repository;
use anyhow::Context;
use proto::{ReplicaId, SystemClock, SystemRng};
use std::sync::Arc;
use storage::vfs::ScratchVfs;
use storage::{StorageError, Store, StoreOptions};
use tempfile::TempDir;
use tokio::task::block_in_place;

pub struct Scratch {
    pub store: Store,
    // Last, so that the files go after the store.
    _dir: TempDir,
}

impl Scratch {
    pub fn new() -> anyhow::Result<Scratch> {
        let dir = tempfile::Builder::new().prefix("seriatim-restore-").tempdir();
        let dir = dir.context("cannot make a scratch folder in TMPDIR")?;
        let (vfs, clock, rng) = (Arc::new(ScratchVfs), Arc::new(SystemClock::new()), Arc::new(SystemRng));
        let options = StoreOptions { background: false, reserve_bytes: 0, ..StoreOptions::default() };
        Ok(Scratch { store: Store::open(vfs, clock, rng, dir.path(), options)?, _dir: dir })
    }

    /// Makes the replica `id` out of a chunk's layers. An id serves once.
    ///
    /// # Errors
    /// `Damaged` for the first layer that is.
    pub async fn assemble(
        &self,
        repository: &Repository,
        manifest: &Manifest,
        layers: &[String],
        id: ReplicaId,
    ) -> anyhow::Result<()> {
        for layer in layers {
            let imported = self.import(repository, manifest, layer, id).await;
            imported.map_err(|error| match error.downcast_ref::<StorageError>() {
                Some(StorageError::BadWrite(reason)) => anyhow::Error::new(Damaged::file(layer, reason)),
                Some(StorageError::CatchUp { .. } | StorageError::Damaged { .. }) => {
                    anyhow::Error::new(Damaged::file(layer, error.to_string()))
                }
                _ if error.is::<Damaged>() => error,
                _ => error.context(format!("cannot read {layer}")),
            })?;
        }
        Ok(())
    }

    async fn import(
        &self,
        repository: &Repository,
        manifest: &Manifest,
        layer: &str,
        id: ReplicaId,
    ) -> anyhow::Result<()> {
        let mut layer = repository.read_layer(layer, manifest.digests.get(layer).copied()).await?;
        let mut import = self.store.import(id, &layer.next_frame().await?.unwrap_or_default())?;
        while let Some(frame) = layer.next_frame().await? {
            block_in_place(|| import.push(&frame))?;
        }
        Ok(block_in_place(|| import.finish())?)
    }
}
