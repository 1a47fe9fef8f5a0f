//! `--keep`: removes a cluster's old backups, and then every layer of the cluster that no manifest names.
//!
//! A backup that is still running has such layers too, and may build on a backup that is removed. It must then not report
//! success. So each backup has a marker in `running/`, and succeeds only if the marker is still there after it has written its
//! manifest. Pruning takes these steps, in this order:
//!
//! 1. It removes the old manifests, and has the others name layers without the deleted rows (`purge`). A backup that begins later
//!    builds on those.
//! 2. It lists the layers. Those of a backup that begins later are not in the list.
//! 3. It removes all markers. A backup that began earlier now fails, or has written its manifest.
//! 4. It reads the manifests that are there, and removes the listed layers that none of them names.
//!
//! Doubtful cases
//! - A manifest is damaged. It does not count as a kept backup, and no layer is removed while it is there.
//! - The newest backups have left chunks out. The newest complete one stays too.
//! - A backup is not known to be of this cluster. It stays.

use super::layer::Damaged;
use super::manifest::Entry;
use super::purge;
use super::repository::Repository;
use proto::{ClusterId, boxed};
use std::io::ErrorKind;
use tokio::task::block_in_place;

/// As `run`, once there are a quarter more backups than `count`. On average, a backup then reads only a few manifests.
pub async fn run_when_due(
    repository: &Repository,
    cluster: ClusterId,
    made: &Entry,
    count: usize,
) -> anyhow::Result<()> {
    if own_entries(repository, cluster).await?.len() > count + count / 4 {
        run(repository, cluster, made, count).await?;
    }
    Ok(())
}

/// Gives the backups that it has removed. The one that was just `made` stays, however old its moment. So does the newest one
/// that left no chunk out.
#[boxed]
pub async fn run(
    repository: &Repository,
    cluster: ClusterId,
    made: &Entry,
    count: usize,
) -> anyhow::Result<Vec<Entry>> {
    let (mut kept_count, mut has_complete, mut removed) = (0, false, Vec::new());
    let mut entries = own_entries(repository, cluster).await?;
    while let Some(entry) = entries.pop() {
        let mut stays = kept_count < count || entry == *made;
        if (stays || !has_complete)
            && let Ok(manifest) = Damaged::apart(repository.manifest(&entry).await)?
        {
            kept_count += 1;
            stays |= manifest.left_out.is_empty();
            has_complete |= manifest.left_out.is_empty();
        }
        if !stays {
            removed.push(entry);
        }
    }
    assert!(!removed.contains(made), "the backup that was just made stays");
    // The oldest goes first, so that an interruption leaves no hole in the period that can be restored.
    for entry in removed.iter().rev() {
        repository.remove(&entry.path()).await?;
    }
    // This may fail for lack of room, which the unused layers then free.
    let purged = purge::run(repository, cluster, &own_entries(repository, cluster).await?).await;
    remove_unused_layers(repository, cluster).await?;
    purged.map(|()| removed)
}

async fn remove_unused_layers(repository: &Repository, cluster: ClusterId) -> anyhow::Result<()> {
    let folder = format!("chunks/{cluster}");
    let (mut unused, unfinished) =
        (repository.files(&folder).await?, block_in_place(|| repository.unfinished_files(&folder))?);
    for marker in repository.files(&format!("running/{cluster}")).await?.keys() {
        repository.remove(marker).await?;
    }
    let name = cluster.to_string();
    for entry in repository.entries().await? {
        if entry.origin.as_ref().is_some_and(|origin| origin.cluster != name) {
            continue;
        }
        match Damaged::apart(repository.manifest(&entry).await)? {
            Ok(manifest) => {
                for layer in manifest.layers.values().flatten() {
                    unused.remove(layer);
                }
            }
            Err(damage) => {
                tracing::warn!("{damage}; no layers are removed while that manifest is there");
                return Ok(());
            }
        }
    }
    repository.remove_all(&unused.into_keys().collect::<Vec<_>>()).await?;
    for file in unfinished {
        if let Err(error) = block_in_place(|| std::fs::remove_file(file))
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error.into());
        }
    }
    Ok(())
}

/// The backups that are known to be of this cluster, the oldest first.
async fn own_entries(repository: &Repository, cluster: ClusterId) -> anyhow::Result<Vec<Entry>> {
    let (name, mut own) = (cluster.to_string(), Vec::new());
    for entry in repository.entries().await? {
        let is_own = match &entry.origin {
            Some(origin) => origin.cluster == name,
            None => match Damaged::apart(repository.manifest(&entry).await)? {
                Ok(manifest) => manifest.decoded()?.catalog.cluster() == cluster,
                Err(_) => false,
            },
        };
        if is_own {
            own.push(entry);
        }
    }
    Ok(own)
}
