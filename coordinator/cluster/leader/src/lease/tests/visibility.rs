//! A row or a key is held until its holder's commit is visible.

use crate::lease::testing::{World, begin_insert};
use futures::poll;

#[tokio::test]
async fn the_next_holder_waits_while_an_earlier_sequence_hides_the_previous_holders_commit() {
    let (world, cluster, table) = World::with_table(1).await;
    let (slow, previous) = (cluster.sequence.open(), cluster.sequence.open());
    cluster.sequence.close(previous);
    world.dn1.set_predecessor(previous);
    let mut writing = Box::pin(begin_insert(&cluster, &table));
    for _ in 0..100 {
        assert!(poll!(&mut writing).is_pending());
        tokio::task::yield_now().await;
    }
    assert_eq!(world.dn1.blocks_count(), 1);
    cluster.sequence.close(slow);
    let mut txn = writing.await;
    txn.refresh().unwrap();
    assert!(txn.snapshot().seq() >= previous);
    txn.commit().await.unwrap();
}
