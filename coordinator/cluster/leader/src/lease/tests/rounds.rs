//! How many calls in a row a write takes.

use crate::lease::testing::World;
use cluster::testing::{DEVICES, NEW_YEAR_US, rows};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

#[tokio::test]
async fn a_node_gets_its_first_block_while_another_has_not_answered() {
    let (world, cluster, table) = World::with_table(1).await;
    let (mut txn, gate) = (cluster.begin(), Arc::new(Semaphore::new(0)));
    world.dn1.wait_at(&gate);
    let open_gate = async {
        while world.dn2.blocks_count() == 0 {
            tokio::task::yield_now().await;
        }
        gate.add_permits(1);
    };
    let write = txn.write(&table, rows(&table, NEW_YEAR_US..NEW_YEAR_US + 2000, &DEVICES));
    let both = tokio::time::timeout(Duration::from_secs(30), async { tokio::join!(write, open_gate) });
    assert_eq!(both.await.expect("the second node does not wait for the first").0.unwrap(), 16_000);
    txn.commit().await.unwrap();
    assert_eq!(world.dn1.rows() + world.dn2.rows(), 16_000);
}
