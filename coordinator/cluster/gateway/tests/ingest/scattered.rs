//! Which batches a load gathers before it writes them.

use catalog::testing::conditions;
use cluster::testing::{NEW_YEAR_US, WEEK_US, readings};
use futures::{StreamExt, stream};
use gateway::ingest::ScatteredRows;
use proto::Error;

#[tokio::test]
async fn only_scattered_rows_are_held_and_an_error_does_not_overtake_them() {
    let table = conditions(20_000, &["dn1", "dn2"]);
    let batch =
        |step_us: i64| readings(&table, &(0..1100).map(|at| (NEW_YEAR_US + at * step_us, 1)).collect::<Vec<_>>());
    let given = [1, 1, WEEK_US, WEEK_US, WEEK_US].map(|step_us| Ok(batch(step_us)));
    let given = stream::iter(given).chain(stream::iter([Err(Error::internal("failed"))]));
    let found = ScatteredRows::new(&table).gather(given.boxed()).map(|batch| batch.ok().map(|batch| batch.num_rows()));
    assert_eq!(found.collect::<Vec<_>>().await, [Some(1100), Some(1100), Some(3300), None]);
}

#[tokio::test]
async fn small_batches_of_a_query_are_written_together() {
    let table = conditions(20_000, &["dn1", "dn2"]);
    let given = (0..300).map(|at| Ok(readings(&table, &[(NEW_YEAR_US + at, 1); 4]))).collect::<Vec<_>>();
    let found = ScatteredRows::new(&table).gather(stream::iter(given).boxed());
    assert_eq!(found.map(|batch| batch.unwrap().num_rows()).collect::<Vec<_>>().await, [1024, 176]);
}

#[test]
fn a_table_on_more_nodes_gets_larger_batches() {
    let rows_count = |nodes: &[&str]| {
        let table = conditions(20_000, nodes);
        let (batch, mut gathered) = (readings(&table, &[(NEW_YEAR_US, 1); 1000]), ScatteredRows::new(&table));
        (0..1000).find_map(|_| gathered.push(batch.clone()).pop()).unwrap().unwrap().num_rows()
    };
    let nodes = ["dn1", "dn2", "dn3", "dn4", "dn5", "dn6"];
    assert_eq!(rows_count(&nodes[..3]), 1000);
    assert!(rows_count(&nodes) >= 6 * 10_000);
}
