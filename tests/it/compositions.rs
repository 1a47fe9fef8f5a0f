//! Starts a cluster for the generator of composed queries, which is in `tests/generators`.

use crate::cluster::{Cluster, Shape, postgres_server};
use generators::budget::Budget;
use generators::compositions::Search;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn composed_queries_answer_as_on_postgres() {
    let cluster = Cluster::start(Shape::Processes).await;
    let budget = Budget::from_environment(2);
    let search = Search { product: cluster.sql_addr().into(), postgres: postgres_server(), budget, shrinks: true };
    tokio::task::spawn_blocking(move || search.run()).await.unwrap().assert_passed();
}
