//! The last backup of a run is restored by segments into new clusters, while faults strike. The client begins again until the
//! cluster is open. Then every replica must have the rows of the backup, which the model has checked.

use crate::executor::{Host, between, now, one_of, percent, sleep_ms, spawn};
use crate::faults::Scenario;
use crate::run::{eventually, found_empty_cluster, strike_until};
use crate::session::Session;
use crate::workload::Workload;
use crate::world::{Stage, World};
use crate::{backup, recovery};
use bytes::Bytes;
use catalog::CatalogChange;
use cluster::runtime::timeout;
use definitions::TableDef;
use gateway::{CatalogBackup, Cluster, SegmentRestore};
use proto::{ChunkId, CommitSeq, ReplicaId, Result};
use std::sync::Arc;
use std::time::Duration;
use storage::{Frames, Store};

/// About as long as a restore takes.
const FAULTS_LENGTH: Duration = Duration::from_secs(1);
const RESTORE_MAX: Duration = Duration::from_secs(30);

struct Source {
    /// The world of the cluster that was backed up. It counts the events.
    origin: Arc<World>,
    moment: CatalogBackup,
    store: Store,
}

/// Each cluster is switched off before the next one starts, because they have the same hosts.
pub async fn run(origin: &Arc<World>, scenario: Scenario) {
    let last = origin.backup.lock().clone();
    if last.layers.is_empty() {
        return;
    }
    let moment = CatalogBackup::decode(&last.moment).unwrap();
    let mut expected = backup::restore(&last, &moment.catalog, moment.snapshot);
    expected.sort_unstable();
    let store = backup::assemble(&last, &moment.catalog);
    let (source, mut world) = (Arc::new(Source { origin: Arc::clone(origin), moment, store }), Arc::clone(origin));
    for scenario in [scenario, Scenario::Nodes, Scenario::Leaders] {
        world.machines().into_iter().flat_map(Host::of_machine).for_each(|host| world.kill(host, true));
        world = World::new(Workload::Updates);
        // The random sessions end without having written.
        *world.stage.lock() = Stage::Settling;
        found_empty_cluster(&world).await;
        tokio::join!(strike_until(&world, scenario, now() + FAULTS_LENGTH), restore_until_open(&world, &source));
        eventually(|| recovery::check_all(&world)).await;
        let leader = recovery::check_leases(&world).unwrap();
        let mut rows = recovery::read_stores(&world, &leader.catalog(), leader.snapshot());
        rows.sort_unstable();
        assert_eq!(rows, expected, "a restored cluster differs from its backup");
    }
}

async fn restore_until_open(world: &Arc<World>, source: &Arc<Source>) {
    let end = now() + RESTORE_MAX;
    for number in 0.. {
        assert!(now() < end, "an interrupted restore cannot be repeated");
        sleep_ms(50..200).await;
        let index = one_of(&world.machines());
        let Some(cluster) = world.cluster(index) else { continue };
        let catalog = cluster.catalog();
        if catalog.is_restoring() {
            source.origin.count("restore begun again");
        } else if catalog.was_restored() {
            return;
        }
        let (session, source) = (Session::new(world, index, number), Arc::clone(source));
        let (done, is_done) = tokio::sync::oneshot::channel();
        spawn(Host::Server(index), async move {
            if let Err(error) = restore(&session, &cluster, &source, number as i32).await {
                session.note_error(&error);
            }
            let _ = done.send(());
        });
        // After a short wait, the next restore takes over from one that is still running.
        let _ = timeout(Duration::from_millis(if percent(20) { between(0..300) } else { 5000 }), is_done).await;
    }
}

/// Makes the calls that the statements of `seriatim restore` make.
async fn restore(session: &Session, cluster: &Arc<Cluster>, source: &Source, pid: i32) -> Result<()> {
    let (world, restorer) = (&session.world, cluster.restorer(pid));
    cluster.sync().await?;
    cluster.begin_restore(CatalogBackup::decode(&source.moment.encode())?, restorer).await?;
    let commit = cluster.restored_commit(restorer)?;
    for table in source.moment.catalog.tables().cloned().collect::<Vec<_>>() {
        let (mut segments, bytes) = (SegmentRestore::new(Arc::clone(cluster), restorer)?, source.mixed(&table, commit));
        for piece in bytes.chunks(between(100..5000) as usize) {
            segments.write(Bytes::copy_from_slice(piece)).await?;
        }
        if percent(30) {
            world.machines().into_iter().for_each(|index| world.note_critical_step(Host::Server(index)));
        }
        segments.finish().await?;
        let catalog = cluster.catalog();
        let factor = catalog.placement(catalog.table_by_id(table.id).unwrap()).factor;
        if catalog.chunks(table.id).iter().any(|chunk| chunk.in_sync().count() < factor) {
            source.origin.count("restore without a replica");
        }
    }
    cluster.change(vec![CatalogChange::ContinueRestore(restorer), CatalogChange::EndRestore]).await
}

impl Source {
    /// The frames of all chunks of the table that have rows, mixed at random.
    fn mixed(&self, table: &TableDef, commit: CommitSeq) -> Vec<u8> {
        let (mut exports, mut bytes) = (Vec::<(ChunkId, Frames)>::new(), Vec::new());
        for chunk in self.moment.catalog.chunks(table.id).iter() {
            let (id, snapshot) = (ReplicaId::first_of(chunk.id), self.moment.snapshot);
            let (frames, rows_count) = self.store.export_snapshot(id, snapshot, commit, table.layout()).unwrap();
            exports.extend((rows_count > 0).then_some((chunk.id, frames)));
        }
        while !exports.is_empty() {
            let (chunk, mut frames) = exports.swap_remove(between(0..exports.len() as u64) as usize);
            if let Some(frame) = frames.next() {
                bytes.extend_from_slice(&SegmentRestore::encode(chunk, &frame.unwrap()));
                exports.push((chunk, frames));
            }
        }
        bytes
    }
}
