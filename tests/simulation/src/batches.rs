//! A node returns with more replicas behind than are copied at once, which the few chunks of the random runs never bring about.

use crate::executor::{self, Host, between, sleep_ms, spawn};
use crate::faults::Scenario;
use crate::run::{eventually, found_cluster, on_server};
use crate::tables::{self, Key, Row, Rows, UPDATED};
use crate::tests::seeds;
use crate::workload::Workload;
use crate::world::{Stage, World};
use crate::{recovery, server};
use catalog::testing::WEEK_US;
use definitions::Replica;
use gateway::Cluster;
use parking_lot::Mutex;
use proto::Result;
use std::collections::BTreeSet;
use std::sync::Arc;

const CHUNKS_COUNT: usize = 48;
const WRITES_COUNT: i64 = 8;

#[test]
fn replicas_that_nobody_writes_to_take_one_import_each_and_one_commit_together() {
    let ended = executor::run(0, async {
        let (world, _) = after_an_absence().await;
        eventually(|| recovery::check_all(&world)).await;
        let catalog = recovery::check_leases(&world).unwrap().catalog();
        let states = catalog.all_chunks().flat_map(|chunk| &chunk.replicas).map(|replica| replica.state);
        assert_eq!(states.collect::<BTreeSet<_>>().len(), 2, "since the beginning, and since the catch-up");
        assert_eq!(world.counts.lock()["round of a catch-up"], CHUNKS_COUNT as u64);
    });
    ended.unwrap();
}

#[test]
fn a_batch_loses_no_row_to_writes_and_faults_in_its_middle() {
    for seed in seeds(2) {
        let ended = executor::run(seed, async move {
            let (world, written) = after_an_absence().await;
            let written = Arc::new(Mutex::new(written));
            let writing = async {
                for number in 2..WRITES_COUNT {
                    sleep_ms(20..200).await;
                    let (index, written) = (between(0..3) as usize, Arc::clone(&written));
                    let Some(cluster) = world.cluster(index) else { continue };
                    spawn(Host::Server(index), async move {
                        let rows = write(&cluster, number, between(1..6) as usize).await;
                        written.lock().extend(rows.unwrap_or_default());
                    });
                }
            };
            let scenarios =
                [Scenario::Nodes, Scenario::Leaders, Scenario::PowerCuts, Scenario::Delays, Scenario::Routes];
            tokio::join!(writing, scenarios[seed as usize % scenarios.len()].strike(&world));
            eventually(|| recovery::check_all(&world)).await;
            let leader = recovery::check_leases(&world).unwrap();
            let stored = recovery::read_stores(&world, &leader.catalog(), leader.snapshot());
            assert_eq!(stored.iter().collect::<BTreeSet<_>>().len(), stored.len(), "a row is there twice");
            assert_eq!(written.lock().iter().find(|row| !stored.contains(row)), None, "a row is lost");
        });
        ended.unwrap_or_else(|broken| panic!("SERIATIM_SEED={seed} {broken:.300}"));
    }
}

/// A node has missed one write to each of its chunks, and is starting. Also returns the rows so far.
async fn after_an_absence() -> (Arc<World>, Rows) {
    let world = World::new(Workload::Updates);
    found_cluster(&world).await;
    // The random sessions end without having written.
    *world.stage.lock() = Stage::Settling;
    on_server(&world, 0, |cluster| async move { drop(write(&cluster, 0, 1).await.unwrap()) }).await;
    let catalog = world.cluster(0).unwrap().catalog();
    let Replica { node, .. } = catalog.all_chunks().next().unwrap().preferred();
    let absent = Host::Node((0..3).find(|index| catalog::node_of_member(*index as u64 + 1) == *node).unwrap());
    world.kill(absent, false);
    on_server(&world, 0, |cluster| async move { drop(write(&cluster, 1, 1).await.unwrap()) }).await;
    server::start(&world, absent);
    (world, [rows(0, 1), rows(1, 1)].concat())
}

/// One row for every so many chunks.
fn rows(number: i64, step: usize) -> Rows {
    let key = |week| Key { table: UPDATED[0], time_us: week as i64 * WEEK_US + number, device: 0 };
    (0..CHUNKS_COUNT).step_by(step).map(|week| (key(week), Row::new(number))).collect()
}

async fn write(cluster: &Arc<Cluster>, number: i64, step: usize) -> Result<Rows> {
    let (table, rows) = (Arc::clone(cluster.catalog().table_by_id(UPDATED[0]).unwrap()), rows(number, step));
    let mut txn = cluster.begin();
    txn.write(&table, tables::batch(&table, &rows)).await?;
    txn.commit().await.map(|_| rows)
}
