//! Nodes that come, are refused, go and come back.

use crate::lease::testing::{World, add, begin_insert, insert};
use bytes::Bytes;
use cluster::testing::DEVICES;
use proto::{ClusterId, Error, FragmentRequest, NodeControl, NodeIdentity, NodeName, QueryId, Reaction, SqlState};
use std::path::Path;
use vfs::Vfs;

#[tokio::test]
async fn a_node_is_refused_for_the_right_reason() {
    let (world, cluster, _) = World::with_table(1).await;
    let error = add(&cluster, "dn2", 7002).await.unwrap_err();
    assert_eq!((error.code, error.message.as_str()), (SqlState::DUPLICATE_OBJECT, "server \"dn2\" already exists"));
    let error = add(&cluster, "dn3", 7002).await.unwrap_err();
    assert_eq!(error.code, SqlState::DATA_NODE_ASSIGNMENT);
    assert_eq!(error.message, "cannot add \"dn3\" as a data node");
    let error = add(&cluster, "dn3", 7009).await.unwrap_err();
    assert_eq!((error.code, error.message.as_str()), (SqlState::CANNOT_CONNECT, "could not connect to \"dn3\""));
    let foreign = world.network.add("127.0.0.1:7003", 13);
    foreign.attach(NodeIdentity { cluster: ClusterId([9; 16]), name: NodeName::from("dn3") }).await.unwrap();
    let error = add(&cluster, "dn3", 7003).await.unwrap_err();
    assert_eq!(error.code, SqlState::DATA_NODE_ASSIGNMENT);
    assert_eq!(error.detail.as_deref(), Some("database is already a member of a distributed database"));
    let error = add(&cluster, "dn3", 65536).await.unwrap_err();
    assert_eq!(error.message, "invalid port number 65536");
    assert_eq!(cluster.catalog().nodes().count(), 2);
}

#[tokio::test]
async fn a_dead_node_fails_calls_at_once_and_comes_back() {
    let (world, cluster, table) = World::with_table(2).await;
    insert(&cluster, &table, &DEVICES).await.1.unwrap();
    world.dn2.kill();
    world.sequencer().tick().await;
    assert!(cluster.node_up(&"dn1".into()) && !cluster.node_up(&"dn2".into()));
    let error = insert(&cluster, &table, &DEVICES).await.1.unwrap_err();
    assert_eq!(error.code, SqlState::CONNECTION_FAILURE);
    assert_eq!(error.message, "data node \"dn2\" is not available");
    world.dn2.restart();
    world.sequencer().tick().await;
    insert(&cluster, &table, &DEVICES).await.1.unwrap();
}

#[tokio::test]
async fn a_node_whose_store_has_closed_is_lost_like_any_other() {
    let (world, cluster, table) = World::with_table(9).await;
    world.dn2.refuse_rows(Error::new(SqlState::IO_ERROR, "the store is closed").reaction(Reaction::GiveUp));
    let error = insert(&cluster, &table, &DEVICES).await.1.unwrap_err();
    assert_eq!(error.code, SqlState::CONNECTION_FAILURE);
    assert!(!cluster.node_up(&"dn2".into()));
}

#[tokio::test]
async fn a_new_chunk_whose_node_is_down_is_planned_again() {
    let (world, cluster, table) = World::with_table(10).await;
    let idle = begin_insert(&cluster, &table).await;
    world.dn2.kill();
    world.sequencer().tick().await;
    insert(&cluster, &table, &DEVICES).await.1.unwrap();
    assert_eq!(world.dn1.rows(), DEVICES.len());
    assert!(idle.commit().await.is_err());
}

#[tokio::test]
async fn a_query_that_is_lost_takes_no_node_down_that_still_answers() {
    let (world, cluster, table) = World::with_table(8).await;
    let node = cluster.nodes().get(&"dn1".into()).unwrap();
    let request = || FragmentRequest::new(QueryId(1), Bytes::new(), cluster.snapshot());
    for is_up in [true, false] {
        let error = node.execute(request()).await.err().expect("every query is lost");
        assert_eq!(error.message, "connection to data node \"dn1\" was lost");
        assert_eq!(cluster.node_up(&"dn1".into()), is_up);
        assert_eq!(insert(&cluster, &table, &DEVICES).await.1.is_ok(), is_up);
        world.dn1.kill();
    }
}

#[tokio::test]
async fn a_node_that_lost_its_directory_stays_down() {
    let (world, cluster, table) = World::with_table(3).await;
    insert(&cluster, &table, &DEVICES).await.1.unwrap();
    world.dn2.kill();
    world.sequencer().tick().await;
    world.dn2.set_incarnation(99);
    world.dn2.restart();
    world.sequencer().tick().await;
    assert!(!cluster.node_up(&"dn2".into()));
    let error = insert(&cluster, &table, &DEVICES).await.1.unwrap_err();
    assert!(error.detail.unwrap().contains("another data directory"));
}

#[tokio::test]
async fn a_second_coordinator_cannot_have_the_directory() {
    let (world, _cluster, _) = World::with_table(4).await;
    let error = world.try_open().await.err().unwrap();
    assert_eq!(error.code, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
    world.sequencer().close().await;
}

#[tokio::test]
async fn the_catalog_survives_a_restart_and_a_shortened_log() {
    let mut world = World::new(5);
    world.log_bytes_max = 32 << 10;
    let (cluster, table) = world.make_table().await;
    for _ in 0..600 {
        insert(&cluster, &table, &DEVICES).await.1.unwrap();
    }
    insert(&cluster, &table, &DEVICES).await.1.unwrap();
    let (before, id, last) = (cluster.catalog(), cluster.id(), cluster.snapshot());
    world.sequencer().close().await;
    drop(cluster);
    let files = world.vfs.list(Path::new("/coordinator/log")).unwrap();
    assert_ne!(files[0], format!("{:016x}.log", 0), "replaced by the state it adds up to");
    world.vfs.kill_process();
    let cluster = world.open().await;
    assert_eq!(*cluster.catalog(), *before);
    assert_eq!(cluster.id(), id);
    assert!(cluster.snapshot() > last, "later epochs are above earlier ones");
    insert(&cluster, &table, &DEVICES).await.1.unwrap();
}
