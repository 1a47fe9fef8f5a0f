//! Nodes that return with less than they acknowledged.

use crate::lease::testing::{World, add, begin_insert, insert};
use catalog::CatalogChange;
use catalog::testing::conditions;
use cluster::testing::{DEVICES, Death, FakeNode, NEW_YEAR_US, devices_of, rows};
use gateway::Cluster;
use proto::{NodeName, SqlState};

const NAMES: [&str; 2] = ["dn1", "dn2"];

fn nodes(world: &World) -> [&FakeNode; 2] {
    [&world.dn1, &world.dn2]
}

/// Those that are down because they have lost commits.
fn stale(cluster: &Cluster) -> Vec<NodeName> {
    let is_stale = |name: &NodeName| {
        let reason = cluster.nodes().link(name).unwrap().down_reason();
        reason.is_some_and(|reason| reason.message.contains("has lost commits"))
    };
    NAMES.into_iter().map(NodeName::from).filter(is_stale).collect()
}

#[tokio::test]
async fn an_old_copy_is_refused_by_this_leader_and_the_next_until_the_loss_is_accepted() {
    // A commit with a record, and one that a node decides alone.
    for (devices, stale_count) in [(DEVICES.to_vec(), 2), (devices_of(0), 1)] {
        let (world, cluster, table) = World::with_table(1).await;
        insert(&cluster, &table, &DEVICES).await.1.unwrap();
        let copies = nodes(&world).map(FakeNode::copy_disk);
        insert(&cluster, &table, &devices).await.1.unwrap();
        nodes(&world).into_iter().zip(&copies).for_each(|(node, copy)| node.put_back(copy));
        world.sequencer().tick().await;
        assert_eq!(stale(&cluster).len(), stale_count);
        world.sequencer().close().await;
        drop(cluster);

        let cluster = world.open().await;
        assert_eq!(stale(&cluster).len(), stale_count);
        let error = insert(&cluster, &table, &DEVICES).await.1.unwrap_err();
        assert!(error.hint.unwrap().contains("restore_stale_node"));
        for name in stale(&cluster) {
            let catalog = cluster.catalog();
            let def = catalog.node(&name).unwrap();
            let refusal = cluster.restore_stale_node(def, false).await.unwrap_err();
            assert_eq!(refusal.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
            assert_eq!(cluster.restore_stale_node(def, true).await.unwrap(), 1);
            assert!(cluster.restore_stale_node(def, true).await.is_err(), "it is not stale any more");
        }
        insert(&cluster, &table, &DEVICES).await.1.unwrap();
    }
}

#[tokio::test]
async fn the_current_directory_is_taken_back_after_an_old_copy() {
    let (world, cluster, table) = World::with_table(2).await;
    let old = world.dn1.copy_disk();
    insert(&cluster, &table, &DEVICES).await.1.unwrap();
    let current = world.dn1.copy_disk();
    for (disk, is_up) in [(old, false), (current, true)] {
        world.dn1.put_back(&disk);
        world.sequencer().tick().await;
        assert_eq!(cluster.node_up(&"dn1".into()), is_up);
    }
    assert!(world.dn1.dropped().is_empty());
}

#[tokio::test]
async fn a_lost_vote_is_not_taken_for_a_commit_of_long_ago() {
    let (world, cluster, table) = World::with_table(3).await;
    let copies = nodes(&world).map(FakeNode::copy_disk);
    let txn = begin_insert(&cluster, &table).await;
    // Two votes, then the first node that is told dies: the decision stays in the log without `Done`.
    world.network.kill_at(2, Death::Before);
    txn.commit().await.unwrap();
    drop(cluster);
    world.vfs.kill_process();
    nodes(&world).into_iter().zip(&copies).for_each(|(node, copy)| node.put_back(copy));
    let cluster = world.open().await;
    assert_eq!(stale(&cluster).len(), 2);
}

#[tokio::test]
async fn an_asynchronous_commit_may_be_lost_only_until_a_marker_follows_it() {
    for is_marked in [false, true] {
        let (world, cluster, table) = World::with_table(4).await;
        insert(&cluster, &table, &DEVICES).await.1.unwrap();
        world.sequencer().mark_changed_nodes().await;
        let copies = nodes(&world).map(FakeNode::copy_disk);
        let mut txn = cluster.begin();
        txn.set_asynchronous();
        txn.write(&table, rows(&table, [NEW_YEAR_US].into_iter(), &devices_of(0))).await.unwrap();
        txn.commit().await.unwrap();
        if is_marked {
            world.sequencer().mark_changed_nodes().await;
        }
        nodes(&world).into_iter().zip(&copies).for_each(|(node, copy)| node.put_back(copy));
        world.sequencer().tick().await;
        assert_eq!(stale(&cluster).len(), usize::from(is_marked));
        assert_eq!(cluster.nodes().counts().0, 2 - usize::from(is_marked));
    }
}

#[tokio::test]
async fn a_statement_that_began_before_a_node_was_renewed_reads_the_other_replica() {
    let world = World::new(5);
    let cluster = world.open().await;
    add(&cluster, "dn1", 7001).await.unwrap();
    add(&cluster, "dn2", 7002).await.unwrap();
    let mut table = conditions(cluster.new_oid(), &NAMES);
    table.hypertable.as_mut().unwrap().replication_factor = 2;
    let mut txn = cluster.begin();
    txn.change(CatalogChange::CreateTable(table.clone())).unwrap();
    txn.commit().await.unwrap();
    let copies = nodes(&world).map(FakeNode::copy_disk);
    insert(&cluster, &table, &DEVICES).await.1.unwrap();

    let (mut reader, catalog) = (cluster.begin(), cluster.catalog());
    let choice = reader.replica_choice().await.unwrap();
    let chunk = catalog.all_chunks().next().unwrap();
    let first = choice.of(chunk).preferred().clone();
    assert!(!choice.is_outdated().await.unwrap());

    let at = NAMES.iter().position(|name| *name == first.node.as_str()).unwrap();
    nodes(&world)[at].put_back(&copies[at]);
    world.sequencer().check_nodes().await;
    assert!(cluster.node_up(&first.node) && nodes(&world)[at].dropped().contains(&first.id));
    assert_ne!(choice.of(chunk).preferred().node, first.node);
    assert!(choice.is_outdated().await.unwrap());
}
