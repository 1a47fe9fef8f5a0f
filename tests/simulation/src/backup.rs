//! Backups, each built on the one before. A finished one is restored into an empty store, and counts as a read of everything.

use crate::executor::{Host, Simulated, percent, sleep_ms};
use crate::session::Session;
use crate::tables::{self, Rows};
use crate::world::Backup;
use bytes::Bytes;
use catalog::CatalogState;
use definitions::ChunkDef;
use futures::TryStreamExt;
use gateway::{CatalogBackup, Cluster, Transaction};
use proto::{ChunkId, CommitSeq, ReplicaId, Result, SqlState};
use replication::ExportHead;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use storage::{SimVfs, Store, StoreOptions};

/// For each chunk.
const ATTEMPTS_MAX: usize = 3;

pub async fn run(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    let world = &session.world;
    let mut former = if percent(70) { world.backup.lock().clone() } else { Backup::default() };
    // Commits are under way by then.
    sleep_ms(0..60).await;
    let mut txn = session.begin(cluster).await?;
    txn.go_back(None)?;
    let CatalogBackup { snapshot, catalog, .. } = CatalogBackup::decode(&txn.catalog_backup()?.encode())?;
    assert!(catalog.seq() <= snapshot, "the catalog of a backup is newer than its rows");
    let mut unchanged = BTreeSet::<ChunkId>::new();
    if !former.layers.is_empty() {
        unchanged = serde_json::from_slice(&txn.unchanged_chunks(former.snapshot).await?).unwrap();
    }
    let mut backup = Backup { snapshot, ..Backup::default() };
    for chunk in catalog.all_chunks().cloned().collect::<Vec<_>>() {
        let mut layers = former.layers.remove(&chunk.id).unwrap_or_default();
        if layers.is_empty() || !unchanged.contains(&chunk.id) {
            let after = if layers.is_empty() { CommitSeq::ZERO } else { former.snapshot };
            let frames = export(session, &mut txn, &chunk, after).await?;
            if ExportHead::of(&frames[0]).unwrap().after == CommitSeq::ZERO {
                layers.clear();
            } else {
                world.count("backup of a chunk's increment");
            }
            layers.push(frames);
        }
        backup.layers.insert(chunk.id, layers);
    }
    world.note_contents(&catalog, snapshot, restore(&backup, &catalog));
    *world.backup.lock() = backup;
    world.count("backup");
    world.machines().into_iter().for_each(|index| world.note_critical_step(Host::Node(index)));
    Ok(())
}

async fn export(session: &Session, txn: &mut Transaction, chunk: &ChunkDef, after: CommitSeq) -> Result<Vec<Bytes>> {
    let mut attempts = 1;
    loop {
        match async { txn.chunk_backup(chunk.table, chunk.id, after).await?.try_collect().await }.await {
            Err(error) if error.code == SqlState::SERIALIZATION_FAILURE && attempts < ATTEMPTS_MAX => attempts += 1,
            frames => return frames,
        }
        session.world.count("backup of a chunk tried again");
    }
}

fn restore(backup: &Backup, catalog: &CatalogState) -> Rows {
    let options = StoreOptions { background: false, reserve_bytes: 0, ..StoreOptions::default() };
    let (disk, outside) = (Arc::new(SimVfs::new(0)), Arc::new(Simulated(Host::Outside)));
    let store = Store::open(disk, outside.clone(), outside, Path::new("/scratch"), options).unwrap();
    let mut rows = Vec::new();
    for chunk in catalog.all_chunks() {
        let id = ReplicaId::first_of(chunk.id);
        for frames in &backup.layers[&chunk.id] {
            tables::received(&store, id, frames).and_then(storage::Import::finish).expect("a backup can be restored");
        }
        rows.extend(tables::stored_rows(&store, chunk.table, id, backup.snapshot));
    }
    rows
}
