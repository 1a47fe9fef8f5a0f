//! Faults that few seeds find, each with the steps that lead to it.

use crate::executor::{self, Host, sleep};
use crate::run::{found_cluster, on_server};
use crate::tables::{self, Key, Row, UPDATED};
use crate::updates;
use crate::workload::Workload;
use crate::world::World;
use gateway::Cluster;
use proto::Result;
use proto::failpoint::Bug;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn a_node_that_missed_a_rollback_does_not_show_its_rows() {
    miss_rollback().unwrap();
}

#[test]
fn the_missed_rollback_shows_with_its_bug_put_back() {
    let find = |bug: Bug| {
        Bug::inject([bug]);
        miss_rollback().err().filter(|broken| broken.contains("the rows after ROLLBACK TO"))
    };
    assert_eq!(Bug::missed(Bug::MISSED_ROLLBACK, find), []);
}

fn miss_rollback() -> std::result::Result<(), String> {
    executor::run(0, async {
        let world = World::new(Workload::Updates);
        found_cluster(&world).await;
        let (gateway, shared) = ((world.leader().unwrap() + 1) % 3, Arc::clone(&world));
        on_server(&world, gateway, |cluster| async move { roll_back_unheard(&shared, &cluster).await.unwrap() }).await;
    })
}

async fn roll_back_unheard(world: &World, cluster: &Arc<Cluster>) -> Result<()> {
    let table = Arc::clone(cluster.catalog().table_by_id(UPDATED[0]).unwrap());
    let [kept, undone] = [1, 2].map(|time_us| [(Key { table: table.id, time_us, device: 0 }, Row::new(time_us))]);
    let mut txn = cluster.begin();
    txn.write(&table, tables::batch(&table, &kept)).await?;
    txn.commit().await?;

    let mut txn = cluster.begin();
    let savepoint = txn.savepoint().await?;
    txn.write(&table, tables::batch(&table, &undone)).await?;
    txn.flush().await?;
    let outage = Duration::from_secs(2);
    world.machines().into_iter().for_each(|index| world.network.cut(executor::host(), Host::Node(index), outage));
    txn.rollback_to(savepoint).await?;
    sleep(2 * outage).await;
    assert_eq!(updates::read(&mut txn, table.id).await?, kept, "the rows after ROLLBACK TO");
    Ok(())
}
