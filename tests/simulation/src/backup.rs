//! Backups, each built on the one before. A finished one is restored into an empty store, and counts as a read of everything.
//! They belong to one policy, whose hold no horizon may pass. So a moment since the backup before is restored too.

use crate::executor::{Host, Simulated, between, one_of, percent, sleep_ms};
use crate::run::on_server;
use crate::session::Session;
use crate::tables::{self, Rows};
use crate::world::{Backup, World};
use bytes::Bytes;
use catalog::{Action, BackupPolicy, CatalogChange, CatalogState, Job, Period, Span};
use definitions::ChunkDef;
use futures::TryStreamExt;
use gateway::{CatalogBackup, Cluster, Transaction};
use proto::{ChunkId, CommitSeq, ReplicaId, Result, SqlState};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use storage::{SimVfs, Store, StoreOptions};
use wal::replication::ExportHead;

/// For each chunk.
const ATTEMPTS_MAX: usize = 3;
const HOLD: &str = "backup policy often";
const HOLD_AGE_MAX: Duration = Duration::from_hours(1);

pub async fn add_policy(cluster: Arc<Cluster>) {
    let (database, owner, name) = ("postgres".to_owned(), "postgres".to_owned(), "often".to_owned());
    let policy = BackupPolicy { database, owner, name, keep: 1, encrypted: false, skip_unavailable: false };
    let second = Span::of_micros(1_000_000);
    let job = Job::new(cluster.new_job_id(), None, Action::Backup(policy), second, second);
    cluster.change(vec![CatalogChange::AddJob(job)]).await.unwrap();
}

/// Brings about one of the reasons for which a hold must end.
pub async fn end_hold(world: &World) {
    let (held, server) = (world.held.lock().take(), one_of(&world.machines()));
    match (between(0..3), held) {
        (0, Some(held)) => {
            let shorten = |cluster: Arc<Cluster>| async move {
                cluster.move_hold(HOLD, held, Duration::from_secs(1)).await.unwrap();
            };
            on_server(world, server, shorten).await;
            world.count("hold given up for its age");
        }
        (1, _) => {
            *world.short_disk.lock() = Some((server, 0));
            world.count("hold given up for a short disk");
        }
        _ => {
            let drop_policy = |cluster: Arc<Cluster>| async move {
                let drops = cluster.catalog().jobs().map(|job| CatalogChange::DropJob(job.id)).collect();
                cluster.change(drops).await.unwrap();
            };
            on_server(world, server, drop_policy).await;
        }
    }
}

pub async fn run(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    let world = &session.world;
    let mut former = if percent(70) { world.backup.lock().clone() } else { Backup::default() };
    cluster.take_hold(HOLD, HOLD_AGE_MAX).await?;
    // Commits are under way by then.
    sleep_ms(0..60).await;
    let mut txn = session.begin(cluster).await?;
    txn.go_back(None)?;
    let moment = txn.catalog_backup()?.encode();
    let latest = CatalogBackup::decode(&moment)?;
    let (snapshot, catalog) = (latest.snapshot, Arc::clone(&latest.catalog));
    assert!(catalog.seq() <= snapshot, "the catalog of a backup is newer than its rows");
    world.held.lock().get_or_insert(snapshot);
    let mut unchanged = BTreeSet::<ChunkId>::new();
    if !former.layers.is_empty() {
        unchanged = serde_json::from_slice(&txn.unchanged_chunks(former.snapshot).await?).unwrap();
    }
    let period =
        if former.layers.is_empty() { None } else { period(world, cluster, former.snapshot, snapshot).await? };
    let dropped = period.as_ref().map(|period| period.dropped_chunks().unwrap()).unwrap_or_default();
    // Every other chunk is read by a worker, which joins after more commits.
    let shared = txn.share_backup("postgres", txn.id().number)?;
    sleep_ms(0..60).await;
    let mut worker = cluster.join_backup(&shared).await?;
    let (mut backup, mut horizon) = (Backup { snapshot, moment, ..Backup::default() }, CommitSeq::ZERO);
    for chunk in catalog.all_chunks().cloned().chain(dropped).collect::<Vec<_>>() {
        let mut layers = former.layers.remove(&chunk.id).unwrap_or_default();
        if layers.is_empty() || !unchanged.contains(&chunk.id) {
            let after = if layers.is_empty() { CommitSeq::ZERO } else { former.snapshot };
            let reader = if chunk.id.0.is_multiple_of(2) { &mut txn } else { &mut worker };
            let frames = export(session, reader, &chunk, after).await?;
            let head = ExportHead::of(&frames[0]).unwrap();
            if head.after == CommitSeq::ZERO {
                layers.clear();
            } else {
                world.count("backup of a chunk's increment");
            }
            horizon = horizon.max(head.horizon);
            layers.push(frames);
        }
        backup.layers.insert(chunk.id, layers);
    }
    world.note_contents(&catalog, snapshot, restore(&backup, &catalog, snapshot));
    if let Some(period) = period.filter(|period| !period.moments.is_empty()) {
        let then = period.snapshot_at(one_of(&period.moments).0 - between(0..2) as i64);
        // Another backup may have moved the hold meanwhile.
        if then >= horizon {
            let earlier = latest.earlier(&period, then, latest.time_us).unwrap();
            world.note_contents(&earlier.catalog, then, restore(&backup, &earlier.catalog, then));
            backup.moment = earlier.encode();
            world.count("restore of a moment between backups");
        }
    }
    *world.backup.lock() = backup;
    world.count("backup");
    world.machines().into_iter().for_each(|index| world.note_critical_step(Host::Node(index)));
    world.held.lock().iter_mut().for_each(|held| *held = snapshot.max(*held));
    cluster.move_hold(HOLD, snapshot, HOLD_AGE_MAX).await
}

async fn period(world: &World, cluster: &Cluster, after: CommitSeq, until: CommitSeq) -> Result<Option<Period>> {
    match cluster.held_period(HOLD, after, until).await {
        Err(error) if error.code == SqlState::SNAPSHOT_TOO_OLD => {
            assert!(*world.held.lock() > Some(after), "the past since the last backup is lost: {error:?}");
            Ok(None)
        }
        period => period.map(Some),
    }
}

async fn export(
    session: &Session,
    txn: &mut Transaction,
    chunk: &Arc<ChunkDef>,
    after: CommitSeq,
) -> Result<Vec<Bytes>> {
    let (mut attempts, is_listed) = (1, txn.catalog().chunks(chunk.table).get(chunk.id).is_some());
    loop {
        let frames = async {
            if is_listed {
                return txn.chunk_backup(chunk.table, chunk.id, after).await?.try_collect::<Vec<_>>().await;
            }
            let frames = txn.dropped_chunk_backup(chunk, after).await?.try_collect::<Vec<_>>().await;
            frames.inspect(|_| session.world.count("backup of a dropped chunk"))
        };
        match frames.await {
            Err(error) if error.code == SqlState::SERIALIZATION_FAILURE && attempts < ATTEMPTS_MAX => attempts += 1,
            frames => return frames,
        }
        session.world.count("backup of a chunk tried again");
    }
}

pub fn restore(backup: &Backup, catalog: &CatalogState, snapshot: CommitSeq) -> Rows {
    let (store, chunks) = (assemble(backup, catalog), catalog.all_chunks());
    chunks.flat_map(|chunk| tables::stored_rows(&store, chunk.table, ReplicaId::first_of(chunk.id), snapshot)).collect()
}

/// Imports the layers of each chunk into a new store, as its first replica.
pub fn assemble(backup: &Backup, catalog: &CatalogState) -> Store {
    let options = StoreOptions { background: false, reserve_bytes: 0, ..StoreOptions::default() };
    let (disk, outside) = (Arc::new(SimVfs::new(0)), Arc::new(Simulated(Host::Outside)));
    let store = Store::open(disk, outside.clone(), outside, Path::new("/scratch"), options).unwrap();
    for chunk in catalog.all_chunks() {
        let id = ReplicaId::first_of(chunk.id);
        for frames in &backup.layers[&chunk.id] {
            tables::received(&store, id, frames).and_then(storage::Import::finish).expect("a backup can be restored");
        }
    }
    store
}
