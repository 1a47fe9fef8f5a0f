//! `--keep`: removes a cluster's old backups, and then every layer of the cluster that no manifest names.
//!
//! A backup that is still running has such layers too, and may build on a backup that is removed. It must then not report
//! success. So each backup has a marker in `running/`, and succeeds only if the marker is still there after it has written its
//! manifest. Pruning takes these steps, in this order:
//!
//! 1. It removes the old manifests. A backup that begins later does not build on them.
//! 2. It lists the layers. Those of a backup that begins later are not in the list.
//! 3. It removes all markers. A backup that began earlier now fails, or has written its manifest.
//! 4. It reads the manifests that are there, and removes the listed layers that none of them names.

use super::layer::Damaged;
use super::manifest::Entry;
use super::repository::Repository;
use proto::ClusterId;
use std::io::{ErrorKind, Write};

/// The backup that was just `made` stays, however old its moment.
pub async fn run(repository: &Repository, cluster: ClusterId, made: &Entry, count: usize) -> anyhow::Result<()> {
    let mut kept = 0;
    for entry in own_entries(repository, cluster).await?.iter().rev() {
        if kept >= count && entry != made {
            repository.remove(&entry.path()).await?;
            writeln!(std::io::stdout(), "removed {entry}")?;
        } else if Damaged::apart(repository.manifest(entry).await)?.is_ok() {
            kept += 1;
        }
    }
    let folder = format!("chunks/{cluster}");
    let (mut unused, unfinished) = (repository.files(&folder).await?, repository.unfinished_files(&folder)?);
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
    for layer in unused.keys() {
        repository.remove(layer).await?;
    }
    for file in unfinished {
        if let Err(error) = std::fs::remove_file(file)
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
