//! One node is away and a second is lost, with the mishaps in between that random faults seldom bring about.

use super::client::{Client, Fate};
use super::world::World;
use catalog::ReplicaChange;
use std::sync::Arc;
use storage::{Fault, SimVfs};

const TABLE: [&str; 3] = [
    "CREATE TABLE t (time timestamptz NOT NULL DEFAULT '2024-01-05', v integer)",
    "SELECT create_distributed_hypertable('t', 'time', replication_factor => 2, data_nodes => '{dn1,dn2}')",
    "INSERT INTO t (v) VALUES (1), (2), (2)",
];
const LAST_WRITE: &str = "UPDATE t SET v = v * 10";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Mishap {
    /// The node with the hints does not hear of the last decision.
    DecisionLost,
    /// And then the leader fails.
    LeaderLost,
    /// Or the leader does not hear that the hints were replayed.
    ReplayUnheard,
    /// The survivor dies between its vote and the hints.
    SurvivorLost,
    /// The survivor's replica moves to the third node.
    Move,
    // These befall the node with the hints, which then lack something.
    FullDisk,
    NewDisk,
    OldCopy,
}

pub async fn life(seed: u64) {
    use Mishap::*;
    for mishap in [DecisionLost, LeaderLost, ReplayUnheard, SurvivorLost, Move, FullDisk, NewDisk, OldCopy] {
        println!("{mishap:?}");
        let world = World::new(seed, &TABLE).await;
        world.network.machines[0].crash(None);
        let mut client = world.client();
        client.must("INSERT INTO t (v) VALUES (3), (4)").await;
        client.must("DELETE FROM t WHERE v IN (1, 3)").await;
        if matches!(mishap, FullDisk | NewDisk | OldCopy) {
            spoil_hints(&world, &mut client, mishap).await;
        } else {
            write_last(&world, &mut client, mishap).await;
            world.lose_for_good(&world.network.machines[1]);
        }
        *world.network.machines[0].loses_answer.lock().unwrap() = (mishap == ReplayUnheard).then_some("import");
        world.mend();
        world.until("the chunk had two replicas again", || world.is_whole()).await;
        let expected = if mishap == SurvivorLost { ["2", "2", "4"] } else { ["20", "20", "40"] };
        let rows = world.client().must("SELECT v FROM t ORDER BY v").await;
        assert_eq!(rows.concat(), expected, "after {mishap:?}");
        world.end(&[]).await;
    }
}

async fn write_last(world: &World, client: &mut Client, mishap: Mishap) {
    let (survivor, third) = (&world.network.machines[1], &world.network.machines[2]);
    let cluster = world.leader().cluster;
    let chunk = || Arc::clone(world.catalog().all_chunks().next().unwrap());
    if mishap == Mishap::SurvivorLost {
        *survivor.swallows.lock().unwrap() = Some("staged");
        let dies = async {
            world.until("the leader asked for the rows", || survivor.swallows.lock().unwrap().is_none()).await;
            survivor.crash(None);
        };
        let (outcome, ()) = tokio::join!(client.ask(LAST_WRITE), dies);
        assert!(matches!(outcome, Err(Fate::Refused(_))), "a commit is on one disk only");
    } else if mishap == Mishap::Move {
        client.must(LAST_WRITE).await;
        let old = chunk().preferred().id;
        let add = ReplicaChange::Add { node: third.name.clone(), instead_of: Some(old) };
        cluster.change(vec![add.of(&chunk(), world.leader().sequencer.new_replica_id())]).await.unwrap();
        world.until("the copy was in sync", || chunk().nodes().any(|node| *node == third.name)).await;
        cluster.change(vec![ReplicaChange::Replaced.of(&chunk(), old)]).await.unwrap();
        assert_eq!(chunk().in_sync().count(), 2, "a move has left one copy");
    } else {
        *third.swallows.lock().unwrap() = Some("commit");
        client.must(LAST_WRITE).await;
        if mishap == Mishap::LeaderLost {
            world.replace_leader().await;
        }
    }
}

async fn spoil_hints(world: &World, client: &mut Client, mishap: Mishap) {
    let (third, cluster) = (&world.network.machines[2], world.leader().cluster);
    let copy = third.disk().fork();
    copy.kill_process();
    if mishap == Mishap::FullDisk {
        third.disk().set_fault(Fault::Full(0));
    }
    client.must(LAST_WRITE).await;
    third.crash(None);
    world.until("the third node was missed", || !cluster.node_up(&third.name)).await;
    match mishap {
        Mishap::NewDisk => third.replace_disk(SimVfs::new(0)),
        Mishap::OldCopy => third.replace_disk(copy),
        _ => third.disk().heal(),
    }
    third.start();
    world.until("the third node was back", || cluster.node_up(&third.name)).await;
    assert_eq!(world.catalog().all_hints().count(), 0, "hints that lack a commit are listed after {mishap:?}");
}
