//! Ids and the numbers of sequences from one leadership to the next.

use crate::lease::testing::{World, begin_insert};
use catalog::{CatalogChange, SequenceDef, SequencePosition};
use cluster::leader::IdKind;
use cluster::locks::Owner;
use gateway::{Cluster, SequenceUser};
use proto::TableId;
use std::sync::Arc;
use types::PgType;

const KINDS: [IdKind; 5] = [IdKind::Oid, IdKind::Hypertable, IdKind::Job, IdKind::Chunk, IdKind::Replica];
const USER: SequenceUser = SequenceUser { owner: Owner(1), lock_timeout: None };

async fn new_ids(world: &World) -> Vec<u32> {
    let mut ids = Vec::new();
    for kind in KINDS {
        ids.push(world.sequencer().new_id(kind).await.unwrap());
    }
    ids
}

async fn crash(world: &World, cluster: Arc<Cluster>) -> Arc<Cluster> {
    drop(cluster);
    world.vfs.kill_process();
    world.open().await
}

#[tokio::test]
async fn no_id_is_given_again_after_a_crash_although_nothing_has_committed_it() {
    let (world, mut cluster, _) = World::with_table(1).await;
    let mut last = new_ids(&world).await;
    for count in [1, 1, 300, 1] {
        cluster = crash(&world, cluster).await;
        for _ in 0..count {
            let ids = new_ids(&world).await;
            assert!(ids.iter().zip(&last).all(|(id, last)| id > last), "{ids:?} after {last:?}");
            last = ids;
        }
    }
}

#[tokio::test]
async fn a_clean_stop_leaves_no_gap_and_repeats_no_chunk_that_was_rolled_back() {
    let (world, cluster, table) = World::with_table(2).await;
    let txn = begin_insert(&cluster, &table).await;
    let used = txn.catalog().next_chunk();
    txn.abort().await;
    let (oid, job) = (cluster.new_oid(), world.sequencer().new_id(IdKind::Job).await.unwrap());
    world.sequencer().close().await;
    drop(cluster);
    let _cluster = world.open().await;
    let ids = new_ids(&world).await;
    assert_eq!((ids[0], ids[2], ids[3]), (oid + 1, job + 1, used));
}

#[tokio::test]
async fn a_sequence_repeats_no_number_after_a_new_increment_and_a_crash() {
    let (world, cluster, _) = World::with_table(3).await;
    let created = SequenceDef {
        id: TableId(cluster.new_oid()),
        database: "postgres".to_owned(),
        schema: "public".to_owned(),
        name: "s".to_owned(),
        owner: "postgres".to_owned(),
        ty: PgType::Int8,
        start: 1,
        increment: 1,
        min: 1,
        max: i64::MAX,
        cycle: false,
        cache: 1,
        owned_by: None,
        is_identity: false,
        position: SequencePosition { last: 1, is_called: false },
        comment: None,
    };
    cluster.change(vec![CatalogChange::CreateSequence(created.clone())]).await.unwrap();
    assert_eq!(cluster.next_numbers(USER, &created, 1).await.unwrap(), [1]);
    let altered = SequenceDef { increment: 2, ..created.clone() };
    cluster.change(vec![CatalogChange::AlterSequence(altered)]).await.unwrap();
    assert_eq!(cluster.next_numbers(USER, &created, 30).await.unwrap().last(), Some(&61));
    let cluster = crash(&world, cluster).await;
    assert!(cluster.next_numbers(USER, &created, 1).await.unwrap()[0] > 61);
}
